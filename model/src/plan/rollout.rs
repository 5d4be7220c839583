//! Replaces members of older templates within what the group allows, and tells how that goes.

use std::collections::BTreeSet;

use super::evidence;
use super::planner::{Planner, RunningMember};
use super::steps::Action;
use super::waiting::Wait;
use crate::awake::in_line;
use crate::ids::{InstanceRef, Revision, Slot};
use crate::intent::{Reason, Task};
use crate::limits::{HEALTH_EVERY, LARGEST_ROUND, MANAGERS_REST, MOST_TRIES};
use crate::observed::Health;
use crate::remediation::Asked;
use crate::report::Finding;
use crate::rollout::Phase;
use crate::spec::{Disruption, OnFailure};
use crate::state::{Member, Occupied, Verdict};

/// Where a rollout stands, as the members show it.
pub(super) struct Standing<'a> {
    pub(super) to: Revision,
    /// The members of other templates that are awake, and those that are one too many.
    pub(super) outdated: Vec<RunningMember<'a>>,
    /// How many of them can get the template in no way: they stay, and their flavor cannot bring it to them.
    staying: usize,
    /// Whether one of them is known to be able to get it.
    any_may_change: bool,
    /// The slots that are awake and whose new member has passed the gate, in their order.
    proven: Vec<&'a Slot>,
    /// How many they are with those that rest.
    passed: usize,
    /// The new members that have failed.
    failed: Vec<RunningMember<'a>>,
    /// How many new members have still to prove themselves: there, coming, or held back.
    at_risk: usize,
    /// How many slots have no member that serves.
    unavailable: usize,
    /// The slots whose new member failed to be made a moment ago.
    held_back: BTreeSet<&'a Slot>,
}

impl<'a> Planner<'a> {
    /// Takes the next steps towards the target's template.
    pub(super) fn roll(&mut self) {
        let (to, acts) = match self.group.phase {
            Phase::Running { to } | Phase::Baking { to } | Phase::RollingBack { to } => (to, true),
            Phase::Paused { to } | Phase::Failed { to } => (to, false),
            Phase::Succeeded { .. } | Phase::RolledBack { .. } => return,
        };
        let standing = self.standing(to);
        self.judge(&standing);
        let is_held = self.group.rollout.is_held_by_members();
        if standing.staying == standing.outdated.len() {
            self.conclude(&standing);
        } else if is_held && standing.any_may_change {
            self.plan.findings.push(Finding::MoreToReplace);
        }
        if is_held {
            for old in &standing.outdated {
                self.must_stay(old.instance);
            }
        } else if !acts && self.plan.replaced.is_none() {
            let (phase, cause) = (self.group.phase, self.group.rollout.cause.clone());
            self.wait_once(Wait::Rollout { phase, cause });
        }
        if standing.outdated.is_empty() {
            return;
        }
        let replaces = acts && !self.is_shut();
        if replaces {
            // The health of the old is asked too, so that the sick among them go first. The shell limits how often it really
            // asks; the planner only says what it wants to know. At the beginning it is known from when they were at rest.
            self.wake(self.now + HEALTH_EVERY);
            if self.now >= self.group.rollout.since + HEALTH_EVERY {
                self.ask_the_next(&standing);
            }
        }
        // Whoever may be gone, or is about to be taken in, is known first.
        let known = self.kept == 0 && self.plan.gone.is_empty() && self.plan.adopt.is_empty();
        if !known || self.has_unsettled_managers() {
            return;
        }
        self.end_replacements(&standing, acts);
        if acts && self.present <= self.group.desired() {
            // Canaries are watched at any time.
            let most = self.canaries_left(&standing).min(self.batch_left(&standing));
            if replaces {
                self.begin_replacements(standing, most);
            }
        }
    }

    /// Asks the old members that go next. The others of a large group are asked in turn.
    fn ask_the_next(&mut self, standing: &Standing<'a>) {
        let (roster, most) = (&self.group.roster, in_line(self.group).max(LARGEST_ROUND));
        let mut next = standing.outdated.clone();
        for template in roster.templates().filter(|it| *it != standing.to) {
            next.extend(roster.with_template(template).filter_map(|it| self.resting_in(it)).take(most));
        }
        next.sort_by_cached_key(|it| {
            let is_passed = self.is_being_replaced(it.slot) || self.stays(it.instance);
            (is_passed, self.group.rollout.failures_of(it.slot), it.slot)
        });
        self.plan.ask.extend(next.iter().take(most).map(|it| (it.slot.clone(), it.instance.clone())));
    }

