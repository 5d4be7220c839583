//! Scaling: fills empty slots, and destroys members that the spec no longer wants.

use std::cmp::Reverse;

use super::planner::{Planner, RunningMember};
use super::steps::Action;
use super::waiting::Wait;
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::Reason;
use crate::group::remediation::Asked;
use crate::ids::{InstanceRef, Slot};
use crate::state::Incarnation;

impl<'a> Planner<'a> {
    /// Fills the lowest free slots, or destroys the surplus.
    pub(super) fn converge_size(&mut self, size: usize) {
        if self.present >= size {
            self.scale_in(size);
        }
        // The drain of a removed member may be waiting for room on a new one.
        let is_removed = |it: &&RunningMember<'_>| self.mark_of(it).asked == Some(Asked::Shrink);
        let missing = (size + self.running.iter().filter(is_removed).count()).saturating_sub(self.present);
        if missing == 0 {
            return;
        }
        // A slot whose disk waits for it comes before the lowest free one.
        let released = self.taken.released().filter(|_| self.group.stop_first);
        let mut first: Vec<Slot> = self.group.vacated.keys().chain(released).cloned().collect();
        first.retain(|it| self.group.wants(it) && !self.taken.contains(it));
        first.sort();
        first.dedup();
        let others = self.taken.free().filter(|it| first.binary_search(it).is_err());
        let slots = first.iter().cloned().chain(others).take(missing.min(self.slots_to_try())).collect();
        self.fill(slots, missing);
    }

