//! Healing: restarts or replaces members that stay unhealthy, and carries out operators' orders for single members.
//!
//! A replacement counts against the same limits as one in a rollout. A restart creates and destroys nothing,
//! so it has no intent and does not pass admission. Only the planner limits restarts
//! (`Observed::restarting`).

use std::collections::BTreeSet;

use super::evidence;
use super::planner::{Planner, RunningMember};
use super::steps::Action;
use super::waiting::{VolumeHold, Wait};
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::Reason;
use crate::group::remediation::Asked;
use crate::ids::{InstanceRef, Revision, Slot};
use crate::limits::{CRASH_BACKOFF, HEALTH_EVERY, REMEDIES_WINDOW, RESTART_GRACE};
use crate::planner::observed::{Backoff, Health, RunStatus};
use crate::state::{Lifecycle, Member, Occupied, Verdict};
use crate::tags;
use crate::time::Timestamp;

/// No quorum is larger, so a large group is not searched for voters.
const MAX_VOTERS: usize = 16;

/// What is done to a member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Remedy {
    Restart,
    Replace,
    /// An operator wants it destroyed without waiting for a successor.
    Destroy,
    Drain,
    /// Ends a drain.
    Activate,
}

impl<'a> Planner<'a> {
    /// Plans the remedies that are due, and the orders of operators.
    pub(super) fn remediate(&mut self) {
        if !self.is_membership_settled() {
            return;
        }
        self.end_remedies();
        if let Some(breaker) = self.group.breaker(&self.observed.bounds) {
            self.wait_once(Wait::Breaker { breaker });
        }
        self.report_unhealthy_holders();
        // Scale-in comes first: it may remove the member. It waits for unreachable zones, and healing must not.
        let unreachable = self.running.iter().filter(|it| it.unreachable).count();
        if self.present > self.group.desired() + unreachable + self.held_surplus {
            return;
        }
        let busy: BTreeSet<Slot> = self.plan.actions.iter().filter_map(Action::slot).cloned().collect();
        let mut due: Vec<(Remedy, RunningMember<'a>)> = Vec::new();
        let noted: Vec<_> =
            self.running.iter().filter(|it| !it.is_idle() && !it.unreachable).cloned().collect();
        for member in noted {
            if member.incoming || self.is_being_replaced(member.slot) || busy.contains(member.slot) {
                continue;
            }
            if let Some(remedy) =
                self.ordered(&member).or(self.is_blocked(&member).then_some(Remedy::Replace))
            {
                due.push((remedy, member));
            } else if let Some(at) = self.remedy_due_at(&member) {
                if at > self.now {
                    self.wake(at);
                } else if self.may_treat(&member) {
                    due.push((self.remedy_for(&member), member));
                }
            }
        }
        for (remedy, member) in due {
            match remedy {
                Remedy::Restart => self.restart(&member),
                Remedy::Replace => self.replace(&member),
                Remedy::Destroy => self.destroy_as_ordered(&member),
                Remedy::Drain => self.drain(&member),
                Remedy::Activate => self.activate(&member),
            }
        }
    }

    /// Adds a wait for each unhealthy member with volumes that a restart has not cured, so that an operator is notified.
    fn report_unhealthy_holders(&mut self) {
        let is_beyond_restart = |it: &&RunningMember<'a>| {
            !it.is_ready()
                && self.keeps_volumes(it.instance)
                && self.remedy_for(it) == Remedy::Replace
                && self.remedy_due_at(it).is_some_and(|at| at <= self.now)
        };
        for instance in Vec::from_iter(self.running.iter().filter(is_beyond_restart).map(|it| it.instance)) {
            self.wait_for_volumes(instance, VolumeHold::Unhealthy);
        }
    }

