//! The steps of a forecast so far: each step once, in the order in which it begins.

use std::collections::BTreeSet;

use super::step::{Step, Verb, Why};
use crate::group::took::Took;
use crate::ids::{InstanceRef, Slot};
use crate::time::Millis;

#[derive(Default)]
pub(super) struct Timeline {
    pub(super) steps: Vec<Step>,
    known: BTreeSet<(Verb, Option<Slot>, Option<InstanceRef>)>,
    /// Slots whose instance is expected to be replaced.
    pub(super) replaced: BTreeSet<Slot>,
    /// How many have gone for the update, and have no successor yet.
    pub(super) to_fill: usize,
    /// Slots whose instance was found gone.
    pub(super) lost: BTreeSet<Slot>,
    /// The number of the turn, of those in which something begins.
    pub(super) batch: u32,
    /// What the spec has asked to be waited for until this turn, and how long everything before it takes.
    pub(super) waited: Millis,
    pub(super) promoted_after: Option<u32>,
}

impl Timeline {
    /// Closes the batch of the steps from index `before` on. It lasts as long as its slowest step.
    pub(super) fn end_batch(&mut self, before: usize, took: &Took) {
        let slowest = self.steps[before..].iter().filter_map(|step| match step.verb {
            Verb::Create => took.a_new_one(),
            Verb::Replace => took.a_replacement(),
            Verb::Destroy => took.ending,
            Verb::Adopt
            | Verb::Preserve
            | Verb::Update
            | Verb::DrainUpdate
            | Verb::Repeat
            | Verb::Label
            | Verb::Start => None,
        });
        self.waited = self.waited + slowest.max().unwrap_or_default();
        self.batch += u32::from(self.steps.len() > before);
    }

    /// One of each slot is replaced, whichever comes first. Another one that is there goes with it: what was to take the
    /// slot over is of an older template, too.
    pub(super) fn replace(&mut self, slot: &Slot, instance: Option<&InstanceRef>, why: Why, is_seen: bool) {
        if self.replaced.insert(slot.clone()) {
            self.add(Verb::Replace, Some(slot), instance, why, is_seen);
        } else if instance.is_some()
            && !self.known.contains(&(Verb::Replace, Some(slot.clone()), instance.cloned()))
        {
            self.add(Verb::Destroy, Some(slot), instance, why, is_seen);
        }
    }

    /// Tells it once. What is not seen to begin is only known to come.
    pub(super) fn add(
        &mut self,
        verb: Verb,
        slot: Option<&Slot>,
        instance: Option<&InstanceRef>,
        why: Why,
        is_seen: bool,
    ) {
        let (slot, instance) = (slot.cloned(), instance.cloned());
        if !self.known.insert((verb, slot.clone(), instance.clone())) {
            return;
        }
        let is_reckoned = is_seen && self.promoted_after.is_none() && self.waited > Millis(0);
        self.steps.push(Step {
            verb,
            slot,
            instance,
            why,
            batch: is_seen.then_some(self.batch + 1),
            after: is_reckoned.then_some(self.waited),
        });
    }
}
