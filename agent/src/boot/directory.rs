//! The files by which a boot continues after a reboot. The stub in the user data writes the first of them.

use std::fs::File;
use std::path::PathBuf;

use crate::error::{Error, cannot_use};
pub(super) use crate::resident::{ADDRESS, MANAGERS};

/// The fetched boot data, and the script of the current step. Both contain secrets.
pub(super) const DATA: &str = "data";
pub(super) const SCRIPT: &str = "step-script";
/// The same for the manager's step while it runs beside the others, and the step that was fetched later.
pub(super) const EARLY_SCRIPT: &str = "step-early-script";
pub(super) const DEFERRED_SCRIPT: &str = "step-deferred-script";
/// The orchestrator's data, on the first machine of `cluster restore`.
const SNAPSHOT: &str = "step-snapshot";
/// The address of this machine's own manager, once manager.sh has installed the manager.
pub(super) const OWN_MANAGER: &str = "step-own-manager";
/// Contains the name of the step that failed.
pub(super) const FAILED: &str = "failed";
pub(super) const FINISHED: &str = "finished";

pub(super) struct Directory {
    pub(super) path: PathBuf,
    _lock: File,
}

impl Directory {
    /// Waits until no other process uses the directory.
    pub(super) fn lock(path: PathBuf) -> Result<Self, Error> {
        let lock =
            File::open(&path).and_then(|file| file.lock().map(|()| file)).map_err(cannot_use(&path))?;
        Ok(Self { path: path.canonicalize().map_err(cannot_use(&path))?, _lock: lock })
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.path.join(name).exists()
    }

    pub(super) fn log(&self) -> PathBuf {
        self.path.join("log")
    }

    pub(super) fn read(&self, name: &str) -> Result<String, Error> {
        let path = self.path.join(name);
        std::fs::read_to_string(&path).map(|it| it.trim().to_owned()).map_err(cannot_use(&path))
    }

    /// A power cut leaves the old file or the new one. Only the owner can read or run the file.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<(), Error> {
        let path = self.path.join(name);
        spi::write_atomically(&path, text, 0o700).map_err(cannot_use(&path))
    }

    pub(super) fn remove_secrets(&self) {
        let names = [DATA, SCRIPT, EARLY_SCRIPT, DEFERRED_SCRIPT, SNAPSHOT];
        let _ = spi::AtomicFile::remove_unfinished(&self.path, |name| names.contains(&name));
        for name in names {
            let _ = std::fs::remove_file(self.path.join(name));
        }
    }
}
