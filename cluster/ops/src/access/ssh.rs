//! Runs commands on a cluster's machines with the system's `ssh`.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use blueprint::{Blueprint, Cluster, SshLogin, public_address};
use cluster_backup::archive::Chunks;
use futures_util::stream::{self, LocalBoxStream, StreamExt, TryStreamExt};
use model::Description;
use spi::Location;
use spi::boot::ADMIN_USER;
use spi::ssh_keys::{Fingerprint, PublicKey};
use tempfile::NamedTempFile;
use template::shell_quote;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

use super::connection::{Connection, NO_CONNECTION, cannot_start};
use super::home::{self, cannot_use};
use super::host_keys::{self, HostKeys};
use crate::exit;
use crate::failure::Failure;

/// sshd refuses more than ten concurrent logins.
pub(crate) const MAX_CONCURRENT_LOGINS: usize = 8;
/// The name of the machine in the generated configuration.
pub(super) const ALIAS: &str = "infrakit-machine";
pub(super) const USER_CONFIG: &str = "Match all\nInclude ~/.ssh/config\n";
/// These override the user's `Host *`, which still supplies an agent or a proxy.
const OPTIONS: &str = "ConnectTimeout 8\nServerAliveInterval 10\nPreferredAuthentications publickey\nCheckHostIP no\n\
    StrictHostKeyChecking yes\nUserKnownHostsFile /dev/null\nGlobalKnownHostsFile /dev/null\nUpdateHostKeys no\n\
    ForwardAgent no\nControlMaster no\nControlPersist no\nControlPath none\n\
    RemoteCommand none\nPermitLocalCommand no\nLogLevel ERROR\n";
/// Ends the line before a command's output. The login shell may have printed anything before it.
const OUTPUT_MARK: &str = "infrakit-output-follows";
const MAX_CAUSE_BYTES: usize = 2000;
/// Longer than a backup, and than an upload over a slow line.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(7200);
/// How long the standard error is read after `ssh` has exited.
const STDERR_TIMEOUT: Duration = Duration::from_millis(500);

pub type Input<'a> = LocalBoxStream<'a, Result<Vec<u8>, Failure>>;

/// What is needed to log in to the machines of one cluster.
pub struct Logins<'a> {
    pub name: &'a str,
    pub cluster: &'a Cluster,
    pub blueprint: &'a dyn Blueprint,
    pub identities: Vec<PathBuf>,
    pub has_security_key: bool,
    /// A further host key to accept. The caller must authenticate the machine before it sends a secret or believes an answer.
    pub unverified_key: Option<Fingerprint>,
}

/// A path as an argument in `ssh_config`.
pub(crate) fn quoted(path: &Path) -> Result<String, Failure> {
    let text = path
        .to_str()
        .filter(|text| !text.contains(|letter: char| "\"\\%$".contains(letter) || letter.is_control()));
    let unusable = || Failure::usage(format!("ssh cannot use the path {}", path.display()));
    text.map(|it| format!("\"{it}\""))
        .ok_or_else(|| unusable().remedy("use one without quotes, `\\`, `%` and `$`"))
}

