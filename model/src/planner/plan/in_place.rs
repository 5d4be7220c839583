//! Members that get another template while they run, where their flavor can bring it to them.

use super::planner::{Planner, RunningMember};
use super::waiting::Wait;
use crate::group::remediation::Effect;
use crate::ids::{InstanceRef, Revision};
use crate::limits::{HEALTH_EVERY, LONGEST_CALL};
use crate::planner::observed::Backoff;
use crate::time::Timestamp;

impl<'a> Planner<'a> {
    /// Whether members of this template are updated to the target while they run; none until their flavor has answered. That is possible
    /// only if the templates differ in nothing but the flavor's properties.
    pub(super) fn known_in_place(&self, template: Revision) -> Option<bool> {
        self.known_effect(template).map(|it| it != Effect::Replace)
    }

    fn known_effect(&self, template: Revision) -> Option<Effect> {
        if !self.group.differs_by_flavor(template) {
            return Some(Effect::Replace);
        }
        // A replica of 0.5.0 would ignore an update to other `FallbackTypes`.
        let [old, new] = [template, self.group.target].map(|it| &self.group.template_of(it).template);
        if self.observed.bounds.level < 5 && old.instance != new.instance {
            return Some(Effect::Replace);
        }
        self.observed.in_place.get(&(template, self.group.target)).copied()
    }

    /// Like [`Planner::known_in_place`], and asks the flavor if it has not answered yet.
    pub(super) fn is_updated_in_place(&mut self, template: Revision) -> Option<bool> {
        let change = (template, self.group.target);
        let told = self.known_in_place(template);
        if told.is_none() {
            let flavor = self.group.template().template.flavor.plugin.clone();
            let failed = self.observed.not_compared.get(&change).filter(|it| self.now < it.until);
            self.wake(failed.map_or(self.now + HEALTH_EVERY, |it| it.until));
            if failed.is_none() {
                self.plan.compare.insert(template);
            }
            let message = failed.map_or_else(String::new, |it| it.message.clone());
            self.wait_once(Wait::Compare { flavor, message });
        }
        told
    }

