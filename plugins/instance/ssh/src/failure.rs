//! Why a host cannot be used. `ssh` has one exit code for all its errors, so its messages are parsed to find the cause.

use spi::ssh_keys::KeyError;

/// The name under which a jump host's key is pinned. `ssh` prints it when that key has changed.
pub(crate) const JUMP_ALIAS: &str = "infrakit-jump";

/// The field with the key of the server that a text of `ssh`, or an alias, is about.
pub(crate) fn host_key_field(text: &str) -> &'static str {
    if text.contains(JUMP_ALIAS) { "jump.host_key" } else { "host_key" }
}

/// Each message has the form `WHAT; REMEDY`.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum HostFailure {
    #[error(
        "the SSH key was refused ({0}); check key-file, and that user's authorized_keys, because a cluster uses no SSH certificate"
    )]
    KeyRefused(String),
    #[error(
        "the host key has changed, or is not the declared one; if you expected that, update {0} in the list of hosts"
    )]
    HostKeyChanged(&'static str),
    #[error("{0} {1}")]
    InvalidHostKey(&'static str, KeyError),
    #[error(
        "sudo needs a password or is not allowed ({0}); give the user NOPASSWD in sudoers, or connect as root"
    )]
    Sudo(String),
    #[error("the jump host refuses to forward the connection; check its AllowTcpForwarding and PermitOpen")]
    ForwardingRefused,
    #[error(
        "the connection timed out; check that the host and any jump host are running, and their firewalls"
    )]
    TimedOut,
    #[error("there is no connection ({0}); check the address and port, and that sshd is running")]
    Disconnected(String),
    #[error("cannot run ssh ({0}); install OpenSSH's client, 8.5 or later, where the plugin runs")]
    Client(String),
    #[error(
        "this host is already claimed under the name `{0}`; declare each host once in the hosts file, and rename only free hosts"
    )]
    Renamed(String),
    #[error("a command failed ({0}); check that the host has bash, systemd and free disk space")]
    Command(String),
}

impl HostFailure {
    /// The failure of an `ssh` that has exited.
    pub(crate) fn of_exit(code: Option<i32>, stderr: &str) -> Self {
        let line =
            |text: &str| stderr.lines().rfind(|it| it.contains(text)).map(|it| kit::escape::line(it.trim()));
        if code.is_some_and(|it| it != 255) {
            line("sudo:")
                .or_else(|| line("sudoers"))
                .map_or_else(|| Self::Command(kit::escape::line(stderr)), Self::Sudo)
        } else if stderr.contains("Host key verification failed") || stderr.contains("no matching host key") {
            Self::HostKeyChanged(host_key_field(stderr))
        } else if let Some(denied) = line("Permission denied (").or_else(|| line("Too many authentication")) {
            Self::KeyRefused(line("Load key").unwrap_or(denied))
        } else if stderr.contains("open failed: administratively prohibited") {
            Self::ForwardingRefused
        } else if let Some(option) = line("Bad configuration option") {
            Self::Client(option)
        } else if stderr.contains("timed out") || stderr.contains("not responding") {
            Self::TimedOut
        } else {
            Self::Disconnected(
                line("open failed").or_else(|| line("")).unwrap_or_else(|| "it was closed".to_owned()),
            )
        }
    }

    /// Whether the host may be off. Any other failure needs an operator.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(self, Self::TimedOut | Self::Disconnected(_))
    }

    /// Whether another attempt is certain to fail in the same way.
    pub(crate) fn is_definite(&self) -> bool {
        !self.is_outage() && !matches!(self, Self::Command(_))
    }
}
