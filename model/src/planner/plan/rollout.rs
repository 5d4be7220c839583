//! Replaces outdated members within the limits of `Updating`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::planner::{Planner, RunningMember};
use super::steps::Action;
use super::waiting::Wait;
use crate::group::intent::{Reason, Task};
use crate::group::remediation::Asked;
use crate::group::report::Finding;
use crate::group::rollout::Phase;
use crate::group::spec::{Disruption, OnFailure};
use crate::ids::{InstanceRef, Revision, Slot};
use crate::limits::{HEALTH_EVERY, LARGEST_ROUND, MANAGERS_REST, MOST_TRIES};
use crate::planner::awake::in_line;
use crate::planner::observed::Health;
use crate::state::{Member, Occupied, Verdict};

/// The progress of a rollout, counted from its members.
pub(super) struct Census<'a> {
    pub(super) target: Revision,
    /// The awake members of other templates, and successors that are no longer needed.
    pub(super) outdated: Vec<RunningMember<'a>>,
    /// How many of those cannot get the target: they have to stay, and their flavor cannot update them in place.
    staying: usize,
    /// Whether one of them is known to be able to get the target.
    any_may_change: bool,
    /// The awake slots whose new member has passed the health gate, in order.
    passed_slots: Vec<&'a Slot>,
    /// How many slots have such a member, including resting slots.
    passed: usize,
    /// The new members that have failed.
    failed: Vec<RunningMember<'a>>,
    /// How many new members exist and have not passed the gate.
    pub(super) unproven: usize,
    /// Those, plus the new members that are being created or retried.
    at_risk: usize,
    /// How many slots have no serving member.
    unavailable: usize,
    /// How many of the other slots rely on an outdated member whose health is unknown.
    silent: usize,
    /// Whether every bake and monitor period has ended with evidence.
    pub(super) is_confirmed: bool,
}

impl<'a> Planner<'a> {
    /// Plans the next steps toward the target template.
    pub(super) fn roll_out(&mut self) {
        let (target, is_active) = match self.group.phase {
            Phase::Running { to } | Phase::Baking { to } | Phase::RollingBack { to } => (to, true),
            Phase::Paused { to } | Phase::Failed { to } => (to, false),
            Phase::Succeeded { .. } | Phase::RolledBack { .. } => return,
        };
        let census = self.census(target);
        self.find_failures(&census);
        let has_canaries = self.group.spec.updating.canary.is_some();
        if is_active && self.group.is_on_trial() && !has_canaries && census.passed > 0 {
            self.plan.findings.push(Finding::TemplateProven);
        }
        let is_held = self.group.rollout.is_held_by_members();
        if census.staying == census.outdated.len() {
            self.conclude(&census);
        } else if is_held && census.any_may_change {
            self.plan.findings.push(Finding::MoreToReplace);
        }
        if is_held {
            for old in &census.outdated {
                self.must_stay(old.instance);
            }
        } else if !is_active && self.plan.replaced.is_none() {
            let rollout = &self.group.rollout;
            let (cause, detail) = (rollout.cause.clone(), rollout.detail.clone());
            self.wait_once(Wait::Rollout { phase: self.group.phase, cause, detail });
        }
        if census.outdated.is_empty() {
            return;
        }
        let replaces = is_active && !self.is_outside_windows();
        self.plan.waits.extend(
            self.hold().filter(|_| replaces).map(|message| Wait::Held { message: message.to_owned() }),
        );
        if replaces {
            // Unhealthy old members are replaced first, so their health is checked too. The reconciler limits the rate of those
            // checks. In the first second the verdicts of the regular patrol are used.
            self.wake(self.now + HEALTH_EVERY);
            if self.now >= self.group.rollout.since + HEALTH_EVERY {
                self.check_next_in_line(&census);
            }
        }
        if !self.is_membership_settled() || self.has_unsettled_managers(&census) {
            return;
        }
        self.end_replacements(&census, is_active);
        if is_active && self.present <= self.group.desired() {
            // Canaries bake outside the update windows too.
            let most = self.canaries_left(&census).min(self.batch_left(&census));
            // An old member whose health check is awaited may be the next in line.
            let is_awaited =
                |it: &RunningMember<'_>| it.unreachable && self.observed.zone_trouble(it.instance).is_none();
            if replaces && !census.outdated.iter().any(is_awaited) {
                self.begin_replacements(census, most);
            }
        }
    }

