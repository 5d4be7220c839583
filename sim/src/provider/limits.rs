//! What the operator has allowed the managers to do.

use std::collections::BTreeSet;
use std::time::Duration;

use model::{Allocation, Slot, Updating};
use tokio::time::Instant;

/// How long the managers may take to notice that a member has failed, or to act on a new size. It covers a health check, a slow
/// listing and an election.
pub(crate) const GRACE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Limits {
    pub(crate) updating: Updating,
    /// Every allocation so far, with the time at which it was replaced.
    allocations: Vec<(Allocation, Option<Instant>)>,
    /// The versions that the operator has promoted, and the first one.
    pub(crate) trusted: BTreeSet<usize>,
    /// The logical IDs that the operator has removed.
    pub(crate) removed: BTreeSet<Slot>,
    /// How many more numbered slots the operator has removed than disks were deleted.
    pub(crate) removals_left: usize,
}

impl Limits {
    pub(crate) fn allocation(&self) -> &Allocation {
        &self.allocations.last().expect("the group is declared").0
    }

    /// Called before the operator sends a new allocation.
    pub(crate) fn allow(&mut self, allocation: Allocation) {
        if let Some((before, end)) = self.allocations.last_mut() {
            *end = Some(Instant::now());
            self.removals_left += before.count().saturating_sub(allocation.count());
            let names = |it: &Allocation| it.logical_ids().map(|ids| ids.to_vec()).unwrap_or_default();
            let kept = names(&allocation);
            self.removed.extend(names(before).into_iter().filter(|it| !kept.contains(it)).map(Slot::Logical));
        }
        self.allocations.push((allocation, None));
    }

    /// The fewest serving members that a recent allocation allows.
    pub(crate) fn floor(&self) -> usize {
        let recent = self.allocations.iter().filter(|(_, end)| end.is_none_or(|it| it.elapsed() <= GRACE));
        let floor = |it: &Allocation| it.count().saturating_sub(self.updating.disruption(it).unavailable);
        recent.map(|(it, _)| floor(it)).min().unwrap_or_default()
    }
}
