//! Terraform's states: what its `http` backend keeps here, with the lock of whoever changes one.

use std::collections::VecDeque;

use crate::access::Secret;
use crate::access::secret::SecretName;
use crate::ids::LogIndex;
use crate::time::Timestamp;

/// The largest state in bytes, as it is kept: compressed, that of some thousand machines. A larger entry of the log would hold the
/// others up.
pub const LARGEST: usize = 1 << 20;
/// How many states there are at most.
pub const MOST: usize = 100;
/// How many versions of one are kept at most.
pub const VERSIONS: usize = 10;
/// How many bytes the older versions of one have together at most.
pub const HEAVIEST_PAST: usize = 4 << 20;

/// Names have the form of those of secrets.
pub type StateName = SecretName;

/// The versions and the lock of one Terraform state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoredState {
    /// Its versions, the newest last; none while it was only locked.
    pub versions: VecDeque<Version>,
    pub lock: Option<Lock>,
}

/// A state as it was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// The entry of the log that wrote it.
    pub index: LogIndex,
    pub at: Timestamp,
    /// Compressed. It has passwords.
    pub content: Secret,
}

/// Whoever changes a state has locked it before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lock {
    pub id: String,
    pub at: Timestamp,
    /// Who has it and why, as Terraform says it in JSON.
    pub about: String,
}

/// What becomes of a state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Lock {
        id: String,
        about: String,
    },
    Unlock {
        id: String,
    },
    /// Another version. Whoever has not locked it says so by having no id.
    Write {
        lock: Option<String>,
        content: Secret,
    },
    /// It is removed with all its versions.
    Remove {
        lock: Option<String>,
    },
}

impl Step {
    /// The lock of whoever wants it.
    pub(crate) fn lock(&self) -> Option<&String> {
        match self {
            Step::Lock { id, .. } | Step::Unlock { id } => Some(id),
            Step::Write { lock, .. } | Step::Remove { lock } => lock.as_ref(),
        }
    }
}

impl StoredState {
    /// Adds a version, and drops the oldest when they are too many.
    pub(crate) fn add(&mut self, version: Version) {
        self.versions.push_back(version);
        let past = |all: &VecDeque<Version>| -> usize {
            all.iter().rev().skip(1).map(|it| it.content.expose().len()).sum()
        };
        while self.versions.len() > VERSIONS || past(&self.versions) > HEAVIEST_PAST {
            self.versions.pop_front();
        }
    }
}
