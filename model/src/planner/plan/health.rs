//! Decides which members get a health check, and turns the answers into verdicts.

use std::collections::BTreeSet;

use super::planner::{Planner, RunningMember};
use super::waiting::Wait;
use crate::failpoints::{Protection, is_left_out};
use crate::ids::{InstanceRef, Slot};
use crate::limits::{
    ASKED_AT_REST, ASKED_WHEN_ILL, HEALTH_AGREES, HEALTH_AT_REST, HEALTH_EVERY, LARGEST_ROUND,
    MAX_HEALTH_AGE, RECOVERY_CHECKS, RESTART_GRACE,
};
use crate::planner::observed::{Backoff, Health, InstanceState, RunStatus};
use crate::plugin::PluginClass;
use crate::state::{Lifecycle, Verdict};
use crate::time::{Millis, Timestamp};

impl Planner<'_> {
    /// Updates a member's verdict, and requests a health check unless the member is known to be healthy.
    pub(super) fn check_health(&mut self, member: &RunningMember<'_>) {
        if self.mark_of(member).drained.is_some() {
            self.plan
                .waits
                .push(Wait::Drained { slot: member.slot.clone(), instance: member.instance.id.clone() });
            return;
        }
        if let Some(state) = self.not_running(member).filter(|_| !is_left_out(Protection::RunningIsReady)) {
            self.check_stopped(member, state);
            return;
        }
        match member.health {
            Verdict::Booting => self.check_booting(member),
            Verdict::Ready => self.check_ready(member),
            Verdict::Unhealthy { since } => self.check_unhealthy(member, since),
        }
    }

    /// A member that its plugin lists as not running is not ready, whatever its flavor answers.
    fn check_stopped(&mut self, member: &RunningMember<'_>, state: &InstanceState) {
        let (slot, instance) = (member.slot.clone(), member.instance.clone());
        let listed_at = self.view_of(member.template).map_or(self.now, |view| view.taken_at);
        // A container that is restarted on purpose is listed as failed for a moment.
        let is_restarting = self.observed.restarting.as_ref() == Some(member.instance)
            || self.mark_of(member).restarted.is_some_and(|at| listed_at < at + RESTART_GRACE);
        let since = match member.health {
            Verdict::Unhealthy { since } => since,
            Verdict::Ready | Verdict::Booting => listed_at,
        };
        if member.is_ready() && self.observed.restarting.as_ref() != Some(member.instance) {
            self.plan.unhealthy.push((slot.clone(), instance.clone(), listed_at));
        }
        if state.status == RunStatus::Failed && !is_restarting {
            self.plan.failed.push((instance.clone(), state.to_string()));
        }
        let overdue = self.is_overdue(member, &state.to_string());
        let acts = self.group.lifecycle == Lifecycle::Managed && self.group.paused.is_none();
        if acts && self.group.spec.healing.start && state.can_be_started() {
            self.start(slot, instance, since, state);
        } else if !overdue {
            let (until, state) = (self.announced_remedy(member), state.clone());
            self.plan.waits.push(Wait::NotRunning { slot, instance: instance.id, since, until, state });
        }
    }

    /// Starts a stopped member, unless the last attempt is backing off.
    fn start(&mut self, slot: Slot, instance: InstanceRef, since: Timestamp, state: &InstanceState) {
        let (until, message) = match self.held_off(&instance) {
            Some(Backoff { until, message, .. }) => (Some(until), message),
            None => {
                self.plan.start.push(instance.clone());
                (None, String::new())
            }
        };
        let (instance, state) = (instance.id, state.clone());
        self.plan.waits.push(Wait::Start { slot, instance, since, state, until, message });
    }

    /// Whether the member has exceeded `BootDeadline`. If so, the plan gets a wait with `message`.
    fn is_overdue(&mut self, member: &RunningMember<'_>, message: &str) -> bool {
        let deadline = self.group.spec.healing.boots_within();
        if member.health != Verdict::Booting {
            return false;
        }
        let due = member.since.max(self.observed.deadlines_since()) + deadline;
        if self.now < due {
            self.wake(due);
            return false;
        }
        if self.awaits_boot_evidence(member, due) {
            return false;
        }
        self.plan.overdue.insert(member.instance.clone());
        self.plan.waits.push(Wait::Overdue {
            slot: member.slot.clone(),
            instance: member.instance.id.clone(),
            since: member.since,
            deadline,
            replaced: self.announced_remedy(member).is_some(),
            message: message.to_owned(),
        });
        true
    }

    /// Whether a booting member may have become ready unnoticed by its deadline. A slow plugin is listed rarely, so the latest
    /// listing can be older than the whole boot. If so, a listing is requested.
    pub(super) fn awaits_boot_evidence(&mut self, member: &RunningMember<'_>, deadline: Timestamp) -> bool {
        let Some(view) = self.view_of(member.template) else { return false };
        let awaits = if view.shows_running(&member.instance.id) {
            // `check_booting` has requested a health check.
            self.sample_of(member).is_none_or(|it| it.health == Health::Healthy)
        } else {
            view.taken_at < deadline && !self.observed.troubles.contains_key(&member.instance.plugin)
        };
        if awaits {
            if view.taken_at < deadline {
                self.plan.needs_listing.insert(member.instance.plugin.clone());
            }
            self.wake(self.now + HEALTH_EVERY);
        }
        awaits
    }

    /// Requests a health check now, and another plan in a second.
    fn recheck(&mut self, member: &RunningMember<'_>) {
        self.wake(self.now + HEALTH_EVERY);
        self.plan.ask.push((member.slot.clone(), member.instance.clone()));
    }

    /// Whether listings say nothing about the member yet: none began after its creation, or its plugin may list it at any time.
    pub(super) fn is_unlisted(&self, member: &RunningMember<'_>) -> bool {
        self.view_of(member.template).is_none_or(|view| {
            view.after < member.recorded
                || view.guarantees.class == PluginClass::D && !view.seen.contains_key(&member.instance.id)
        })
    }

    /// A new member is ready when a listing that began after its creation shows it running, and its flavor calls it healthy. The
    /// flavor alone is not enough: one without a probe calls every instance healthy.
    fn check_booting(&mut self, member: &RunningMember<'_>) {
        let (slot, instance) = (member.slot.clone(), member.instance.clone());
        let view = self.view_of(member.template).filter(|view| view.after >= member.recorded);
        let skips_listing = is_left_out(Protection::ListedRunning) || is_left_out(Protection::RunningIsReady);
        let runs = view.is_some_and(|view| view.shows_running(&instance.id)) || skips_listing;
        let sample = self.sample_of(member);
        let healthy = sample.filter(|it| it.health == Health::Healthy);
        let fresh_until = healthy.map(|it| it.answered_at + MAX_HEALTH_AGE).filter(|until| self.now < *until);
        if runs && fresh_until.is_some() {
            self.plan.ready.push((slot, instance));
            return;
        }
        // A plan may include creations that are not in the log yet. No listing can follow those.
        if view.is_none() && member.recorded <= self.observed.bounds.index {
            self.plan.needs_listing.insert(instance.plugin.clone());
        }
        let message = match sample {
            Some(sample) if runs || !sample.message.is_empty() && healthy.is_none() => {
                sample.message.as_str()
            }
            _ if runs => "",
            _ if view.is_some_and(|view| view.seen.contains_key(&instance.id)) => {
                "the plugin does not list it as running"
            }
            _ => "the plugin has not listed it yet",
        };
        if !self.is_overdue(member, message) {
            let (slot, instance) = (slot.clone(), instance.id.clone());
            self.plan.waits.push(Wait::Health { slot, instance, message: message.to_owned() });
        }
        match fresh_until {
            Some(until) => self.wake(until),
            None => self.plan.ask.push((slot, instance)),
        }
    }

    /// One failed check of a ready member is only repeated. A second one in a row makes the member unhealthy.
    fn check_ready(&mut self, member: &RunningMember<'_>) {
        let Some(sample) = self.sample_of(member) else { return };
        let is_verdict = (sample.streak >= HEALTH_AGREES || self.is_flapping(member))
            && self.observed.restarting.as_ref() != Some(member.instance)
            && !self.is_excused_by_update(member.instance);
        match sample.health {
            Health::Unhealthy if is_verdict => {
                self.plan.unhealthy.push((member.slot.clone(), member.instance.clone(), sample.since));
            }
            Health::Unhealthy => self.recheck(member),
            Health::Healthy if sample.flaps.episodes > 0 && sample.streak < RECOVERY_CHECKS => {
                self.recheck(member)
            }
            Health::Healthy | Health::Unknown => {}
        }
    }

    fn check_unhealthy(&mut self, member: &RunningMember<'_>, since: Timestamp) {
        let sample = self.sample_of(member);
        let has_recovered =
            sample.is_some_and(|it| it.health == Health::Healthy && it.streak >= HEALTH_AGREES);
        let is_flapping = self.is_flapping(member);
        // A flavor without a probe calls a crashed instance healthy, so a new leader first needs a listing.
        if has_recovered && !is_flapping && self.view_of(member.template).is_some() {
            self.plan.ready.push((member.slot.clone(), member.instance.clone()));
            return;
        }
        self.recheck(member);
        if self.group.breaker(&self.observed.bounds).is_some() {
            // `remediate` adds one wait for all of them.
            return;
        }
        if self.mark_of(member).maintenance.is_some() {
            // Its wait is that of the maintenance.
            return;
        }
        let message = match sample {
            Some(sample) if is_flapping && sample.message.is_empty() => {
                "its health checks alternate between passing and failing".to_owned()
            }
            sample => sample.map_or_else(String::new, |it| it.message.clone()),
        };
        let (slot, instance, until) =
            (member.slot.clone(), member.instance.id.clone(), self.announced_remedy(member));
        // A restarted member counts as unhealthy until its checks pass again, which needs no operator.
        let is_returning = self.mark_of(member).restarted == Some(since)
            && !is_flapping
            && sample.is_none_or(|it| it.health == Health::Healthy);
        self.plan.waits.push(match until {
            None if is_returning => Wait::Health { slot, instance, message: "it was restarted".to_owned() },
            _ => Wait::Unhealthy { slot, instance, since, until, message },
        });
    }

    /// Whether the member's repeated failures add up to `UnhealthyFor`. For a canary or a monitored member, three are enough.
    pub(super) fn is_flapping(&self, member: &RunningMember<'_>) -> bool {
        let memory = self.group.spec.healing.flap_memory();
        let recent = self.sample_of(member).filter(|it| it.has_recent_failures(memory, self.now));
        let Some(flaps) = recent.map(|it| it.flaps) else { return false };
        let is_observed = || member.template == self.group.target && self.group.observes_new_members();
        flaps.episodes >= 2 && flaps.unhealthy_time >= self.group.spec.healing.patience()
            || flaps.episodes >= 3 && is_observed()
    }

    /// Checks all other ready members in turn: a small group every `CheckEvery`, a large one as often as is cheap.
    pub(super) fn patrol(&mut self) {
        // This is part of every plan, so the members are only counted until a round is due.
        let ready = self.resting + self.running.iter().filter(|it| it.is_ready() && !it.unreachable).count();
        if ready == 0 {
            return;
        }
        let batch = ready.min(LARGEST_ROUND);
        let (period, per_second) = self.patrol_pace();
        let share = period.0 * batch as u64 / ready as u64;
        let cheap = 1000 * batch as u64 / per_second as u64;
        let every = if batch == ready { period } else { Millis(share.max(cheap)) };
        let due = self.observed.patrolled_at + every;
        if self.now < due {
            self.wake(due);
            return;
        }
        let asked: BTreeSet<&InstanceRef> = self.plan.ask.iter().map(|(_, instance)| instance).collect();
        let last = self.observed.patrolled.as_ref();
        let roster = &self.group.roster;
        let turn = |skipped: &BTreeSet<&InstanceRef>| -> Vec<_> {
            let round =
                roster.taken(last).chain(roster.taken(None).take_while(|(slot, _)| Some(*slot) <= last));
            let members = round.flat_map(|it| self.running_in(it.0).cloned().chain(self.resting_in(it)));
            let is_due = |it: &RunningMember<'_>| {
                it.is_ready()
                    && !it.unreachable
                    && !skipped.contains(it.instance)
                    && self.not_running(it).is_none()
            };
            members.filter(is_due).take(batch).map(|it| (it.slot.clone(), it.instance.clone())).collect()
        };
        let others = turn(&asked);
        // Healing waits for a round, so there has to be one even if a rollout checks every ready member anyway.
        self.plan.patrol = if others.is_empty() { turn(&BTreeSet::new()) } else { others };
        self.wake(self.now + every);
    }

    /// How long a round of the patrol takes, and how many checks per second it may use for that.
    fn patrol_pace(&self) -> (Millis, usize) {
        let period = self.group.spec.healing.asked_every(self.observed.bounds.groups);
        let roster = &self.group.roster;
        // Healing and rollouts depend on how many other members serve, so they need recent answers.
        let is_replacing = roster.other_than(self.group.target) > 0 || !roster.unwanted().is_empty();
        if roster.unhealthy() > 0 || is_replacing && !is_left_out(Protection::FreshHealth) {
            (period.min(HEALTH_AT_REST), ASKED_WHEN_ILL)
        } else {
            (period, ASKED_AT_REST)
        }
    }
}
