//! A store in memory, whose power can be cut.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use super::{Batch, Op, Store, Visit};
use crate::rng;

type Columns = BTreeMap<&'static str, BTreeMap<Vec<u8>, Vec<u8>>>;

/// A disk in memory, for simulated time. What was written and not synced may be lost with the power.
#[derive(Clone, Default)]
pub struct MemoryDisk(Arc<Mutex<Contents>>);

#[derive(Default)]
struct Contents {
    durable: Columns,
    /// Written, not synced, in order.
    pending: Vec<Batch>,
    current: Columns,
    /// Whoever opened it before the power was cut holds a dead handle.
    epoch: u64,
    opened: bool,
    /// After so many more writes and syncs the power goes by itself.
    fails_after: Option<u64>,
    /// The same by the count of `operations`, which goes on through other power cuts.
    fails_at: Option<u64>,
    failed: bool,
    /// How many writes and syncs there were.
    operations: u64,
}

/// A memory disk as one process has it open.
pub(crate) struct Opened {
    disk: MemoryDisk,
    epoch: u64,
}

impl MemoryDisk {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock()
    }

    /// Simulates a power failure: open handles become invalid. Of the `n` writes that were not synced, the
    /// first `keep(n)` survive.
    pub fn cut_power(&self, keep: impl FnOnce(usize) -> usize) {
        self.contents().cut_power(keep);
    }

    /// What is durable on it, as a snapshot of the machine has it.
    pub fn copy(&self) -> MemoryDisk {
        let durable = self.contents().durable.clone();
        MemoryDisk(Arc::new(Mutex::new(Contents {
            current: durable.clone(),
            durable,
            ..Contents::default()
        })))
    }

    /// Puts an earlier copy of it in its place, after the power was cut.
    pub fn set_back(&self, copy: &MemoryDisk) {
        let durable = copy.contents().durable.clone();
        let mut contents = self.contents();
        contents.current = durable.clone();
        contents.durable = durable;
    }

    /// Lets the power go by itself, right before the write or sync that comes after so many others.
    pub fn fail_after(&self, operations: u64) {
        self.contents().fails_after = Some(operations);
    }

    /// Lets the power go by itself, once, when there have been so many [`MemoryDisk::operations`], whatever happens until then.
    pub fn fail_at(&self, operations: u64) {
        self.contents().fails_at = Some(operations);
    }

    /// How many writes and syncs there were so far.
    pub fn operations(&self) -> u64 {
        self.contents().operations
    }

    /// Takes back what [`MemoryDisk::fail_after`] and [`MemoryDisk::fail_at`] asked.
    pub fn hold(&self) {
        let mut contents = self.contents();
        (contents.fails_after, contents.fails_at) = (None, None);
    }

    /// Whether the power went by itself since this was last asked.
    pub fn has_failed(&self) -> bool {
        std::mem::take(&mut self.contents().failed)
    }

    pub(crate) fn open(&self) -> io::Result<Opened> {
        let mut contents = self.contents();
        if std::mem::replace(&mut contents.opened, true) {
            return Err(io::Error::other("another process has it open"));
        }
        let epoch = contents.epoch;
        drop(contents);
        Ok(Opened { disk: self.clone(), epoch })
    }
}

impl Contents {
    fn cut_power(&mut self, keep: impl FnOnce(usize) -> usize) {
        let pending = std::mem::take(&mut self.pending);
        let survive = keep(pending.len()).min(pending.len());
        for batch in pending.into_iter().take(survive) {
            apply(&mut self.durable, batch);
        }
        self.current = self.durable.clone();
        self.epoch += 1;
        self.opened = false;
        self.fails_after = None;
    }
}

fn apply(columns: &mut Columns, batch: Batch) {
    for op in batch.0 {
        match op {
            Op::Put(column, key, value) => drop(columns.entry(column).or_default().insert(key, value)),
            Op::Delete(column, key) => drop(columns.entry(column).or_default().remove(&key)),
            Op::DeleteRange(column, from, to) => {
                columns.entry(column).or_default().retain(|key, _| *key < from || *key >= to);
            }
        }
    }
}

