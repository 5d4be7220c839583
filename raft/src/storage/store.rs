//! The storage of a replica: columns of sorted keys, written in batches, made durable by a sync.

mod journal;
mod memory;

use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use rocksdb::{ColumnFamilyDescriptor, DB, DBRecoveryMode, Direction, IteratorMode, Options, WriteBatch};

pub use memory::MemoryDisk;

/// Every column there is.
pub(crate) const LOG: &str = "log";
pub(crate) const META: &str = "meta";
pub(crate) const SNAPSHOT: &str = "snapshot";
const COLUMNS: [&str; 3] = [LOG, META, SNAPSHOT];

/// A store that several tasks share.
pub(crate) type Db = Arc<dyn Store>;

/// The visitor of a range: gets a key and its value; `Break` ends the iteration.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(&[u8], Vec<u8>) -> io::Result<ControlFlow<()>>;

/// Sorted keys on a disk, or on what stands for one.
///
/// There is one write-ahead log for all columns, so what is durable is always a prefix of what was
/// written: a later sync covers every earlier write, whatever column it went to.
pub(crate) trait Store: Send + Sync {
    fn get(&self, column: &str, key: &[u8]) -> io::Result<Option<Vec<u8>>>;
    /// All of it or nothing; durable after the next sync.
    fn write(&self, batch: Batch) -> io::Result<()>;
    /// Makes everything durable that was written before. Blocks.
    fn sync(&self) -> io::Result<()>;
    /// Records how far it was made durable, so that a loss is detected at the next start. Cheap, but not
    /// free: it changes an inode, which a later sync of the log writes too.
    fn note(&self) -> io::Result<()>;
    /// Shows the keys from `from` on, in order.
    fn scan(&self, column: &str, from: &[u8], visit: Visit<'_>) -> io::Result<()>;
    /// The last key and its value.
    fn last(&self, column: &str) -> io::Result<Option<(Vec<u8>, Vec<u8>)>>;
    /// Whether reading and writing take the time of the caller's thread.
    fn blocks(&self) -> bool;
    /// Dead as soon as the store is closed.
    fn is_open(&self) -> Weak<()>;
}

/// Where work is done that blocks, which the runtime's own threads must not.
#[derive(Clone, Copy)]
pub(crate) enum Blocking {
    OffThread,
    /// In simulated time, a thread would run beside the clock.
    Inline,
}

impl Blocking {
    pub(crate) fn beside(db: &Db) -> Self {
        if db.blocks() { Self::OffThread } else { Self::Inline }
    }

    pub(crate) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        match self {
            Self::OffThread => tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?,
            Self::Inline => work(),
        }
    }
}

/// Changes that belong together.
#[derive(Debug, Clone, Default)]
pub(crate) struct Batch(Vec<Op>);