    /// What an operator has ordered for the member.
    fn ordered(&mut self, member: &RunningMember<'_>) -> Option<Remedy> {
        let mark = self.mark_of(member);
        let is_restarting = mark.needs_activation && !member.is_ready();
        let back_at = mark.restarted.unwrap_or_default() + RESTART_GRACE;
        let is_updated = mark.disruptive_update().is_some();
        match mark.order()? {
            // The update drains and activates the member itself. A restart may be what a hung member needs.
            Asked::Drain | Asked::Activate if is_updated => None,
            Asked::Restart if is_updated && member.is_ready() => None,
            Asked::Abandoned if member.is_ready() => None,
            // A restarted member gets work again when it is back, or after a while, because its health may depend on that work.
            Asked::Activate if is_restarting && self.now < back_at => {
                self.wake(back_at);
                None
            }
            Asked::Activate if is_restarting && self.has_refused(member) => None,
            // A restart that the plugin keeps refusing must not block the replacement.
            Asked::Restart if self.has_refused(member) && !member.is_ready() => None,
            Asked::Restart => Some(Remedy::Restart),
            Asked::Replace => Some(Remedy::Replace),
            Asked::Destroy | Asked::Shrink | Asked::Interrupted | Asked::Abandoned => Some(Remedy::Destroy),
            Asked::Drain => Some(Remedy::Drain),
            Asked::Activate => Some(Remedy::Activate),
        }
    }

    /// Whether a download site blocks the new member's address. Its successor is created first, so that it gets another address.
    fn is_blocked(&self, member: &RunningMember<'_>) -> bool {
        member.health == Verdict::Booting
            && self.observed.blocked.contains_key(member.instance)
            && !self.mark_of(member).is_left_alone()
    }

    /// Whether restarting the member has failed more than once.
    fn has_refused(&self, member: &RunningMember<'_>) -> bool {
        self.observed.held_off.get(member.instance).is_some_and(|it| it.failures > 1)
    }

    /// When the member is restarted or replaced if it stays as it is; none if it never is. Unknown health is not a reason, and a
    /// healthy answer resets the time unless the member is flapping.
    pub(super) fn remedy_due_at(&self, member: &RunningMember<'_>) -> Option<Timestamp> {
        let healing = &self.group.spec.healing;
        let mark = self.group.care.mark(member.instance);
        let can_restart = member.health.is_settled() && self.can_restart(member);
        let weakens_quorum = self.weakens_quorum(member);
        let has_remedy = can_restart
            || weakens_quorum
            || healing.replaces(&self.group.spec.allocation)
            || self.may_block_its_rollout(member);
        let outlived = self.has_outlived_an_update(member);
        if mark.is_left_alone() || !has_remedy || !self.may_heal(member) && !outlived {
            return None;
        }
        let boots_since = member.since.max(self.observed.deadlines_since());
        let from = match member.health {
            Verdict::Ready => return None,
            Verdict::Booting if self.is_unlisted(member) => return None,
            Verdict::Booting if weakens_quorum && self.has_failed(member) => {
                return Some(self.group.rollout.since);
            }
            Verdict::Booting if weakens_quorum => {
                return Some(boots_since + self.group.spec.updating.healthy_within());
            }
            Verdict::Booting if self.has_crashed(member) => return Some(self.retry_after_crash_at(member)),
            Verdict::Booting => {
                return Some(boots_since + healing.boots_within());
            }
            Verdict::Unhealthy { since } if self.not_running(member).is_some() => since,
            Verdict::Unhealthy { since } => {
                let sample = self.sample_of(member).filter(|it| it.health == Health::Unhealthy)?;
                // A flapping member has used up its time already.
                if self.is_flapping(member) {
                    self.now - sample.flaps.unhealthy_time
                } else {
                    since.max(sample.since)
                }
            }
        };
        let from = from.max(self.group.care.calm_since).max(self.observed.leading_since);
        // An in-place update gets as long to cure the member as a new member gets to become ready.
        let cured =
            mark.updated.filter(|_| outlived).map(|it| it.since + self.group.spec.updating.healthy_within());
        Some((from + healing.patience()).max(cured.unwrap_or_default()))
    }

