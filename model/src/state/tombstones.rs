//! What the cluster remembers of groups that it destroyed completely.
//!
//! A group that was freed may have left instances behind, so a new group of its name first waits for listings that show them. A
//! tombstone proves that nothing was left, and lets the new group start immediately.
//!
//! The state holds at most `MAX_TOMBSTONES` tombstones. The oldest is dropped together with its revision
//! counter, so group names that are used only once do not accumulate.

use super::State;
use super::context::Context;
use super::destroyed::{Destroyed, Tombstone};
use super::group::GroupState;
use crate::ids::{GroupId, ObjectKey};
use crate::limits::{FORGOTTEN_AFTER, MAX_TOMBSTONES};

impl State {
    /// Records that `group` was destroyed. The oldest tombstone is dropped together with its revision counter, so that names
    /// that are used only once take no space in the long run.
    pub(super) fn add_tombstone(&mut self, context: &Context<'_>, group: &GroupState) {
        // A group that never learned what an earlier group of its name left behind cannot vouch for it.
        if context.level < 3 || group.declared_again.is_some() {
            return;
        }
        let expired =
            self.tombstones.iter().take_while(|it| context.at.since(it.at) > FORGOTTEN_AFTER).count();
        for at in (0..expired).rev() {
            if self.tombstones[at].destroyed != Destroyed::default() {
                self.tombstones[at].destroyed = Destroyed::default();
            }
        }
        let destroyed = group.destroyed.clone();
        self.tombstones.push_back(Tombstone {
            group: group.spec.id.clone(),
            at: context.at,
            destroyed,
            reserved_generations: group.reserved_generations,
        });
        if self.tombstones.len() > MAX_TOMBSTONES
            && let Some(oldest) = self.tombstones.pop_front()
        {
            self.revisions.remove(&ObjectKey::group(&oldest.group));
        }
    }

    /// Removes the tombstone of a group that is declared again.
    pub(super) fn take_tombstone(&mut self, id: &GroupId) -> Option<Tombstone> {
        let at = self.tombstones.iter().position(|it| it.group == *id)?;
        Some(self.tombstones.remove(at))
    }
}
