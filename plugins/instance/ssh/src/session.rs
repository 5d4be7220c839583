//! A root shell on a host, which runs the functions of `host.sh`.
//!
//! The shell stays open, because a login for each listing would load the host and fill its logs. It ends with its input, and
//! therefore with the plugin. Requests go through that input, so no boot script appears in a command line.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use kit::process::KillOnDrop;
use spi::NotMade;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::declaration::{DeclaredHost, Login};
use crate::failure::{HostFailure, JUMP_ALIAS, host_key_field};
use crate::key_file::KeyFile;

const FUNCTIONS: &str = concat!(include_str!("host.sh"), include_str!("reset.sh"), include_str!("probe.sh"));
/// Begins the last line of a reply, before the exit status.
const END: &str = "infrakit-end ";
/// sshd and sudo can each wait ten seconds for DNS.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// A plugin call has time to wait for one host that has just failed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_REPLY: u64 = 4 << 20;
const MAX_STDERR: usize = 2000;
/// By default, sshd drops connections while ten others are logging in.
const MAX_JUMP_LOGINS: usize = 8;

const OPTIONS: [&str; 8] = [
    "BatchMode=yes",
    "ConnectTimeout=5",
    "ServerAliveInterval=15",
    "StrictHostKeyChecking=yes",
    "UserKnownHostsFile=/dev/null",
    "GlobalKnownHostsFile=/dev/null",
    "UpdateHostKeys=no",
    "PreferredAuthentications=publickey",
];

pub(crate) struct Connector {
    key_file: Option<KeyFile>,
    jump_logins: Semaphore,
}

impl Connector {
    pub(crate) fn new(key_file: Option<&String>) -> Result<Self, NotMade> {
        Self::with(key_file, false)
    }

    /// Logs in as a cluster's managers will, which get no certificate with the key.
    pub(crate) fn as_manager(key_file: Option<&String>) -> Result<Self, NotMade> {
        Self::with(key_file, true)
    }

    fn with(key_file: Option<&String>, is_alone: bool) -> Result<Self, NotMade> {
        let key_file = key_file.map(|it| KeyFile::read(it, is_alone)).transpose()?;
        Ok(Self { key_file, jump_logins: Semaphore::new(MAX_JUMP_LOGINS) })
    }

    /// No configuration file is read, so that every manager connects in the same way.
    fn arguments(&self, login: &Login, alias: &str) -> Result<Vec<String>, HostFailure> {
        let key = login.host_key().map_err(|it| HostFailure::InvalidHostKey(host_key_field(alias), it))?;
        let mut all = Vec::from(["-T", "-F", "none", "-l", login.user()].map(str::to_owned));
        all.extend(OPTIONS.map(|it| format!("-o{it}")));
        // Otherwise the server may present a key of another type.
        all.push(format!("-oHostKeyAlgorithms={}", key.host_key_algorithms()));
        all.push(format!("-oHostKeyAlias={alias}"));
        all.push(format!("-oKnownHostsCommand=/bin/echo {alias} {key}"));
        if let Some(file) = &self.key_file {
            all.extend(["-oIdentitiesOnly=yes".to_owned(), format!("-i{}", file.path.display())]);
        }
        all.extend([format!("-p{}", login.port()), login.address.clone()]);
        Ok(all)
    }

    pub(crate) async fn open(&self, host: &DeclaredHost) -> Result<Session, HostFailure> {
        let (mut command, login) = (Command::new("ssh"), host.login());
        let _turn = self.jump_logins.acquire_many(host.jump.is_some().into()).await;
        if let Some(jump) = &host.jump {
            // ProxyJump would not pass the options on.
            command.arg(format!(
                "-oProxyCommand=ssh -W '[%h]:%p' {}",
                quoted(&self.arguments(jump, JUMP_ALIAS)?)
            ));
        }
        let mut child = command
            .args(self.arguments(&login, "infrakit-host")?)
            .arg(if login.user() == "root" { "bash --norc" } else { "sudo -n bash --norc" })
            // ssh runs the ProxyCommand with this shell, and that of a service's user is nologin.
            .env("SHELL", "/bin/sh")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()
            .map_err(|it| HostFailure::Client(it.to_string()))?;
        let piped = "all three streams are piped";
        let mut session = Session {
            group: Some(KillOnDrop::group_of(&child)),
            input: child.stdin.take().expect(piped),
            output: BufReader::new(child.stdout.take().expect(piped)),
            errors: tokio::spawn(read_errors(child.stderr.take().expect(piped))),
            child,
        };
        session.send(&format!("{FUNCTIONS}\n:"), LOGIN_TIMEOUT).await?;
        Ok(session)
    }
}

pub(crate) struct Session {
    child: Child,
    /// `ssh` stops its `ProxyCommand` with SIGHUP, which is ignored under `nohup`. Unless the whole group is killed, the command
    /// then stays logged in to the jump host, and keeps the standard error open.
    group: Option<KillOnDrop>,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    errors: JoinHandle<String>,
}

pub(crate) struct ShellReply {
    pub(crate) is_success: bool,
    pub(crate) text: String,
}

impl Session {
    /// Calls a function with arguments. After an error, the function may have run, and the session must be dropped.
    pub(crate) async fn call(&mut self, words: &[&str]) -> Result<ShellReply, HostFailure> {
        // With the parentheses, a request that is cut off is a syntax error.
        self.send(&format!("(set -e; {}) </dev/null 2>&1", quoted(words)), REQUEST_TIMEOUT).await
    }

    async fn send(&mut self, script: &str, limit: Duration) -> Result<ShellReply, HostFailure> {
        let error = match timeout(limit, self.exchange(script)).await {
            Ok(Ok(reply)) => return Ok(reply),
            Ok(Err(error)) => error,
            Err(_) => return Err(HostFailure::TimedOut),
        };
        let exit = async {
            let status = self.child.wait().await;
            drop(self.group.take());
            (status, (&mut self.errors).await)
        };
        Err(match timeout(EXIT_TIMEOUT, exit).await {
            Ok((Ok(status), Ok(stderr))) => HostFailure::of_exit(status.code(), &stderr),
            _ => HostFailure::Disconnected(error.to_string()),
        })
    }

    async fn exchange(&mut self, script: &str) -> io::Result<ShellReply> {
        self.input.write_all(format!("{script}; printf '\\n{END}%s\\n' $?\n").as_bytes()).await?;
        let (mut output, mut bytes) = ((&mut self.output).take(MAX_REPLY), Vec::new());
        loop {
            let start = bytes.len();
            if output.read_until(b'\n', &mut bytes).await? == 0 {
                return Err(io::Error::other("the reply is incomplete or too long"));
            }
            if let Some(status) = bytes[start..].strip_prefix(END.as_bytes()) {
                let text = String::from_utf8_lossy(&bytes[..start]).trim().to_owned();
                return Ok(ShellReply { is_success: status == b"0\n", text });
            }
        }
    }
}

async fn read_errors(stderr: ChildStderr) -> String {
    let mut bytes = Vec::new();
    // What was read before an error is still useful.
    let _ = stderr.take(MAX_REPLY).read_to_end(&mut bytes).await;
    kit::process::tail(&bytes, MAX_STDERR)
}

pub(crate) fn quoted(words: &[impl AsRef<str>]) -> String {
    let words: Vec<_> = words.iter().map(|it| format!("'{}'", it.as_ref().replace('\'', r"'\''"))).collect();
    words.join(" ")
}
