//! The listing of one plugin, and what is remembered of its recent listings.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdMap;
use types::description::Items;

use super::backoff::Trouble;
use super::compared::changes;
use crate::ids::{GroupId, InstanceId, LogIndex, PluginName};
use crate::limits::MANY_GONE;
use crate::plugin::Guarantees;
use crate::time::Timestamp;

/// Every instance that one plugin listed at one time. An error is not a listing.
#[derive(Debug, Clone)]
pub struct Listing {
    pub items: Items,
    /// When the call of the plugin began.
    pub taken_at: Timestamp,
    /// When the first listing began since which no listing has failed.
    pub unbroken_since: Timestamp,
    /// How many instances fewer it has than the largest of the recent listings.
    pub shrunk_by: usize,
    /// The last log entry that was applied when the call began: of later entries this listing proves
    /// nothing.
    pub after: LogIndex,
    pub guarantees: Guarantees,
    /// Instances of which the plugin itself said that they are gone, and which it does not list.
    pub said_gone: BTreeSet<InstanceId>,
    /// Whether something is listed whose tags cannot be read: it may be anything.
    pub has_unreadable: bool,
    /// The zones (choices of a selector) that could not be listed. The listing proves nothing about their instances.
    pub unreachable: BTreeMap<PluginName, Trouble>,
    /// The items by the group that they are tagged with.
    pub(super) by_group: OrdMap<GroupId, Items>,
}

impl Listing {
    /// Records the zones that could not be listed, each with its error. An outage that `before` already had keeps its start time.
    pub fn set_unreachable(&mut self, errors: BTreeMap<PluginName, String>, before: Option<&Listing>) {
        let since = |zone: &PluginName| before?.unreachable.get(zone).map(|it| it.since);
        let trouble = |(zone, message)| {
            let since = since(&zone).unwrap_or(self.taken_at);
            (zone, Trouble::new(since, message))
        };
        self.unreachable = errors.into_iter().map(trouble).collect();
    }
}

/// The recent listings of one plugin, with which the next one is compared.
#[derive(Debug, Default)]
pub struct ListingHistory {
    unbroken_since: Option<Timestamp>,
    /// When each of the recent listings began, and how many instances it had.
    recent: Vec<(Timestamp, usize)>,
    /// The latest listing, the same by groups, and how many of its items cannot be read.
    items: Items,
    by_group: OrdMap<GroupId, Items>,
    unreadable: usize,
}

impl ListingHistory {
    /// The plugin listed these instances, in a call that began at `taken_at`, when the log was applied up to
    /// `after`.
    pub fn showed(
        &mut self,
        items: Items,
        guarantees: Guarantees,
        taken_at: Timestamp,
        after: LogIndex,
    ) -> Listing {
        self.sort(&items);
        let total = items.len();
        // Twice the time for which members must be missing, so that the comparison lasts longer than that.
        self.recent.retain(|(at, _)| taken_at.since(*at).0 <= 2 * MANY_GONE.0);
        let largest = self.recent.iter().map(|(_, total)| *total).max().unwrap_or(0);
        self.recent.push((taken_at, total));
        let unbroken_since = *self.unbroken_since.get_or_insert(taken_at);
        Listing {
            has_unreadable: self.unreadable > 0,
            by_group: self.by_group.clone(),
            items,
            taken_at,
            unbroken_since,
            shrunk_by: largest.saturating_sub(total),
            after,
            guarantees,
            said_gone: BTreeSet::new(),
            unreachable: BTreeMap::new(),
        }
    }

    /// Sorts what has changed into its groups.
    fn sort(&mut self, items: &Items) {
        let before = std::mem::replace(&mut self.items, items.clone());
        for (id, old, new) in changes(&before, items) {
            self.unreadable += usize::from(new.is_some_and(|it| it.is_unreadable()));
            self.unreadable -= usize::from(old.is_some_and(|it| it.is_unreadable()));
            if let Some(group) = old.and_then(|it| it.group())
                && let Some(tagged) = self.by_group.get_mut(&group)
            {
                tagged.remove(id);
                if tagged.is_empty() {
                    self.by_group.remove(&group);
                }
            }
            if let Some((new, group)) = new.and_then(|it| Some((it, it.group()?))) {
                self.by_group.entry(group).or_default().insert(id.clone(), new.clone());
            }
        }
    }

    /// A call to list the instances failed.
    pub fn failed(&mut self) {
        self.unbroken_since = None;
    }
}
