//! Finds the hosts of a cluster from one of them, with the user's own SSH configuration. It changes nothing on them.
//!
//! The user vouches for the first host's key. Another host is trusted if the user's `known_hosts` does not contradict it, it accepts the
//! user's key, and it is the node that the first host has named.

use std::process::Stdio;

use blueprint::SshLogin;
use tempfile::TempDir;
use template::shell_quote;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::facts::{self, Facts, Node};
use crate::access::connection::cannot_start;
use crate::access::ssh::quoted;
use crate::failure::Failure;
use crate::spec::resolve::temporary_directory;
use crate::{console, exit};

const AS_ROOT: &str = r#"sh -c '[ "$(id -u)" = 0 ] && exec sh || exec sudo -n sh'"#;
const MAX_CAUSE_BYTES: usize = 1000;

/// The host that the user has named.
pub(super) struct Entry {
    destination: String,
    pub(super) login: SshLogin,
    pub(super) facts: Facts,
    /// The options with which ssh logs in to another host as it does to this one.
    options: Vec<String>,
    _directory: TempDir,
}

/// Runs the script of the facts. `arguments` end with the destination.
async fn ask(host: &str, arguments: &[String]) -> Result<Facts, Failure> {
    let mut ssh = Command::new("ssh");
    ssh.args(["-T", "-oLogLevel=ERROR", "-oRemoteCommand=none", "-oServerAliveInterval=10"])
        .args(arguments)
        .arg(AS_ROOT);
    let mut child = ssh
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(cannot_start)?;
    if let Some(mut stdin) = child.stdin.take() {
        // The exit status explains a failed write.
        let _ = stdin.write_all(format!("{{\n{}\n}} </dev/null\n", facts::SCRIPT).as_bytes()).await;
    }
    let output = child.wait_with_output().await.map_err(cannot_start)?;
    if output.status.success() {
        return Ok(Facts::parse(&String::from_utf8_lossy(&output.stdout)));
    }
    Err(Failure::new(format!("cannot inspect {host}"))
        .cause(kit::process::tail(&output.stderr, MAX_CAUSE_BYTES).replace('\r', ""))
        .remedy("every node must be up, and admit the same user, who is root or has `sudo` without a password; nothing was changed")
        .exit(exit::UNREACHABLE))
}

impl Entry {
    /// `url` is `ssh://[USER@]HOST[:PORT]`.
    pub(super) async fn open(url: &str) -> Result<Self, Failure> {
        let is_letter = |it: char| it.is_ascii_alphanumeric() || "-_.@:[]".contains(it);
        let target = url.strip_prefix("ssh://").map(|it| it.trim_end_matches('/'));
        let Some(target) =
            target.filter(|it| !it.is_empty() && !it.starts_with('-') && it.chars().all(is_letter))
        else {
            return Err(Failure::usage("--from-cluster is not the SSH address of a host")
                .remedy("write it like ssh://root@192.0.2.1"));
        };
        let destination = format!("ssh://{target}");
        let facts = ask(target, &["-oConnectTimeout=15".to_owned(), destination.clone()]).await?;
        let settings = Command::new("ssh")
            .args(["-G", &destination])
            .stdin(Stdio::null())
            .output()
            .await
            .map_err(cannot_start)?
            .stdout;
        let settings = String::from_utf8_lossy(&settings);
        let all = |name: &'static str| {
            settings.lines().filter_map(move |it| it.strip_prefix(name)?.strip_prefix(' '))
        };
        let first = |name| all(name).next().unwrap_or_default().to_owned();
        if all("proxyjump").chain(all("proxycommand")).next().is_some() {
            console::warn(
                "your SSH configuration reaches this host through a proxy, which the file lacks; for a jump host, add `jump` to Provider.Hosts",
            );
        }
        let login = SshLogin {
            address: first("hostname"),
            port: first("port").parse().unwrap_or(22),
            user: first("user"),
            host_key: Some(facts.host_key()),
            jump: None,
        };
        let directory = temporary_directory()?;
        let mut options = vec![
            format!("-l{}", login.user),
            format!("-p{}", login.port),
            "-oBatchMode=yes".to_owned(),
            "-oConnectTimeout=5".to_owned(),
            "-oControlPath=none".to_owned(),
            "-oUpdateHostKeys=no".to_owned(),
            // ssh adds new keys to the first file.
            format!(
                "-oUserKnownHostsFile={} {}",
                quoted(&directory.path().join("known_hosts"))?,
                first("userknownhostsfile")
            ),
            "-oStrictHostKeyChecking=accept-new".to_owned(),
        ];
        options.extend(all("identityfile").map(|it| format!("-oIdentityFile=\"{it}\"")));
        Ok(Self { destination, login, facts, options, _directory: directory })
    }

    async fn ask_node(&self, node: &Node, address: &str, is_direct: bool) -> Result<Facts, Failure> {
        let mut arguments = self.options.clone();
        arguments.extend((!is_direct).then(|| {
            format!("-oProxyCommand=ssh -oBatchMode=yes -W [%h]:%p {}", shell_quote(&self.destination))
        }));
        arguments.extend(["--".to_owned(), address.to_owned()]);
        let facts = ask(&format!("the node `{}` at {address}", node.name), &arguments).await?;
        match facts.is_node(node, &self.facts) {
            true => Ok(facts),
            false => Err(Failure::new(format!("the host at {address} is not the node `{}`", node.name))
                .remedy(format!(
                    "if the node {} is gone, remove it from the cluster; nothing was changed",
                    node.id
                ))),
        }
    }

    pub(super) async fn inspect(&self, node: &Node) -> Result<Facts, Failure> {
        if self.facts.is_node(node, &self.facts) {
            return Ok(self.facts.clone());
        }
        match self.ask_node(node, &node.address, false).await {
            // The first host may forward no connections.
            Err(failure) => self.ask_node(node, &node.address, true).await.map_err(|_| failure),
            found => found,
        }
    }

    /// How this machine reaches a node: directly if it can, because a jump host would be a single point of failure.
    pub(super) async fn login_to(&self, node: &Node, facts: &Facts) -> SshLogin {
        if self.facts.is_node(node, &self.facts) {
            return self.login.clone();
        }
        let login = |address: &str| SshLogin {
            address: address.to_owned(),
            host_key: Some(facts.host_key()),
            ..self.login.clone()
        };
        let mut candidates = vec![facts.get("default-address"), &node.address];
        candidates.dedup();
        for address in candidates.into_iter().filter(|it| it.parse::<std::net::IpAddr>().is_ok()) {
            if self.ask_node(node, address, true).await.is_ok_and(|it| it.host_key() == facts.host_key()) {
                return login(address);
            }
        }
        SshLogin { jump: Some(Box::new(self.login.clone())), ..login(&node.address) }
    }
}
