//! How the agent finds the managers and identifies itself, and its installation as a service.

use std::path::Path;

use spi::boot::AgentCredential;
use template::shell_quote;

use super::script::run_script;
use crate::error::{Error, cannot_use};

pub const STATE_DIR: &str = "/var/lib/infrakit-boot";
/// The managers' addresses, separated by spaces.
pub const MANAGERS: &str = "managers";
/// The user data deletes every `step-*` file that an image has from another machine.
const CREDENTIAL: &str = "step-agent-credential";
const UNIT_PATH: &str = "/etc/systemd/system/infrakit-agent.service";
const UNIT: &str = include_str!("infrakit-agent.service");

#[derive(PartialEq)]
pub(super) struct Enrollment {
    pub(super) credential: AgentCredential,
    pub(super) managers: Vec<String>,
}

impl Enrollment {
    pub(super) fn read(state_dir: &Path) -> Result<Self, Error> {
        Self::with_credential(state_dir, &read(&state_dir.join(CREDENTIAL))?)
    }

    pub(super) fn with_credential(state_dir: &Path, credential: &str) -> Result<Self, Error> {
        Ok(Self {
            credential: serde_json::from_str(credential).map_err(Error::DamagedAgentData)?,
            managers: read(&state_dir.join(MANAGERS))?.split_whitespace().map(str::to_owned).collect(),
        })
    }

    pub(super) fn write(&self, state_dir: &Path) -> Result<(), Error> {
        write(&state_dir.join(MANAGERS), &self.managers.join(" "), 0o600)?;
        write(&state_dir.join(CREDENTIAL), &serde_json::json!(self.credential).to_string(), 0o600)
    }
}

fn read(path: &Path) -> Result<String, Error> {
    std::fs::read_to_string(path).map_err(cannot_use(path))
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    spi::write_atomically(path, text, mode).map_err(cannot_use(path))
}

/// No command line has the credential.
fn command(action: &str, credential: &AgentCredential) -> String {
    let input = shell_quote(&serde_json::json!(credential).to_string());
    format!(
        r#"printf %s {input} | "$INFRAKIT_BOOT_DIR/infrakit" agent {action} --state-dir "$INFRAKIT_BOOT_DIR""#
    )
}

/// The shell command that runs [`install`] with the program in `$INFRAKIT_BOOT_DIR`.
pub fn install_command(credential: &AgentCredential) -> String {
    command("install", credential)
}

pub(crate) fn connect_command(credential: &AgentCredential) -> String {
    command("connect", credential)
}

/// Whether the agent is a service of this machine. In another directory, a user or a test runs it.
pub(super) fn is_service(state_dir: &Path) -> bool {
    state_dir == Path::new(STATE_DIR) && Path::new("/run/systemd/system").is_dir()
}

/// Stores a credential in JSON, and starts the service. Without systemd, or in another directory, the user starts the agent.
pub async fn install(state_dir: &Path, credential: &str) -> Result<(), Error> {
    serde_json::from_str::<AgentCredential>(credential).map_err(Error::DamagedAgentData)?;
    write(&state_dir.join(CREDENTIAL), credential, 0o600)?;
    if !is_service(state_dir) {
        return Ok(());
    }
    write(Path::new(UNIT_PATH), UNIT, 0o644)?;
    let start = "systemctl -q enable infrakit-agent && systemctl --no-block restart infrakit-agent";
    run_script(start).await.map_err(Error::AgentNotStarted)
}
