//! Follows the output of the boot steps.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

const MAX_BYTES: usize = 16 << 10;
/// A longer line is omitted. If it were truncated, the managers could not redact a secret that spans the cut.
const MAX_LINE_BYTES: u64 = 3000;

/// The last whole lines of a file that grows.
#[derive(Default)]
pub(super) struct Tail {
    offset: u64,
    lines: VecDeque<String>,
    bytes: usize,
    is_in_long_line: bool,
    pub(super) skipped_lines: u64,
}

impl Tail {
    pub(super) fn update(&mut self, path: &Path) -> io::Result<()> {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(self.offset))?;
        // A step that prints without a pause must not keep this loop running.
        let unread = file.metadata()?.len().saturating_sub(self.offset);
        let mut file = BufReader::new(file.take(unread));
        loop {
            let mut line = Vec::new();
            let length = (&mut file).take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? as u64;
            let is_whole = line.ends_with(b"\n");
            if !is_whole && length < MAX_LINE_BYTES {
                return Ok(());
            }
            self.offset += length;
            if !std::mem::replace(&mut self.is_in_long_line, !is_whole) {
                let text = if is_whole { String::from_utf8_lossy(&line) } else { "(a long line)\n".into() };
                self.push(text.into_owned());
            }
        }
    }

    fn push(&mut self, line: String) {
        self.bytes += line.len();
        self.lines.push_back(line);
        while self.bytes > MAX_BYTES {
            self.bytes -= self.lines.pop_front().map_or(0, |it| it.len());
            self.skipped_lines += 1;
        }
    }

    pub(super) fn text(&self) -> String {
        self.lines.iter().map(String::as_str).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn no_line_is_cut_and_the_size_is_bounded() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        let mut tail = Tail::default();
        let mut append = |text: &str| {
            file.write_all(text.as_bytes()).unwrap();
            tail.update(file.path()).unwrap();
            (tail.skipped_lines, tail.text())
        };
        assert_eq!(append("one\nsec").1, "one\n");
        assert_eq!(
            append(&format!("ret\n{}\nend\n", "x".repeat(7000))).1,
            "one\nsecret\n(a long line)\nend\n"
        );
        assert_eq!(append(&"\n".repeat(MAX_BYTES)), (4, "\n".repeat(MAX_BYTES)));
    }
}
