//! Distinguishes the backups of a cluster from those of its copies, which have the same name, key and storage.
//!
//! A *history* is the series of backups of the cluster at one site: one set of machines and resources at a provider. A restore that
//! finds what remains of the backup's own site replaces that cluster, and continues its history. Any other restore may have created a
//! copy, so it begins a new history.
//!
//! A site is recognized by the managers' lineages. Every restore begins a new lineage, and each instance has its creator's lineage in a tag.

use std::collections::{BTreeMap, BTreeSet};

use api::last_backup::{LastBackup, Sighting, VARIABLE as LAST_BACKUP};
use model::state::Variable;
use model::{State, Timestamp};
use raft::Backup;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::names::{BackupName, FIRST_HISTORY};

const VARIABLE: &str = "infrakit.backup-history";
/// Bounds the record of the last backup.
const MAX_OTHER_HISTORIES: usize = 100;

/// The lineages that have created the cluster's instances at the provider.
pub type Site = BTreeSet<u32>;

/// This is a stored format: add only fields that have a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct History {
    pub id: String,
    /// The lineage of the latest restored backup. All later lineages have run at this site.
    restored_lineage: u32,
    /// The lineages that the latest restore has found at this site.
    inherited: Site,
    /// The highest sequence number that the restore has seen. The machines that had those backups may be gone.
    sequence: u64,
}

impl History {
    pub fn of(state: &State) -> Self {
        let stored = state.variables.get(VARIABLE).and_then(|it| serde_json::from_str(&it.value).ok());
        stored.unwrap_or_else(|| Self {
            id: FIRST_HISTORY.to_owned(),
            restored_lineage: 0,
            inherited: Site::new(),
            sequence: 0,
        })
    }

    /// The lowest sequence number that the next backup of this state may have.
    pub fn next_sequence(&self, state: &State) -> u64 {
        let last = LastBackup::of(state).and_then(|it| BackupName::parse(&it.name));
        last.map_or(0, |it| it.sequence).max(self.sequence) + 1
    }
}

/// Whether the cluster with this state has run at the site.
pub fn has_run_at(state: &State, site: &Site) -> bool {
    let history = History::of(state);
    let ancestors = state.lineages.earlier.iter().map(|it| it.lineage).chain([state.lineages.now]);
    let mut own = ancestors.filter(|lineage| *lineage > history.restored_lineage).chain(history.inherited);
    own.any(|lineage| site.contains(&lineage))
}

/// Gives a backup that is about to be restored at `site` the history of the restored cluster. Returns whether the history is new.
pub fn prepare_restore(backup: &mut Backup, site: &Site, stored: &[BackupName]) -> bool {
    let state = &mut backup.state;
    let old = History::of(state);
    let is_new = !has_run_at(state, site);
    let own = stored.iter().filter(|it| it.history == old.id);
    let history = History {
        id: if is_new { format!("{:08x}", rand::random::<u32>()) } else { old.id.clone() },
        restored_lineage: state.lineages.now,
        inherited: site.clone(),
        sequence: own.map(|it| it.sequence).fold(old.next_sequence(state), Ord::max),
    };
    let variable = Variable { value: json!(history).to_string().into(), index: backup.head.last.index };
    state.variables.insert(VARIABLE.to_owned(), variable);
    // The recorded backup precedes the restored backup, and may belong to another history.
    state.variables.remove(LAST_BACKUP);
    is_new
}

/// Notes in the record of the last backup whether the storage has lost that backup, and whether a copy of the cluster writes there.
pub fn compare_with_storage(record: &mut LastBackup, stored: &[BackupName], now: Timestamp) {
    let Some(last) = BackupName::parse(&record.name) else { return };
    let sighting = |name: &BackupName| Some(Sighting { name: name.to_string(), at_ms: now.0 });
    // A later backup that is not recorded yet may have replaced the recorded backup.
    let is_covered = stored.iter().any(|it| *it == last || last.precedes(it));
    if !is_covered && record.missing.as_ref().is_none_or(|it| it.name != record.name) {
        record.missing = sighting(&last);
    }
    let mut highest = BTreeMap::new();
    for other in stored.iter().rev().filter(|it| it.key_id == last.key_id && it.history != last.history) {
        if highest.contains_key(&other.history) || highest.len() == MAX_OTHER_HISTORIES {
            continue;
        }
        highest.insert(other.history.clone(), other.sequence);
        if let Some(known) = &record.other_histories
            && known.get(&other.history).is_none_or(|seen| other.sequence > *seen)
        {
            record.foreign = sighting(other);
        }
    }
    record.other_histories = Some(highest);
}
