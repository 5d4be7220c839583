//! A small file in front of RocksDB's write-ahead log, which makes a few writes durable sooner.
//!
//! That log grows, so each sync of it also writes the size of the file. The journal has its size from the beginning, and is
//! written over: a sync of it writes data only. It has what was written since the log was synced last; when it is full, the log
//! is synced, and it begins again.
//!
//! One record is what one sync made durable, in blocks of its own, so that a write that is torn harms no earlier one:
//!
//! | bytes | |
//! |---|---|
//! | 16 | the beginning of the BLAKE3 hash of the rest |
//! | 4 | the length of the batches |
//! | 8 | RocksDB's sequence number of the first write |
//! | … | batches in RocksDB's encoding, each after four bytes with its length |

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use rocksdb::WriteBatch;

const FILE: &str = "JOURNAL";
const BLOCK: usize = 4096;
/// One of 512 small syncs is one of the log.
const SIZE: usize = 512 * BLOCK;
/// More takes so long to write that the size of a file makes no difference, and would be written twice.
const LARGEST_RECORD: usize = 16 * BLOCK;
const HASH: usize = 16;
const HEAD: usize = HASH + 4 + 8;

/// What was written since the last sync.
#[derive(Default)]
pub(super) enum Unsynced {
    #[default]
    Nothing,
    /// A record without its hash and length.
    Record(Vec<u8>),
    /// Only the log has it.
    TooMuch,
}

impl Unsynced {
    /// Adds a batch, whose first write gets this sequence number.
    pub(super) fn push(&mut self, first: u64, batch: &[u8]) {
        if let Self::Nothing = self {
            *self = Self::Record([&[0; HASH + 4][..], &first.to_le_bytes()].concat());
        }
        match self {
            Self::Record(record) if record.len() + 4 + batch.len() <= LARGEST_RECORD => {
                record.extend((batch.len() as u32).to_le_bytes());
                record.extend(batch);
            }
            _ => *self = Self::TooMuch,
        }
    }
}

pub(super) struct Journal {
    file: File,
    /// Where the next record goes; none while some earlier write is durable neither here nor in the log.
    next: Option<usize>,
}

impl Journal {
    /// Opens the one in a directory, or makes it, and returns its batches with the sequence number of each: in their order,
    /// and then perhaps some that are older than all of those. It takes no record before [`Journal::begin_again`].
    pub(super) fn open(dir: &Path) -> io::Result<(Self, Vec<(u64, WriteBatch)>)> {
        let mut file =
            File::options().create(true).truncate(false).read(true).write(true).open(dir.join(FILE))?;
        let mut bytes = Vec::new();
        (&file).take(SIZE as u64).read_to_end(&mut bytes)?;
        // Block by block: the kernel keeps what is written at once in one piece, and looks through all of it for each sync.
        for at in (bytes.len()..SIZE).step_by(BLOCK) {
            file.write_all(&[0; BLOCK][..BLOCK.min(SIZE - at)])?;
        }
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        let (mut batches, mut at) = (Vec::new(), 0);
        while at < bytes.len() {
            // It goes on behind what is no record: a later one shows that this was damaged, and not torn.
            at += read_record(&bytes[at..], &mut batches).unwrap_or(1).next_multiple_of(BLOCK);
        }
        Ok((Self { file, next: None }, batches))
    }

    /// Makes these writes durable, and says whether it has: if not, or after an error, only a sync of the log can.
    pub(super) fn sync(&mut self, unsynced: Unsynced) -> io::Result<bool> {
        let (at, mut record) = match (self.next.take(), unsynced) {
            (Some(at), Unsynced::Record(record)) if at + record.len() <= SIZE => (at, record),
            (Some(at), Unsynced::Nothing) => {
                self.next = Some(at);
                return Ok(true);
            }
            _ => return Ok(false),
        };
        let length = (record.len() - HEAD) as u32;
        record[HASH..HASH + 4].copy_from_slice(&length.to_le_bytes());
        let hash = blake3::hash(&record[HASH..]);
        record[..HASH].copy_from_slice(&hash.as_bytes()[..HASH]);
        // Of whole blocks nothing has to be read first.
        record.resize(record.len().next_multiple_of(BLOCK), 0);
        self.file.write_all_at(&record, at as u64)?;
        self.file.sync_data()?;
        self.next = Some(at + record.len());
        Ok(true)
    }

