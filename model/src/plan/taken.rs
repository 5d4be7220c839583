//! Which slots are taken while a plan is made.

use std::collections::BTreeSet;

use crate::ids::Slot;
use crate::state::Roster;

/// Slots that are taken by a running, pending or terminating instance, after the verdicts of a plan.
pub(super) struct Taken<'a> {
    roster: &'a Roster,
    /// Those of the roster whose instances the plan finds gone.
    released: BTreeSet<Slot>,
    /// Those that the plan gives to instances that exist already.
    reserved: BTreeSet<Slot>,
}

impl<'a> Taken<'a> {
    pub(super) fn of(roster: &'a Roster) -> Self {
        Self { roster, released: BTreeSet::new(), reserved: BTreeSet::new() }
    }

    pub(super) fn release(&mut self, slot: &Slot) {
        self.released.insert(slot.clone());
    }

    pub(super) fn insert(&mut self, slot: Slot) {
        self.reserved.insert(slot);
    }

    pub(super) fn contains(&self, slot: &Slot) -> bool {
        self.reserved.contains(slot) || !self.roster.is_free(slot) && !self.released.contains(slot)
    }

    /// The numbered slots that are not taken, from the lowest.
    pub(super) fn free(&self) -> impl Iterator<Item = Slot> {
        let (mut free, mut released) = (self.roster.free().peekable(), self.released.iter().peekable());
        let both = std::iter::from_fn(move || {
            let next = free.peek()?;
            released.next_if(|it| *it < next).cloned().or_else(|| free.next())
        });
        both.filter(|it| !self.reserved.contains(it))
    }
}