impl Logins<'_> {
    /// `through` is a control-plane machine, for a machine that is not reachable itself.
    pub fn login(&self, machine: &Description, through: Option<&Description>) -> Result<SshLogin, Failure> {
        if let Some(login) = self.blueprint.login(self.cluster, machine) {
            return Ok(login);
        }
        let address = match through {
            Some(_) => Location::of(machine).addresses.into_iter().next(),
            None => public_address(machine),
        };
        let unknown =
            || Failure::new(format!("cannot reach `{}`", machine.id)).cause("it has no address yet");
        let address = address.ok_or_else(|| unknown().exit(exit::UNREACHABLE))?;
        let jump = through.map(|it| self.login(it, None).map(Box::new)).transpose()?;
        let adopted = self.cluster.adopted_machine(machine.id.as_str());
        let user = adopted.map_or(ADMIN_USER, |it| &it.user).to_owned();
        Ok(SshLogin { address, port: 22, user, host_key: adopted.map(|it| it.host_key.clone()), jump })
    }

    fn host_keys(&self, machine: &Description) -> Result<HostKeys, Failure> {
        let mut keys = HostKeys::of(&home::directory(self.name)?, machine)?;
        keys.accepted.extend(self.unverified_key);
        Ok(keys)
    }

    /// Whether any host key is known for the machine.
    pub fn knows_host_key(&self, machine: &Description) -> bool {
        self.blueprint.login(self.cluster, machine).is_some_and(|it| it.host_key.is_some())
            || self.cluster.adopted_machine(machine.id.as_str()).is_some()
            || self.host_keys(machine).is_ok_and(|it| !it.accepted.is_empty())
    }

    /// The host key that answers at a machine's address. This does not log in. Unlike `ssh-keyscan`, it uses the user's proxy.
    pub(crate) async fn presented_host_key(&self, machine: &Description) -> Result<Fingerprint, Failure> {
        let remote = self.remote(machine, None)?;
        let refuse_all = format!("-oKnownHostsCommand={}", HostKeys::none(machine).command());
        let mut ssh = remote.ssh(&["-T", "-oBatchMode=yes", "-oControlPath=none", &refuse_all]);
        let child = ssh.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let messages = output_of(child.map_err(cannot_start)?).await.map_err(cannot_start)?.stderr;
        host_keys::refused_in(&String::from_utf8_lossy(&messages))
            .ok_or_else(|| remote.cannot_log_in(&messages))
    }

    /// Logs in with nothing but `identities`. A shared connection, or an `IdentityFile` of the user, would hide that they do not work.
    pub(crate) async fn try_identities(&self, machine: &Description) -> Result<(), Failure> {
        let remote = self.remote(machine, None)?;
        let mut options = Vec::from(["-F/dev/null", "-T", "-oControlPath=none"].map(str::to_owned));
        if !remote.prompts {
            options.push("-oBatchMode=yes".to_owned());
        }
        // The user's configuration still supplies the proxy and the agent.
        let settings = remote.ssh(&["-G"]).output().await.map_err(cannot_start)?.stdout;
        let own = self.entry(ALIAS, &remote.login, machine)?;
        options.extend(own.lines().skip(1).map(|line| format!("-o{line}")));
        for line in String::from_utf8_lossy(&settings).lines() {
            match line.split_once(' ') {
                Some(("proxycommand", _)) => options.push(format!("-o{line}")),
                Some(("identityagent", path)) => options.push(format!("-oIdentityAgent \"{path}\"")),
                Some(("proxyjump", hosts)) => {
                    let config = shell_quote(&remote.config.path().to_string_lossy());
                    let (earlier, last) = hosts.rsplit_once(',').unwrap_or(("none", hosts));
                    let jump = if earlier == "none" { String::new() } else { format!("-J {earlier}") };
                    options.push(format!("-oProxyCommand ssh -F {config} {jump} -W [%h]:%p ssh://{last}"));
                }
                _ => {}
            }
        }
        let mut ssh = Command::new("ssh");
        ssh.args(options).args(["--", ALIAS, "true"]).kill_on_drop(true);
        let child = ssh.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let output = output_of(child.map_err(cannot_start)?).await.map_err(cannot_start)?;
        if output.status.success() { Ok(()) } else { Err(remote.cannot_log_in(&output.stderr)) }
    }

    /// The entries of `ssh_config` for a machine and its jump host.
    pub(super) fn config(
        &self,
        alias: &str,
        machine: &Description,
        through: Option<&Description>,
    ) -> Result<String, Failure> {
        home::create_directory(&home::directory(self.name)?)?;
        let login = self.login(machine, through)?;
        let mut text = self.entry(alias, &login, machine)?;
        if let Some(jump) = &login.jump {
            text += &format!(
                "ProxyJump {alias}-jump\n{}",
                self.entry(&format!("{alias}-jump"), jump, through.unwrap_or(machine))?
            );
        }
        Ok(text)
    }

    fn entry(&self, alias: &str, login: &SshLogin, machine: &Description) -> Result<String, Failure> {
        let SshLogin { address, port, user, host_key, .. } = login;
        let id = format!("instance-{}", host_keys::name_of(machine.id.as_str()));
        let mut text = format!(
            "Host {alias}\nHostName {address}\nPort {port}\nUser {user}\nHostKeyAlias {id}\n{OPTIONS}"
        );
        text += &match host_key {
            Some(key) => {
                let key = PublicKey::parse(key)
                    .map_err(|_| Failure::new(format!("the SSH host key of {address} is not valid")))?;
                let kind = key.host_key_algorithms();
                format!("HostKeyAlgorithms {kind}\nKnownHostsCommand /bin/echo {id} {key}\n")
            }
            None => self.host_keys(machine)?.options(),
        };
        // An agent with many keys would use up the server's attempts.
        for identity in &self.identities {
            text += &format!("IdentitiesOnly yes\nIdentityFile {}\n", quoted(identity)?);
        }
        Ok(text)
    }

    /// The callers that share a connection accept the same host keys, so none gets a server that it would have refused.
    fn connection(&self, login: &SshLogin, machine: &Description) -> Result<Arc<Connection>, Failure> {
        let SshLogin { address, port, user, host_key, jump } = login;
        let through = jump.as_ref().map_or("", |it| &it.address);
        let keys = match host_key {
            Some(key) => key.clone(),
            None => format!("{} {:?}", machine.id, self.host_keys(machine)?.accepted),
        };
        Connection::to(format!("{user} {address} {port} {through} {keys}"))
    }

    pub fn remote(&self, machine: &Description, through: Option<&Description>) -> Result<Remote, Failure> {
        let login = self.login(machine, through)?;
        let connection = self.connection(&login, machine)?;
        // The first value of an option counts.
        let mut text = format!("Host {ALIAS}\nControlPath {}\n", connection.socket.display());
        let to_jump_host = |it: &SshLogin| self.connection(it, through.unwrap_or(machine));
        let jump = login.jump.as_deref().map(to_jump_host).transpose()?;
        if let Some(jump) = &jump {
            text += &format!("Host {ALIAS}-jump\nControlPath {}\n", jump.socket.display());
        }
        text += &self.config(ALIAS, machine, through)?;
        text += USER_CONFIG;
        let directory = home::directory(self.name)?;
        let mut config = NamedTempFile::new_in(std::env::temp_dir()).map_err(cannot_use(&directory))?;
        config.write_all(text.as_bytes()).map_err(cannot_use(&directory))?;
        let prompts = self.has_security_key && std::io::stderr().is_terminal();
        Ok(Remote { login, config, connection, jump, prompts })
    }

    /// The first of these machines that accepts a login.
    pub(crate) async fn first_reachable<'m>(
        &self,
        machines: &'m [Description],
    ) -> Result<&'m Description, Failure> {
        let mut last = Failure::new("the control plane has no machine").exit(exit::NOT_FOUND);
        for machine in machines {
            match async { self.remote(machine, None)?.run(":").await }.await {
                Ok(_) => return Ok(machine),
                Err(failure) => last = failure,
            }
        }
        Err(last)
    }
}