    /// The time of the remedy that the status announces; none if healing will leave the member as it is.
    pub(super) fn announced_remedy(&self, member: &RunningMember<'_>) -> Option<Timestamp> {
        let is_rejected = !self.group.rollout.unvalidated && !self.observed.unaccepted.is_empty()
            || self.observed.bounds.missing_resource.is_some();
        let due = self.remedy_due_at(member).filter(|_| self.group.paused.is_none() && !is_rejected)?;
        if member.incoming {
            let holder = self.group.roster.get(member.slot).and_then(Member::occupied);
            let is_kept = holder.is_some_and(|it| !self.is_for_healing(it.template, member.template))
                && !self.weakens_quorum(member);
            return (!is_kept).then_some(due);
        }
        // Booting members count toward the breaker only when a remedy is due, because they may still become ready.
        let bounds = &self.observed.bounds;
        let breaker =
            if due <= self.now { self.group.breaker_now(bounds) } else { self.group.breaker(bounds) };
        let can_act = (breaker.is_none() || self.has_crashed(member))
            && (!self.keeps_its_slot(member.instance) || self.remedy_for(member) == Remedy::Restart);
        can_act.then(|| due.max(self.group.care.remedy_from(member.slot)))
    }

    /// Whether healing, rather than a rollout, decides about a slot whose holder and successor have these templates.
    fn is_for_healing(&self, old: Revision, new: Revision) -> bool {
        let target = self.group.target;
        self.group.remedies_now() || self.heals_with(new) || old == target && new == target
    }

    /// Whether the group's members vote, as managers or in the flavor's own consensus group.
    pub(super) fn is_quorum(&self) -> bool {
        let votes =
            |it: &InstanceRef| self.observed.seen(it).is_some_and(|it| it.tag(tags::QUORUM) == Some("true"));
        let is_quorum = self.group.template().template.makes_managers()
            || self.group.members().take(MAX_VOTERS).any(votes);
        is_quorum && !is_left_out(Protection::QuorumRestored)
    }

    /// Whether the member is the first replacement in a quorum, does not work, and a failure has stopped its rollout. Other groups keep
    /// such a member for inspection, but a quorum of three tolerates no further failure meanwhile.
    fn weakens_quorum(&self, member: &RunningMember<'_>) -> bool {
        let group = self.group;
        group.is_stopped_by_failure()
            && member.template == group.target
            && (group.is_on_trial() || group.roster.with_template(group.target).nth(1).is_none())
            && (member.health == Verdict::Booting
                || self.has_failed(member) && self.mark_of(member).updated.is_none())
            && (self.sample_of(member).is_some_and(|it| it.health != Health::Healthy)
                || self.not_running(member).is_some())
            && group.spec.healing.replace != Some(false)
            && self.is_quorum()
    }

    /// Whether a member that this group has just created exited before it was ever ready. Waiting cannot help it, and replacing it
    /// loses nothing. An adopted member may have served before, and so may one with a wrong health check that is past its
    /// boot deadline. Neither counts.
    fn has_crashed(&self, member: &RunningMember<'_>) -> bool {
        let Some(state) = self.not_running(member) else { return false };
        let has_exited = state.ended || state.status == RunStatus::Failed && state.exit_code.is_some();
        member.health == Verdict::Booting
            && has_exited
            && self.now < member.since + self.group.spec.healing.boots_within()
            && !(self.group.spec.healing.start && state.can_be_started())
            && self.observed.is_created_by(self.group, member.instance)
    }

    fn retry_after_crash_at(&self, member: &RunningMember<'_>) -> Timestamp {
        let attempts = self.group.care.remedies.get(member.slot).map_or(0, |it| it.count);
        let delay = crate::Millis(CRASH_BACKOFF.0 * 10u64.pow(attempts.min(4)));
        let due = member.since + delay.min(self.group.spec.healing.boots_within());
        if member.incoming { due } else { due.max(self.group.care.remedy_from(member.slot)) }
    }

