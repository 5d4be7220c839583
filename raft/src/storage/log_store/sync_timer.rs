//! Measures the syncs of the log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

/// A disk whose sync has lasted this long is stalled. It is more than the slowest profile's heartbeat interval.
const STALLED_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct SyncTimer {
    /// The durations of finished syncs.
    pub(crate) seconds: Histogram,
    running_since: Arc<Mutex<Option<Instant>>>,
}

impl SyncTimer {
    pub(super) fn new() -> Self {
        // From 50 µs to 1.6 s.
        Self {
            seconds: Histogram::new(exponential_buckets(0.000_05, 2.0, 16)),
            running_since: Arc::default(),
        }
    }

    fn running_since(&self) -> MutexGuard<'_, Option<Instant>> {
        self.running_since.lock()
    }

    pub(super) fn measure<T>(&self, sync: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        *self.running_since() = Some(began);
        let result = sync();
        *self.running_since() = None;
        self.seconds.observe(began.elapsed().as_secs_f64());
        result
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.running_since().is_some_and(|began| began.elapsed() > STALLED_AFTER)
    }
}
