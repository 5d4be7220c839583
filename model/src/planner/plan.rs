//! Decides what to do next for one group.

mod adopt;
mod allocate;
mod anomaly;
mod attachments;
mod evidence;
mod health;
mod in_place;
mod managers;
mod monitor;
mod operator;
mod planner;
mod presence;
mod progress;
mod remediate;
mod rollout;
mod settle;
mod steps;
mod taken;
mod trial;
mod volumes;
mod waiting;

use planner::Planner;

use crate::group::spec::Allocation;
use crate::limits::{HEALTH_EVERY, LARGEST_BATCH};
use crate::planner::observed::Observed;
use crate::state::{GroupState, Lifecycle};
use crate::time::Timestamp;

pub use anomaly::Anomaly;
pub use evidence::see;
pub use operator::{NoStray, Unasked, is_own_stray, operators_word, word_on_strays};
pub use steps::{Action, Plan};
pub use waiting::{VolumeHold, Wait};

/// The next steps for a group, in order. An empty plan means that the group is as desired.
///
/// The reconciler calls it again after every step, with the latest observations. The cluster must have reached
/// [`MIN_CONTROLLER_LEVEL`](crate::command::MIN_CONTROLLER_LEVEL).
pub fn plan(group: &GroupState, observed: &Observed, now: Timestamp) -> Plan {
    let mut planner = Planner::new(group, observed, now);
    planner.report_strangers();
    planner.settle_intents();
    planner.check_members();
    if let Some(paused) = &group.paused {
        if group.lifecycle == Lifecycle::Managed {
            // A paused group adopts nothing, but still reports its strays.
            planner.adopt_instances();
        }
        planner.plan.bound();
        return planner.into_paused_plan(Wait::Paused { since: paused.since, by: paused.by.to_string() });
    }
    if let Some(instance) = planner.newer_than_backup() {
        if observed.newer_group.is_some() {
            // The missing members are the evidence for this hold.
            planner.plan.gone.clear();
        }
        planner.plan.bound();
        return planner.into_paused_plan(Wait::NewerThanBackup { instance });
    }
    match group.lifecycle {
        Lifecycle::PendingValidation => planner.plan.waits.push(Wait::for_validation(observed, false)),
        Lifecycle::Managed => planner.manage(),
        Lifecycle::Destroying => planner.destroy_all(),
        Lifecycle::Releasing => {
            planner.plan.finished = planner.open == 0 && planner.plan.outcomes.is_empty();
        }
    }
    planner.patrol();
    let is_complete = || planner.present == group.desired() && !group.has_outdated();
    if observed.bounds.open == 0 && !is_complete() {
        // This group is not notified when another group closes an intent, so it polls.
        planner.wake(now + HEALTH_EVERY);
        planner.plan.waits.push(Wait::Others);
    }
    // A report has a size limit. What does not fit follows in the next one.
    planner.plan.bound();
    // Only new work is limited: a repeat opens no intent, and must be possible however many are open.
    let repeats = planner.plan.actions.iter().take_while(|it| matches!(it, Action::Repeat { .. })).count();
    let most = if repeats >= LARGEST_BATCH { LARGEST_BATCH } else { repeats + planner.room };
    planner.plan.actions.truncate(most);
    planner.plan
}

impl Planner<'_> {
    /// Adopts, scales, rolls out and heals, in this order.
    fn manage(&mut self) {
        self.adopt_instances();
        self.watch_preserved();
        let unnamed = match &self.group.spec.allocation {
            Allocation::Size(size) => {
                self.converge_size(*size as usize);
                Vec::new()
            }
            Allocation::LogicalIds(_) => self.converge_logical_ids(),
        };
        self.check_attachments();
        if let Some(resource) = self.observed.bounds.missing_resource.clone() {
            self.plan.waits.insert(0, Wait::ResourceMissing { resource });
        } else if self.group.rollout.unvalidated {
            self.plan.waits.insert(0, Wait::for_validation(self.observed, false));
            if self.plan.stop_first.is_none() {
                self.remediate();
            }
        } else if !self.observed.unaccepted.is_empty() {
            // A member that is destroyed now would get no successor.
            self.plan.waits.insert(0, Wait::for_validation(self.observed, true));
        } else if self.plan.stop_first.is_none() {
            self.roll_out();
            self.update();
            self.remediate();
            self.stop_for_failures();
        }
        self.postpone_blind_destroys();
        self.report_maintenance();
        if !unnamed.is_empty() {
            // Their health decides how many of them may go, so the patrol checks them too.
            self.running.extend(unnamed);
            self.running.sort_by_key(|it| it.slot);
        }
    }

    /// Before its first listing, a new leader does not know which members are missing or unreachable. It therefore cannot tell how
    /// many others the group can spare.
    fn postpone_blind_destroys(&mut self) {
        let is_destroy = |it: &Action| matches!(it, Action::Destroy { .. });
        if let Some(plugin) = self.observed.awaited_listing.clone()
            && self.plan.actions.iter().any(is_destroy)
        {
            self.plan.actions.retain(|it| !is_destroy(it));
            self.wait_once(Wait::Listing { plugin });
        }
    }
}

#[cfg(test)]
mod tests;
