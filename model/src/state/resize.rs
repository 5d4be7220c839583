//! Changes the size of a group outside its revision history.
//!
//! The size in the stored spec changes, and the revision stays the same. Every replica checks the size
//! against `Allocation.Min` and `Allocation.Max`. Below feature level 3, the manager scales a group by
//! committing a new revision instead.

use std::sync::Arc;

use super::State;
use super::context::Context;
use super::group::{GroupState, Lifecycle};
use super::relations::is_leaving;
use crate::answer::{Answer, Committed, ObjectRefusal, Refusal};
use crate::command::GroupVersion;
use crate::event::Kind;
use crate::group::rollout::{Cause, Phase};
use crate::group::spec::Allocation;
use crate::ids::{GroupId, Revision};

impl State {
    pub fn check_version(&self, id: &GroupId, version: GroupVersion) -> Result<(), Refusal> {
        match self.group(id) {
            Some(group) if group.version() == version && !is_leaving(group) => Ok(()),
            Some(_) => Err(ObjectRefusal::Conflict.because(format!("group `{id}` was changed meanwhile"))),
            None => Err(Refusal::NotFound { group: id.clone() }),
        }
    }

    pub(super) fn resize(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        size: u32,
        if_revision: Option<Revision>,
    ) -> Answer {
        let Some(group) = self.groups.get(id) else {
            return Answer::Refused(Refusal::NotFound { group: id.clone() });
        };
        let revision = group.revision;
        if let Some(expected) = if_revision.filter(|it| *it != revision) {
            return Answer::Refused(Refusal::Conflict { group: id.clone(), stored: revision, expected });
        }
        if let Some(refusal) = group.refuse_size(size) {
            return Answer::Refused(refusal);
        }
        if let Err(refusal) = self.check_ranges_for_size(id, size) {
            return Answer::Refused(refusal);
        }
        if group.holds_data && (size as usize) < group.staying().min(group.desired()) {
            return Answer::Refused(
                ObjectRefusal::DataLoss.because(format!("a smaller size destroys data of group `{id}`")),
            );
        }
        if (size as usize) < group.desired()
            && let Err(refusal) = group.check_keeps_volumes(group.surplus_holders(&Allocation::Size(size)))
        {
            return Answer::Refused(refusal);
        }
        let unchanged = group.spec.allocation == Allocation::Size(size);
        if !unchanged && let Some(group) = self.groups.get_mut(id) {
            Arc::make_mut(group).resize(context, size);
        }
        Answer::Committed(vec![Committed {
            group: id.clone(),
            revision,
            replaced: Some(revision),
            unchanged,
        }])
    }
}

impl GroupState {
    pub fn version(&self) -> GroupVersion {
        let is_rollout_paused =
            matches!((self.phase, &self.rollout.cause), (Phase::Paused { .. }, Some(Cause::Operator(_))));
        GroupVersion {
            revision: self.revision,
            size: self.spec.allocation.count() as u32,
            is_paused: self.paused.is_some() || is_rollout_paused,
        }
    }

    /// Why the group cannot get this size, if it cannot.
    pub fn refuse_size(&self, size: u32) -> Option<Refusal> {
        let (group, limits) = (self.spec.id.clone(), self.spec.size_limits);
        match (self.lifecycle, &self.spec.allocation) {
            (Lifecycle::Destroying, _) => Some(Refusal::BeingDestroyed { group }),
            (Lifecycle::Releasing, _) => Some(Refusal::NotActedOn { group }),
            (_, Allocation::LogicalIds(_)) => Some(Refusal::OtherAllocation { group }),
            (_, Allocation::Size(_)) => {
                (!limits.allows(size)).then_some(Refusal::SizeOutOfRange { group, size, limits })
            }
        }
    }

    pub(super) fn resize(&mut self, context: &mut Context<'_>, size: u32) {
        let before = self.spec.allocation.count() as u32;
        Arc::make_mut(&mut self.spec).allocation = Allocation::Size(size);
        if size > before {
            self.list_from = context.log.index;
            // The added members are not a crash loop. What the group created before stays counted.
            self.refund(size - before, context.said);
        }
        self.rollout.growth = self.rollout.growth.saturating_sub(before.saturating_sub(size));
        self.roll_out_unproven_target(context);
        self.end_spent_consents();
        context.emit(Some(&self.spec.id), Kind::GroupResized, format!("from {before} to {size} members"));
    }
}
