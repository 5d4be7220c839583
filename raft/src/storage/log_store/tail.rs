//! The latest entries of the log in memory. Each is read right after it is written: for every follower, and to be applied.

use std::collections::VecDeque;

use bytes::Bytes;

/// How much is kept: many times what is under way to a follower that keeps up.
const KEPT_BYTES: usize = 1 << 20;

/// Encoded entries without a gap, up to the last of the log.
#[derive(Default)]
pub(super) struct Tail {
    first: u64,
    entries: VecDeque<Bytes>,
    bytes: usize,
}

impl Tail {
    pub(super) fn push(&mut self, index: u64, entry: Bytes) {
        if index != self.first + self.entries.len() as u64 {
            *self = Self { first: index, ..Self::default() };
        }
        self.bytes += entry.len();
        self.entries.push_back(entry);
        while self.bytes > KEPT_BYTES {
            self.purge(self.first);
        }
    }

    /// Drops the entries up to this one.
    pub(super) fn purge(&mut self, last: u64) {
        while self.first <= last
            && let Some(oldest) = self.entries.pop_front()
        {
            (self.first, self.bytes) = (self.first + 1, self.bytes - oldest.len());
        }
    }

    /// The entries from `start` to before `end`, as far as the log has them; none unless the first of them is kept.
    pub(super) fn read(&self, start: u64, end: u64) -> Option<Vec<Bytes>> {
        let skipped = start.checked_sub(self.first).filter(|it| *it < self.entries.len() as u64)?;
        Some(self.entries.range(skipped as usize..).zip(start..end).map(|(it, _)| it.clone()).collect())
    }
}
