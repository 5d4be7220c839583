//! Who is being made: attempts that this process has not ended.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use types::tags::Tags;

/// The label of a container with the attempt that makes it.
pub(crate) const ATTEMPT: &str = "infrakit.attempt";

/// The attempts to make a container that this process has begun and not ended. A container of another one is
/// either whole or left half made.
#[derive(Default)]
pub(crate) struct Attempts {
    begun: AtomicU64,
    open: Mutex<BTreeSet<String>>,
}

impl Attempts {
    pub(crate) fn begin(&self) -> Attempt<'_> {
        // The time tells it from the attempts of an earlier process.
        let now = jiff::Timestamp::now().as_microsecond();
        let name = format!("{now:x}-{:x}", self.begun.fetch_add(1, Ordering::Relaxed));
        self.open.lock().insert(name.clone());
        Attempt { all: self, name }
    }

    /// Whether the container with these tags is being made.
    pub(crate) fn has(&self, tags: &Tags) -> bool {
        let open = self.open.lock();
        tags.get(ATTEMPT).is_some_and(|name| open.contains(name))
    }
}

/// One attempt, until it is dropped.
pub(crate) struct Attempt<'a> {
    all: &'a Attempts,
    pub(crate) name: String,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.all.open.lock().remove(&self.name);
    }
}
