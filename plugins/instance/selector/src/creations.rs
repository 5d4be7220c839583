//! Remembers which choice has accepted a creation, and where it has failed. No listing may show either for minutes.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use spi::{Error, since_boot};
use types::limits::MOST_OPEN_IN_CLUSTER;

/// By token. An open creation is polled, so the records that are dropped first are those of creations that have ended.
#[derive(Default)]
pub(crate) struct Creations(Mutex<BTreeMap<String, CreationRecord>>);

#[derive(Clone, Default)]
pub(crate) struct CreationRecord {
    pub(crate) accepted_by: Option<usize>,
    /// By choice.
    pub(crate) failures: BTreeMap<usize, Error>,
    updated_at: Duration,
}

impl Creations {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, CreationRecord>> {
        self.0.lock()
    }

    pub(crate) fn get(&self, token: &str) -> Option<CreationRecord> {
        self.all().get(token).cloned()
    }

    pub(crate) fn accepted(&self, token: &str, choice: usize) {
        self.update(token, |record| {
            if !record.failures.contains_key(&choice) {
                record.accepted_by = Some(choice);
            }
        });
    }

    pub(crate) fn failed(&self, token: &str, choice: usize, error: Error) {
        self.update(token, |record| {
            record.accepted_by.take_if(|it| *it == choice);
            record.failures.insert(choice, error);
        });
    }

    fn update(&self, token: &str, change: impl FnOnce(&mut CreationRecord)) {
        let mut all = self.all();
        let record = all.entry(token.to_owned()).or_default();
        record.updated_at = since_boot();
        change(record);
        if all.len() > 2 * MOST_OPEN_IN_CLUSTER {
            let mut times: Vec<Duration> = all.values().map(|it| it.updated_at).collect();
            times.sort_unstable();
            all.retain(|_, it| it.updated_at >= times[MOST_OPEN_IN_CLUSTER]);
        }
    }
}