    /// Whether healing is responsible for the member. It is in every phase, except for a new member that a running rollout still
    /// judges: replacing that member would hide the failure of its template.
    fn may_heal(&self, member: &RunningMember<'_>) -> bool {
        let acts = self.group.lifecycle == Lifecycle::Managed && self.group.paused.is_none();
        let is_judged = self.can_fail() && member.template == self.group.target && self.is_under_test(member);
        self.group.remedies_now() || acts && !is_judged
    }

    /// Whether the member was unhealthy before its in-place update began, and still is. That is not the template's fault.
    pub(super) fn has_outlived_an_update(&self, member: &RunningMember<'_>) -> bool {
        let updated = self.group.care.mark(member.instance).updated;
        matches!((member.health, updated), (Verdict::Unhealthy { since }, Some(it)) if since <= it.since)
    }

    /// Whether the member runs, its plugin can restart it, and it was not restarted recently.
    fn can_restart(&self, member: &RunningMember<'_>) -> bool {
        let restarted = self.group.care.mark(member.instance).restarted;
        // A leader's clock is never behind the time in the state.
        let lately = |at: Timestamp| self.now.since(at) < REMEDIES_WINDOW;
        let can = self.view_of(member.template).is_some_and(|view| view.guarantees.restarts);
        // Its manager may have left for the replacement already, and no restart brings that back.
        let is_for_manager = self.observed.bounds.hosts.has(member.instance)
            || self.group.template_of(member.template).template.makes_managers();
        can && !restarted.is_some_and(lately)
            && !self.has_refused(member)
            && (!is_for_manager || self.may_restart_voter(member))
            && self.not_running(member).is_none()
    }

    fn remedy_for(&self, member: &RunningMember<'_>) -> Remedy {
        let is_unhealthy = matches!(member.health, Verdict::Unhealthy { .. });
        if is_unhealthy && self.can_restart(member) { Remedy::Restart } else { Remedy::Replace }
    }

    /// Whether the fault is likely the member's own: all other members were checked since it began, and few are unhealthy. The slot
    /// must also be below its limit of replacements.
    fn may_treat(&mut self, member: &RunningMember<'a>) -> bool {
        if self.has_crashed(member) {
            return true;
        }
        if member.health == Verdict::Booting
            && !self.plan.overdue.contains(member.instance)
            && !self.weakens_quorum(member)
        {
            return false;
        }
        if let Verdict::Unhealthy { since } = member.health {
            let others = self.resting > 0 || self.running.iter().any(|it| it.is_ready() && !it.unreachable);
            if others && self.observed.asked_all_since < since && self.not_running(member).is_none() {
                self.wake(self.now + HEALTH_EVERY);
                return false;
            }
        }
        if let Some(breaker) = self.group.breaker_now(&self.observed.bounds) {
            self.wait_once(Wait::Breaker { breaker });
            return false;
        }
        // A flapping member is due after one failed check, before others that failed with it have their second.
        let suspects = self
            .running
            .iter()
            .filter(|it| it.is_ready() && !it.unreachable && self.is_unhealthy(it))
            .count();
        if suspects > 0 && self.group.would_trip_with(suspects, &self.observed.bounds) {
            self.wake(self.now + HEALTH_EVERY);
            return false;
        }
        let until = self.group.care.remedy_from(member.slot);
        if self.now < until {
            self.wake(until);
            self.plan.waits.push(Wait::Remedies { slot: member.slot.clone(), until });
            return false;
        }
        true
    }

    /// Restarts one member at a time, when the group can spare it.
    fn restart(&mut self, member: &RunningMember<'_>) {
        if let Some(Backoff { until, message, .. }) = self.held_off(member.instance) {
            let slot = member.slot.clone();
            self.plan.waits.push(Wait::Backoff { slot, until, message: format!("restart: {message}") });
        } else if self.restarting().is_some() {
            self.wake(self.now + HEALTH_EVERY);
        } else if member.is_ready() && !self.group.is_leaving(member.instance) && !self.can_spare_another() {
            self.plan.waits.push(Wait::OthersAway { slot: member.slot.clone() });
        } else {
            self.plan.restart.push(member.instance.clone());
        }
    }

