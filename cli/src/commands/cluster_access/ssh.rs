//! Runs commands on a cluster's machines with the system's `ssh`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::{Output, Stdio};
use std::time::Duration;

use blueprint::{Blueprint, Cluster, SshLogin, public_address};
use futures_util::stream::{self, LocalBoxStream, StreamExt, TryStreamExt};
use model::Description;
use spi::Location;
use spi::boot::ADMIN_USER;
use tempfile::NamedTempFile;
use template::shell_quote;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

use super::home::{self, cannot_use};
use crate::report::{self, Failure};

/// The name of the machine in the generated configuration.
const ALIAS: &str = "infrakit-machine";
/// These override the user's `Host *`, which still supplies an agent or a proxy.
const OPTIONS: &str = "ConnectTimeout 8\nServerAliveInterval 10\nPreferredAuthentications publickey\nCheckHostIP no\n\
    GlobalKnownHostsFile /dev/null\nUpdateHostKeys no\nForwardAgent no\nControlPath none\nRemoteCommand none\nLogLevel ERROR\n";
/// The exit status of `ssh` itself.
const NO_CONNECTION: i32 = 255;
/// Longer than a backup, and than an upload over a slow line.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(7200);
/// How long the standard error is read after `ssh` has exited.
const STDERR_TIMEOUT: Duration = Duration::from_millis(500);

type Input<'a> = LocalBoxStream<'a, Result<Vec<u8>, Failure>>;

/// What is needed to log in to the machines of one cluster.
pub(crate) struct Logins<'a> {
    pub(crate) name: &'a str,
    pub(crate) cluster: &'a Cluster,
    pub(crate) blueprint: &'a dyn Blueprint,
    pub(crate) identities: Vec<PathBuf>,
}

/// A path as an argument in `ssh_config`.
pub(super) fn quoted(path: &Path) -> Result<String, Failure> {
    let text = path.to_str().filter(|it| !it.contains(|it: char| "\"\\%$".contains(it) || it.is_control()));
    let unusable = || Failure::usage(format!("ssh cannot use the path {}", path.display()));
    text.map(|it| format!("\"{it}\""))
        .ok_or_else(|| unusable().remedy("use one without quotes, `\\`, `%` and `$`"))
}

pub(crate) fn cannot_start(error: std::io::Error) -> Failure {
    Failure::new("cannot run OpenSSH's client")
        .cause(error.to_string())
        .remedy("install it, as with `apt install openssh-client`")
}

impl Logins<'_> {
    /// `through` is a control-plane machine, for a machine that is not reachable itself.
    pub(crate) fn login(
        &self,
        machine: &Description,
        through: Option<&Description>,
    ) -> Result<SshLogin, Failure> {
        if let Some(login) = self.blueprint.login(self.cluster, machine) {
            return Ok(login);
        }
        let address = match through {
            Some(_) => Location::of(machine).addresses.into_iter().next(),
            None => public_address(machine),
        };
        let unknown =
            || Failure::new(format!("cannot reach `{}`", machine.id)).cause("it has no address yet");
        let address = address.ok_or_else(|| unknown().exit(report::UNREACHABLE))?;
        let jump = through.map(|it| self.login(it, None).map(Box::new)).transpose()?;
        Ok(SshLogin { address, port: 22, user: ADMIN_USER.to_owned(), host_key: None, jump })
    }

    pub(crate) fn known_hosts(&self) -> Result<PathBuf, Failure> {
        Ok(home::directory(self.name)?.join("known_hosts"))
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
        // Providers reuse addresses, so a host key belongs to an instance.
        let id = format!(
            "instance-{}",
            machine.id.as_str().to_ascii_lowercase().replace(|it: char| !it.is_ascii_alphanumeric(), "-")
        );
        let mut text = format!(
            "Host {alias}\nHostName {address}\nPort {port}\nUser {user}\nHostKeyAlias {id}\n{OPTIONS}"
        );
        text += &match host_key {
            Some(key) => {
                let key = spi::boot::public_key(key)
                    .ok_or_else(|| Failure::new(format!("the SSH host key of {address} is not valid")))?;
                let kind =
                    key.split(' ').next().unwrap_or_default().replace("ssh-rsa", "rsa-sha2-512,rsa-sha2-256");
                format!(
                    "StrictHostKeyChecking yes\nUserKnownHostsFile /dev/null\nHostKeyAlgorithms {kind}\nKnownHostsCommand /bin/echo {id} {key}\n"
                )
            }
            None => format!(
                "StrictHostKeyChecking accept-new\nUserKnownHostsFile {}\n",
                quoted(&self.known_hosts()?)?
            ),
        };
        // An agent with many keys would use up the server's attempts.
        for identity in &self.identities {
            text += &format!("IdentitiesOnly yes\nIdentityFile {}\n", quoted(identity)?);
        }
        Ok(text)
    }

    pub(crate) fn remote(
        &self,
        machine: &Description,
        through: Option<&Description>,
    ) -> Result<Remote, Failure> {
        let text = format!("{}Match all\nInclude ~/.ssh/config\n", self.config(ALIAS, machine, through)?);
        let directory = home::directory(self.name)?;
        let mut config = NamedTempFile::new_in(std::env::temp_dir()).map_err(cannot_use(&directory))?;
        config.write_all(text.as_bytes()).map_err(cannot_use(&directory))?;
        Ok(Remote { login: self.login(machine, through)?, config })
    }

    /// The first of these machines that accepts a login.
    pub(crate) async fn first_reachable<'m>(
        &self,
        machines: &'m [Description],
    ) -> Result<&'m Description, Failure> {
        let mut last = Failure::new("the control plane has no machine").exit(report::NOT_FOUND);
        for machine in machines {
            match async { self.remote(machine, None)?.run(":").await }.await {
                Ok(_) => return Ok(machine),
                Err(failure) => last = failure,
            }
        }
        Err(last)
    }

    /// Fails unless `ssh` can use the private half of this key without a prompt.
    pub(crate) async fn check_key(&self, public: &str) -> Result<(), Failure> {
        let prints_it = async |command: &mut Command| {
            let output = command.stdin(Stdio::null()).output().await.map_err(cannot_start)?;
            let has_key = String::from_utf8_lossy(&output.stdout).contains(public);
            Ok::<_, Failure>((has_key, kit::process::tail(&output.stderr, 200)))
        };
        self.identities.iter().chain([&self.known_hosts()?]).try_for_each(|it| quoted(it).map(drop))?;
        let (is_in_file, why) = match self.identities.first() {
            Some(file) => {
                prints_it(Command::new("ssh-keygen").args(["-y", "-P", "", "-f"]).arg(file)).await?
            }
            None => (false, String::new()),
        };
        if is_in_file || prints_it(Command::new("ssh-add").arg("-L")).await?.0 {
            return Ok(());
        }
        Err(Failure::new("Access.SSHKey: found no usable private key, in a file or in your SSH agent")
            .cause(why.trim())
            .remedy(
                "put the private key beside the public key, or run `ssh-add` if it has a passphrase; nothing was changed",
            )
            .exit(report::INVALID_FILE))
    }
}

