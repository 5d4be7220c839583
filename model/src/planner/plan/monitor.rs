//! Observes new members during `Canary.Bake` and `Monitor`.
//!
//! Such a period ends only with positive evidence: after its end, the flavor has called the member healthy and a listing has shown
//! it running. No answer, or the answer `Unknown`, extends the period.

use super::planner::{Planner, RunningMember};
use super::waiting::Wait;
use crate::failpoints::{Protection, is_left_out};
use crate::group::rollout::Phase;
use crate::limits::{ASKED_WHEN_ILL, HEALTH_EVERY};
use crate::planner::observed::Health;
use crate::time::{Millis, Timestamp};

impl<'a> Planner<'a> {
    /// Checks the health of observed members every second, whatever `Healing.CheckEvery` says. Returns whether every period has
    /// ended with evidence.
    pub(super) fn observe_new_members(&mut self) -> bool {
        let observes = self.group.observes_new_members() && self.group.phase.is_rolling_forward();
        if !observes || is_left_out(Protection::FreshHealth) {
            return true;
        }
        let bake_end = self.bake_end();
        let unconfirmed = |member: &RunningMember<'a>| {
            // Canaries have no end until all of them are healthy.
            let end = if self.group.awaits_promotion() { bake_end } else { Some(self.monitor_end(member)?) };
            end.is_none_or(|end| !self.is_confirmed_since(member, end)).then(|| (member.clone(), end))
        };
        let observed = self.running.iter().filter(|it| self.is_observed(it));
        let members: Vec<_> = observed.filter_map(unconfirmed).collect();
        let interval = HEALTH_EVERY.max(Millis(1000 * (members.len() / ASKED_WHEN_ILL) as u64));
        for (member, end) in members.iter().filter(|(it, _)| !it.unreachable) {
            let sample = self.sample_of(member);
            let due = sample.map_or(self.now, |it| it.answered_at + interval);
            self.wake(due);
            if due <= self.now {
                self.plan.ask.push((member.slot.clone(), member.instance.clone()));
            }
            if let Some(sample) = sample.filter(|it| it.health != Health::Healthy)
                && end.is_some_and(|end| end <= self.now)
            {
                let (slot, instance) = (member.slot.clone(), member.instance.id.clone());
                self.plan.waits.push(Wait::Health { slot, instance, message: sample.message.clone() });
            }
        }
        members.is_empty()
    }

    /// Whether the member is a ready member of the target that has not failed.
    fn is_observed(&self, member: &RunningMember<'_>) -> bool {
        member.template == self.group.target && member.is_ready() && !self.has_failed(member)
    }

    /// When the canaries have baked for long enough. A canary that replaces a failed one bakes for the whole time.
    pub(super) fn bake_end(&self) -> Option<Timestamp> {
        let canary =
            self.group.spec.updating.canary.filter(|_| matches!(self.group.phase, Phase::Baking { .. }))?;
        Some(
            self.last_progress().max(self.group.rollout.since).max(self.observed.leading_since) + canary.bake,
        )
    }

    /// When `Monitor` ends for a member; none if the member is not monitored.
    pub(super) fn monitor_end(&self, member: &RunningMember<'_>) -> Option<Timestamp> {
        let recorded = self.group.rollout.ready_at.get(&(member.slot.clone(), member.generation)).copied();
        let ready_at = recorded.or(self.becomes_ready.contains(member.instance).then_some(self.now))?;
        Some(ready_at + self.group.spec.updating.monitor)
    }

    fn is_confirmed_since(&self, member: &RunningMember<'_>, end: Timestamp) -> bool {
        let is_healthy =
            self.sample_of(member).is_some_and(|it| it.health == Health::Healthy && it.answered_at >= end);
        let view = self.view_of(member.template);
        is_healthy && view.is_some_and(|it| it.taken_at >= end && it.shows_running(&member.instance.id))
    }
}
