//! Decides whether the new members of a rollout have passed or failed, and when the rollout is complete.

use super::evidence;
use super::planner::{Planner, RunningMember};
use super::rollout::Census;
use super::steps::Action;
use super::waiting::Wait;
use crate::failpoints::{Protection, is_left_out};
use crate::group::report::Finding;
use crate::group::rollout::Phase;
use crate::group::spec::{HealthGate, OnFailure, Windows};
use crate::ids::{InstanceRef, Slot};
use crate::limits::HEALTH_EVERY;
use crate::planner::observed::{Backoff, Health, HealthSample};
use crate::state::Verdict;
use crate::time::{Millis, Timestamp};

/// Long enough for a provider to release the address of the previous machine.
const REFUSED_VOTER_TIMEOUT: Millis = Millis::seconds(300);

impl<'a> Planner<'a> {
    /// Reports the new members that have failed, and a rollout that has exceeded its `ProgressDeadline`.
    pub(super) fn find_failures(&mut self, census: &Census<'a>) {
        let rolls_back = matches!(self.group.phase, Phase::RollingBack { .. });
        if !self.can_fail() && !rolls_back {
            return;
        }
        if !rolls_back {
            let vanished: Vec<Finding> =
                self.plan.gone.iter().filter_map(|it| self.failure_by_loss(it)).collect();
            self.plan.findings.extend(vanished);
            let is_judged =
                |it: &&RunningMember<'a>| it.template == census.target && !it.is_idle() && !it.unreachable;
            for member in self.running.iter().filter(is_judged).cloned().collect::<Vec<_>>() {
                self.check_deadline(&member);
            }
        }
        if self.plan.findings.is_empty() && self.becomes_ready.is_empty() {
            self.check_progress(rolls_back);
        }
    }

    /// Whether new members can fail the rollout. The first rollout of a group cannot fail: there is nothing to go back to.
    pub(super) fn can_fail(&self) -> bool {
        self.group.phase.is_rolling_forward() && self.group.rollout.stable.is_some()
    }

    /// The failure of a new member that disappeared as a canary or during `Monitor`. Any other loss is healed like the loss of an
    /// old member.
    fn failure_by_loss(&self, (slot, instance): &(Slot, InstanceRef)) -> Option<Finding> {
        let member = RunningMember { noted: true, ..RunningMember::of(slot, self.group.occupied(instance)?) };
        let last_seen = self.observed.missing.get(instance).map_or(self.now, |it| it.last_seen);
        let was_observed = self.group.awaits_promotion()
            || member.health == Verdict::Booting
            || self.monitor_end(&member).is_some_and(|end| last_seen < end);
        let fails = self.group.observes_new_members()
            && member.template == self.group.target
            && self.is_under_test(&member)
            && was_observed;
        (fails && !is_left_out(Protection::VanishedFails)).then(|| Finding::Failed {
            slot: slot.clone(),
            generation: member.generation,
            message: "the plugin no longer lists the instance".to_owned(),
        })
    }

    /// Reports a new member that was not ready within `HealthyDeadline`, or became unhealthy while it was observed.
    fn check_deadline(&mut self, member: &RunningMember<'a>) {
        let is_disrupted = self.mark_of(member).disruptive_update().is_some();
        if !self.is_under_test(member) || self.has_outlived_an_update(member) && !is_disrupted {
            return;
        }
        let (rollout, deadline) = (&self.group.rollout, self.group.spec.updating.healthy_within());
        let updated = self.mark_of(member).updated;
        // A resumed rollout gives its members the whole time again.
        let began = updated.map_or(member.since, |it| it.since).max(rollout.since);
        let was_observed = |at: Timestamp| {
            let bakes = matches!(self.group.phase, Phase::Baking { .. });
            at >= rollout.since && (bakes || self.monitor_end(member).is_some_and(|end| at <= end))
        };
        let (from, timeout) = match member.health {
            _ if is_disrupted => (began, self.group.spec.updating.disruptive_update_timeout()),
            Verdict::Ready if updated.is_some_and(|it| !it.done) => {
                let has_failed =
                    self.observed.failed_updates.get(member.instance).is_some_and(|at| *at > began);
                (began, if has_failed { Millis(0) } else { deadline })
            }
            Verdict::Ready => return,
            Verdict::Booting => (began, deadline),
            Verdict::Unhealthy { since } if was_observed(since) => (since, Millis(0)),
            // Healing leaves this member to the rollout, so the rollout must not take longer than healing would.
            Verdict::Unhealthy { since } => {
                (since.max(rollout.since), deadline.min(self.group.spec.healing.patience()))
            }
        };
        if evidence::age(self.observed, from, self.now) < timeout {
            return self.wake(from.max(self.observed.deadlines_since()) + timeout);
        }
        let due = from.max(self.observed.deadlines_since()) + timeout;
        if member.health == Verdict::Booting && self.awaits_boot_evidence(member, due) {
            return;
        }
        let state = self.not_running(member).map(|state| format!("the instance {state}"));
        let refused = self.observed.held_off.get(member.instance).map(|it| it.message.clone());
        let answered = self.sample_of(member).map(|it| it.message.clone());
        self.plan.findings.push(Finding::Failed {
            slot: member.slot.clone(),
            generation: member.generation,
            message: state.or(refused).or(answered).unwrap_or_default(),
        });
    }

