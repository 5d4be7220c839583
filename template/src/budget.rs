//! Limits that several renderings share.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

/// An amount of work.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// Actions, function calls and loop iterations.
    pub steps: usize,
    /// Bytes of output.
    pub written: usize,
    /// Bytes that functions read and produce.
    pub handled: usize,
}

/// A limit on consecutive renderings together. Clones share what is used.
#[derive(Debug, Clone)]
pub struct Budget {
    pub(crate) limit: Cost,
    used: Arc<Mutex<Cost>>,
}

impl Budget {
    pub fn new(limit: Cost) -> Self {
        Self { limit, used: Arc::default() }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Cost> {
        self.used.lock()
    }

    /// At most the limit, because work beyond it is refused before it is done.
    pub fn used(&self) -> Cost {
        let (used, limit) = (*self.lock(), self.limit);
        Cost {
            steps: used.steps.min(limit.steps),
            written: used.written.min(limit.written),
            handled: used.handled.min(limit.handled),
        }
    }

    pub fn charge(&self, cost: Cost) {
        let mut used = self.lock();
        used.steps = used.steps.saturating_add(cost.steps);
        used.written = used.written.saturating_add(cost.written);
        used.handled = used.handled.saturating_add(cost.handled);
    }

    /// How much of the scarcest part is used, from 0 to 1.
    pub fn share_used(&self) -> f64 {
        let (used, limit) = (self.used(), self.limit);
        let parts = [(used.steps, limit.steps), (used.written, limit.written), (used.handled, limit.handled)];
        parts.into_iter().map(|(used, limit)| used as f64 / limit as f64).fold(0.0, f64::max)
    }
}