#[derive(Debug, Clone)]
pub(crate) enum Op {
    Put(&'static str, Vec<u8>, Vec<u8>),
    Delete(&'static str, Vec<u8>),
    /// From the first, inclusive, to the second, exclusive.
    DeleteRange(&'static str, Vec<u8>, Vec<u8>),
}

impl IntoIterator for Batch {
    type Item = Op;
    type IntoIter = std::vec::IntoIter<Op>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl FromIterator<Op> for Batch {
    fn from_iter<I: IntoIterator<Item = Op>>(ops: I) -> Self {
        Self(ops.into_iter().collect())
    }
}

impl Batch {
    pub(crate) fn put(&mut self, column: &'static str, key: &[u8], value: Vec<u8>) {
        self.0.push(Op::Put(column, key.to_vec(), value));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn delete(&mut self, column: &'static str, key: &[u8]) {
        self.0.push(Op::Delete(column, key.to_vec()));
    }

    pub(crate) fn delete_range(&mut self, column: &'static str, from: &[u8], to: &[u8]) {
        self.0.push(Op::DeleteRange(column, from.to_vec(), to.to_vec()));
    }
}

/// RocksDB in a directory.
pub(crate) struct Rocks {
    db: DB,
    watermark: Watermark,
    /// Dropped after the database, which closes meanwhile.
    open: Arc<()>,
}

/// The number of the last write that was made durable, beside the database.
///
/// A write-ahead log that is damaged reads like one that a crash cut short: RocksDB opens with what is
/// before the damage. This tells the two apart, for nothing that was synced may be missing. It is written
/// after syncs and not synced itself: after a crash it may be older than the log, never newer.
struct Watermark {
    file: std::fs::File,
    /// What is to be written next.
    synced: AtomicU64,
}

impl Watermark {
    const FILE: &str = "SYNCED";

    /// Opens the one of a database that has everything up to `last`.
    fn open(path: &Path, last: u64) -> io::Result<Self> {
        let file = std::fs::File::options()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(path.join(Self::FILE))?;
        let mut bytes = [0; 16];
        // A truncated or invalid file after a power failure says nothing.
        let read = file.read_at(&mut bytes, 0)?;
        let (number, check) = bytes.split_at(8);
        let [number, check] =
            [number, check].map(|it| u64::from_le_bytes(it.try_into().expect("eight bytes")));
        let number = if read == bytes.len() && check == !number { number } else { 0 };
        if number > last {
            return Err(lost(number, last));
        }
        Ok(Self { file, synced: AtomicU64::new(number) })
    }

    fn write(&self) -> io::Result<()> {
        let number = self.synced.load(Ordering::Acquire);
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&number.to_le_bytes());
        bytes[8..].copy_from_slice(&(!number).to_le_bytes());
        self.file.write_all_at(&bytes, 0)
    }
}

fn lost(durable: u64, last: u64) -> io::Error {
    let why =
        format!("synced data was lost: write {durable} was synced, but the log on disk ends at write {last}");
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Makes the files of the write-ahead log durable as a killed process has left them. RocksDB reads them, and at once notes in a new
/// one how far they went: if their end were lost with the power after that, nothing would show it.
fn sync_log_files(path: &Path) -> io::Result<()> {
    let sync = || {
        for entry in std::fs::read_dir(path)? {
            let file = entry?.path();
            if file.extension().is_some_and(|it| it == "log") {
                std::fs::File::open(file)?.sync_all()?;
            }
        }
        io::Result::Ok(())
    };
    match sync() {
        // It is new; or another process has it and removes files, which opening it will say.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        synced => synced,
    }
}

/// Applies the writes that only the journal of release 0.3.0 has. Safe to repeat: a write that the database has is skipped.
fn replay_journal(db: &DB, path: &Path) -> io::Result<()> {
    for (first, batch) in journal::read(path)? {
        let last = db.latest_sequence_number();
        match first.cmp(&(last + 1)) {
            std::cmp::Ordering::Less => {}
            std::cmp::Ordering::Equal => db.write(batch).map_err(failed)?,
            std::cmp::Ordering::Greater => return Err(lost(first, last)),
        }
    }
    db.flush_wal(true).map_err(failed)
}

/// Whether another database has the lock: RocksDB says so in words only.
fn is_locked(error: &io::Error) -> bool {
    let text = error.to_string();
    text.contains("lock hold by current process") || text.contains("While lock file")
}

impl Rocks {
    /// Opens the database, creating it when the directory is new.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        sync_log_files(path)?;
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        // What a crash left half written is dropped, and everything behind it; see `Watermark`.
        options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
        options.set_atomic_flush(true);
        // The thread that syncs writes the log, while the leader sends to its followers.
        options.set_manual_wal_flush(true);
        options.set_recycle_log_file_num(0);
        options.set_keep_log_file_num(2);
        options.set_max_open_files(256);
        // The log is small and short-lived; memory is worth more elsewhere.
        options.set_db_write_buffer_size(8 << 20);
        options.set_max_total_wal_size(64 << 20);
        let open = |options: &Options| {
            let columns = COLUMNS.map(|name| {
                let mut options = Options::default();
                options.set_write_buffer_size(4 << 20);
                ColumnFamilyDescriptor::new(name, options)
            });
            DB::open_cf_descriptors(options, path, columns).map_err(|error| match failed(error) {
                error if is_locked(&error) => io::Error::new(io::ErrorKind::WouldBlock, error),
                error => error,
            })
        };
        // A power failure can cut one file of the write-ahead log between two records and leave the next file. By default,
        // point-in-time recovery does not notice the missing sequence numbers: of the writes a, b and c it recovers a and c.
        let without_holes = options.get_options_from_string("track_and_verify_wals=true").map_err(failed)?;
        let db = match open(&without_holes) {
            // A first start that was killed early leaves none.
            Err(error) if error.to_string().contains("no WAL files") => {
                drop(open(&options)?);
                open(&without_holes)?
            }
            opened => opened?,
        };
        replay_journal(&db, path)?;
        let watermark = Watermark::open(path, db.latest_sequence_number())?;
        // Last, so that a directory that is refused as damaged keeps its journal.
        journal::remove(path)?;
        // The directory entry itself must survive a power loss.
        if let Some(parent) = path.parent() {
            std::fs::File::open(parent)?.sync_all()?;
        }
        Ok(Self { db, watermark, open: Arc::default() })
    }

    fn column(&self, name: &str) -> &rocksdb::ColumnFamily {
        self.db.cf_handle(name).expect("`open` creates every column")
    }
}

impl Store for Rocks {
    fn get(&self, column: &str, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.db.get_cf(self.column(column), key).map_err(failed)
    }

    fn write(&self, batch: Batch) -> io::Result<()> {
        let mut writes = WriteBatch::default();
        for op in batch.0 {
            match op {
                Op::Put(column, key, value) => writes.put_cf(self.column(column), key, value),
                Op::Delete(column, key) => writes.delete_cf(self.column(column), key),
                Op::DeleteRange(column, from, to) => writes.delete_range_cf(self.column(column), from, to),
            }
        }
        self.db.write(writes).map_err(failed)
    }

    fn sync(&self) -> io::Result<()> {
        let last = self.db.latest_sequence_number();
        self.db.flush_wal(true).map_err(failed)?;
        self.watermark.synced.fetch_max(last, Ordering::Release);
        Ok(())
    }

    fn note(&self) -> io::Result<()> {
        self.db.flush_wal(false).map_err(failed)?;
        self.watermark.write()
    }

    fn scan(&self, column: &str, from: &[u8], visit: Visit<'_>) -> io::Result<()> {
        let mode = IteratorMode::From(from, Direction::Forward);
        for found in self.db.iterator_cf(self.column(column), mode) {
            let (key, value) = found.map_err(failed)?;
            if visit(&key, value.into_vec())?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn last(&self, column: &str) -> io::Result<Option<(Vec<u8>, Vec<u8>)>> {
        let last = self.db.iterator_cf(self.column(column), IteratorMode::End).next();
        last.transpose().map(|found| found.map(|(key, value)| (key.into(), value.into()))).map_err(failed)
    }

    fn blocks(&self) -> bool {
        true
    }

    fn is_open(&self) -> Weak<()> {
        Arc::downgrade(&self.open)
    }
}

/// What is damaged says so by its kind.
fn failed(error: rocksdb::Error) -> io::Error {
    let kind = match error.kind() {
        rocksdb::ErrorKind::Corruption => io::ErrorKind::InvalidData,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error)
}

#[cfg(test)]
mod tests;