    /// Whether no member is replaced now, because of the windows of the group; if so, the plan says until when. What is
    /// taken back waits for none.
    fn is_shut(&mut self) -> bool {
        if matches!(self.group.phase, Phase::RollingBack { .. }) {
            return false;
        }
        let Some(until) = self.group.spec.updating.windows.open_next(self.now) else { return false };
        self.wake(until);
        self.plan.waits.push(Wait::Window { until });
        true
    }

    /// Whether managers run on its members, and one of them fell ill, or became well again, a moment ago; if so, the plan says
    /// until when nobody goes. One that stays ill is replaced like any other, and first.
    fn has_unsettled_managers(&mut self) -> bool {
        if !self.managers_leave() {
            return false;
        }
        // Whoever was cut off may need longer than that to be well again.
        let patience = self.group.spec.healing.patience().max(MANAGERS_REST);
        // One whose drain was broken off is ill by this rollout's own doing, and the cluster lacks a voter until it goes on.
        let has_left = |it: &RunningMember<'_>| {
            it.template != self.group.target && !self.observed.bounds.hosts.has(it.instance)
        };
        let ill = self.running.iter().filter(|it| !has_left(it)).filter_map(|it| match it.health {
            Verdict::Unhealthy { since } => Some(since + patience),
            Verdict::Booting | Verdict::Ready => None,
        });
        // That somebody is well again by this plan is not in the state yet.
        let troubled = self.group.troubled.max(self.recovers.then_some(self.now));
        let last = ill.chain(troubled.map(|at| at + MANAGERS_REST)).max();
        let Some(until) = last.filter(|it| self.now < *it) else { return false };
        self.wake(until);
        self.plan.waits.push(Wait::Unsettled { until });
        true
    }

    /// Looks once at every member that is awake.
    fn standing(&mut self, to: Revision) -> Standing<'a> {
        let running = std::mem::take(&mut self.running);
        let (mut proven, mut unproven, mut outdated) = (Vec::new(), Vec::new(), Vec::new());
        for member in &running {
            if member.template != to || self.is_spare(member) {
                outdated.push(member.clone());
            } else if self.is_proven(member) {
                proven.push(member.slot);
            } else {
                unproven.push(member.clone());
            }
        }
        self.running = running;
        proven.dedup();
        // One of two in a slot is enough.
        unproven.retain(|it| proven.binary_search(&it.slot).is_err());
        let serves = |it: &&RunningMember<'a>| it.is_ready() && !self.is_sick(it);
        let mut old: Vec<&Slot> = outdated.iter().filter(serves).map(|it| it.slot).collect();
        old.dedup();
        old.retain(|it| proven.binary_search(it).is_err());
        // Whoever is about to be without work is away for everybody else.
        let leaving = self.group.care.marks.keys().filter(|it| self.is_to_leave(it));
        let leaving = leaving.chain(&self.observed.restarting);
        let leaving: BTreeSet<&Slot> = leaving.filter_map(|it| self.group.roster.slot_of(it)).collect();
        let leaving = leaving.iter().filter(|it| proven.binary_search(it).or(old.binary_search(it)).is_ok());
        let passed = proven.len() + self.resting - self.resting_outdated;
        let serving = passed + old.len() + self.resting_outdated - leaving.count();
        let unavailable = self.group.desired().saturating_sub(serving);
        // Whoever was there before proves nothing about it, and neither does who has failed already.
        let tried = unproven.iter().filter(|it| self.is_tried(it)).count();
        let coming: BTreeSet<&Slot> = self
            .group
            .intents
            .values()
            .filter(|open| match &open.task {
                Task::Provision { .. } => true,
                // Its place is to be filled.
                Task::Destroy { reason: Reason::RollingUpdate, slot: Some(slot), .. } => {
                    self.group.roster.get(slot).is_none_or(|member| member.incoming.is_none())
                }
                Task::Destroy { .. } | Task::Label { .. } => false,
            })
            .filter_map(|open| open.task.slot())
            .collect();
        let filled = |action: &&Action| matches!(action, Action::Provision { .. });
        let begun = self.plan.actions.iter().filter(filled).count();
        // What failed at this template a moment ago is tried again first.
        let backoff = &self.observed.backoff;
        let held_back: BTreeSet<&Slot> = backoff
            .iter()
            .filter(|(slot, it)| it.template == to && self.now < it.until && !coming.contains(slot))
            .map(|(slot, _)| slot)
            .filter(|slot| self.group.wants(slot))
            .collect();
        let at_risk = tried + coming.len() + begun + held_back.len();
        let failed = unproven.into_iter().filter(|it| self.has_failed(it)).collect();
        let (mut staying, mut any_may_change) = (0, false);
        for old in outdated.iter().filter(|it| it.template != to) {
            match if self.stays(old.instance) { self.is_updated_in_place(old.template) } else { Some(true) } {
                Some(true) => any_may_change = true,
                Some(false) => staying += 1,
                None => {}
            }
        }
        Standing {
            to,
            outdated,
            staying,
            any_may_change,
            proven,
            passed,
            failed,
            at_risk,
            unavailable,
            held_back,
        }
    }

    /// Whether it was to take a slot over from one that stays: since a restart was taken back, both have the template. One
    /// that is ill, or that an operator wants to go, does not stay.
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

    /// Whether its work is to move away.
    pub(super) fn is_to_leave(&self, instance: &InstanceRef) -> bool {
        self.group.care.mark(instance).asked == Some(Asked::Drain)
    }

    fn has_failed(&self, member: &RunningMember<'_>) -> bool {
        self.group.rollout.has_failed(member.slot, member.generation)
    }

    /// Whether it was made by this rollout, and has not failed. Who has no work by an operator's word shows nothing.
    pub(super) fn is_tried(&self, member: &RunningMember<'_>) -> bool {
        let mark = self.mark_of(member);
        let is_new =
            mark.updated.map_or(member.since, |it| it.since.max(member.since)) >= self.group.rollout.began;
        is_new && mark.drained.is_none() && !self.has_failed(member)
    }

    /// The old ones of slots whose new ones are proven go, and so do new ones of templates that nobody wants any more:
    /// those have replaced nobody. While the rollout goes on, so do those that have failed: each is tried again.
    fn end_replacements(&mut self, standing: &Standing<'a>, acts: bool) {
        // Whoever goes because there are too many goes once.
        let going: BTreeSet<Slot> = self.plan.actions.iter().filter_map(Action::destroys_in).collect();
        for failed in standing.failed.iter().filter(|it| acts && it.incoming && !going.contains(it.slot)) {
            // Whoever has become well after all takes its slot over.
            if !failed.is_ready() && self.health_of(failed.instance) != Health::Healthy {
                self.destroy(failed, Reason::RollingUpdate);
            }
        }
        for old in standing.outdated.iter().filter(|old| !going.contains(old.slot)) {
            let Some(member) = self.group.roster.get(old.slot) else { continue };
            let is_ready = |it: &Occupied| it.is_ready() || self.becomes_ready.contains(&it.instance);
            let serves =
                |it: Option<&Occupied>| it.is_some_and(|it| is_ready(it) && it.terminating.is_none());
            let ends = if old.incoming {
                // One that serves alone takes the slot over first, and is replaced like any other.
                let is_needed = serves(member.incoming_occupied()) && !serves(member.occupied());
                if is_needed {
                    self.end_holder(old.slot, standing.to);
                }
                !is_needed && !self.stays(old.instance)
            } else {
                let next = member.incoming_occupied().filter(|it| it.terminating.is_none());
                let is_proven = standing.proven.binary_search(&old.slot).is_ok();
                let is_late = next.is_some_and(|it| it.template != standing.to);
                serves(next) && (is_proven || is_late && !old.is_ready())
            };
            if ends {
                self.destroy(old, Reason::RollingUpdate);
            }
        }
    }

    /// The one that holds a slot has the template, and does not serve: it goes, and leaves the slot to the one that does.
    fn end_holder(&mut self, slot: &Slot, to: Revision) {
        let holder = self.running.iter().find(|it| it.slot == slot && !it.incoming && it.template == to);
        if let Some(holder) = holder.cloned() {
            self.destroy(&holder, Reason::RollingUpdate);
        }
    }

    /// Replaces as many as may be replaced now, and no more than these: the new one first where there is room for it.
    fn begin_replacements(&mut self, standing: Standing<'a>, most_now: usize) {
        let Disruption { surge, unavailable, at_risk, failures } =
            self.group.disruption(&self.observed.bounds);
        let rolls_back = matches!(self.group.phase, Phase::RollingBack { .. });
        let failed = self.group.rollout.failed.len();
        let updating = &self.group.spec.updating;
        // No more than may still fail, where the group says how many may and stops for it.
        let is_bound = updating.max_failures.is_some() && updating.on_failure != OnFailure::Continue;
        let most = match (rolls_back, is_bound) {
            (true, _) | (_, false) => surge + unavailable,
            (false, true) => at_risk.min(failures.saturating_sub(failed)),
        };
        let mut room = most.saturating_sub(standing.at_risk).min(most_now).min(in_line(self.group));
        let mut candidates = standing.outdated;
        room = self.begin_updates(&mut candidates, room);
        let mut surge_left = surge.saturating_sub(self.above());
        let mut away = unavailable.saturating_sub(standing.unavailable);
        let named = self.group.spec.allocation.logical_ids().is_some();
        let may_surge = self.observed.bounds.level >= 2 && !named;
        candidates.retain(|it| !it.incoming && !self.is_being_replaced(it.slot));
        // They say themselves why they wait.
        candidates.retain(|it| !standing.held_back.contains(it.slot) || !self.is_held_back(it.slot));
        candidates.retain(|it| !self.is_given_up(it.slot));
        for old in self.by_turn(candidates) {
            if room == 0 {
                break;
            }
            if self.stays(old.instance) {
                // These come last, and none of them can go.
                self.must_stay(old.instance);
                break;
            }
            if may_surge && surge_left > 0 && self.ceiling > 0 {
                if !self.rate_allows() || !self.can_replace() {
                    break;
                }
                self.plan.actions.push(Action::Replace { slot: old.slot.clone() });
                self.rate -= 1;
                self.ceiling -= 1;
                (surge_left, room) = (surge_left - 1, room - 1);
                continue;
            }
            // Whoever does not serve leaves nothing that was there.
            let serves = old.is_ready() && !self.is_sick(&old) && !self.is_to_leave(old.instance);
            if unavailable == 0 || serves && away == 0 {
                if may_surge && surge_left > 0 && !self.ceiling_allows() {
                    break;
                }
                continue;
            }
            if !self.may_be_refilled() || !self.rate_allows() {
                break;
            }
            self.destroy(&old, Reason::RollingUpdate);
            (away, room) = (away - usize::from(serves), room - 1);
        }
    }

    /// Whether its new members failed so often that it is left as it is; if so, the plan says so.
    fn is_given_up(&mut self, slot: &Slot) -> bool {
        let failures = self.group.rollout.failures_of(slot);
        if failures < MOST_TRIES {
            return false;
        }
        self.plan.waits.push(Wait::Tried { slot: slot.clone(), failures });
        true
    }

    /// How many more may be replaced before all of their batch have passed the gate; no limit without batches. Whoever
    /// has failed is not waited for.
    fn batch_left(&self, standing: &Standing<'_>) -> usize {
        let batch = self.group.spec.updating.batch_of(self.group.desired());
        let Some(batch) = batch.filter(|_| !matches!(self.group.phase, Phase::RollingBack { .. })) else {
            return usize::MAX;
        };
        let done = standing.passed + standing.failed.len();
        (batch - done % batch).saturating_sub(standing.at_risk)
    }

    /// How many more canaries may be made; no limit when there are none, or they are proven.
    pub(super) fn canaries_left(&mut self, standing: &Standing<'_>) -> usize {
        let Some(canary) = self.group.spec.updating.canary else { return usize::MAX };
        let rollout = &self.group.rollout;
        let is_watched = matches!(self.group.phase, Phase::Running { .. } | Phase::Baking { .. });
        if rollout.promoted || !is_watched || rollout.stable.is_none() {
            return usize::MAX;
        }
        let count = canary.count as usize;
        let possible = self.group.desired().saturating_sub(standing.staying);
        let are_healthy = standing.passed >= count.min(possible) && standing.at_risk == 0;
        if let Phase::Baking { .. } = self.group.phase {
            // One that takes the place of a canary that failed bakes as long.
            let from = self.last_progress().max(rollout.since);
            let until = from.max(self.observed.leading_since) + canary.bake;
            let is_over = evidence::age(self.observed, from, self.now) >= canary.bake;
            if !is_over {
                self.wake(until);
            } else if !canary.manual && are_healthy {
                self.plan.findings.push(Finding::CanariesProven);
            }
            self.plan
                .waits
                .push(Wait::Canary { canaries: count, until: (!is_over || !canary.manual).then_some(until) });
        } else if are_healthy {
            self.plan.findings.push(Finding::CanariesHealthy);
        }
        count.saturating_sub(standing.passed + standing.at_risk)
    }

    /// The sick first, for they cost no availability; the machines of managers that stay last, before them the one of the
    /// leader and whoever leads the members, and before that those whose new member has failed; then the lowest slots.
    pub(super) fn by_turn(&self, mut outdated: Vec<RunningMember<'a>>) -> Vec<RunningMember<'a>> {
        let failures = |slot: &Slot| self.group.rollout.failures_of(slot);
        outdated.sort_by_cached_key(|it| {
            let leaders = [&self.observed.leader_on, &self.observed.leading_member];
            let leads = leaders.map(|leader| leader.as_ref() == Some(it.instance));
            (self.stays(it.instance), leads, failures(it.slot), !self.is_sick(it), it.slot)
        });
        outdated
    }
}