    /// The log is synced: nothing here is needed any more.
    pub(super) fn begin_again(&mut self) {
        self.next = Some(0);
    }
}

/// Adds the batches of the record with which `bytes` begin, and returns its length; none if there is no whole one.
fn read_record(bytes: &[u8], batches: &mut Vec<(u64, WriteBatch)>) -> Option<usize> {
    let (hash, hashed) = bytes.split_first_chunk::<HASH>()?;
    let (length, rest) = hashed.split_first_chunk()?;
    let (first, rest) = rest.split_first_chunk()?;
    let mut rest = rest.get(..u32::from_le_bytes(*length) as usize)?;
    let end = HEAD + rest.len();
    if blake3::hash(&bytes[HASH..end]).as_bytes()[..HASH] != *hash {
        return None;
    }
    let mut number = u64::from_le_bytes(*first);
    while let Some((length, more)) = rest.split_first_chunk() {
        let batch;
        (batch, rest) = more.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        let batch = WriteBatch::from_data(batch);
        let next = number + batch.len() as u64;
        batches.push((std::mem::replace(&mut number, next), batch));
    }
    Some(end)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::ControlFlow;

    use super::*;
    use crate::store::{Batch, LOG, Rocks, Store};

    type Files = BTreeMap<std::ffi::OsString, Vec<u8>>;

    fn files(dir: &Path) -> Files {
        let entries = std::fs::read_dir(dir).expect("a directory").map(|it| it.expect("an entry"));
        entries.map(|it| (it.file_name(), std::fs::read(it.path()).expect("a file"))).collect()
    }

    /// Writes that are numbered from 1: each adds its number and takes away the one before, so that one that is left out, or done
    /// out of turn, shows.
    fn write(db: &Rocks, number: u32, bytes: usize) {
        let mut batch = Batch::default();
        batch.delete(LOG, &(number - 1).to_be_bytes());
        batch.put(LOG, &number.to_be_bytes(), vec![7; bytes]);
        db.write(batch).expect("it is written");
    }

    fn last_write(db: &Rocks) -> u32 {
        let mut keys = Vec::new();
        let add = &mut |key: &[u8], _| {
            keys.extend_from_slice(key);
            Ok(ControlFlow::Continue(()))
        };
        db.scan(LOG, &[], add).expect("it is read");
        if keys.is_empty() { 0 } else { u32::from_be_bytes(keys.try_into().expect("one key")) }
    }

    /// The files after a power cut that left so many bytes of the log.
    fn cut(mut files: Files, log: usize) -> tempfile::TempDir {
        log_in(&mut files).truncate(log);
        let dir = tempfile::tempdir().expect("a temporary directory");
        files.iter().for_each(|(name, bytes)| std::fs::write(dir.path().join(name), bytes).expect("a file"));
        dir
    }

    fn is_log(name: &std::ffi::OsStr) -> bool {
        Path::new(name).extension().is_some_and(|it| it == "log")
    }

    fn log_in(files: &mut Files) -> &mut Vec<u8> {
        files.iter_mut().rfind(|(name, _)| is_log(name)).expect("a write-ahead log").1
    }

    #[test]
    fn what_was_synced_is_there_however_much_of_the_log_is_left() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let db = Rocks::open(dir.path()).expect("a new database");
        // The length of the log when it was synced last, and how often it was.
        let (mut safe, mut rounds) = (0, 0);
        for number in (1..=450).step_by(3) {
            // They fill the journal, in records of several lengths, and one is too large for it.
            let bytes = if number == 301 { LARGEST_RECORD } else { number as usize * 7919 % 14_000 };
            (number..number + 3).for_each(|it| write(&db, it, bytes));
            db.sync().expect("it is synced");
            let next = db.journal().next.expect("all is durable");
            if next == 0 {
                (safe, rounds) = (log_in(&mut files(dir.path())).len(), rounds + 1);
            }
            if next > 2 * LARGEST_RECORD && number % 90 != 1 {
                continue;
            }
            let mut files = files(dir.path());
            let whole = log_in(&mut files).len();
            for log in [safe, safe.midpoint(whole), safe.max(whole - 1)] {
                let left = cut(files.clone(), log);
                let db = Rocks::open(left.path()).expect("a clean recovery");
                assert_eq!(last_write(&db), number + 2, "with {log} of {whole} bytes");
            }
        }
        assert!(rounds >= 2, "{rounds}");
    }

    #[test]
    fn the_lost_end_of_one_file_of_the_log_is_no_hole_before_the_next() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let db = Rocks::open(dir.path()).expect("a new database");
        write(&db, 1, 3 << 20);
        db.sync().expect("it is synced");
        let mut left = files(dir.path());
        let entries = || {
            std::fs::read_dir(dir.path()).expect("a directory").map(|it| it.expect("an entry").file_name())
        };
        let (last, next) = (2..)
            .find_map(|number| {
                write(&db, number, 20_000);
                db.sync().expect("it is synced");
                assert_ne!(db.journal().next, Some(0), "the first file was not synced again");
                Some((number, entries().find(|it| is_log(it) && !left.contains_key(it))?))
            })
            .expect("another file is begun");
        for name in [next, FILE.into()] {
            left.insert(name.clone(), std::fs::read(dir.path().join(name)).expect("a file"));
        }
        assert_eq!(last_write(&Rocks::open(cut(left, usize::MAX).path()).expect("a clean recovery")), last);
    }

    #[test]
    fn a_database_that_got_no_log_yet_is_opened() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        drop(Rocks::open(dir.path()).expect("a new database"));
        for name in files(dir.path()).keys().filter(|it| is_log(it)) {
            std::fs::remove_file(dir.path().join(name)).expect("it is there");
        }
        assert_eq!(last_write(&Rocks::open(dir.path()).expect("an empty database")), 0);
    }

    #[test]
    fn a_torn_record_is_no_write_and_the_next_start_goes_on_from_before_it() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let db = Rocks::open(dir.path()).expect("a new database");
        for number in 1..=3 {
            write(&db, number, BLOCK);
            db.sync().expect("it is synced");
        }
        for lost in [4 * BLOCK, 5 * BLOCK] {
            let mut torn = files(dir.path());
            torn.get_mut(std::ffi::OsStr::new(FILE)).expect("a journal")[lost..][..512].fill(0);
            let left = cut(torn, 0);
            let db = Rocks::open(left.path()).expect("a clean recovery");
            assert_eq!(last_write(&db), 2);
            let safe = log_in(&mut files(left.path())).len();
            // It covers the first record, and those behind it are old.
            write(&db, 3, BLOCK + 1);
            db.sync().expect("it is synced");
            let again = cut(files(left.path()), safe);
            assert_eq!(last_write(&Rocks::open(again.path()).expect("a clean recovery")), 3);
        }
    }

    #[test]
    fn a_damaged_record_before_a_whole_one_is_noticed_unless_the_log_has_it() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let db = Rocks::open(dir.path()).expect("a new database");
        for number in 1..=3 {
            write(&db, number, 1);
            db.sync().expect("it is synced");
        }
        let mut damaged = files(dir.path());
        damaged.get_mut(std::ffi::OsStr::new(FILE)).expect("a journal")[BLOCK + HEAD] ^= 1;
        let opened = |log| Rocks::open(cut(damaged.clone(), log).path()).map(|db| last_write(&db));
        assert_eq!(opened(0).map_err(|error| error.kind()), Err(io::ErrorKind::InvalidData));
        assert_eq!(opened(usize::MAX).expect("a clean recovery"), 3);
    }

    #[test]
    fn a_log_that_ends_before_the_journal_begins_is_damaged() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let db = Rocks::open(dir.path()).expect("a new database");
        for (number, bytes) in [(1, LARGEST_RECORD), (2, 1)] {
            write(&db, number, bytes);
            db.sync().expect("it is synced");
        }
        let error =
            Rocks::open(cut(files(dir.path()), 100).path()).map(drop).expect_err("a write is missing");
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
    }
}