/// One machine.
pub struct Remote {
    pub login: SshLogin,
    config: NamedTempFile,
    connection: Arc<Connection>,
    /// The connection to the jump host, which the machines behind that host share.
    jump: Option<Arc<Connection>>,
    /// Whether ssh may use the terminal to log in.
    prompts: bool,
}

impl Remote {
    /// Further arguments are the remote command. It uses the shared connection if an earlier command has opened that.
    pub fn ssh(&self, options: &[&str]) -> Command {
        self.ssh_to(ALIAS, options)
    }

    fn ssh_to(&self, alias: &str, options: &[&str]) -> Command {
        let mut command = Command::new("ssh");
        command.arg("-F").arg(self.config.path()).args(options).args(["--", alias]).kill_on_drop(true);
        command
    }

    /// Runs a script as root, and returns its output. A failure of the connection has the exit code [`exit::UNREACHABLE`].
    pub async fn run(&self, script: &str) -> Result<String, Failure> {
        // The input keeps secrets out of command lines. With the braces, a script that is cut off does not run at all.
        let input = stream::iter([Ok(format!("{{\n{script}\n}} </dev/null\n").into_bytes())]);
        let (_, output) = self.pipe("sh", input.boxed_local()).await?;
        Ok(output)
    }

    /// Whether the login shell prints text before a command's output.
    pub(crate) async fn has_login_output(&self) -> Result<bool, Failure> {
        let (login_output, _) = self.pipe("true", stream::empty().boxed_local()).await?;
        Ok(!login_output.is_empty())
    }

