//! An index that the log store advances, and that other tasks read.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The index of the last entry of a log, or of the last that was removed from it behind a snapshot.
#[derive(Clone, Default)]
pub(crate) struct LastIndex(Arc<AtomicU64>);

impl LastIndex {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    pub(crate) fn set(&self, index: u64) {
        self.0.store(index, Ordering::SeqCst);
    }
}
