//! Runs the scripts of steps.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

const SHORT_TIMEOUT: Duration = Duration::from_secs(60);
/// The arguments of `timeout`, which also ends the script's children.
const LONG_TIMEOUT: [&str; 3] = ["-k", "10", "1800"];
const TIMED_OUT: i32 = 124;
const SHOWN_LINES: usize = 3;
/// The `INFRAKIT_ADDRESS` of the latest boot step.
pub(crate) const ADDRESS: &str = "step-address";
const SCRIPT: &str = "step-agent-script";
/// The output of the latest script.
const LOG: &str = "step-agent-log";
/// That of the latest script that has failed, which a rollback does not overwrite unless it fails too.
const FAILURE_LOG: &str = "step-agent-failure-log";

/// The error has the last line that the script has printed.
pub(crate) async fn run_script(script: &str) -> io::Result<()> {
    if script.is_empty() {
        return Ok(());
    }
    let mut command = Command::new("sh");
    command.args(["-c", script]).current_dir("/").stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(SHORT_TIMEOUT, command.output()).await??;
    if output.status.success() {
        return Ok(());
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(errors.lines().last().map_or_else(|| output.status.to_string(), str::to_owned)))
}

/// Runs scripts that install software, in the environment of the boot's scripts.
pub(super) struct Installer<'a> {
    pub(super) state_dir: &'a Path,
    pub(super) environment: BTreeMap<String, String>,
}

impl Installer<'_> {
    /// The error has the last lines that the script has printed.
    pub(super) async fn run(&self, script: &str) -> io::Result<()> {
        if script.is_empty() {
            return Ok(());
        }
        self.run_in(self.state_dir, script).await?;
        // A power cut must not lose files that the record counts as installed.
        Command::new("sync").status().await.map(drop)
    }

    /// It must work on a full disk, so its files are in memory.
    pub(super) async fn run_upkeep(&self, script: &str) -> io::Result<()> {
        self.run_in(Path::new("/run"), script).await
    }

    async fn run_in(&self, directory: &Path, script: &str) -> io::Result<()> {
        // Other users can read a command line, and the script may have secrets.
        let (path, log_path) = (directory.join(SCRIPT), directory.join(LOG));
        spi::write_atomically(&path, script, 0o600)?;
        let log = OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(&log_path)?;
        let mut command = Command::new("timeout");
        command.args(LONG_TIMEOUT).arg("sh").arg(&path).envs(&self.environment).current_dir("/");
        command.env("INFRAKIT_BOOT_DIR", self.state_dir);
        if let Ok(address) = fs::read_to_string(self.state_dir.join(ADDRESS)) {
            command.env("INFRAKIT_ADDRESS", address.trim());
        }
        let status = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).status().await;
        fs::remove_file(&path)?;
        let status = status?;
        if status.success() {
            return Ok(());
        }
        let output = fs::read(&log_path)?;
        fs::rename(&log_path, directory.join(FAILURE_LOG))?;
        let output = String::from_utf8_lossy(&output);
        let lines = Vec::from_iter(output.lines().map(str::trim).filter(|it| !it.is_empty()));
        Err(io::Error::other(match status.code() {
            Some(TIMED_OUT) => "the script did not finish in 30 minutes".to_owned(),
            _ if lines.is_empty() => status.to_string(),
            _ => lines[lines.len().saturating_sub(SHOWN_LINES)..].join(" / "),
        }))
    }
}