impl Opened {
    fn contents(&self) -> io::Result<MutexGuard<'_, Contents>> {
        let contents = self.disk.contents();
        if contents.epoch == self.epoch { Ok(contents) } else { Err(io::Error::other("the power is cut")) }
    }

    /// The contents for a write or a sync, unless it is the one before which the power goes.
    fn contents_to_change(&self) -> io::Result<MutexGuard<'_, Contents>> {
        let mut contents = self.contents()?;
        let now = contents.operations;
        if contents.fails_at.take_if(|at| *at == now).is_some() || contents.fails_after == Some(0) {
            contents.cut_power(|pending| rng::between(0, pending as u64) as usize);
            contents.failed = true;
            return Err(io::Error::other("the power went"));
        }
        contents.fails_after = contents.fails_after.map(|left| left - 1);
        contents.operations += 1;
        Ok(contents)
    }
}

impl Store for Opened {
    fn get(&self, column: &str, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.contents()?.current.get(column).and_then(|keys| keys.get(key)).cloned())
    }

    fn write(&self, batch: Batch) -> io::Result<()> {
        let mut contents = self.contents_to_change()?;
        apply(&mut contents.current, batch.clone());
        contents.pending.push(batch);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut contents = self.contents_to_change()?;
        for batch in std::mem::take(&mut contents.pending) {
            apply(&mut contents.durable, batch);
        }
        Ok(())
    }

    /// Nothing is damaged here.
    fn note(&self) -> io::Result<()> {
        Ok(())
    }

    fn scan(&self, column: &str, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let contents = self.contents()?;
        let Some(keys) = contents.current.get(column) else { return Ok(()) };
        for (key, value) in keys.range(from.to_vec()..) {
            if visit(key, value.clone())?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn last(&self, column: &str) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        let contents = self.contents()?;
        Ok(contents
            .current
            .get(column)
            .and_then(|keys| keys.last_key_value())
            .map(|(key, value)| (key.clone(), value.clone())))
    }

    fn blocks(&self) -> bool {
        false
    }

    fn is_open(&self) -> Weak<()> {
        Weak::new()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use super::*;
    use crate::storage::store::LOG;

    #[test]
    fn a_memory_disk_loses_a_suffix_of_what_was_not_synced_and_nothing_else() {
        let disk = MemoryDisk::default();
        let store = disk.open().expect("it is free");
        assert!(disk.open().is_err(), "it is open already");
        let put = |store: &Opened, key: u8| {
            let mut batch = Batch::default();
            batch.put(LOG, &[key], vec![key]);
            store.write(batch).expect("it is written");
        };
        (1..=2).for_each(|key| put(&store, key));
        store.sync().expect("it is synced");
        (3..=5).for_each(|key| put(&store, key));
        disk.cut_power(|pending| pending - 2);
        assert!(store.get(LOG, &[1]).is_err(), "the handle is dead");
        let store = disk.open().expect("it is free again");
        let mut keys = Vec::new();
        store
            .scan(LOG, &[2], &mut |key, _| {
                keys.extend_from_slice(key);
                Ok(ControlFlow::Continue(()))
            })
            .expect("it is read");
        assert_eq!(keys, [2, 3]);
        assert_eq!(store.last(LOG).expect("it is read"), Some((vec![3], vec![3])));
        // A power that goes by itself, before the second of two syncs.
        disk.fail_after(3);
        put(&store, 6);
        store.sync().expect("the power is there");
        put(&store, 7);
        assert!(store.sync().is_err() && disk.has_failed() && !disk.has_failed());
        assert!(store.last(LOG).is_err(), "the handle is dead");
        let store = disk.open().expect("it is free again");
        let last = store.last(LOG).expect("it is read").expect("there are keys").0[0];
        assert!([6, 7].contains(&last), "{last}");
        // At a moment that comes after another power cut.
        disk.fail_at(disk.operations() + 1);
        disk.cut_power(|_| 0);
        let store = disk.open().expect("it is free again");
        put(&store, 8);
        assert!(store.sync().is_err() && disk.has_failed());
        disk.open().expect("it is free again").sync().expect("it goes only once");
    }
}
