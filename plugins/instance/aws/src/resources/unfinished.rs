//! Notices resources whose setup no call completes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The managers repeat an interrupted call within a minute of the listing lag. This leaves time for several repeats.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Unfinished {
    timeout: Duration,
    /// When each resource was first listed with an incomplete setup.
    since: Mutex<BTreeMap<String, Instant>>,
}

impl Unfinished {
    pub(super) fn new(listing_lag: Duration) -> Self {
        Self { timeout: COMPLETION_TIMEOUT + listing_lag, since: Mutex::default() }
    }

    /// Takes the IDs of all resources whose setup is incomplete, and returns those that have been so for too long.
    pub(super) fn abandoned<'a>(&self, incomplete: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
        let mut since = self.since.lock();
        *since =
            incomplete.map(|id| (id.clone(), since.get(id).copied().unwrap_or_else(Instant::now))).collect();
        since.iter().filter(|(_, at)| at.elapsed() >= self.timeout).map(|(id, _)| id.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_resource_is_abandoned_only_after_it_was_incomplete_for_the_whole_timeout() {
        let (unfinished, ids) = (Unfinished::new(Duration::from_secs(60)), ["old", "new"].map(String::from));
        assert!(unfinished.abandoned(ids[..1].iter()).is_empty());
        tokio::time::advance(Duration::from_secs(359)).await;
        assert!(unfinished.abandoned(ids.iter()).is_empty());
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(unfinished.abandoned(ids.iter()), ["old".to_owned()].into());
        // A name is used again after its resource was deleted.
        assert!(unfinished.abandoned(ids[1..].iter()).is_empty());
        assert!(unfinished.abandoned(ids.iter()).is_empty());
    }
}
