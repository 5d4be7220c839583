//! How the time passes in a rehearsal while nothing is done.

use super::rehearsal::Rehearsal;
use crate::answer::Answer;
use crate::command::{Change, Steer, Verb};
use crate::group::spec::HealthGate;
use crate::ids::ObjectKey;
use crate::limits::HEALTH_EVERY;
use crate::planner::observed::Health;
use crate::planner::plan::{Plan, Wait};
use crate::state::GroupState;
use crate::time::{Millis, Timestamp};

impl Rehearsal<'_> {
    /// When something may happen without anything that is done for it.
    pub(super) fn due(&self, group: &GroupState, plan: &Plan) -> Timestamp {
        let is_missing = plan.waits.iter().any(|it| matches!(it, Wait::Missing { .. }));
        let named = group.spec.allocation.logical_ids().is_some();
        // By then listings have lacked it for long enough, whatever else is looked at more often.
        let absent = is_missing.then(|| self.now + group.spec.healing.absence(named));
        absent.or(plan.wake_at).unwrap_or(self.now)
    }

    /// Passes the time for which the next members wait by the word of the spec; false when they wait for none.
    pub(super) fn wait_for_rollout(&mut self, group: &GroupState, plan: &Plan) -> bool {
        for wait in &plan.waits {
            match wait {
                Wait::Canary { until: None, .. } => {
                    self.timeline.promoted_after = Some(self.timeline.batch);
                    let (key, verb) = (ObjectKey::group(self.id), Verb::Rollout(Steer::Promote));
                    return self.apply(Change::Object { key, verb }) == Answer::Done;
                }
                Wait::Canary { until: Some(until), .. } if *until > self.now => {
                    let bake = group.spec.updating.canary.map_or(Millis(0), |canary| canary.bake);
                    self.timeline.waited = self.timeline.waited + bake;
                    self.now = *until;
                    return true;
                }
                _ => {}
            }
        }
        self.pass_gate(group, plan)
    }

    /// Whoever is well stays it for as long as the gate asks.
    fn pass_gate(&mut self, group: &GroupState, plan: &Plan) -> bool {
        let gate = match group.spec.updating.gate {
            HealthGate::Once => return false,
            HealthGate::Count(count) => HEALTH_EVERY * u64::from(count),
            HealthGate::Duration(span) => span,
        };
        let mut waits = false;
        for (_, instance) in &plan.ask {
            let is_new = group.occupied(instance).is_some_and(|it| it.template == group.target);
            let sample = self.provider.observed.health.get_mut(instance);
            let Some(sample) = sample.filter(|it| is_new && it.health == Health::Healthy) else { continue };
            // Once for each of them.
            waits |= sample.streak != u32::MAX;
            sample.streak = u32::MAX;
        }
        if waits {
            self.now = self.now + gate;
            self.timeline.waited = self.timeline.waited + gate;
        }
        waits
    }
}
