//! Converts the state from one surviving disk, or from a backup, into the first state of a new lineage.
//!
//! An open intent keeps its original lineage, and therefore its token. An instance with an unknown token of
//! an earlier lineage may have been created after the recovered state was written. The planner adopts such an
//! instance in preference to repeating an old intent, and never destroys it automatically.

use std::sync::Arc;

use super::State;
use super::group::{GroupState, Lifecycle, Paused};
use crate::command::{Actor, Manager};
use crate::failpoints::{Protection, is_left_out};
use crate::ids::{GroupId, LogIndex, NodeId};

impl State {
    /// This state as the only manager of another lineage has it, which begins after the entry `until`.
    ///
    /// Every other manager is removed for good, for it may hold what this one does not know. Tokens that serve
    /// once are gone: whether they were used since is not known. Everything else goes on; an intent that is open
    /// is looked for under the name that it has.
    #[must_use]
    pub fn begun_anew(&self, lineage: u32, until: LogIndex, node: NodeId, me: Manager) -> State {
        let (mut state, level) = (self.clone(), me.program.level);
        state.lineages = self.lineages.followed_by(lineage, until);
        for (id, other) in
            self.managers.iter().filter(|(id, other)| **id != node && other.storage != me.storage)
        {
            state.removed.insert(*id, other.storage.clone());
        }
        state.removed.remove(&node);
        state.managers = std::iter::once((node, me)).collect();
        (state.learners, state.leaving) = Default::default();
        state.rises_to(state.level.max(level));
        // A prune of the backup may have been cancelled since, and a confirmation used up.
        state.prunes.clear();
        if state.level >= 4 {
            for id in self.groups.keys() {
                if let Some(group) = state.groups.get_mut(id).map(Arc::make_mut) {
                    (group.is_restored, group.allows_data_loss) =
                        (!is_left_out(Protection::RestoreHold), false);
                    // Workloads have run since the backup.
                    group.volumes.expendable.clear();
                    for member in Vec::from_iter(group.members().cloned()) {
                        group.presume_volumes_on(&member);
                    }
                }
            }
            for key in self.objects.keys() {
                let object = Arc::make_mut(&mut state.objects[key]);
                (object.allows_data_loss, object.repairs) = (false, false);
                object.expendable.clear();
            }
            state.pause_deletions_of_data();
        }
        state.forget_running_boots();
        state.tokens =
            self.tokens.iter().filter(|(_, it)| !it.once).map(|(id, it)| (id.clone(), it.clone())).collect();
        state
    }

    /// An operator may have cancelled such a deletion since, and no listing would show that.
    fn pause_deletions_of_data(&mut self) {
        let paused = Paused { since: self.time, by: Actor("the recovery, because it deletes data".into()) };
        let mut ids = Vec::new();
        let has_data = |it: &GroupState| it.holds_data || it.volumes.instances().next().is_some();
        for (id, group) in self.groups.iter().filter(|(_, it)| has_data(it) && it.members().next().is_some())
        {
            let owner = self.owners.get(id).and_then(|it| self.objects.get_mut(it));
            if group.lifecycle == Lifecycle::Destroying || owner.as_ref().is_some_and(|it| it.deleting) {
                ids.push(id.clone());
                owner.into_iter().for_each(|it| _ = Arc::make_mut(it).paused.get_or_insert(paused.clone()));
            }
        }
        for id in &ids {
            self.groups
                .get_mut(id)
                .into_iter()
                .for_each(|it| _ = Arc::make_mut(it).paused.get_or_insert(paused.clone()));
        }
    }

    pub(super) fn end_restore_hold(&mut self, id: &GroupId) {
        if self.group(id).is_some_and(|it| it.is_restored)
            && let Some(group) = self.groups.get_mut(id)
        {
            Arc::make_mut(group).is_restored = false;
        }
    }
}
