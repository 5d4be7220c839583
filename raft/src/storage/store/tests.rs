//! Recovery of RocksDB after a power failure, with and without a journal of release 0.3.0.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use tempfile::TempDir;

use super::journal::BLOCK_BYTES;
use super::*;

type Files = BTreeMap<OsString, Vec<u8>>;

fn files(dir: &Path) -> Files {
    let entries = std::fs::read_dir(dir).expect("a directory").map(|it| it.expect("an entry"));
    // RocksDB removes obsolete files in the background.
    entries.filter_map(|it| Some((it.file_name(), std::fs::read(it.path()).ok()?))).collect()
}

fn is_log(name: &OsStr) -> bool {
    Path::new(name).extension().is_some_and(|it| it == "log")
}

fn log_in(files: &mut Files) -> &mut Vec<u8> {
    files.iter_mut().rfind(|(name, _)| is_log(name)).expect("a write-ahead log").1
}

/// A directory with these files, after a power failure that left `log_bytes` of the write-ahead log.
fn after_power_failure(mut files: Files, log_bytes: usize) -> TempDir {
    log_in(&mut files).truncate(log_bytes);
    let dir = tempfile::tempdir().expect("a temporary directory");
    files.iter().for_each(|(name, bytes)| std::fs::write(dir.path().join(name), bytes).expect("a file"));
    dir
}

/// The number of the last write that a start recovers.
fn recovered(dir: &TempDir) -> Result<u32, io::ErrorKind> {
    let db = Rocks::open(dir.path()).map_err(|error| error.kind())?;
    let mut keys = Vec::new();
    let add = &mut |key: &[u8], _| {
        keys.extend_from_slice(key);
        Ok(ControlFlow::Continue(()))
    };
    db.scan(LOG, &[], add).expect("it is read");
    Ok(if keys.is_empty() { 0 } else { u32::from_be_bytes(keys.try_into().expect("one key")) })
}

/// A database whose writes are numbered from 1. Each write adds its number and deletes the previous one, so that a write
/// that is skipped or reordered leaves a second key.
struct Writer {
    db: Rocks,
    dir: TempDir,
    written: u32,
}

impl Writer {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        Self { db: Rocks::open(dir.path()).expect("a new database"), dir, written: 0 }
    }

    /// Writes `count` batches and returns the journal record that 0.3.0 wrote for them.
    fn write(&mut self, count: u32, value_bytes: usize) -> Vec<u8> {
        let (first, mut batches) = (self.db.db.latest_sequence_number() + 1, Vec::new());
        for _ in 0..count {
            let mut batch = WriteBatch::default();
            batch.delete_cf(self.db.column(LOG), self.written.to_be_bytes());
            self.written += 1;
            batch.put_cf(self.db.column(LOG), self.written.to_be_bytes(), vec![7; value_bytes]);
            batches.extend((batch.data().len() as u32).to_le_bytes());
            batches.extend(batch.data());
            self.db.db.write(batch).expect("it is written");
        }
        self.db.sync().expect("it is synced");
        let hashed = [&(batches.len() as u32).to_le_bytes()[..], &first.to_le_bytes(), &batches].concat();
        let mut record = [&blake3::hash(&hashed).as_bytes()[..16], &hashed].concat();
        record.resize(record.len().next_multiple_of(BLOCK_BYTES), 0);
        record
    }

    fn log_bytes(&self) -> usize {
        log_in(&mut files(self.dir.path())).len()
    }

    fn files_with_journal(&self, journal: Vec<u8>) -> Files {
        let mut files = files(self.dir.path());
        files.insert(journal::FILE.into(), journal);
        files
    }
}

#[test]
fn journaled_writes_are_recovered_however_much_of_the_log_is_left() {
    let mut writer = Writer::new();
    let older = [writer.write(3, 9000), writer.write(1, 10)].concat();
    let synced = writer.log_bytes();
    let current = [writer.write(3, 10), writer.write(2, 5000), writer.write(1, 100)].concat();
    let (files, whole) = (writer.files_with_journal([current, older].concat()), writer.log_bytes());
    for log_bytes in (synced..whole).step_by(997).chain([whole - 1, whole]) {
        let dir = after_power_failure(files.clone(), log_bytes);
        assert_eq!(recovered(&dir), Ok(10), "with {log_bytes} of {whole} bytes");
    }
}

