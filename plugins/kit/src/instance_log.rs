//! Serves `Instance.Logs` from a console file or a provider's buffer.
//!
//! The cursor is `OFFSET:LENGTH`: where to continue, and how long the log was. An unfinished last line is held back until a second
//! call finds the same length, so that a secret that is being printed is not split.

use std::fs::File;
use std::hash::{DefaultHasher, Hasher};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::path::Path;

use spi::{Error, LogChunk};

/// The next chunk of a file. A missing file is an empty log.
pub fn of_file(path: &Path, cursor: &str) -> Result<LogChunk, Error> {
    let failed = |error| crate::state::failed(path, error);
    let mut file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(LogChunk::default()),
        file => file.map_err(failed)?,
    };
    let length = file.metadata().map_err(failed)?.len();
    of_ranges(length, cursor, |start, count| {
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(start))
            .and_then(|_| file.take(count).read_to_end(&mut bytes))
            .map_err(failed)?;
        Ok(bytes)
    })
}

/// The next chunk of a log that a provider returns whole, and that may lose its oldest lines as a ring buffer does.
///
/// Offsets in such a log move, so the cursor also has a hash of the text before the offset, by which the place is found again.
pub fn of_buffer(log: &[u8], cursor: &str) -> LogChunk {
    const ANCHOR: usize = 256;
    let anchor = |end: usize| {
        let mut hasher = DefaultHasher::new();
        hasher.write(&log[end.saturating_sub(ANCHOR)..end]);
        format!("{:x}", hasher.finish())
    };
    let moved = cursor.split_once('/').and_then(|(position, hash)| {
        let (offset, length) = parse(position)?;
        let end = (0..=log.len().min(offset as usize)).rev().find(|end| anchor(*end) == hash)? as u64;
        Some(format!("{end}:{}", end.saturating_add(length - offset)))
    });
    let read = |start: u64, count: u64| Ok(log[start as usize..][..count as usize].to_vec());
    let mut chunk =
        of_ranges(log.len() as u64, &moved.unwrap_or_default(), read).expect("reading cannot fail");
    let (next, _) = parse(&chunk.cursor).expect("it was just written");
    chunk.cursor = format!("{}/{}", chunk.cursor, anchor(next as usize));
    chunk
}

fn parse(cursor: &str) -> Option<(u64, u64)> {
    let (offset, length) = cursor.split_once(':')?;
    Some((offset.parse().ok()?, length.parse().ok()?)).filter(|(offset, length)| offset <= length)
}

/// The next chunk of a log of this length. `read` gets an offset and a number of bytes.
pub fn of_ranges(
    length: u64,
    cursor: &str,
    read: impl FnOnce(u64, u64) -> Result<Vec<u8>, Error>,
) -> Result<LogChunk, Error> {
    const MAX: u64 = LogChunk::MAX_BYTES as u64;
    // A log that has become shorter was started over.
    let position = parse(cursor).filter(|(_, before)| *before <= length);
    let mut start = position.map_or(length.saturating_sub(MAX), |(offset, _)| offset);
    let mut bytes = if start == length { Vec::new() } else { read(start, MAX.min(length - start))? };
    let is_full = bytes.len() as u64 == MAX;
    if position.is_none() && start > 0 {
        let partial = bytes.iter().position(|it| *it == b'\n').map_or(0, |at| at + 1);
        bytes.drain(..partial);
        start += partial as u64;
    }
    let is_idle = position.is_some_and(|(_, before)| before == length) && !is_full;
    match bytes.iter().rposition(|it| *it == b'\n') {
        _ if is_idle => {}
        Some(last) => bytes.truncate(last + 1),
        None if is_full => {}
        None => bytes.clear(),
    }
    let next = start + bytes.len() as u64;
    Ok(LogChunk::new(String::from_utf8_lossy(&bytes).into_owned(), format!("{next}:{length}"), next < length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_held_back_while_it_grows() {
        let first = of_buffer(b"one\npass", "");
        assert_eq!((first.text.as_str(), first.more), ("one\n", true));
        let second = of_buffer(b"one\npassword", &first.cursor);
        assert_eq!((second.text.as_str(), second.more), ("", true));
        let third = of_buffer(b"one\npassword", &second.cursor);
        assert_eq!((third.text.as_str(), third.more), ("password", false));
        assert_eq!(of_buffer(b"one\npassword", &third.cursor).text, "");
    }

    #[test]
    fn a_long_log_begins_at_a_line_near_its_end_and_then_loses_nothing() {
        let lines = |range: std::ops::Range<u32>| range.map(|n| format!("line {n}\n")).collect::<String>();
        let mut chunk = of_buffer(lines(0..50_000).as_bytes(), "");
        assert!(chunk.text.starts_with("line ") && chunk.text.ends_with("line 49999\n") && !chunk.more);
        let (log, mut rest) = (lines(0..120_000), String::new());
        loop {
            chunk = of_buffer(log.as_bytes(), &chunk.cursor);
            assert!(chunk.text.len() <= LogChunk::MAX_BYTES && chunk.text.ends_with('\n'));
            rest += &chunk.text;
            if !chunk.more {
                break;
            }
        }
        assert_eq!(rest, lines(50_000..120_000));
    }

    #[test]
    fn a_ring_buffer_is_followed_although_its_length_stays_the_same() {
        let lines = |range: std::ops::Range<u32>| range.map(|n| format!("line {n}\n")).collect::<String>();
        let first = of_buffer(lines(100..300).as_bytes(), "");
        assert_eq!(of_buffer(lines(103..303).as_bytes(), &first.cursor).text, lines(300..303));
    }

    #[test]
    fn a_truncated_log_or_a_foreign_cursor_starts_over() {
        for cursor in ["9:9", "x", "3:1/0", "2:18446744073709551615/0", &of_buffer(b"old\n", "").cursor] {
            assert_eq!(of_buffer(b"new\n", cursor).text, "new\n", "{cursor}");
        }
    }
}