    /// Whether the rest of the rollout drains and destroys no member.
    pub(super) fn changes_only_live(&mut self, outdated: &[RunningMember<'a>]) -> bool {
        self.group.roster.pairs() == 0
            && outdated.iter().all(|it| {
                self.is_updated_in_place(it.template).is_some()
                    && self.known_effect(it.template) == Some(Effect::Live)
            })
    }

    /// Takes those out of the outdated members that change while they run, and begins with as many as may be replaced, the
    /// sick first; how many more may be replaced after that. Of two in a slot one goes first. At most one of them is drained.
    pub(super) fn begin_updates(&mut self, outdated: &mut Vec<RunningMember<'a>>, mut room: usize) -> usize {
        let mut free = self.group.updated_at_once().saturating_sub(self.group.updating_now());
        let (changed, rest): (Vec<_>, Vec<_>) = std::mem::take(outdated)
            .into_iter()
            .partition(|it| self.is_updated_in_place(it.template) != Some(false));
        *outdated = rest;
        let (drained, live): (Vec<_>, Vec<_>) =
            changed.into_iter().partition(|it| self.known_effect(it.template) == Some(Effect::Drain));
        for old in self.in_replacement_order(live) {
            // One that is being updated goes on to the next template in its own place.
            let has_place = self.group.is_updating(old.instance);
            let may = room > 0 && (free > 0 || has_place) && self.group.may_update(old.slot, old.instance);
            if may && self.is_updated_in_place(old.template) == Some(true) && !self.is_still_updating(&old) {
                (room, free) = (room - 1, free - usize::from(!has_place));
                self.plan.updating.push((old.slot.clone(), old.instance.clone()));
            }
        }
        if room > 0 && free > 0 && self.begin_disruptive_update(drained) {
            // No replacement begins before the state shows that this member is away.
            return 0;
        }
        room
    }

    /// Returns whether the update of one of these members begins.
    fn begin_disruptive_update(&mut self, outdated: Vec<RunningMember<'a>>) -> bool {
        let destroys = self.plan.actions.iter().any(|it| it.destroys_in().is_some());
        if outdated.is_empty() || destroys || self.hold().is_some() || self.group.has_disruption() {
            return false;
        }
        if let Some(turn) = self.observed.bounds.turn.clone() {
            self.wait_once(Wait::Turn { turn });
            // A change of another group does not wake this group's loop.
            self.wake(self.now + HEALTH_EVERY);
            return false;
        }
        let candidates = self.in_replacement_order(outdated);
        // The state has only verdicts, which lag behind the latest health checks.
        let is_doubtful = |it: &&RunningMember<'_>| it.is_ready() && (!self.serves(it) || self.is_silent(it));
        let doubtful = Vec::from_iter(self.running.iter().filter(is_doubtful).map(|it| it.instance));
        let next = candidates.iter().find(|it| {
            self.group.may_disrupt(it.slot, it.instance)
                && self.observed.awaited_listing.is_none()
                && doubtful.iter().all(|other| *other == it.instance)
                && !self.is_still_updating(it)
        });
        match next {
            Some(old) => self.plan.draining_for_update = Some((old.slot.clone(), old.instance.clone())),
            None => self.wait_once(Wait::OthersAway { slot: candidates[0].slot.clone() }),
        }
        next.is_some()
    }

    /// Whether the member may fail its health checks, because an update is restarting its components.
    pub(super) fn is_excused_by_update(&self, instance: &InstanceRef) -> bool {
        let update = self.group.care.mark(instance).disruptive_update();
        update.is_some_and(|it| self.now < it.since + self.group.spec.updating.disruptive_update_timeout())
    }

    /// Whether a call that was to bring it to a third template may still take effect.
    fn is_still_updating(&mut self, member: &RunningMember<'_>) -> bool {
        let Some(begun) = self.group.care.mark(member.instance).updated.filter(|it| !it.done) else {
            return false;
        };
        // It is called again and again: the latest call counts.
        let called = self.observed.update_called.get(member.instance).copied().unwrap_or_default();
        // A call that the agent's failure has ended did not reach the flavor.
        let has_ended = self.observed.failed_updates.get(member.instance).is_some_and(|at| *at >= called);
        let latest = if has_ended { Timestamp::default() } else { begun.since.max(called) };
        let until = latest.max(self.observed.leading_since) + LONGEST_CALL;
        let is_possible = self.now < until;
        if is_possible {
            self.wake(until);
        }
        is_possible
    }

    /// Has those brought to their template that were promised it.
    pub(super) fn update(&mut self) {
        let marked = self.group.care.marks.iter().filter(|(_, mark)| mark.is_updating());
        for (instance, mark) in marked {
            // Such an update runs to its end whatever the target is now, because the member may be drained.
            if mark.disruptive_update().is_some() {
                self.continue_disruptive_update(instance);
                continue;
            }
            let is_wanted =
                |it: &RunningMember<'_>| it.instance == instance && it.template == self.group.target;
            if !self.running.iter().any(is_wanted) {
                continue;
            }
            if let Some(Backoff { until, message, .. }) = self.held_off(instance) {
                if let Some(slot) = self.group.roster.slot_of(instance).cloned() {
                    self.plan.waits.push(Wait::Backoff { slot, until, message });
                }
            } else {
                self.wake(self.now + HEALTH_EVERY);
                self.plan.update.push(instance.clone());
            }
        }
    }

    fn continue_disruptive_update(&mut self, instance: &InstanceRef) {
        let Some(member) = self.running.iter().find(|it| it.instance == instance).cloned() else { return };
        let began = self.mark_of(&member).disruptive_update().map(|it| it.since);
        let latest = self.observed.held_off.get(instance).filter(|it| Some(it.until) >= began);
        let message = latest.map(|it| it.message.clone()).unwrap_or_default();
        self.plan.waits.push(Wait::Updating {
            slot: member.slot.clone(),
            instance: instance.id.clone(),
            message,
        });
        if self.held_off(instance).is_none() {
            self.wake(self.now + HEALTH_EVERY);
            self.plan.update.push(instance.clone());
        }
    }
}
