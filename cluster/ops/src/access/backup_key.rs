//! The backup keys that this machine has saved.

use std::path::{Path, PathBuf};

use manager::backup::key;
use raft::Key;

use crate::failure::Failure;
use crate::managers::contexts;

pub fn load(path: &Path) -> Result<Key, Failure> {
    key(path, false).map_err(|error| {
        Failure::new("cannot load the backup key")
            .cause(error.to_string())
            .remedy("pass the key file with --key-file, and give it mode 600; nothing was changed")
    })
}

/// Where this machine keeps backup keys. A file's name ends with `-KEY_ID.key`.
pub fn directory() -> Result<PathBuf, Failure> {
    Ok(contexts::config_dir()?.join("backup-keys"))
}
