//! Members that get another template while they run, where their flavor can bring it to them.

use super::planner::{Planner, RunningMember};
use super::waiting::Wait;
use crate::ids::Revision;
use crate::limits::{HEALTH_EVERY, LONGEST_CALL};
use crate::planner::observed::Backoff;
use crate::time::Timestamp;

impl<'a> Planner<'a> {
    /// Whether members of this template are updated to the target while they run; none until their flavor has answered. That is possible
    /// only if the templates differ in nothing but the flavor's properties.
    pub(super) fn known_in_place(&self, template: Revision) -> Option<bool> {
        if !self.group.differs_by_flavor(template) {
            return Some(false);
        }
        // A replica of 0.5.0 would ignore an update to other `FallbackTypes`.
        let [old, new] = [template, self.group.target].map(|it| &self.group.template_of(it).template);
        if self.observed.bounds.level < 5 && old.instance != new.instance {
            return Some(false);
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

    /// Takes those out of the outdated members that change while they run, and begins with as many as may be replaced, the
    /// sick first; how many more may be replaced after that. Of two in a slot one goes first.
    pub(super) fn begin_updates(&mut self, outdated: &mut Vec<RunningMember<'a>>, mut room: usize) -> usize {
        let mut free = self.group.updated_at_once().saturating_sub(self.group.updating_now());
        let (changed, rest): (Vec<_>, Vec<_>) = std::mem::take(outdated)
            .into_iter()
            .partition(|it| self.is_updated_in_place(it.template) != Some(false));
        *outdated = rest;
        for old in self.in_replacement_order(changed) {
            // One that is being updated goes on to the next template in its own place.
            let has_place = self.group.is_updating(old.instance);
            let may = room > 0 && (free > 0 || has_place) && self.group.may_update(old.slot, old.instance);
            if may && self.is_updated_in_place(old.template) == Some(true) && !self.is_still_updating(&old) {
                (room, free) = (room - 1, free - usize::from(!has_place));
                self.plan.updating.push((old.slot.clone(), old.instance.clone()));
            }
        }
        room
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
        for (instance, _) in marked {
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
}
