//! Which slots are taken while a plan is made.

use std::collections::BTreeSet;
use std::iter::Peekable;

use crate::ids::Slot;
use crate::state::Roster;

/// Slots that are taken by a running, pending or terminating instance, after the verdicts of a plan.
pub(super) struct Taken<'a> {
    roster: &'a Roster,
    /// Those of the roster whose instances the plan finds gone.
    released: BTreeSet<Slot>,
    /// Those that the plan gives to instances that exist already.
    reserved: BTreeSet<Slot>,
    /// Where the search for the lowest free one goes on: a hundred thousand newcomers ask for it one after another.
    search: Option<Peekable<Box<dyn Iterator<Item = Slot> + 'a>>>,
}

impl<'a> Taken<'a> {
    pub(super) fn of(roster: &'a Roster) -> Self {
        Self { roster, released: BTreeSet::new(), reserved: BTreeSet::new(), search: None }
    }

    pub(super) fn release(&mut self, slot: &Slot) {
        self.released.insert(slot.clone());
        self.search = None;
    }

    /// The slots of the roster that this plan empties.
    pub(super) fn released(&self) -> impl Iterator<Item = &Slot> {
        self.released.iter()
    }

    pub(super) fn insert(&mut self, slot: Slot) {
        self.reserved.insert(slot);
    }

    pub(super) fn contains(&self, slot: &Slot) -> bool {
        self.reserved.contains(slot) || !self.roster.is_free(slot) && !self.released.contains(slot)
    }

    /// The numbered slots that are not taken, from the lowest.
    pub(super) fn free(&self) -> impl Iterator<Item = Slot> {
        empty(self.roster, self.released.iter().cloned()).filter(|it| !self.reserved.contains(it))
    }

    /// The first of [`Taken::free`].
    pub(super) fn lowest_free(&mut self) -> Option<Slot> {
        let search = self.search.get_or_insert_with(|| {
            let all: Box<dyn Iterator<Item = Slot>> =
                Box::new(empty(self.roster, self.released.clone().into_iter()));
            all.peekable()
        });
        while search.next_if(|it| self.reserved.contains(it)).is_some() {}
        search.peek().cloned()
    }
}

/// The numbered slots that are free in the roster or `released`, from the lowest.
fn empty(roster: &Roster, released: impl Iterator<Item = Slot>) -> impl Iterator<Item = Slot> {
    let (mut free, mut released) = (roster.free().peekable(), released.peekable());
    std::iter::from_fn(move || {
        let next = free.peek()?;
        released.next_if(|it| it < next).or_else(|| free.next())
    })
}
