//! Runs plugins as `BootService.Manager` configures them, before any manager is installed. Their environment needs a process of its own.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use spi::boot::{FILES_DIR, ManagerSetup};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::failure::Failure;
use crate::plugins::served;

/// A plugin may look for its credentials and its region when it starts.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Ends the plugins and removes their files when the input closes, even if this program was killed.
const WRAPPER: &str = r#"exec 3<&0; (read -r _ <&3; rm -rf "$0"; kill $$) & exec "$@""#;

/// The plugins run until this is dropped.
pub(crate) struct ConfiguredPlugins {
    _process: Child,
    _files: TempDir,
}

impl ConfiguredPlugins {
    /// `plugins` has the `KIND[:NAME]` of each name.
    pub(crate) async fn start(
        plugins: &BTreeMap<&str, &str>,
        setup: &ManagerSetup,
        options: &BTreeMap<String, String>,
        directory: &Path,
    ) -> Result<Self, Failure> {
        let failure =
            |why: String| Failure::new("cannot start the plugins of BootService.Manager").cause(why);
        let cannot = |error: io::Error| failure(error.to_string());
        let files =
            tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir().map_err(cannot)?;
        for (name, text) in &setup.files {
            let path = files.path().join(name);
            std::fs::write(&path, ManagerSetup::file_content(text)).map_err(cannot)?;
            std::fs::set_permissions(path, Permissions::from_mode(0o600)).map_err(cannot)?;
        }
        let moved = |value: &str| value.replace(FILES_DIR, &files.path().to_string_lossy());
        let mut command = Command::new("/bin/sh");
        command.args(["-c", WRAPPER]).arg(files.path()).arg(std::env::current_exe().map_err(cannot)?);
        command
            .args(["plugin", "start", "--log-level=error", "--plugins-dir"])
            .arg(directory)
            .args(plugins.values());
        for (name, entry) in plugins {
            let mut own = served::options_of(entry, &setup.options)?;
            own.extend(served::options_of(entry, options)?);
            command.args(own.iter().map(|(key, value)| format!("--set={name}.{key}={}", moved(value))));
        }
        command.envs(setup.environment.iter().map(|(name, value)| (name, moved(value))));
        let log = files.path().join(".log");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(File::create(&log).map_err(cannot)?);
        let mut process = command.process_group(0).spawn().map_err(cannot)?;
        let began = Instant::now();
        while !plugins.keys().all(|it| directory.join(it).exists()) {
            if process.try_wait().map_err(cannot)?.is_some() {
                return Err(failure(std::fs::read_to_string(log).map_err(cannot)?.trim().to_owned()));
            }
            if began.elapsed() > START_TIMEOUT {
                return Err(failure(format!("they did not start within {START_TIMEOUT:?}")));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(Self { _process: process, _files: files })
    }
}