    /// A rollout cannot complete while members are in an unreachable zone. That says nothing about the template, so the deadline
    /// begins again after the outage.
    fn check_progress(&mut self, rolls_back: bool) {
        // An update with a drain has a deadline of its own.
        if self.running.iter().any(|it| it.unreachable || self.is_excused_by_update(it.instance)) {
            return;
        }
        let updating = &self.group.spec.updating;
        let deadline = match (self.group.phase, updating.canary) {
            (Phase::Baking { .. }, Some(canary)) if canary.manual => return,
            (Phase::Baking { .. }, Some(canary)) => canary.bake + updating.progress_within(),
            _ => updating.progress_within(),
        };
        // Only time within the update windows counts. A rollback ignores the windows.
        let windows = if rolls_back { Windows::default() } else { self.group.windows() };
        let since = self
            .group
            .rollout
            .progressed
            .max(self.observed.deadlines_since())
            .max(self.observed.outage_ended_at);
        let elapsed = windows.open_between(since.max(self.observed.held_at), self.now);
        let failures = self.failures_with_creations().filter(|_| !rolls_back);
        // `stop_for_failures` adds the messages when all waits are known.
        if let Some(failures) = failures.filter(|_| self.observed.bounds.level >= 4) {
            self.plan.findings.push(Finding::CreationsFailed { failures, message: String::new() });
        } else if elapsed >= deadline || self.is_voter_refused() || failures.is_some() {
            self.plan.findings.push(Finding::NoProgress { message: String::new() });
        } else {
            self.wake(self.now + Millis(deadline.0 - elapsed.0));
        }
    }

    /// Machines that fail while the provider creates them never become members, but count towards `MaxFailureRatio` too.
    /// Returns the number of all failures if that stops the rollout.
    fn failures_with_creations(&self) -> Option<u32> {
        let (rollout, spec) = (&self.group.rollout, &self.group.spec);
        let failed = self.observed.failed_creations.iter().filter(|at| **at >= rollout.since).count();
        let failures = failed + rollout.failed.len();
        let stops = failed > 0
            && failures >= spec.updating.disruption(&spec.allocation).failures
            && spec.updating.on_failure != OnFailure::Continue;
        stops.then_some(failures as u32)
    }

    /// Whether a quorum has had an empty slot for too long, because the plugins refuse to create its member from the unproven target.
    fn is_voter_refused(&self) -> bool {
        let is_refused = |(slot, backoff): (&Slot, &Backoff)| {
            backoff.template == self.group.target
                && self.now.since(backoff.since.max(self.group.rollout.since)) >= REFUSED_VOTER_TIMEOUT
                && self.group.roster.get(slot).is_none_or(|it| it.instances().next().is_none())
        };
        self.group.is_on_trial() && self.observed.backoff.iter().any(is_refused) && self.is_quorum()
    }

    /// A failure may stop the rollout and change the template for new members, so a plan that reports one begins nothing.
    pub(super) fn stop_for_failures(&mut self) {
        let is_failure = |it: &Finding| {
            matches!(
                it,
                Finding::Failed { .. } | Finding::NoProgress { .. } | Finding::CreationsFailed { .. }
            )
        };
        if !self.plan.findings.iter().any(is_failure) {
            return;
        }
        self.plan.actions.retain(|it| matches!(it, Action::Repeat { .. }));
        self.plan.updating.clear();
        self.plan.draining_for_update = None;
        self.plan.findings.retain(is_failure);
        self.plan.replaced = None;
        let obstacle = self.obstacle();
        for finding in &mut self.plan.findings {
            if let Finding::NoProgress { message } | Finding::CreationsFailed { message, .. } = finding {
                message.clone_from(&obstacle);
            }
        }
    }

    /// What keeps the rollout from making progress: the provider's latest refusal, or else the first wait with a cause.
    fn obstacle(&self) -> String {
        let failures =
            self.observed.backoff.values().filter(|it| it.template == self.group.target && it.failures > 0);
        let refusal = failures.max_by_key(|it| it.until).map(|it| it.message.clone());
        let has_cause =
            |it: &&Wait| !matches!(it, Wait::Calls { .. } | Wait::Canary { .. } | Wait::Monitor { .. });
        refusal.or_else(|| self.plan.waits.iter().find(has_cause).map(Wait::to_string)).unwrap_or_default()
    }

