//! Makes this program the one that the machine's manager and its plugins run, and puts the old one back if they do not work with it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use api::{Addresses, Client, proto as pb};
use tokio::process::Command;
use tokio::time::sleep;

use crate::boot::manager::{PLUGINS_DIR, SOCKET, UNITS, UNITS_DIR};
use crate::error::{Error, cannot_use};
use crate::resident::run_script;

/// The program of the manager and its plugins.
pub const PROGRAM: &str = "/usr/bin/infrakit";
const PREVIOUS: &str = "/usr/bin/infrakit.previous";
/// `cluster recover` holds it too.
const LOCK: &str = "/run/infrakit-repair.lock";
/// Prints the architecture, and the digest of each service's running program.
pub const PROBE: &str = r#"uname -m
for it in infrakit-plugins infrakit; do sha256sum <"/proc/$(systemctl show -p MainPID --value $it)/exe" | cut -c-64; done"#;
const HAS_NOT_CRASHED: &str = r#"for it in infrakit-plugins infrakit; do
[ "$(systemctl show -p NRestarts --value $it)" = 0 ] && systemctl -q is-active $it || exit; done"#;
/// The managers of 0.5.0 have requested their backups through this socket.
const REMOVE_BACKUP_SOCKET: &str = "systemctl -q disable --now infrakit-backup.socket 2>/dev/null
rm -f /lib/systemd/system/infrakit-backup.socket /run/infrakit-backup.sock";
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Watching the services for this long catches a program that fails soon after its start.
const WATCH_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// If this program is the installed one, it only brings the units up to date, which the services use from their next start.
pub async fn run() -> Result<(), Error> {
    // An upgrade whose command was interrupted may still be running.
    let lock = File::create(LOCK).and_then(|file| file.lock().map(|()| file));
    let _lock = lock.map_err(cannot_use(Path::new(LOCK)))?;
    let own = std::env::current_exe().map_err(cannot_use(Path::new(PROGRAM)))?;
    if own != Path::new(PROGRAM) {
        replace_program(&own).await?;
    }
    let units = async {
        run_script(REMOVE_BACKUP_SOCKET).await?;
        for (name, text) in UNITS {
            spi::write_atomically(&Path::new(UNITS_DIR).join(name), text, 0o644)?;
        }
        run_script("systemctl daemon-reload").await
    };
    units.await.map_err(cannot_use(Path::new(UNITS_DIR)))
}

async fn replace_program(new: &Path) -> Result<(), Error> {
    let sockets = plugin_sockets().map_err(cannot_use(Path::new(PLUGINS_DIR)))?;
    let began = jiff::Timestamp::now().as_second();
    // After an interruption, the file may be the new program already.
    let keep_running_program = format!(
        r#"install -m 755 "/proc/$(systemctl show -p MainPID --value infrakit)/exe" {PREVIOUS} && sync {PREVIOUS}"#
    );
    run_script(&keep_running_program).await.map_err(cannot_use(Path::new(PREVIOUS)))?;
    fs::rename(new, PROGRAM).map_err(cannot_use(new))?;
    let Err(error) = restart(&sockets).await else { return Ok(()) };
    let source = io::Error::other(format!("{error}\n{}", journal_since(began).await).trim_end().to_owned());
    let is_rolled_back = fs::rename(PREVIOUS, PROGRAM).is_ok() && restart(&sockets).await.is_ok();
    Err(Error::UpgradeFailed { is_rolled_back, source })
}

/// The manager itself serves the sockets whose names begin with `group`.
fn plugin_sockets() -> io::Result<Vec<PathBuf>> {
    let mut sockets = Vec::new();
    for entry in fs::read_dir(PLUGINS_DIR)? {
        let entry = entry?;
        if entry.file_type()?.is_socket() && !entry.file_name().to_string_lossy().starts_with("group") {
            sockets.push(entry.path());
        }
    }
    Ok(sockets)
}

/// Ends when the plugins listen and the manager has a leader. systemd would hide a crash by restarting the service.
async fn restart(sockets: &[PathBuf]) -> io::Result<()> {
    Command::new("sync").status().await?;
    Command::new("systemctl").args(["stop", "infrakit-plugins", "infrakit"]).status().await?;
    for socket in sockets.iter().filter(|it| it.exists()) {
        fs::remove_file(socket)?;
    }
    run_script("systemctl reset-failed infrakit-plugins infrakit; systemctl start infrakit-plugins infrakit")
        .await?;
    let deadline = Instant::now() + START_TIMEOUT;
    let mut first_served = None;
    loop {
        run_script(HAS_NOT_CRASHED).await.map_err(|_| io::Error::other("a service has exited"))?;
        if sockets.iter().all(|it| it.exists()) && has_leader().await {
            if first_served.get_or_insert_with(Instant::now).elapsed() >= WATCH_TIME {
                return Ok(());
            }
        } else if Instant::now() > deadline {
            return Err(io::Error::other("the services have not become ready in a minute"));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Only a leader answers this call.
async fn has_leader() -> bool {
    let list = async {
        let client = Client::new(&Addresses::parse(SOCKET)?, None)?.with_deadline(Duration::from_secs(5));
        client.call(async |it| it.secrets().list(pb::ListSecretsRequest {}).await).await
    };
    list.await.is_ok()
}

async fn journal_since(second: i64) -> String {
    let arguments = ["-q", "-t", "infrakit", "-n", "6", "-o", "cat", &format!("--since=@{second}")];
    let output = Command::new("journalctl").args(arguments).output().await;
    output.map(|it| String::from_utf8_lossy(&it.stdout).into_owned()).unwrap_or_default()
}
