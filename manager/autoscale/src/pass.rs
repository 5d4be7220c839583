//! The working state of one decision.

use model::objects::change::GroupResize;
use model::{Millis, Timestamp};

use crate::decision::{Decision, Level, Note};
use crate::inputs::{Group, Policy};
use crate::memory::Memory;

pub(crate) struct Pass<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) groups: &'a [Group],
    pub(crate) now: Timestamp,
    /// For each group, the slots that count toward the total. Slots that cannot be filled do not, nor those of absent members.
    pub(crate) counted: Vec<u32>,
    /// One for each group, changed or not.
    pub(crate) resizes: Vec<GroupResize>,
    pub(crate) memory: Memory,
    pub(crate) events: Vec<String>,
    notes: Vec<Note>,
    wake_at: Option<Timestamp>,
}

impl<'a> Pass<'a> {
    pub(crate) fn new(policy: &'a Policy, groups: &'a [Group], memory: Memory, now: Timestamp) -> Self {
        Self {
            policy,
            groups,
            now,
            counted: groups.iter().map(|it| it.size.saturating_sub(it.absent())).collect(),
            resizes: groups.iter().map(|it| GroupResize::new(it.id.clone(), it.size, it.size)).collect(),
            memory,
            events: Vec::new(),
            notes: Vec::new(),
            wake_at: None,
        }
    }

    pub(crate) fn total(&self) -> u32 {
        self.counted.iter().sum()
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.groups.iter().all(Group::is_settled)
    }

    pub(crate) fn is_resized(&self) -> bool {
        self.resizes.iter().any(|it| it.from != it.to)
    }

    pub(crate) fn is_exhausted(&self, group: usize) -> bool {
        self.memory.exhausted.contains_key(self.groups[group].id.as_str())
    }

    pub(crate) fn is_releasing(&self, group: usize) -> bool {
        self.memory.releasing.iter().any(|it| it.group == self.groups[group].id.as_str())
    }

    /// How many members the group's own limits and state allow to add.
    pub(crate) fn room(&self, group: usize) -> u32 {
        let it = &self.groups[group];
        let max =
            if it.no_growth.is_some() || self.is_releasing(group) { 0 } else { it.limits.nearest(u32::MAX) };
        max.saturating_sub(self.resizes[group].to)
    }

    pub(crate) fn note(&mut self, name: &str, level: Level, message: impl Into<String>) {
        self.notes.push(Note { name: name.to_owned(), level, message: message.into() });
    }

    /// Asks for a decision at `end`, and returns the time until then in whole seconds.
    pub(crate) fn wait_until(&mut self, end: Timestamp) -> Millis {
        self.wake_at = Some(self.wake_at.map_or(end, |it| it.min(end)));
        Millis(end.since(self.now).0.next_multiple_of(1000))
    }

    pub(crate) fn finish(mut self, desired: u32) -> Decision {
        self.resizes.retain(|it| *it != GroupResize::new(it.group.clone(), it.from, it.from));
        let Self { memory, resizes, events, notes, wake_at, .. } = self;
        Decision { memory, resizes, events, notes, desired, wake_at }
    }
}
