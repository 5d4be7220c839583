//! Small things that the state keeps for people.

use crate::ids::{LogIndex, ObjectKey, Revision};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::access::Secret;
use crate::time::Timestamp;

/// A small text under a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Variable {
    pub value: Arc<str>,
    /// The log index that wrote it.
    pub index: LogIndex,
}

/// A secret, and who stored it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredSecret {
    pub value: Secret,
    pub at: Timestamp,
    pub by: String,
    /// Earlier values that a member may still have, oldest first. They are stored only for redaction. Since feature level 3.
    pub former: Vec<FormerSecret>,
}

/// A value that a secret had from one time until another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormerSecret {
    pub value: Secret,
    pub from: Timestamp,
    pub until: Timestamp,
}

/// The key that encrypts the backups of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupKey {
    pub key: Secret,
    /// Whether an administrator has fetched a copy. Without one, the backups are lost with the managers.
    pub exported: bool,
    /// The key that the first rotation has replaced. Since feature level 5.
    pub replaced: Option<Secret>,
}

impl BackupKey {
    /// The cluster's first key, for digests and names that must never change.
    pub fn first(&self) -> &Secret {
        self.replaced.as_ref().unwrap_or(&self.key)
    }
}

/// A deletion that waits until its successors serve. Since feature level 4.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prune {
    /// Empty for a part of an explicit deletion.
    pub apply_set: String,
    /// What is deleted. A key that is declared again leaves this set.
    pub keys: OrdSet<ObjectKey>,
    /// What was applied together with the prune, each with its revision then.
    pub successors: OrdMap<ObjectKey, Revision>,
    pub allows_data_loss: bool,
    /// The volumes that this consent covers. Since feature level 5.
    pub volumes: OrdSet<String>,
}

impl StoredSecret {
    /// The former values and the current one.
    pub fn values(&self) -> impl Iterator<Item = &Secret> {
        self.former.iter().map(|it| &it.value).chain([&self.value])
    }
}
