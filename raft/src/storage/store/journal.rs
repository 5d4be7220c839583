//! Reads the file `JOURNAL` that release 0.3.0 kept in front of RocksDB's write-ahead log.
//!
//! 0.3.0 synced small writes to the journal only, so after a power failure the journal may be their only copy. The first start
//! of a later release replays the journal and removes it.
//!
//! Each record holds the writes of one sync and starts at a block boundary. When the file was full, 0.3.0 synced the
//! write-ahead log and started again at the first block, so current records may be followed by older ones.
//!
//! | bytes | content |
//! |---|---|
//! | 16 | the first bytes of the BLAKE3 hash of the rest |
//! | 4 | the length of the batches |
//! | 8 | RocksDB's sequence number of the first write |
//! | … | batches in RocksDB's encoding, each preceded by its length in four bytes |

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use rocksdb::WriteBatch;

pub(super) const FILE: &str = "JOURNAL";
pub(super) const BLOCK_BYTES: usize = 4096;
const FILE_BYTES: u64 = 512 * BLOCK_BYTES as u64;
const HASH_BYTES: usize = 16;
const HEADER_BYTES: usize = HASH_BYTES + 4 + 8;

/// The batches of the journal in `dir`, in file order, each with the sequence number of its first write. Empty if there is no
/// journal.
pub(super) fn read(dir: &Path) -> io::Result<Vec<(u64, WriteBatch)>> {
    let mut bytes = Vec::new();
    match File::open(dir.join(FILE)) {
        Ok(file) => file.take(FILE_BYTES).read_to_end(&mut bytes)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let (mut batches, mut at) = (Vec::new(), 0);
    while at < bytes.len() {
        // Reading continues after an invalid record: a valid later record shows that it was damaged rather than torn.
        at += read_record(&bytes[at..], &mut batches).unwrap_or(1).next_multiple_of(BLOCK_BYTES);
    }
    Ok(batches)
}

/// Removes the journal in `dir` durably, if there is one. Its writes must be synced in the write-ahead log.
pub(super) fn remove(dir: &Path) -> io::Result<()> {
    match std::fs::remove_file(dir.join(FILE)) {
        Ok(()) => File::open(dir)?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Appends the batches of the record at the start of `bytes` and returns the record's length, or `None` if it is invalid.
fn read_record(bytes: &[u8], batches: &mut Vec<(u64, WriteBatch)>) -> Option<usize> {
    let (hash, hashed) = bytes.split_first_chunk::<HASH_BYTES>()?;
    let (length, rest) = hashed.split_first_chunk()?;
    let (first, rest) = rest.split_first_chunk()?;
    let mut rest = rest.get(..u32::from_le_bytes(*length) as usize)?;
    let end = HEADER_BYTES + rest.len();
    if blake3::hash(&bytes[HASH_BYTES..end]).as_bytes()[..HASH_BYTES] != *hash {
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
