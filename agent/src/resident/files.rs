//! Reads and replaces a file, so that it can be put back as it was.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown, symlink};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// What a path leads to.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Entry {
    File { bytes: Vec<u8>, mode: u32 },
    Link(PathBuf),
}

pub(super) fn read(path: &Path) -> io::Result<Option<Entry>> {
    let metadata = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        found => found?,
    };
    if metadata.is_file() {
        Ok(Some(Entry::File { bytes: fs::read(path)?, mode: metadata.mode() & 0o7777 }))
    } else if metadata.is_symlink() && !path.is_dir() {
        Ok(Some(Entry::Link(fs::read_link(path)?)))
    } else {
        Err(io::Error::other("it is not a regular file"))
    }
}

/// A file keeps its owner.
pub(super) fn replace(path: &Path, new: &Entry) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let old = fs::symlink_metadata(path).ok();
    match new {
        Entry::Link(target) => {
            old.map_or(Ok(()), |_| fs::remove_file(path))?;
            symlink(target, path)
        }
        Entry::File { bytes, mode } => {
            let pending = spi::AtomicFile::create(path, 0o600)?;
            if let Some(old) = old {
                fchown(pending.file(), Some(old.uid()), Some(old.gid()))?;
            }
            pending.file().write_all(bytes)?;
            pending.file().set_permissions(Permissions::from_mode(*mode))?;
            pending.commit()
        }
    }
}
