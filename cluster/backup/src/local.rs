//! Backups that stay on a control-plane machine: which directories are lost with it, and how much of its disk the backups may use.

use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use template::shell_quote;

use crate::error::{Error, cannot_use};
use crate::names::BackupName;
use crate::store::Store;

/// Where a machine stores its backups without `Backups.To`.
pub const DIRECTORY: &str = "/var/lib/infrakit-backups";
/// The service has its own /tmp and /var/tmp, which systemd removes when the service ends. The others are in memory.
const TEMPORARY: [&str; 5] = ["/tmp", "/var/tmp", "/run", "/var/run", "/dev"];
/// What is mounted here is the machine's own disk.
const SYSTEM_MOUNTS: [&str; 8] = ["/", "/boot", "/etc", "/home", "/root", "/usr", "/var", "/var/lib"];
/// The local backups use at most a tenth of the space that would be free without them.
const SHARE_OF_FREE_SPACE: u64 = 10;
const MAX_ERROR_BYTES: usize = 200;

/// How long the files in a directory last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Until a reboot at most.
    Temporary,
    /// Until the machine is replaced.
    Machine,
    /// It is on a file system of its own, such as a network share.
    Mounted,
}

impl Durability {
    /// Decides by the path alone, so it needs no machine.
    pub fn is_always_temporary(directory: &str) -> bool {
        TEMPORARY.iter().any(|it| Path::new(directory).starts_with(it))
    }

    /// A shell script that prints what [`Durability::parse`] reads, and fails if the directory does not exist.
    pub fn script(directory: &str) -> String {
        format!("cd {} && pwd -P && findmnt -nr -o FSTYPE,TARGET -T .", shell_quote(directory))
    }

    pub fn parse(output: &str) -> Option<Self> {
        let mut lines = output.lines();
        let directory = lines.next()?;
        // Of several mounts at one path, the last one is visible.
        let (file_system, mount_point) = lines.last()?.split_once(' ')?;
        Some(if Self::is_always_temporary(directory) || ["tmpfs", "ramfs"].contains(&file_system) {
            Self::Temporary
        } else if SYSTEM_MOUNTS.contains(&mount_point) {
            Self::Machine
        } else {
            Self::Mounted
        })
    }

    /// The durability of a directory on this machine.
    pub async fn of(directory: &str) -> Result<Self, Error> {
        if Self::is_always_temporary(directory) {
            return Ok(Self::Temporary);
        }
        let failed = cannot_use(Path::new(directory));
        std::fs::metadata(directory).map_err(&failed)?;
        let output = tokio::process::Command::new("sh").args(["-c", &Self::script(directory)]).output().await;
        let output = output.map_err(&failed)?;
        Self::parse(&String::from_utf8_lossy(&output.stdout))
            .ok_or_else(|| failed(std::io::Error::other(kit::process::tail(&output.stderr, MAX_ERROR_BYTES))))
    }
}

pub fn create_directory() -> Result<(), Error> {
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(DIRECTORY);
    created.map_err(cannot_use(Path::new(DIRECTORY)))
}

/// Removes the oldest backups of `own`'s history from [`DIRECTORY`] until the others fit into their share of the disk.
pub async fn limit_size(own: &BackupName) -> Result<(), Error> {
    let directory = Path::new(DIRECTORY);
    let store = Store::Directory(directory.into());
    // The caller holds this machine's lock, so no backup is being written.
    store.remove_unfinished(|_| true).await?;
    let mut backups = store.list(&own.cluster).await?;
    backups.retain(|it| it.shares_history_with(own));
    let size = |name: &BackupName| directory.join(name.to_string()).metadata().map_or(0, |file| file.len());
    let sizes = Vec::from_iter(backups.iter().map(size));
    let space = rustix::fs::statvfs(directory).map_err(|it| cannot_use(directory)(it.into()))?;
    for name in &backups[..excess(&sizes, space.f_bavail.saturating_mul(space.f_frsize))] {
        store.remove(name).await?;
    }
    Ok(())
}

/// How many of the backups with these sizes, the oldest first, have to be removed. The latest is always retained.
fn excess(sizes: &[u64], free_bytes: u64) -> usize {
    let mut used: u64 = sizes.iter().sum();
    let budget = free_bytes.saturating_add(used) / SHARE_OF_FREE_SPACE;
    let mut count = 0;
    while used > budget && count + 1 < sizes.len() {
        used -= sizes[count];
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_backups_leave_most_of_the_free_space_but_never_lose_the_latest() {
        assert_eq!(excess(&[10, 10, 10], 270), 0);
        assert_eq!(excess(&[10, 10, 10], 200), 1);
        assert_eq!(excess(&[10, 10, 10], 0), 2);
        assert_eq!(excess(&[], 0), 0);
    }

    #[tokio::test]
    async fn only_a_file_system_of_its_own_outlives_the_machine() {
        for (output, expected) in [
            ("/srv/backups\next4 /", Durability::Machine),
            ("/var/backups\nxfs /var", Durability::Machine),
            ("/mnt/memory\ntmpfs /mnt/memory", Durability::Temporary),
            ("/var/tmp/linked\next4 /var/tmp", Durability::Temporary),
            ("/mnt/a b\nautofs /mnt/a\\x20b\nnfs4 /mnt/a\\x20b", Durability::Mounted),
        ] {
            assert_eq!(Durability::parse(output), Some(expected), "{output}");
        }
        assert_eq!(Durability::of("/").await.unwrap(), Durability::Machine);
        assert_eq!(Durability::of("/var/tmp/absent").await.unwrap(), Durability::Temporary);
        assert!(Durability::of("/absent; echo").await.is_err());
    }
}
