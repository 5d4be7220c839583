//! Whether the new members of a rollout are proven or have failed, and whether it gets on.

use super::evidence;
use super::planner::{Planner, RunningMember};
use super::rollout::Standing;
use super::steps::Action;
use super::waiting::Wait;
use crate::limits::HEALTH_EVERY;
use crate::observed::{Health, HealthSample};
use crate::report::Finding;
use crate::rollout::Phase;
use crate::spec::{HealthGate, Windows};
use crate::state::Verdict;
use crate::time::{Millis, Timestamp};

impl<'a> Planner<'a> {
    /// Tells which new members have failed, and whether nothing gets on.
    pub(super) fn judge(&mut self, standing: &Standing<'a>) {
        let rollout = &self.group.rollout;
        let is_judged = match self.group.phase {
            Phase::Running { .. } | Phase::Baking { .. } => rollout.stable.is_some(),
            Phase::RollingBack { .. } => true,
            _ => false,
        };
        if !is_judged || self.observed.bounds.level < 2 {
            return;
        }
        let updating = &self.group.spec.updating;
        let within = updating.healthy_within();
        let rolls_back = matches!(self.group.phase, Phase::RollingBack { .. });
        let new = self.running.iter().filter(|it| it.template == standing.to && !rolls_back);
        // Whoever is watched fails at once when it turns ill; others have as long as they had to become ready.
        let is_watched = |member: &RunningMember<'_>, at: Timestamp| {
            let ready_at = rollout.ready_at.get(&(member.slot.clone(), member.generation));
            let bakes = matches!(self.group.phase, Phase::Baking { .. });
            at >= rollout.since && (bakes || ready_at.is_some_and(|it| at <= *it + updating.monitor))
        };
        let mut findings = Vec::new();
        let mut wakes = Vec::new();
        for member in new {
            if member.is_at_rest() || !self.is_tried(member) || self.has_outlived_an_update(member) {
                continue;
            }
            // Whoever was there when it was resumed gets its time once more.
            let updated = self.mark_of(member).updated;
            let from = updated.map_or(member.since, |it| it.since).max(rollout.since);
            let (from, within) = match member.health {
                Verdict::Ready if updated.is_some_and(|it| !it.done) => (from, within),
                Verdict::Ready => continue,
                Verdict::Booting => (from, within),
                Verdict::Unhealthy { since } if is_watched(member, since) => (since, Millis(0)),
                Verdict::Unhealthy { since } => (since.max(rollout.since), within),
            };
            wakes.push(from.max(self.observed.leading_since) + within);
            let has_failed = evidence::age(self.observed, from, self.now) >= within;
            if has_failed {
                let refused = self.observed.held_off.get(member.instance).map(|it| &it.message);
                let said = refused.or(self.observed.health.get(member.instance).map(|it| &it.message));
                let ended = self.not_running(member).map(|state| format!("it {state}"));
                let message = ended.or(said.cloned()).unwrap_or_default();
                findings.push(Finding::Failed {
                    slot: member.slot.clone(),
                    generation: member.generation,
                    message,
                });
            }
        }
        // Whoever bakes is not to get on before that is over.
        let most: Option<Millis> = match (self.group.phase, updating.canary) {
            (Phase::Baking { .. }, Some(canary)) if canary.manual => None,
            (Phase::Baking { .. }, Some(canary)) => Some(canary.bake + updating.progress_within()),
            _ => Some(updating.progress_within()),
        };
        let gets_on = !findings.is_empty() || !self.becomes_ready.is_empty();
        if let Some(most) = most.filter(|_| !gets_on) {
            // It cannot get on while its windows are shut; what is taken back waits for none.
            let windows = if rolls_back { Windows::default() } else { updating.windows };
            let since = rollout.progressed.max(self.observed.leading_since);
            let had = windows.open_between(since, self.now);
            if had >= most {
                findings.push(Finding::NoProgress);
            }
            wakes.push(self.now + Millis(most.0.saturating_sub(had.0)));
        }
        self.plan.findings.extend(findings);
        let now = self.now;
        for at in wakes.into_iter().filter(|at| *at > now) {
            self.wake(at);
        }
    }

    /// Nobody is left to be replaced: it is over when everybody is there, ready, and was watched for long enough. If some with
    /// another template stay, it pauses then.
    pub(super) fn conclude(&mut self, standing: &Standing<'a>) {
        // A label changes nothing about who is there; whoever is about to be taken in does.
        let acts = |action: &Action| !matches!(action, Action::Label { .. });
        let quiet = self.open == 0
            && self.kept == 0
            && !self.plan.actions.iter().any(acts)
            && self.plan.gone.is_empty()
            && self.plan.adopt.is_empty();
        // Who has no work by an operator's word is not waited for.
        let is_done = |it: &RunningMember<'_>| {
            it.is_ready() || it.template != standing.to || self.mark_of(it).drained.is_some()
        };
        let is_updating = self.group.care.marks.values().any(|mark| mark.is_updating());
        let all_ready = self.running.iter().all(is_done) && !is_updating;
        if !quiet || self.present != self.group.desired() || !all_ready {
            return;
        }
        let goes_on = matches!(
            self.group.phase,
            Phase::Running { .. } | Phase::Baking { .. } | Phase::RollingBack { .. }
        );
        let may_pause = goes_on && self.observed.bounds.level >= 2;
        if !standing.outdated.is_empty() && !may_pause {
            return;
        }
        // Canaries that are the whole group are watched, too.
        if self.canaries_left(standing) != usize::MAX {
            return;
        }
        let (rollout, watch) = (&self.group.rollout, self.group.spec.updating.monitor);
        let from = self.last_progress();
        if rollout.stable.is_some() && evidence::age(self.observed, from, self.now) < watch {
            let until = from.max(self.observed.leading_since) + watch;
            self.wake(until);
            self.plan.waits.push(Wait::Monitor { until });
            return;
        }
        if standing.outdated.is_empty() {
            self.plan.replaced = Some(standing.to);
        } else {
            self.plan.findings.push(Finding::OnlyStayingLeft);
        }
    }

    /// When a member became ready last, those of this plan included.
    pub(super) fn last_progress(&self) -> Timestamp {
        if self.becomes_ready.is_empty() { self.group.rollout.progressed } else { self.now }
    }

    /// Whether a new member has been well for as long as was asked; if not, it is asked.
    pub(super) fn is_proven(&mut self, member: &RunningMember<'a>) -> bool {
        // Whoever was not ready yet is asked, and waited for, as every member is. Who has no work says nothing.
        let mark = self.mark_of(member);
        if !member.health.is_settled() || mark.is_updating() || mark.drained.is_some() {
            return false;
        }
        let gate = self.group.spec.updating.gate;
        let sample = self.sample_of(member);
        let well = member.is_ready()
            && !self.is_sick(member)
            && match (gate, sample.filter(|sample| sample.health == Health::Healthy)) {
                (HealthGate::Once, _) => true,
                (_, None) => false,
                (HealthGate::Count(count), Some(sample)) => sample.streak >= count,
                (HealthGate::Duration(span), Some(sample)) => self.now.since(sample.since) >= span,
            };
        if well {
            return true;
        }
        self.wake(self.now + HEALTH_EVERY);
        self.plan.ask.push((member.slot.clone(), member.instance.clone()));
        let message = match (sample, gate) {
            (Some(HealthSample { health: Health::Healthy, streak, .. }), HealthGate::Count(count)) => {
                format!("healthy {streak} of {count} times in a row")
            }
            (Some(HealthSample { health: Health::Healthy, since, .. }), HealthGate::Duration(span)) => {
                format!("healthy for {} of {span}", self.now.since(*since))
            }
            (Some(sample), _) => sample.message.clone(),
            (None, _) => String::new(),
        };
        self.plan.waits.push(Wait::Health {
            slot: member.slot.clone(),
            instance: member.instance.id.clone(),
            message,
        });
        false
    }
}