    fn restarting(&self) -> Option<&InstanceRef> {
        self.observed.restarting.as_ref().or(self.plan.restart.first())
    }

    /// Whether an operator's order may take one more serving member out of service.
    fn can_spare_another(&self) -> bool {
        let going = self.plan.actions.iter().filter_map(Action::destroys_in).count();
        self.serving() + self.group.away_at_once() > self.group.desired() + going
    }

    /// How many members serve, and are neither about to be drained nor being restarted.
    fn serving(&self) -> usize {
        let is_counted = |it: &&InstanceRef| {
            self.group.occupied(it).is_some_and(Occupied::is_ready) && !self.group.is_leaving(it)
        };
        let restarting = self.restarting().filter(is_counted).is_some();
        let unreachable = self.running.iter().filter(|it| it.unreachable && it.is_ready()).count();
        self.group.serving().saturating_sub(usize::from(restarting) + unreachable)
    }

    /// Destroys the member when the group can spare it. With `--shrink` the group no longer needs it.
    fn destroy_as_ordered(&mut self, member: &RunningMember<'_>) {
        let is_missed = member.is_ready() && self.mark_of(member).asked == Some(Asked::Destroy);
        if is_missed && !self.can_spare_another() {
            self.plan.waits.push(Wait::OthersAway { slot: member.slot.clone() });
        } else {
            self.destroy(member, Reason::Remediation);
        }
    }

    /// Drains one member at a time, when enough others serve.
    fn drain(&mut self, member: &RunningMember<'_>) {
        if let Some(Backoff { until, message, .. }) = self.held_off(member.instance) {
            let slot = member.slot.clone();
            self.plan.waits.push(Wait::Backoff { slot, until, message: format!("drain: {message}") });
        } else if self.plan.drain.is_empty() {
            let ready = self.group.roster.ready().saturating_sub(self.restarting().iter().count());
            if member.is_ready() && ready + self.group.away_at_once() <= self.group.desired() {
                self.plan.waits.push(Wait::OthersAway { slot: member.slot.clone() });
            } else {
                self.plan.drain.push(member.instance.clone());
            }
        }
    }

    fn activate(&mut self, member: &RunningMember<'_>) {
        if let Some(Backoff { until, message, .. }) = self.held_off(member.instance) {
            let slot = member.slot.clone();
            self.plan.waits.push(Wait::Backoff { slot, until, message: format!("activate: {message}") });
        } else {
            self.plan.activate.push(member.instance.clone());
        }
    }

    /// Replaces a member with the template for healing: start-first where the group can surge, stop-first otherwise.
    fn replace(&mut self, member: &RunningMember<'a>) {
        let removal = self.removal_of(member, false);
        let stays =
            self.keeps_its_slot(member.instance) || removal.or(self.removal_of(member, true)).is_none();
        if stays && self.must_stay(member.instance) || self.is_backing_off(member.slot) {
            return;
        }
        let (may, template) = (self.group.disruption(&self.observed.bounds), self.group.fill_template());
        let serves = (member.is_ready() || self.may_serve(member)) && !self.is_to_be_drained(member.instance);
        let going = self.plan.actions.iter().filter_map(Action::destroys_in).count();
        let may_stop_first = !serves || self.serving() + may.unavailable > self.group.desired() + going;
        let is_scarce =
            self.observed.seen(member.instance).is_some_and(|it| it.tag(tags::SCARCE) == Some("true"));
        if self.group.spec.allocation.logical_ids().is_none()
            && may.surge > 0
            && (self.ceiling > 0 || is_scarce)
        {
            let begun = self.plan.actions.iter().filter(|it| matches!(it, Action::Replace { .. })).count();
            let above = self.surge_in_use() + begun;
            // A rollout, or a load balancer that does not answer, can hold the surge for hours. A member that does not serve need not
            // wait for that.
            let is_held = !self.group.remedies_now()
                || self.observed.held.keys().any(|it| self.is_scaled_away(it))
                || self.volumes_hold_surge();
            // In a quorum, the replacement that holds the surge may itself be waiting for this member. Without a majority, however, the
            // member's return may be the only way to regain one.
            let has_majority = self.group.roster.ready() * 2 > self.group.desired();
            let is_blocked =
                above >= may.surge && !serves && if self.is_quorum() { has_majority } else { is_held };
            let stops_first = self.has_crashed(member)
                || !is_scarce && (is_blocked || may_stop_first && self.cannot_surge(member, template));
            if !stops_first || removal.is_none() {
                if above >= may.surge {
                    self.wait_once(Wait::Surge { above });
                } else if self.ceiling_allows() && self.rate_allows() && self.can_replace(template) {
                    self.create_successor(member.slot, template);
                }
                return;
            }
        }
        let Some(reason) = removal else { return };
        if !may_stop_first && self.group.stop_first && may.unavailable == 0 {
            self.wait_once(Wait::ExclusiveAttachment);
        } else if may_stop_first && self.may_be_refilled() && self.rate_allows() {
            self.destroy(member, reason);
        }
    }

