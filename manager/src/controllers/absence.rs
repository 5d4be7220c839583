//! Decides when listings prove that an instance is gone. The rules are those for the members of groups.

use std::collections::BTreeMap;

use model::limits::MANY_GONE;
use model::{InstanceId, Listing, Millis, Timestamp};

/// The missing instances of one plugin, each with the first and the last listing that lacked it, and the number of listings.
#[derive(Default)]
pub(super) struct Absences(BTreeMap<InstanceId, (Timestamp, Timestamp, u32)>);

impl Absences {
    /// Counts a listing against the instances that it lacks. A failed or partial listing restarts the count.
    pub(super) fn observe(&mut self, listing: &Listing, missing: impl IntoIterator<Item = InstanceId>) {
        let before = std::mem::take(&mut self.0);
        if listing.has_unreadable || !listing.unreachable.is_empty() {
            return;
        }
        for id in missing {
            let absence = match before.get(&id).filter(|(first, ..)| *first >= listing.unbroken_since) {
                Some(&(first, last, count)) => {
                    (first, listing.taken_at, count + u32::from(last != listing.taken_at))
                }
                None => (listing.taken_at, listing.taken_at, 1),
            };
            self.0.insert(id, absence);
        }
    }

    /// Two listings in a row must lack it. If several instances are missing, it takes three listings over five seconds.
    pub(super) fn is_gone(&self, id: &InstanceId, at_least: Millis) -> bool {
        let (listings, span) = if self.0.len() > 1 { (3, at_least.max(MANY_GONE)) } else { (2, at_least) };
        self.0.get(id).is_some_and(|(first, last, count)| *count >= listings && last.since(*first) >= span)
    }
}