/// One machine.
pub(crate) struct Remote {
    pub(crate) login: SshLogin,
    config: NamedTempFile,
}

impl Remote {
    /// Further arguments are the remote command.
    pub(crate) fn ssh(&self, options: &[&str]) -> Command {
        let mut command = Command::new("ssh");
        command.arg("-F").arg(self.config.path()).args(options).args(["--", ALIAS]).kill_on_drop(true);
        command
    }

    /// Runs a script as root, and returns its output. A failure of the connection has the exit code [`report::UNREACHABLE`].
    pub(crate) async fn run(&self, script: &str) -> Result<String, Failure> {
        // The input keeps secrets out of command lines. With the braces, a script that is cut off does not run at all.
        self.pipe(
            "sh",
            stream::iter([Ok(format!("{{\n{script}\n}} </dev/null\n").into_bytes())]).boxed_local(),
        )
        .await
    }

    /// Writes a program, completely or not at all.
    pub(crate) async fn upload(&self, bytes: Vec<u8>, path: &str) -> Result<(), Failure> {
        self.upload_stream(bytes.len() as u64, stream::iter([Ok(bytes)]).boxed_local(), path).await
    }

    pub(crate) async fn upload_stream(&self, size: u64, input: Input<'_>, path: &str) -> Result<(), Failure> {
        let script = r#"trap "rm -f $0.$$" EXIT; umask 022; mkdir -p ${0%/*}; cat >$0.$$; chmod 755 $0.$$; [ $(wc -c <$0.$$) = $1 ]; sync $0.$$; mv $0.$$ $0"#;
        self.pipe(&format!("sh -ec {} {path} {size}", shell_quote(script)), input).await.map(drop)
    }

    /// The local command that runs `command` as root on the machine.
    pub(crate) fn as_root(&self, command: &str) -> Command {
        let mut ssh = self.ssh(&["-T", "-oBatchMode=yes"]);
        ssh.arg(if self.login.user == "root" { command.to_owned() } else { format!("sudo -n {command}") });
        ssh
    }

    async fn pipe(&self, command: &str, mut input: Input<'_>) -> Result<String, Failure> {
        let address = &self.login.address;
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
        let failed = || Failure::new(format!("a command failed on {address}"));
        let both = tokio::time::timeout(COMMAND_TIMEOUT, async { tokio::try_join!(write, output) });
        let ((), output) = both.await.map_err(|_| failed().cause("it timed out"))??;
        let cause = String::from_utf8_lossy(&output.stderr[output.stderr.len().saturating_sub(2000)..])
            .trim()
            .replace('\r', "");
        match output.status.code() {
            Some(0) => Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned()),
            Some(NO_CONNECTION) => Err(Failure::new(format!("cannot log in to {address} by SSH"))
                .cause(cause)
                .remedy("check Access.SSHKey; if Access.From lacks your address, add it and run `infrakit cluster login FILE --update-firewall`")
                .exit(report::UNREACHABLE)),
            _ => Err(failed().cause(cause)),
        }
    }
}

/// Like `wait_with_output`, but the standard error need not end. `ssh` shares it with its proxy, which it stops with SIGHUP, so under
/// `nohup` the proxy keeps it open. A process group of its own would cut the proxy off from the terminal.
async fn output_of(mut child: Child) -> std::io::Result<Output> {
    let (mut output, mut errors) = child.stdout.take().zip(child.stderr.take()).expect("both are piped");
    let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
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
        let (address, user) = ("127.0.0.1".to_owned(), "root".to_owned());
        let remote =
            Remote { login: SshLogin { address, port: 22, user, host_key: None, jump: None }, config };
        let result = tokio::time::timeout(Duration::from_secs(60), remote.run(":")).await;
        let failure = result.expect("the command ends before its proxy").unwrap_err();
        assert_eq!(failure.exit, report::UNREACHABLE);
        assert!(failure.cause.contains("timed out"), "{failure:?}");
    }
}