    /// Called when no member is left to replace. The rollout is complete when every member is ready, has passed the gate and has
    /// been monitored. If outdated members have to stay, it pauses instead.
    pub(super) fn conclude(&mut self, census: &Census<'a>) {
        // A label does not change which instances exist.
        let is_quiet = self.open == 0
            // A creation that this plan settles is no longer open, but its member is not ready yet.
            && self.creating == 0
            && self.is_membership_settled()
            && self.plan.actions.iter().all(|it| matches!(it, Action::Label { .. }));
        // The rollout does not wait for a drained member.
        let is_done = |it: &RunningMember<'_>| {
            it.is_ready() && !it.unreachable
                || it.template != census.target
                || self.mark_of(it).drained.is_some()
        };
        let is_updating = self.group.care.marks.values().any(|mark| mark.is_updating());
        let all_ready = self.running.iter().all(is_done) && !is_updating;
        let has_passed = census.unproven == 0 || !self.group.has_new_target();
        if !is_quiet || self.present != self.group.desired() || !all_ready || !has_passed {
            return;
        }
        let is_active =
            self.group.phase.is_rolling_forward() || matches!(self.group.phase, Phase::RollingBack { .. });
        if !census.outdated.is_empty() && !is_active {
            return;
        }
        // Canaries that are the whole group bake too.
        if self.canaries_left(census) != usize::MAX {
            return;
        }
        if self.group.observes_new_members() && self.group.desired() > 0 {
            // A stopped rollout does not judge its members, so it cannot complete an observation period either.
            if !is_active {
                return;
            }
            let until =
                self.last_progress().max(self.observed.leading_since) + self.group.spec.updating.monitor;
            if self.now < until || !census.is_confirmed && !self.group.awaits_promotion() {
                self.wake(until);
                self.plan.waits.push(Wait::Monitor { until });
                return;
            }
        }
        if census.outdated.is_empty() {
            self.plan.replaced = Some(census.target);
        } else {
            self.plan.findings.push(Finding::OnlyStayingLeft);
        }
    }

    /// When a member last became ready, including by this plan.
    pub(super) fn last_progress(&self) -> Timestamp {
        if self.becomes_ready.is_empty() { self.group.rollout.progressed } else { self.now }
    }

    /// The health gate in force. A rollback has none, and neither has a group whose rollout is complete.
    fn gate(&self) -> HealthGate {
        let applies = !self.group.rollout.back && !self.group.phase.is_complete();
        if applies { self.group.spec.updating.gate } else { HealthGate::Once }
    }

    /// Whether the member serves and has been healthy for as long as the gate asks. An observed member whose health is
    /// unknown does not count, so that no other member is destroyed in reliance on it. To a new leader it is unknown at first.
    pub(super) fn passes_gate(&self, member: &RunningMember<'_>) -> bool {
        let is_unknown = (self.is_silent(member) || self.sample_of(member).is_none())
            && !is_left_out(Protection::FreshHealth);
        self.serves(member)
            && !(is_unknown && self.group.observes_new_members())
            && match (self.gate(), self.sample_of(member).filter(|sample| sample.health == Health::Healthy)) {
                (HealthGate::Once, _) => true,
                (_, None) => false,
                (HealthGate::Count(count), Some(sample)) => sample.streak >= count,
                // Time since the last answer proves nothing.
                (HealthGate::Duration(span), Some(sample)) => sample.answered_at.since(sample.since) >= span,
            }
    }

    /// Whether a member of the target has passed the gate. If it has been ready and has not, its health is checked again.
    pub(super) fn check_gate(&mut self, member: &RunningMember<'a>) -> bool {
        // A booting member is checked by `check_health`. A drained one proves nothing.
        let mark = self.mark_of(member);
        if !member.health.is_settled() || mark.is_updating() || mark.drained.is_some() || member.unreachable {
            return false;
        }
        if self.passes_gate(member) {
            return true;
        }
        self.wake(self.now + HEALTH_EVERY);
        self.plan.ask.push((member.slot.clone(), member.instance.clone()));
        let message = match (self.sample_of(member), self.gate()) {
            (Some(HealthSample { health: Health::Healthy, streak, .. }), HealthGate::Count(count)) => {
                format!("passed {streak} of {count} consecutive health checks")
            }
            (Some(HealthSample { health: Health::Healthy, since, .. }), HealthGate::Duration(span)) => {
                format!("healthy for {} of the required {span}", self.now.since(*since).min(span))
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