#[test]
fn the_journal_is_removed_and_its_writes_are_in_the_log() {
    let mut writer = Writer::new();
    let journal = writer.write(3, 10);
    let dir = after_power_failure(writer.files_with_journal(journal.clone()), 0);
    let running = Rocks::open(dir.path()).expect("a clean recovery");
    let mut migrated = files(dir.path());
    drop(running);
    assert!(!migrated.contains_key(OsStr::new(journal::FILE)));
    assert_eq!(recovered(&after_power_failure(migrated.clone(), usize::MAX)), Ok(3));
    migrated.insert(journal::FILE.into(), journal);
    assert_eq!(recovered(&after_power_failure(migrated, usize::MAX)), Ok(3), "a crash before the removal");
}

#[test]
fn a_torn_last_record_is_dropped() {
    let mut writer = Writer::new();
    let journal = [(); 3].map(|()| writer.write(1, BLOCK_BYTES)).concat();
    for lost in [4 * BLOCK_BYTES, 5 * BLOCK_BYTES] {
        let mut torn = journal.clone();
        torn[lost..][..512].fill(0);
        assert_eq!(recovered(&after_power_failure(writer.files_with_journal(torn), 0)), Ok(2));
    }
}

#[test]
fn a_damaged_record_before_a_whole_one_is_noticed_unless_the_log_has_it() {
    let mut writer = Writer::new();
    let mut journal = [(); 3].map(|()| writer.write(1, 1)).concat();
    journal[BLOCK_BYTES + 30] ^= 1;
    let files = writer.files_with_journal(journal);
    assert_eq!(recovered(&after_power_failure(files.clone(), usize::MAX)), Ok(3));
    let damaged = after_power_failure(files, 0);
    for _ in 0..2 {
        assert_eq!(recovered(&damaged), Err(io::ErrorKind::InvalidData), "a retry must not hide the loss");
    }
}

#[test]
fn a_log_that_ends_before_the_journal_begins_is_damaged() {
    let mut writer = Writer::new();
    writer.write(1, 1000);
    let journal = writer.write(1, 1);
    let dir = after_power_failure(writer.files_with_journal(journal), 100);
    assert_eq!(recovered(&dir), Err(io::ErrorKind::InvalidData));
}

#[test]
fn a_truncated_journal_is_noticed_by_the_watermark_and_kept() {
    let mut writer = Writer::new();
    let journal = writer.write(1, 1);
    writer.write(1, 1);
    writer.db.note().expect("the watermark is written");
    let dir = after_power_failure(writer.files_with_journal(journal), 0);
    assert_eq!(recovered(&dir), Err(io::ErrorKind::InvalidData));
    assert!(dir.path().join(journal::FILE).exists());
}

/// Writes until RocksDB starts a second file of its write-ahead log. Returns the files as of the first write, and that second
/// file.
fn log_with_a_hole(writer: &mut Writer, journal: &mut Vec<u8>) -> Files {
    writer.write(1, 3 << 20);
    let mut left = files(writer.dir.path());
    loop {
        journal.extend(writer.write(1, 20_000));
        let entries = std::fs::read_dir(writer.dir.path()).expect("a directory");
        let mut names = entries.map(|it| it.expect("an entry").file_name());
        if let Some(next) = names.find(|it| is_log(it) && !left.contains_key(it)) {
            left.insert(next.clone(), std::fs::read(writer.dir.path().join(next)).expect("a file"));
            return left;
        }
    }
}

#[test]
fn the_lost_end_of_one_file_of_the_log_is_no_hole_before_the_next() {
    let (mut writer, mut journal) = (Writer::new(), Vec::new());
    let mut left = log_with_a_hole(&mut writer, &mut journal);
    assert_eq!(recovered(&after_power_failure(left.clone(), usize::MAX)), Ok(1), "nothing after the hole");
    left.insert(journal::FILE.into(), journal);
    assert_eq!(recovered(&after_power_failure(left, usize::MAX)), Ok(writer.written), "a journal fills it");
}

#[test]
fn a_database_that_got_no_log_yet_is_opened() {
    let Writer { db, dir, .. } = Writer::new();
    drop(db);
    for name in files(dir.path()).keys().filter(|it| is_log(it)) {
        std::fs::remove_file(dir.path().join(name)).expect("it is there");
    }
    assert_eq!(recovered(&dir), Ok(0));
}