    /// Fills the slots of the spec's logical IDs. Members whose IDs were removed leave `running` and are returned.
    pub(super) fn converge_logical_ids(&mut self) -> Vec<RunningMember<'a>> {
        let (named, unnamed): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.running).into_iter().partition(|it| self.group.wants(it.slot));
        self.running = named;
        self.present -= unnamed.len();
        self.remove_unnamed(unnamed.clone());
        let roster = &self.group.roster;
        let released: Vec<&Slot> = self.taken.released().filter(|it| self.group.wants(it)).collect();
        let missing = released.len() + roster.vacant().len();
        let empty = released.into_iter().chain(roster.vacant()).filter(|it| !self.taken.contains(it));
        let mut slots: Vec<Slot> = empty.take(self.slots_to_try()).cloned().collect();
        slots.sort_by_key(|it| roster.position(it));
        self.fill(slots, missing);
        unnamed
    }

    /// How many empty slots one plan considers. A slot that is backing off leaves its place to the next one.
    fn slots_to_try(&self) -> usize {
        self.room + self.observed.backoff.len()
    }

    /// Plans instances for `slots`, which are the first of the group's `missing` empty slots.
    fn fill(&mut self, slots: Vec<Slot>, missing: usize) {
        if slots.is_empty() || self.observed.bounds.missing_resource.is_some() {
            return;
        }
        let usual = self.group.fill_template();
        let mut for_trial = self.trial_room_for_empty_slots();
        let mut unreserved = missing.saturating_sub(self.slots_reserved_for_target());
        let most = self.plan.actions.len() + self.room;
        for slot in slots {
            if self.plan.actions.len() >= most || for_trial + unreserved == 0 {
                break;
            }
            let (template, left) =
                if for_trial > 0 { (self.group.target, &mut for_trial) } else { (usual, &mut unreserved) };
            *left -= 1;
            let can_provision = self.can_provision(template);
            if !can_provision && template == usual {
                break;
            }
            if !can_provision || self.is_backing_off_from(&slot, template) {
                // The slot keeps its place in the trial, so that the rollout does not empty another slot for it.
                self.awaiting_trial += usize::from(template != usual);
                continue;
            }
            if !self.rate_allows() || !self.ceiling_allows() {
                break;
            }
            (self.rate, self.ceiling) = (self.rate - 1, self.ceiling - 1);
            let creation = self.creation(&slot, template);
            self.plan.actions.push(Action::Provision { slot, creation });
        }
    }

    /// Destroys members whose logical IDs were removed, as far as `MaxUnavailable` allows. When IDs are renamed, the old members
    /// therefore go as the new ones become ready.
    fn remove_unnamed(&mut self, mut unnamed: Vec<RunningMember<'a>>) {
        if unnamed.is_empty() {
            return;
        }
        let serves = |it: &RunningMember<'_>| self.serves(it) && !self.is_going_away(it.instance);
        let counts = |it: &&RunningMember<'_>| {
            serves(it)
                && if it.template == self.group.target { self.passes_gate(it) } else { !self.is_silent(it) }
        };
        let serving = self.resting
            + self.running.iter().filter(counts).count()
            + unnamed.iter().filter(|it| serves(it)).count();
        let floor =
            self.group.desired().saturating_sub(self.group.disruption(&self.observed.bounds).unavailable);
        let mut spare =
            if is_left_out(Protection::RenameInTurn) { usize::MAX } else { serving.saturating_sub(floor) };
        unnamed.sort_by_key(|it| {
            (
                self.stays(it.instance),
                self.observed.leader_on.as_ref() == Some(it.instance),
                !self.lacks_a_voter(it.instance),
                !self.is_silent(it),
            )
        });
        let cost =
            |it: &RunningMember<'_>| usize::from(self.may_serve(it) && !self.is_going_away(it.instance));
        let costs: Vec<usize> = unnamed.iter().map(cost).collect();
        for (member, cost) in unnamed.iter().zip(costs) {
            if cost > spare {
                self.plan.waits.push(Wait::Removal { slot: member.slot.clone() });
            } else {
                spare -= cost;
                self.destroy(member, Reason::Terminate);
            }
        }
    }

    /// Destroys the surplus. Slots that may not have a serving member do not count toward it, or serving members would be
    /// destroyed in their place.
    fn scale_in(&mut self, size: usize) {
        let unreachable = self.running.iter().filter(|it| it.unreachable).count();
        let uncertain = self.undecided + self.replacing + self.creating + unreachable;
        let surplus = self.present.saturating_sub(uncertain + size);
        if surplus == 0 {
            return;
        }
        for victim in self.scale_in_order(surplus.min(self.room)) {
            let Some(member) = self.group.roster.get(victim.slot) else { continue };
            if matches!(member.incoming.as_deref(), Some(Incarnation::Pending(_))) {
                // The pending successor would keep the slot counted, and another member would be destroyed instead.
                continue;
            }
            let holder_and_successor: Vec<RunningMember<'a>> =
                self.running_in(victim.slot).cloned().collect();
            if let Some(holder) = holder_and_successor.iter().find(|it| self.keeps_volumes(it.instance)) {
                self.held_surplus += 1;
                self.must_stay(holder.instance);
                continue;
            }
            for member in holder_and_successor {
                self.destroy(&member, Reason::Terminate);
            }
        }
    }

    /// One member of each of the `count` slots that the group misses least, in the order in which they are destroyed.
    fn scale_in_order(&mut self, count: usize) -> Vec<RunningMember<'a>> {
        for template in self.group.roster.templates() {
            self.wake_slots(self.group.roster.with_template(template).rev(), count);
        }
        let preferred = self.group.fill_template();
        // While the breaker distrusts their verdicts, unhealthy members may be serving. A booting member is not.
        let is_open = self.group.breaker(&self.observed.bounds).is_some();
        let may_serve =
            |it: &RunningMember<'a>| is_open && it.health.is_settled() && self.not_running(it).is_none();
        let holds = |member: &RunningMember<'a>, has_data: &dyn Fn(&InstanceRef) -> bool| {
            self.running_in(member.slot).any(|it| has_data(it.instance))
        };
        let value = |member: &RunningMember<'a>| {
            let health = self
                .running_in(member.slot)
                .map(|it| (may_serve(it), !self.is_unhealthy(it), it.is_ready(), !self.is_silent(it)))
                .max();
            (
                self.stays(member.instance) || holds(member, &|it| self.keeps_volumes(it)),
                self.observed.leader_on.as_ref() == Some(member.instance),
                !self.mark_of(member).asked.is_some_and(Asked::ends),
                !self.lacks_a_voter(member.instance),
                holds(member, &|it| self.group.volumes.exist_on(it)),
                health,
                member.template == preferred,
                // A member keeps its slot for life, so freeing the highest slots keeps the numbers compact.
                Reverse(member.slot),
            )
        };
        // A successor represents its slot only when the holder is gone.
        let represents =
            |it: &&RunningMember<'a>| !it.incoming || self.running_in(it.slot).all(|it| it.incoming);
        let candidates = self.running.iter().filter(represents).filter(|it| !it.unreachable);
        let mut all: Vec<_> = candidates.map(|it| (value(it), it)).collect();
        if count < all.len() {
            // The others need no order, and may be a hundred thousand.
            all.select_nth_unstable_by(count, |a, b| a.0.cmp(&b.0));
            all.truncate(count);
        }
        all.sort_by(|a, b| a.0.cmp(&b.0));
        all.into_iter().map(|(_, it)| it.clone()).collect()
    }

    /// Destroys all members, and removes the group when nothing is left.
    pub(super) fn destroy_all(&mut self) {
        self.wake_slots(self.group.roster.taken(None), self.room);
        for member in self.running.clone() {
            self.destroy(&member, Reason::Terminate);
        }
        // An unreachable plugin may hold the instance of an open intent, so all intents are settled before the group is removed.
        self.plan.finished = self.running.is_empty()
            && self.open == 0
            && self.plan.outcomes.is_empty()
            && self.plan.gone.is_empty()
            && self.group.is_empty();
    }
}
