//! Computes how many more members an unproven target template may get, and which empty slots belong to the
//! rollout.
//!
//! Admission enforces the same limit, and denies further claims with `Denial::TrialFull`.

use super::planner::Planner;
use super::steps::Action;
use crate::group::intent::{Reason, Task};
use crate::ids::Slot;
use crate::limits::HEALTH_EVERY;
use crate::planner::observed::Backoff;
use crate::state::Member;

impl Planner<'_> {
    /// How many more instances of the target the rollout may begin; unlimited when the target is not on trial.
    pub(super) fn trial_room(&self) -> usize {
        if !self.group.is_on_trial() {
            return usize::MAX;
        }
        let (mut ready, mut unready) = (0, 0);
        for it in self.group.instances_on_trial() {
            let is_destroyed = self.plan.outcomes.iter().any(|(intent, _)| it.terminating == Some(*intent));
            if !is_destroyed && self.plan.gone.iter().all(|(_, gone)| *gone != it.instance) {
                *(if it.is_ready() { &mut ready } else { &mut unready }) += 1;
            }
        }
        // A member that the rollout destroys first already has its place in the trial.
        let makes_room = |task: &Task| match task {
            Task::Destroy { reason: Reason::RollingUpdate, slot: Some(slot), .. } => {
                self.taken.contains(slot) && !self.is_being_replaced(slot)
            }
            _ => false,
        };
        let at_risk = unready
            + self.awaiting_trial
            + self.group.pending_of_target()
            + self.group.intents.values().filter(|open| makes_room(&open.task)).count()
            + self.plan.adopt.iter().filter(|it| it.template == self.group.target).count()
            + self.plan.actions.iter().filter(|it| it.creates_from_target()).count();
        let may = self.group.disruption(&self.observed.bounds);
        let at_once = (may.surge + may.unavailable).max(1);
        self.group.trial_limit(may).saturating_sub(ready).min(at_once).saturating_sub(at_risk)
    }

    /// How many empty slots get the target as a step of its trial. This is how a slot is refilled after the rollout has
    /// destroyed its member, and how a group without members tries a new template.
    pub(super) fn trial_room_for_empty_slots(&self) -> usize {
        if !self.is_trial_running() {
            return 0;
        }
        let retried = self.observed.backoff.keys().filter(|slot| self.is_retried_in_place(slot));
        self.trial_room().saturating_sub(retried.count())
    }

    /// Whether a step of the trial failed in this occupied slot and is about to be repeated there. The slot keeps its place.
    pub(super) fn is_retried_in_place(&self, slot: &Slot) -> bool {
        let is_due = |it: &Backoff| it.template == self.group.target && self.now <= it.until + HEALTH_EVERY;
        let is_alone = |it: &Member| it.occupied().is_some() && it.incoming.is_none();
        self.observed.backoff.get(slot).is_some_and(is_due)
            && self.group.roster.get(slot).is_some_and(is_alone)
    }

    /// How many empty slots wait for the end of the trial. When one commit changes the template and adds members, creating those
    /// from the stable template would only mean replacing them right away. Canaries can take hours, so nothing waits for them.
    pub(super) fn slots_reserved_for_target(&self) -> usize {
        let roster = &self.group.roster;
        // A member whose logical ID was removed proves nothing, and it keeps its place in the trial until these slots are filled.
        let holds_a_place = |slot: &Slot| {
            roster
                .get(slot)
                .is_some_and(|member| member.instances().any(|it| it.template == self.group.target))
        };
        let waits = self.is_trial_running()
            && self.group.spec.updating.canary.is_none()
            && !roster.unwanted().iter().any(holds_a_place);
        if waits { self.group.rollout.growth as usize } else { 0 }
    }

    /// Whether the target is on trial, and the rollout can create members of it now.
    fn is_trial_running(&self) -> bool {
        self.group.is_on_trial()
            && self.group.phase.is_rolling_forward()
            && !self.group.rollout.unvalidated
            && self.observed.unaccepted.is_empty()
            && self.hold().is_none_or(str::is_empty)
            && self.group.windows().open_next(self.now).is_none()
            && !self.observed.troubles.contains_key(self.plugin_of(self.group.target))
    }
}

impl Action {
    pub(super) fn creates_from_target(&self) -> bool {
        matches!(self, Action::Provision { creation, .. } | Action::Replace { creation, .. } if !creation.stable)
    }
}
