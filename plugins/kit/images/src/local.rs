//! Image files on the plugin's host.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use crate::source::{Defect, Stamp};

pub(crate) fn defect(error: &io::Error) -> Defect {
    match error.kind() {
        ErrorKind::NotFound => Defect::Missing(String::new()),
        _ => Defect::Unreadable(error.to_string()),
    }
}

pub(crate) async fn stamp(path: &Path) -> Result<Stamp, Defect> {
    let it = tokio::fs::metadata(path).await.map_err(|error| defect(&error))?;
    if !it.is_file() {
        return Err(Defect::NotAFile);
    }
    // Reproducible builds give every output the same modification time, so the version includes the inode's change time.
    let version =
        format!("{:?}", (it.ino(), it.len(), it.mtime(), it.mtime_nsec(), it.ctime(), it.ctime_nsec()));
    // For the same reason the age is that of the inode's change, which a rename also is.
    let changed = UNIX_EPOCH + Duration::new(it.ctime().unsigned_abs(), it.ctime_nsec() as u32);
    let age = changed.elapsed().unwrap_or_default();
    Ok(Stamp { version: Some(version), age })
}

/// A process that has the file open for writing. Without root, only the processes of the plugin's user are visible.
pub(crate) fn writer(path: &Path) -> Option<u32> {
    let path = path.canonicalize().ok()?;
    // The permissions of a descriptor's link show how the file was opened.
    let writes = |descriptor: fs::DirEntry| {
        fs::read_link(descriptor.path()).is_ok_and(|target| target == path)
            && descriptor.metadata().is_ok_and(|link| link.mode() & 0o200 != 0)
    };
    fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
        let id = process.file_name().to_str()?.parse().ok()?;
        fs::read_dir(process.path().join("fd")).ok()?.flatten().any(writes).then_some(id)
    })
}