    /// Writes a program, completely or not at all.
    pub(crate) async fn upload(&self, bytes: Vec<u8>, path: &str) -> Result<(), Failure> {
        self.upload_stream(bytes.len() as u64, stream::iter([Ok(bytes)]).boxed_local(), path).await
    }

    pub(crate) async fn upload_stream(&self, size: u64, input: Input<'_>, path: &str) -> Result<(), Failure> {
        let script = r#"trap "rm -f $0.$$" EXIT; umask 022; mkdir -p ${0%/*}; cat >$0.$$; chmod 755 $0.$$; [ $(wc -c <$0.$$) = $1 ]; sync $0.$$; mv $0.$$ $0"#;
        self.pipe(&format!("sh -ec {} {path} {size}", shell_quote(script)), input).await.map(drop)
    }

    /// The local command that runs `command` as root on the machine. Its output has to pass through [`without_login_output`].
    pub(crate) fn as_root(&self, command: &str) -> Command {
        let sudo = if self.login.user == "root" { "" } else { "sudo -n " };
        let mut ssh = self.ssh(&["-T", "-oBatchMode=yes"]);
        // With `exec`, the login shell cannot print anything after the command.
        ssh.arg(format!(r#"exec {sudo}sh -c 'echo {OUTPUT_MARK}; exec "$@"' sh {command}"#));
        ssh
    }

    fn cannot_log_in(&self, messages: &[u8]) -> Failure {
        let cause = Some(last_lines(messages)).filter(|it| !it.is_empty());
        let remedy = match self.login.host_key {
            Some(_) => {
                "check the host, its entry in the cluster's file, and what ~/.ssh/config sets for all hosts"
            }
            None if cause.as_ref().is_some_and(|it| it.contains(host_keys::REFUSAL)) => {
                "compare the fingerprint with `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` on the machine's console; if they differ, another server has answered"
            }
            None => {
                "check Access.SSHKey; if Access.From lacks your address, add it and run `infrakit cluster login FILE --update-firewall`"
            }
        };
        Failure::new(format!("cannot log in to {} by SSH", self.login.address))
            .cause(cause.unwrap_or_else(|| "the connection was closed".to_owned()))
            .remedy(remedy)
            .exit(exit::UNREACHABLE)
    }

    /// Returns the output of the login shell, and that of the command.
    async fn pipe(&self, command: &str, input: Input<'_>) -> Result<(String, String), Failure> {
        let failed = || Failure::new(format!("a command failed on {}", self.login.address));
        let output = tokio::time::timeout(COMMAND_TIMEOUT, self.output(command, input)).await;
        let output = output.map_err(|_| failed().cause("it timed out"))??;
        let stdout = String::from_utf8_lossy(&output.stdout);
        match (output.status.code(), stdout.split_once(&format!("{OUTPUT_MARK}\n"))) {
            (Some(0), Some((before, own))) => Ok((before.to_owned(), own.trim().to_owned())),
            (Some(0), None) => {
                Err(failed().cause("the login shell, or a forced command, ended without running it"))
            }
            (Some(NO_CONNECTION), _) if output.stderr.is_empty() => {
                Err(self.cannot_log_in(&self.connection.messages()))
            }
            (Some(NO_CONNECTION), _) => Err(self.cannot_log_in(&output.stderr)),
            _ => Err(failed().cause(last_lines(&output.stderr))),
        }
    }

    async fn output(&self, command: &str, mut input: Input<'_>) -> Result<Output, Failure> {
        if let Some(jump) = &self.jump
            && !self.connection.is_open().await
        {
            let opened =
                jump.open(|options| self.ssh_to(&format!("{ALIAS}-jump"), options), self.prompts).await?;
            opened.map_err(|messages| self.cannot_log_in(&messages))?;
        }
        let opened = self.connection.open(|options| self.ssh(options), self.prompts).await?;
        opened.map_err(|messages| self.cannot_log_in(&messages))?;
        let mut child = self
            .as_root(command)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(cannot_start)?;
        let mut stdin = child.stdin.take().expect("the input is piped");
        // The exit status explains a failed write.
        let write = async move {
            while let Some(chunk) = input.try_next().await?
                && stdin.write_all(&chunk).await.is_ok()
            {}
            Ok::<_, Failure>(())
        };
        let output = async { output_of(child).await.map_err(cannot_start) };
        Ok(tokio::try_join!(write, output)?.1)
    }
}

fn last_lines(messages: &[u8]) -> String {
    kit::process::tail(messages, MAX_CAUSE_BYTES).replace('\r', "")
}

/// The output of a command from [`Remote::as_root`], without what the login shell has printed.
pub(crate) fn without_login_output(output: Chunks<'_>) -> Chunks<'_> {
    let mark = format!("{OUTPUT_MARK}\n").into_bytes();
    // Until the mark is found, this has the latest bytes, in which it may have begun.
    let mut pending = Some(Vec::new());
    let skip = move |chunk: Vec<u8>| {
        let Some(bytes) = &mut pending else { return Some(chunk) };
        bytes.extend(chunk);
        let Some(at) = bytes.windows(mark.len()).position(|it| it == mark) else {
            bytes.drain(..bytes.len().saturating_sub(mark.len()));
            return None;
        };
        let rest = bytes.split_off(at + mark.len());
        pending = None;
        Some(rest).filter(|it| !it.is_empty())
    };
    output.map_ok(skip).try_filter_map(|it| std::future::ready(Ok(it))).boxed_local()
}

/// Like `wait_with_output`, but the standard error need not end. `ssh` shares it with its proxy, which it stops with SIGHUP, so under
/// `nohup` the proxy keeps it open. A process group of its own would cut the proxy off from the terminal.
async fn output_of(mut child: Child) -> std::io::Result<Output> {
    let (mut output, mut errors) = child.stdout.take().zip(child.stderr.take()).expect("both are piped");
    let mut stdout = Vec::new();
    let mut stderr = Vec::new();
    let status = {
        let mut read_errors = pin!(errors.read_to_end(&mut stderr));
        let mut exit = pin!(async { tokio::try_join!(child.wait(), output.read_to_end(&mut stdout)) });
        let (status, _) = tokio::select! {
            _ = &mut read_errors => exit.await?,
            exited = &mut exit => {
                let _ = tokio::time::timeout(STDERR_TIMEOUT, read_errors).await;
                exited?
            }
        };
        status
    };
    Ok(Output { status, stdout, stderr })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_proxy_that_outlives_ssh_does_not_delay_the_failure() {
        let mut config = NamedTempFile::new().unwrap();
        let proxy = format!("nohup sh -c 'while [ -e {} ]; do sleep 0.1; done'", config.path().display());
        writeln!(config, "ConnectTimeout 1\nProxyCommand {proxy}").unwrap();
        let address = "127.0.0.1".to_owned();
        let user = "root".to_owned();
        let login = SshLogin { address, port: 22, user, host_key: None, jump: None };
        let connection = Connection::to("behind a proxy".to_owned()).unwrap();
        let remote = Remote { login, config, connection, jump: None, prompts: false };
        let result = tokio::time::timeout(Duration::from_secs(60), remote.run(":")).await;
        let failure = result.expect("the command ends before its proxy").unwrap_err();
        assert_eq!(failure.exit, exit::UNREACHABLE);
        assert!(failure.cause.contains("timed out"), "{failure:?}");
        super::super::connection::close_all();
    }

    #[tokio::test]
    async fn a_download_has_no_output_of_the_login_shell_wherever_the_chunks_end() {
        let data = [b"\xff\0", OUTPUT_MARK.as_bytes(), b"\n\xfe"].concat();
        let all =
            [format!("welcome\n\x1b]0;echo {OUTPUT_MARK};\x07{OUTPUT_MARK}\n").as_bytes(), &data].concat();
        for size in 1..=all.len() {
            let chunks = stream::iter(all.chunks(size).map(|it| Ok(it.to_vec()))).boxed_local();
            assert_eq!(without_login_output(chunks).try_concat().await.unwrap(), data, "{size}");
        }
    }
}