    /// Whether the instance is being destroyed without a successor in its slot.
    fn is_scaled_away(&self, instance: &InstanceRef) -> bool {
        self.group.roster.slot_of(instance).is_some_and(|it| !self.is_being_replaced(it))
    }

    /// Finishes the replacements of healing. Of the two members of a slot the healthy one stays: the old one if it recovers
    /// first, the new one if both are healthy.
    fn end_remedies(&mut self) {
        if self.group.roster.pairs() == 0 {
            return;
        }
        let (target, timeout) = (self.group.target, self.group.spec.healing.patience());
        let going: BTreeSet<Slot> = self.plan.actions.iter().filter_map(Action::destroys_in).collect();
        let incoming = self.running.iter().filter(|it| it.incoming && !going.contains(it.slot));
        for new in incoming.cloned().collect::<Vec<_>>() {
            let Some(old) = self.running_in(new.slot).find(|it| !it.incoming).cloned() else { continue };
            if self.mark_of(&new).asked == Some(Asked::Abandoned) && !new.is_ready() || self.is_blocked(&new)
            {
                self.destroy(&new, Reason::Remediation);
                continue;
            }
            let retry_at = self.has_crashed(&new).then(|| self.retry_after_crash_at(&new));
            if let Some(at) = retry_at.filter(|at| *at > self.now) {
                self.wake(at);
            }
            let is_hopeless = self.plan.overdue.contains(new.instance)
                || retry_at.is_some_and(|at| at <= self.now)
                || matches!(new.health, Verdict::Unhealthy { since } if evidence::age(self.observed, since, self.now) >= timeout);
            if self.keeps_volumes(old.instance) && !self.keeps_its_slot(old.instance) {
                self.end_remedy_with_volumes(&old, &new, is_hopeless);
                continue;
            }
            if !self.is_for_healing(old.template, new.template) {
                // A stopped rollout keeps a failed successor for inspection, but not in the way of healing the holder.
                let is_useless = !self.serves(&new) && (is_hopeless || self.has_failed(&new));
                if is_useless
                    && (self.weakens_quorum(&new)
                        || self.remedy_due_at(&old).is_some_and(|at| at <= self.now))
                {
                    self.destroy(&new, Reason::Remediation);
                }
                continue;
            }
            let must_go =
                self.ordered(&old).is_some() || old.template != target && old.template != new.template;
            // The health gate of a running rollout decides when a serving old member goes.
            let is_rolled_out = self.group.phase.is_rolling_forward()
                && old.template != target
                && new.template == target
                && self.serves(&old);
            if self.stays(old.instance) || is_hopeless || self.serves(&old) && !must_go && !self.serves(&new)
            {
                self.destroy(&new, Reason::Remediation);
            } else if self.serves(&new) && !is_rolled_out {
                self.destroy(&old, Reason::Remediation);
            }
        }
    }
}
