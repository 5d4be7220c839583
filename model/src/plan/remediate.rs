//! What is done about members that are of no use: restarted where their plugin can, and replaced otherwise, one disruption
//! like any other.

use std::collections::BTreeSet;

use super::evidence;
use super::planner::{Planner, RunningMember};
use super::steps::Action;
use super::waiting::Wait;
use crate::ids::{InstanceRef, Slot};
use crate::intent::Reason;
use crate::limits::{HEALTH_EVERY, REMEDIES_WINDOW};
use crate::observed::{Backoff, Health};
use crate::remediation::Asked;
use crate::state::{Occupied, Verdict};
use crate::time::Timestamp;

/// What becomes of a member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Remedy {
    Restart,
    Replace,
    /// An operator wants it to go, before there is another.
    Destroy,
    /// An operator wants its work to move away.
    Drain,
    /// An operator wants it to get work again.
    Activate,
}

impl<'a> Planner<'a> {
    /// Sees to members that were of no use for as long as their group bears, and to those that an operator spoke about.
    pub(super) fn remediate(&mut self) {
        let is_known = self.kept == 0 && self.plan.gone.is_empty() && self.plan.adopt.is_empty();
        if self.observed.bounds.level < 2 || !is_known {
            return;
        }
        // A rollout replaces the sick itself; what an operator wants is done all the same.
        self.end_remedies();
        if let Some(breaker) = self.group.breaker(&self.observed.bounds) {
            self.wait_once(Wait::Breaker { breaker });
        }
        if self.present > self.group.desired() {
            return;
        }
        let busy: BTreeSet<Slot> = self.plan.actions.iter().filter_map(Action::slot).cloned().collect();
        let mut due: Vec<(Remedy, RunningMember<'a>)> = Vec::new();
        let restless: Vec<_> = self.running.iter().filter(|it| !it.is_at_rest()).cloned().collect();
        for member in restless {
            if member.incoming || self.is_being_replaced(member.slot) || busy.contains(member.slot) {
                continue;
            }
            if let Some(remedy) = self.ordered(&member) {
                due.push((remedy, member));
            } else if let Some(at) = self.treated_at(&member) {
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

    /// What an operator wants to be done with it.
    fn ordered(&self, member: &RunningMember<'_>) -> Option<Remedy> {
        match self.mark_of(member).asked? {
            // What its plugin refuses again and again keeps nobody from replacing it.
            Asked::Restart if self.has_refused(member) && !member.is_ready() => None,
            Asked::Restart => Some(Remedy::Restart),
            Asked::Replace => Some(Remedy::Replace),
            Asked::Destroy | Asked::Shrink => Some(Remedy::Destroy),
            Asked::Drain => Some(Remedy::Drain),
            Asked::Activate => Some(Remedy::Activate),
        }
    }

    /// Whether it was not restarted though that was tried.
    fn has_refused(&self, member: &RunningMember<'_>) -> bool {
        self.observed.held_off.get(member.instance).is_some_and(|it| it.failures > 1)
    }

    /// When something is done about a member that is of no use; none when nothing ever is. Not to know how it is, is not
    /// to know that it is ill; and every answer that it is well begins its time again.
    pub(super) fn treated_at(&self, member: &RunningMember<'_>) -> Option<Timestamp> {
        let healing = &self.group.spec.healing;
        let mark = self.group.care.mark(member.instance);
        let can_restart = member.health.is_settled() && self.can_restart(member);
        let is_treated = can_restart || healing.replaces(&self.group.spec.allocation);
        // A rollout sees to the others itself.
        let outlived = self.has_outlived_an_update(member);
        if mark.is_left_alone()
            || !is_treated
            || self.observed.bounds.level < 2
            || !self.group.remedies_now() && !outlived
        {
            return None;
        }
        let from = match member.health {
            Verdict::Ready => return None,
            // Whether it is there is not known yet: see `await_health`.
            Verdict::Booting if self.is_unseen(member) => return None,
            Verdict::Booting => {
                return Some(member.since.max(self.observed.leading_since) + healing.boots_within());
            }
            Verdict::Unhealthy { since } if self.not_running(member).is_some() => since,
            Verdict::Unhealthy { since } => {
                let sample = self.observed.health.get(member.instance)?;
                (sample.health == Health::Unhealthy).then(|| since.max(sample.since))?
            }
        };
        let from = from.max(self.group.care.calm_since).max(self.observed.leading_since);
        // What it got while it ran has as long to help as a new member has to become ready.
        let helps =
            mark.updated.filter(|_| outlived).map(|it| it.since + self.group.spec.updating.healthy_within());
        Some((from + healing.patience()).max(helps.unwrap_or_default()))
    }

    /// Whether it was ill already when it began to get another template while it runs, and still is: that is no fault of
    /// the template.
    pub(super) fn has_outlived_an_update(&self, member: &RunningMember<'_>) -> bool {
        let updated = self.group.care.mark(member.instance).updated;
        matches!((member.health, updated), (Verdict::Unhealthy { since }, Some(it)) if since <= it.since)
    }

    /// Whether it runs, its plugin can restart it, and that was not tried a short while ago.
    fn can_restart(&self, member: &RunningMember<'_>) -> bool {
        let restarted = self.group.care.mark(member.instance).restarted;
        // A leader's clock is never behind what was agreed on.
        let lately = |at: Timestamp| self.now.since(at) < REMEDIES_WINDOW;
        let can = self.view_of(member.template).is_some_and(|view| view.guarantees.restarts);
        can && !restarted.is_some_and(lately)
            && !self.has_refused(member)
            && !self.observed.bounds.hosts.has(member.instance)
            && self.not_running(member).is_none()
    }

    fn remedy_for(&self, member: &RunningMember<'_>) -> Remedy {
        let is_ill = matches!(member.health, Verdict::Unhealthy { .. });
        if is_ill && self.can_restart(member) { Remedy::Restart } else { Remedy::Replace }
    }

    /// Whether it is its own illness: everybody else was asked since it began, and few are ill; and whether its slot was
    /// not seen to too often.
    fn may_treat(&mut self, member: &RunningMember<'a>) -> bool {
        if let Verdict::Unhealthy { since } = member.health {
            let others = self.resting > 0 || self.running.iter().any(|it| it.is_ready());
            if others && self.observed.asked_all_since < since && self.not_running(member).is_none() {
                self.wake(self.now + HEALTH_EVERY);
                return false;
            }
        }
        if let Some(breaker) = self.group.breaker_now(&self.observed.bounds) {
            self.wait_once(Wait::Breaker { breaker });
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

    /// One at a time, as soon as the group can spare it: each is away for a while.
    fn restart(&mut self, member: &RunningMember<'_>) {
        if let Some(Backoff { until, message, .. }) = self.held_off(member.instance) {
            let slot = member.slot.clone();
            self.plan.waits.push(Wait::Backoff { slot, until, message: format!("restart: {message}") });
        } else if self.restarting().is_some() {
            self.wake(self.now + HEALTH_EVERY);
        } else if member.is_ready() && !self.can_spare_another() {
            self.plan.waits.push(Wait::OthersAway { slot: member.slot.clone() });
        } else {
            self.plan.restart.push(member.instance.clone());
        }
    }

    fn restarting(&self) -> Option<&InstanceRef> {
        self.observed.restarting.as_ref().or(self.plan.restart.first())
    }

    /// Whether one more member that serves may be away by an operator's word.
    fn can_spare_another(&self) -> bool {
        let going = self.plan.actions.iter().filter_map(Action::destroys_in).count();
        self.serving() + self.group.away_at_once() > self.group.desired() + going
    }

    /// How many members serve, and are neither about to be drained nor being restarted.
    fn serving(&self) -> usize {
        let restarting = self.restarting().and_then(|it| self.group.occupied(it));
        self.group.serving().saturating_sub(usize::from(restarting.is_some_and(Occupied::is_ready)))
    }

    /// As soon as the group can spare it. One by which the group has become smaller is not missed.
    fn destroy_as_ordered(&mut self, member: &RunningMember<'_>) {
        let is_missed = member.is_ready() && self.mark_of(member).asked == Some(Asked::Destroy);
        if is_missed && !self.can_spare_another() {
            self.plan.waits.push(Wait::OthersAway { slot: member.slot.clone() });
        } else {
            self.destroy(member, Reason::Remediation);
        }
    }

    /// One at a time, as soon as the others serve.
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

    /// Another is made first where the group may have one more; where it may not, whoever serves nobody goes first.
    fn replace(&mut self, member: &RunningMember<'a>) {
        let stays = self.stays(member.instance) && self.must_stay(member.instance);
        if stays || self.is_held_back(member.slot) {
            return;
        }
        let may = self.group.disruption(&self.observed.bounds);
        let begun = self.plan.actions.iter().filter(|it| matches!(it, Action::Replace { .. })).count();
        let is_named = self.group.spec.allocation.logical_ids().is_some();
        if !is_named && may.surge > 0 && self.ceiling > 0 {
            let above = self.above() + begun;
            if above >= may.surge {
                self.wait_once(Wait::Surge { above });
            } else if self.rate_allows() && self.can_replace() {
                self.plan.actions.push(Action::Replace { slot: member.slot.clone() });
                self.rate -= 1;
                self.ceiling -= 1;
            }
            return;
        }
        let least = self.group.desired().saturating_sub(may.unavailable);
        let serves = member.is_ready() && !self.is_to_leave(member.instance);
        if (!serves || self.serving() > least) && self.may_be_refilled() && self.rate_allows() {
            self.destroy(member, Reason::Remediation);
        }
    }

    /// Of two in a slot the one that is well stays: the new one when both are, the old one when it gets well first. Of two
    /// templates a rollout decides, while there is one.
    fn end_remedies(&mut self) {
        let heals = self.group.remedies_now();
        if self.group.roster.pairs() == 0 {
            return;
        }
        let going: BTreeSet<Slot> = self.plan.actions.iter().filter_map(Action::destroys_in).collect();
        let incoming = self.running.iter().filter(|it| it.incoming && !going.contains(it.slot));
        for new in incoming.cloned().collect::<Vec<_>>() {
            let Some(old) = self.running_in(new.slot).find(|it| !it.incoming).cloned() else { continue };
            if !heals && (old.template != self.group.target || new.template != self.group.target) {
                continue;
            }
            let is_well = |it: &RunningMember<'_>| it.is_ready() && !self.is_sick(it);
            let is_wanted_away = self.ordered(&old).is_some() || old.template != self.group.target;
            let patience = self.group.spec.healing.patience();
            let is_hopeless = self.plan.overdue.contains(new.instance)
                || matches!(new.health, Verdict::Unhealthy { since } if evidence::age(self.observed, since, self.now) >= patience);
            if self.stays(old.instance) || is_hopeless || is_well(&old) && !is_wanted_away && !is_well(&new) {
                self.destroy(&new, Reason::Remediation);
            } else if is_well(&new) {
                self.destroy(&old, Reason::Remediation);
            }
        }
    }
}
