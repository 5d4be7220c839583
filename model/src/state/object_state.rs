//! The replicated state of an object other than a group. Since feature level 3.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::group::Paused;
use crate::command::Actor;
use crate::ids::{GroupId, InstanceRef, Revision};
use crate::limits::{HEAVIEST_HISTORY, MOST_REVISIONS};
use crate::objects::{ObjectSpec, Target};
use crate::time::Timestamp;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectState {
    pub spec: Arc<ObjectSpec>,
    pub revision: Revision,
    pub committed_at: Timestamp,
    pub committed_by: Actor,
    /// The change note of this revision. This and the next two fields are set since feature level 4.
    pub note: String,
    /// The latest earlier revisions, for history and undo.
    pub history: OrdMap<Revision, ObjectRevision>,
    pub paused: Option<Paused>,
    /// The apply set that may prune the object; empty for none.
    pub apply_set: String,
    /// Its controller is cleaning up, and removes it afterwards.
    pub deleting: bool,
    /// An operator has confirmed that this revision may destroy resources with data.
    pub allows_data_loss: bool,
    /// The instances of resources and entries that the confirmation covers. Since feature level 4.
    pub expendable: OrdSet<InstanceRef>,
    /// An operator has applied a plan that repairs drift. Since feature level 4.
    pub repairs: bool,
    /// The instance with which each of these groups starts when the controller declares it. Since feature level 4.
    pub imports: OrdMap<GroupId, InstanceRef>,
    /// The new names of groups by the names that the records may still have. Since feature level 4.
    pub renamed_groups: OrdMap<GroupId, GroupId>,
    /// What earlier revisions used. It is not destroyed until this object has converged.
    pub formerly_used: BTreeSet<Target>,
    /// The groups that only this object may change. One that was destroyed stays here until the next report.
    pub owned: OrdSet<GroupId>,
    /// The members of groups that are not destroyed until this object releases them.
    pub holds: OrdSet<InstanceRef>,
    /// What the controller must remember across leaders. Only the controller knows the format, with one exception: a record with
    /// the name of a part that the object provides is JSON, and references resolve to its field `Output`.
    pub records: OrdMap<String, Arc<str>>,
}

/// A spec that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectRevision {
    pub spec: Arc<ObjectSpec>,
    pub at: Timestamp,
    pub by: Actor,
    pub note: String,
}

impl ObjectState {
    pub fn current(&self) -> ObjectRevision {
        ObjectRevision {
            spec: self.spec.clone(),
            at: self.committed_at,
            by: self.committed_by.clone(),
            note: self.note.clone(),
        }
    }

    /// Adds the current revision to the history, which has the same limits as a group's.
    pub(super) fn archive(&mut self) {
        self.history.insert(self.revision, self.current());
        let bytes = |it: &Self| it.history.values().map(|it| it.spec.document.as_json().len()).sum::<usize>();
        while self.history.len() >= MOST_REVISIONS || self.history.len() > 1 && bytes(self) > HEAVIEST_HISTORY
        {
            self.history = self.history.without_min().1;
        }
    }

    /// The current name of a group that a record names.
    pub fn group_name(&self, recorded: &str) -> GroupId {
        let recorded = GroupId::new(recorded);
        self.renamed_groups.get(&recorded).cloned().unwrap_or(recorded)
    }

    /// Whether the controller must report that the object has converged.
    pub fn is_unsettled(&self) -> bool {
        self.allows_data_loss || self.repairs || !self.formerly_used.is_empty() || !self.imports.is_empty()
    }
}
