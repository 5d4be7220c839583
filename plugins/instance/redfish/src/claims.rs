//! The record of which member has which machine: the file `claims.json`.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use kit::state;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use spi::Error;
use types::tags::Tags;

/// How long a BMC may take to carry out a change of power.
const POWER_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) tags: Tags,
    /// Whether the machine has been off since it was claimed. Until then, it may run the previous tenant's system.
    pub(crate) is_reset: bool,
    /// Whether the member has failed if it boots without its boot data.
    #[serde(default)]
    pub(crate) needs_boot_data: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) requested: Option<PowerRequest>,
}

/// The latest change of power that the BMC was asked for. A BMC replies before it carries the change out.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct PowerRequest {
    pub(crate) is_on: bool,
    at: SystemTime,
}

impl PowerRequest {
    pub(crate) fn now(is_on: bool) -> Self {
        Self { is_on, at: SystemTime::now() }
    }

    pub(crate) fn may_be_pending(&self) -> bool {
        self.at.elapsed().is_ok_and(|it| it < POWER_TIMEOUT)
    }
}

/// By the name of the machine.
pub(crate) type ByMachine = BTreeMap<String, Claim>;

pub(crate) struct Claims {
    path: PathBuf,
    all: Mutex<ByMachine>,
    _lock: File,
}

impl Claims {
    pub(crate) fn open(dir: &Path) -> Result<Self, Error> {
        let dir = state::open(dir)?;
        let lock = File::open(&dir).map_err(|it| state::failed(&dir, it))?;
        lock.try_lock()
            .map_err(|_| state::failed(&dir, "another plugin uses this directory; stop that plugin first"))?;
        let path = dir.join("claims.json");
        let stored = state::read(&path)?.map(|it| serde_json::from_str(&it)).transpose();
        let all =
            stored.map_err(|it| state::failed(&path, format!("{it}; restore the file from a backup")))?;
        Ok(Self { path, all: Mutex::new(all.unwrap_or_default()), _lock: lock })
    }

    pub(crate) fn read<T>(&self, reader: impl FnOnce(&ByMachine) -> T) -> T {
        reader(&self.all.lock())
    }

    /// Makes a change, which is on disk before any other caller sees it.
    pub(crate) fn change<T>(&self, editor: impl FnOnce(&mut ByMachine) -> T) -> Result<T, Error> {
        let mut all = self.all.lock();
        let mut changed = all.clone();
        let result = editor(&mut changed);
        if changed != *all {
            state::write(&self.path, &serde_json::json!(changed).to_string())?;
            *all = changed;
        }
        Ok(result)
    }
}