    /// Checks the health of the old members that go next. The patrol covers the rest of a large group.
    fn check_next_in_line(&mut self, census: &Census<'a>) {
        let (roster, most) = (&self.group.roster, in_line(self.group).max(LARGEST_ROUND));
        let mut next: Vec<_> = census.outdated.iter().filter(|it| !it.unreachable).cloned().collect();
        for template in roster.templates().filter(|it| *it != census.target) {
            next.extend(roster.with_template(template).filter_map(|it| self.resting_in(it)).take(most));
        }
        next.sort_by_cached_key(|it| {
            let is_skipped = self.is_being_replaced(it.slot) || self.stays(it.instance);
            (is_skipped, self.group.rollout.failures_of(it.slot), it.slot)
        });
        self.plan.ask.extend(next.iter().take(most).map(|it| (it.slot.clone(), it.instance.clone())));
    }

    /// Whether no update window is open. If so, the plan gets a wait. A rollback ignores the windows.
    fn is_outside_windows(&mut self) -> bool {
        if matches!(self.group.phase, Phase::RollingBack { .. }) {
            return false;
        }
        let Some(until) = self.group.windows().open_next(self.now) else { return false };
        self.wake(until);
        self.plan.waits.push(Wait::Window { until });
        true
    }

    /// Why the flavor does not let the rollout replace members. The reason is empty until the flavor has answered.
    pub(super) fn hold(&self) -> Option<&'a str> {
        self.observed
            .hold
            .as_ref()
            .filter(|(target, _)| *target == self.group.target)
            .map(|(_, why)| why.as_str())
    }

    /// Whether the members host managers and one of them recently became unhealthy or recovered. If so, the plan gets a wait and
    /// replaces no member. A member that stays unhealthy is then replaced first.
    fn has_unsettled_managers(&mut self, census: &Census<'a>) -> bool {
        if !self.retires_managers() {
            return false;
        }
        let timeout = self.group.spec.healing.managers_recovery_timeout();
        // A member whose drain was interrupted is unhealthy because of this rollout. The cluster lacks a voter until it continues.
        let has_left = |it: &RunningMember<'_>| {
            it.template != self.group.target && !self.observed.bounds.hosts.has(it.instance)
        };
        let unhealthy = self.running.iter().filter(|it| !has_left(it)).filter_map(|it| match it.health {
            Verdict::Unhealthy { since } => Some(since + timeout),
            Verdict::Booting | Verdict::Ready => None,
        });
        // A recovery that this plan reports is not in the state yet.
        let troubled = self.group.troubled.max(self.recovers.then_some(self.now));
        let unhealthy_until = unhealthy.max();
        let rest_until = troubled.map(|at| at + MANAGERS_REST).filter(|it| self.now < *it);
        let last = unhealthy_until.max(rest_until.filter(|_| !self.changes_only_live(&census.outdated)));
        let Some(until) = last.filter(|it| self.now < *it) else { return false };
        self.wake(until);
        self.plan.waits.push(Wait::Unsettled { until });
        true
    }

    fn census(&mut self, target: Revision) -> Census<'a> {
        let running = std::mem::take(&mut self.running);
        let (mut passed_slots, mut new, mut outdated) = (Vec::new(), Vec::new(), Vec::new());
        for member in &running {
            if member.template != target || self.is_spare(member) {
                outdated.push(member.clone());
            } else if self.check_gate(member) {
                passed_slots.push(member.slot);
            } else {
                new.push(member.clone());
            }
        }
        self.running = running;
        passed_slots.dedup();
        // One of the two members of a slot is enough.
        new.retain(|it| passed_slots.binary_search(&it.slot).is_err());
        let mut old: Vec<&Slot> = outdated.iter().filter(|it| self.serves(it)).map(|it| it.slot).collect();
        old.dedup();
        old.retain(|it| passed_slots.binary_search(it).is_err());
        let relies_on = |it: &&RunningMember<'_>| old.binary_search(&it.slot).is_ok() && self.serves(it);
        let silent = outdated.iter().filter(relies_on).filter(|it| self.is_silent(it)).count();
        let leaving =
            self.group.care.marks.keys().chain(&self.observed.restarting).filter(|it| self.is_going_away(it));
        let leaving: BTreeSet<&Slot> = leaving.filter_map(|it| self.group.roster.slot_of(it)).collect();
        let leaving =
            leaving.iter().filter(|it| passed_slots.binary_search(it).or(old.binary_search(it)).is_ok());
        let passed = passed_slots.len() + self.resting - self.resting_outdated;
        let serving = passed + old.len() + self.resting_outdated - leaving.count();
        // A zone outage says nothing about the template, and must not stop the rollout in the other zones.
        let unproven =
            new.iter().filter(|it| self.is_under_test(it) && !(it.unreachable && it.is_ready())).count();
        let (mut staying, mut any_may_change) = (0, false);
        for old in outdated.iter().filter(|it| it.template != target) {
            match if self.stays(old.instance) { self.is_updated_in_place(old.template) } else { Some(true) } {
                Some(true) => any_may_change = true,
                Some(false) => staying += 1,
                None => {}
            }
        }
        Census {
            target,
            outdated,
            staying,
            any_may_change,
            passed_slots,
            passed,
            failed: new.into_iter().filter(|it| self.has_failed(it)).collect(),
            unproven,
            at_risk: unproven + self.coming(),
            unavailable: self.group.desired().saturating_sub(serving),
            silent,
            is_confirmed: self.observe_new_members(),
        }
    }

    /// How many slots are about to get a member of the target.
    fn coming(&self) -> usize {
        let target = self.group.target;
        let is_coming = |task: &&Task| match task {
            Task::Provision { template, .. } => Some(*template) != self.group.fallback(),
            Task::Destroy { reason: Reason::RollingUpdate, slot: Some(slot), .. } => {
                !self.is_being_replaced(slot)
            }
            Task::Destroy { .. } | Task::Label { .. } => false,
        };
        let open: BTreeSet<&Slot> = self
            .group
            .intents
            .values()
            .map(|open| &open.task)
            .filter(is_coming)
            .filter_map(Task::slot)
            .collect();
        // A slot that failed is retried before others are begun. A full zone is the exception: the other zones may have room.
        let is_in_full_zone = |slot: &Slot| {
            let holder = self.group.roster.get(slot).and_then(Member::occupied);
            self.capacity_refusals(slot, target) > 0
                && holder.is_some_and(|it| it.instance.of_choice().is_some())
        };
        let retried = self.observed.backoff.iter().filter(|(slot, backoff)| {
            backoff.template == target
                && self.now < backoff.until
                && !open.contains(slot)
                && self.group.wants(slot)
                && !is_in_full_zone(slot)
        });
        open.len() + retried.count() + self.plan.actions.iter().filter(|it| it.creates_from_target()).count()
    }

    /// Whether the member is the successor of a healthy member of the target. That happens when a restart is aborted.
    fn is_spare(&self, member: &RunningMember<'_>) -> bool {
        if !member.incoming {
            return false;
        }
        let holder = self.group.roster.get(member.slot).and_then(Member::occupied);
        let stays = |it: &Occupied| {
            it.template == self.group.target
                && it.terminating.is_none()
                && it.is_ready()
                && self.group.care.mark(&it.instance).asked.is_none_or(|asked| !asked.ends_it())
        };
        holder.is_some_and(stays)
    }

    /// Whether an operator has asked to drain the member.
    pub(super) fn is_to_be_drained(&self, instance: &InstanceRef) -> bool {
        self.group.care.mark(instance).asked == Some(Asked::Drain)
    }

    /// Whether the member is about to be drained or is being restarted, so that other disruptions cannot count on it.
    pub(super) fn is_going_away(&self, instance: &InstanceRef) -> bool {
        self.is_to_be_drained(instance)
            || self.observed.restarting.as_ref() == Some(instance)
            || self.group.care.mark(instance).needs_activation
            || self.group.care.mark(instance).disruptive_update().is_some()
    }

    pub(super) fn has_failed(&self, member: &RunningMember<'_>) -> bool {
        self.group.rollout.has_failed(member.slot, member.generation)
    }

    /// Whether the member's health counts for or against the target: this rollout created or updated it, it has not failed, and it
    /// is not drained.
    pub(super) fn is_under_test(&self, member: &RunningMember<'_>) -> bool {
        let mark = self.mark_of(member);
        let is_new =
            mark.updated.map_or(member.since, |it| it.since.max(member.since)) >= self.group.rollout.began;
        is_new && mark.drained.is_none() && !self.has_failed(member)
    }

    /// Finishes start-first replacements. An old member goes when its successor has passed the gate. A successor goes when its
    /// template is no longer wanted, or when it has failed and the rollout continues.
    fn end_replacements(&mut self, census: &Census<'a>, is_active: bool) {
        // Scale-in may be destroying the slot already.
        let going: BTreeSet<Slot> = self.plan.actions.iter().filter_map(Action::destroys_in).collect();
        for failed in census.failed.iter().filter(|it| is_active && it.incoming && !going.contains(it.slot)) {
            // A successor that has recovered takes its slot over after all.
            let is_recovering = self.not_running(failed).is_none()
                && self.sample_of(failed).is_some_and(|it| it.health == Health::Healthy);
            if !failed.is_ready() && !is_recovering {
                self.destroy(failed, Reason::RollingUpdate);
            }
        }
        for old in census.outdated.iter().filter(|old| !going.contains(old.slot)) {
            let Some(member) = self.group.roster.get(old.slot) else { continue };
            if member.incoming_occupied().is_some_and(|it| self.heals_with(it.template)) {
                continue;
            }
            let is_ready = |it: &Occupied| it.is_ready() || self.becomes_ready.contains(&it.instance);
            let serves =
                |it: Option<&Occupied>| it.is_some_and(|it| is_ready(it) && it.terminating.is_none());
            let ends = if old.incoming {
                // If only the successor serves, or if it has volumes, it takes the slot over first, and is then replaced like any
                // other member.
                let is_needed = serves(member.incoming_occupied())
                    && (!serves(member.occupied()) || self.keeps_volumes(old.instance));
                if is_needed {
                    self.end_holder(old.slot, census.target);
                }
                !is_needed && !self.stays(old.instance)
            } else {
                let next = member.incoming_occupied().filter(|it| it.terminating.is_none());
                let has_passed = census.passed_slots.binary_search(&old.slot).is_ok();
                let is_outdated_too = next.is_some_and(|it| it.template != census.target);
                let must_yield = !old.is_ready() || next.is_some_and(|it| self.keeps_volumes(&it.instance));
                serves(next) && (has_passed || is_outdated_too && must_yield)
            };
            if ends {
                self.destroy(old, Reason::RollingUpdate);
            }
        }
    }

    /// Whether a successor of this template belongs to healing: it has the stable template while the target is not trusted.
    pub(super) fn heals_with(&self, template: Revision) -> bool {
        template != self.group.target && template == self.group.fill_template()
    }

    /// Destroys a holder of the target, so that its serving successor gets the slot.
    fn end_holder(&mut self, slot: &Slot, target: Revision) {
        let holder = self.running_in(slot).find(|it| !it.incoming && it.template == target).cloned();
        if let Some(holder) = holder {
            self.destroy(&holder, Reason::RollingUpdate);
        }
    }

    /// Begins at most `most_now` replacements: start-first where the group can surge, stop-first otherwise.
    fn begin_replacements(&mut self, census: Census<'a>, most_now: usize) {
        let target = census.target;
        let Disruption { surge, unavailable, at_risk, failures } =
            self.group.disruption(&self.observed.bounds);
        if self.group.stop_first && unavailable == 0 {
            let needs_an_instance =
                |it: &RunningMember<'_>| self.is_updated_in_place(it.template) == Some(false);
            if census.outdated.iter().any(needs_an_instance) {
                return self.wait_once(Wait::ExclusiveAttachment);
            }
        }
        let updating = &self.group.spec.updating;
        // Where failures stop the rollout, no more members are at risk than may still fail.
        let stops = updating.max_failures.is_some() && updating.on_failure != OnFailure::Continue;
        let most = if stops && !matches!(self.group.phase, Phase::RollingBack { .. }) {
            at_risk.min(failures.saturating_sub(self.group.rollout.failed.len()))
        } else {
            surge + unavailable
        };
        let most = most.max(usize::from(self.group.stop_first && unavailable == 0));
        let mut room =
            most.saturating_sub(census.at_risk).min(most_now).min(in_line(self.group)).min(self.trial_room());
        let mut candidates = census.outdated;
        candidates.retain(|it| !it.unreachable);
        room = self.begin_updates(&mut candidates, room);
        if self.hold().is_some() {
            return;
        }
        let mut surge_left = surge.saturating_sub(self.surge_in_use());
        let mut unavailable_left = unavailable.saturating_sub(census.unavailable);
        let mut silent = census.silent;
        // During a trial, a slot is emptied only if the target can refill it. The stable template would be replaced again.
        let mut refills =
            if self.group.is_on_trial() { self.trial_room_for_empty_slots() } else { usize::MAX };
        let may_surge = self.group.spec.allocation.logical_ids().is_none();
        candidates
            .retain(|it| !it.incoming && !self.is_being_replaced(it.slot) && !self.is_left_to_healing(it));
        candidates.retain(|it| !self.is_backing_off(it.slot) && !self.is_given_up(it.slot));
        let is_voter_missing =
            candidates.iter().any(|it| self.lacks_a_voter(it.instance) && !self.stays(it.instance));
        for old in self.in_replacement_order(candidates) {
            if room == 0 {
                break;
            }
            if self.stays(old.instance) {
                // Members that stay are sorted last, so no candidate is left.
                self.must_stay(old.instance);
                break;
            }
            let cost = usize::from(self.may_serve(&old) && !self.is_to_be_drained(old.instance));
            // Members of unknown health may not serve, so no other member is destroyed in reliance on them.
            let is_silent = self.is_silent(&old) && self.serves(&old);
            let spare = if is_silent { unavailable_left } else { unavailable_left.saturating_sub(silent) };
            let is_plugin_up = !self.observed.troubles.contains_key(self.plugin_of(target));
            let has_own_place = self.is_retried_in_place(old.slot);
            let is_its_turn = cost == 0 || !is_voter_missing || self.lacks_a_voter(old.instance);
            let may_stop_first = unavailable > 0
                && cost <= spare
                && is_its_turn
                && is_plugin_up
                && (has_own_place || refills > 0);
            let has_surge = may_surge && surge_left > 0;
            if has_surge && self.ceiling > 0 && !(may_stop_first && self.cannot_surge(&old, target)) {
                if !self.rate_allows() || !self.can_replace(target) {
                    break;
                }
                self.create_successor(old.slot, target);
                (surge_left, room) = (surge_left - 1, room - 1);
            } else if may_stop_first {
                if !self.may_be_refilled() || !self.rate_allows() {
                    break;
                }
                self.destroy(&old, Reason::RollingUpdate);
                (unavailable_left, room) = (unavailable_left - cost, room - 1);
                silent = silent.saturating_sub(usize::from(is_silent));
            } else if has_surge && !self.ceiling_allows() {
                break;
            } else {
                continue;
            }
            refills = refills.saturating_sub(usize::from(!has_own_place));
        }
    }

    /// Whether the member needs healing, and the rollout has already failed to replace it with the unproven target.
    fn is_left_to_healing(&self, member: &RunningMember<'_>) -> bool {
        let has_failed = self.observed.backoff.contains_key(member.slot)
            || self.group.rollout.failures_of(member.slot) > 0;
        has_failed && self.group.is_on_trial() && self.remedy_due_at(member).is_some_and(|at| at <= self.now)
    }

    /// Whether so many new members failed in the slot that it is not tried again. If so, the plan gets a wait.
    fn is_given_up(&mut self, slot: &Slot) -> bool {
        let failures = self.group.rollout.failures_of(slot);
        if failures < MOST_TRIES {
            return false;
        }
        self.plan.waits.push(Wait::Tried { slot: slot.clone(), failures });
        true
    }

    /// How many more members the current batch may replace; unlimited without `BatchSize`. A batch does not wait for failed members.
    fn batch_left(&self, census: &Census<'_>) -> usize {
        let batch = self.group.spec.updating.batch_of(self.group.desired());
        let Some(batch) = batch.filter(|_| !matches!(self.group.phase, Phase::RollingBack { .. })) else {
            return usize::MAX;
        };
        let done = census.passed + census.failed.len();
        (batch - done % batch).saturating_sub(census.at_risk)
    }

    /// Advances the canary stage, and returns how many more canaries may be created; unlimited outside that stage.
    pub(super) fn canaries_left(&mut self, census: &Census<'_>) -> usize {
        let Some(canary) = self.group.spec.updating.canary else { return usize::MAX };
        let possible = self.group.desired().saturating_sub(census.staying);
        if !self.group.awaits_promotion() || !self.group.phase.is_rolling_forward() || possible == 0 {
            return usize::MAX;
        }
        let count = self.group.canary_count(canary);
        let are_healthy = census.passed >= count.min(possible) && census.at_risk == 0;
        if let Some(until) = self.bake_end() {
            let is_over = self.now >= until && census.is_confirmed;
            if !is_over {
                self.wake(until);
            } else if !canary.manual && are_healthy && !self.plan.findings.contains(&Finding::CanariesProven)
            {
                self.plan.findings.push(Finding::CanariesProven);
            }
            self.wait_once(Wait::Canary {
                canaries: count,
                until: (!is_over || !canary.manual).then_some(until),
            });
        } else if are_healthy && !self.plan.findings.contains(&Finding::CanariesHealthy) {
            self.plan.findings.push(Finding::CanariesHealthy);
        }
        count.saturating_sub(census.passed + census.at_risk)
    }

    /// Sorts members into the order in which they are replaced.
    pub(super) fn in_replacement_order(
        &self,
        mut outdated: Vec<RunningMember<'a>>,
    ) -> Vec<RunningMember<'a>> {
        outdated.sort_by_cached_key(|it| {
            let leaders = [&self.observed.leader_on, &self.observed.leading_member];
            (
                self.stays(it.instance),
                !self.lacks_a_voter(it.instance),
                // Leaders go last, so that the others hold only one election.
                leaders.map(|leader| leader.as_ref() == Some(it.instance)),
                self.group.rollout.failures_of(it.slot),
                // Replacing an unhealthy member costs no availability.
                !self.is_unhealthy(it),
                !self.is_silent(it),
                // Members of abandoned rollouts go before stable ones. The latest of those rollouts has proven the least.
                Some(it.template) == self.group.rollout.stable_template,
                self.group.rollout.stable_template.map(|_| Reverse(it.template)),
                it.slot,
            )
        });
        outdated
    }
}
