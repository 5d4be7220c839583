//! Files on their way into a container and out of it: tar archives (POSIX ustar).

use std::collections::BTreeSet;

use tar::{Builder, EntryType, Header};

/// A file for a container, by its path without the first slash.
pub(crate) struct File<'a> {
    pub(crate) path: &'a str,
    pub(crate) mode: u32,
    pub(crate) content: &'a [u8],
}

/// The size of a block.
const BLOCK: usize = 512;

/// The files and their parent directories.
pub(crate) fn pack(files: &[File<'_>]) -> Vec<u8> {
    let mut archive = Builder::new(Vec::new());
    let mut append = |path: &str, kind, mode, content: &[u8]| {
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, path, content).expect("the paths are relative constants");
    };
    let mut directories = BTreeSet::new();
    for file in files {
        for (end, _) in file.path.match_indices('/') {
            if directories.insert(&file.path[..=end]) {
                append(&file.path[..=end], EntryType::Directory, 0o755, &[]);
            }
        }
        append(file.path, EntryType::Regular, file.mode, file.content);
    }
    archive.into_inner().expect("writing to memory does not fail")
}

/// Takes the last bytes of the one file of an archive that comes piece by piece.
pub(crate) struct Tail {
    /// The header until it is whole, then what is kept of the file.
    kept: Vec<u8>,
    /// How much of the file is still to come; none until the header is whole.
    left: Option<usize>,
    most: usize,
}

impl Tail {
    pub(crate) fn of(most: usize) -> Self {
        Self { kept: Vec::new(), left: None, most }
    }

    pub(crate) fn push(&mut self, mut piece: &[u8]) {
        if self.left.is_none() {
            let more = piece.len().min(BLOCK - self.kept.len());
            self.kept.extend_from_slice(&piece[..more]);
            piece = &piece[more..];
            if self.kept.len() < BLOCK {
                return;
            }
            self.left = Some(size_in(&self.kept));
            self.kept.clear();
        }
        let Some(left) = &mut self.left else { return };
        let piece = &piece[..piece.len().min(*left)];
        *left -= piece.len();
        self.kept.extend_from_slice(piece);
        if self.kept.len() > self.most {
            self.kept.drain(..self.kept.len() - self.most);
        }
    }

    /// What is kept of the file; nothing of what is no regular file.
    pub(crate) fn take(self) -> Vec<u8> {
        if self.left.is_some() { self.kept } else { Vec::new() }
    }
}

fn size_in(header: &[u8]) -> usize {
    let header = Header::from_byte_slice(header);
    if header.entry_type().is_file() { header.size().unwrap_or(0) as usize } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_packed_is_taken_out_again_however_it_is_cut() {
        let content: Vec<u8> = (0..1500u32).map(|n| (n % 251) as u8).collect();
        let tar = pack(&[File { path: "f", mode: 0o644, content: &content }]);
        for size in [1, 7, 511, 512, 513, 5000] {
            for most in [10, 1500, 9000] {
                let mut tail = Tail::of(most);
                tar.chunks(size).for_each(|piece| tail.push(piece));
                assert_eq!(tail.take(), content[content.len().saturating_sub(most)..], "{size} {most}");
            }
        }
        assert!(Tail::of(10).take().is_empty());
        let mut directory = Tail::of(10);
        directory.push(&pack(&[File { path: "d/f", mode: 0o644, content: b"x" }]));
        assert!(directory.take().is_empty(), "the first entry is a directory");
    }
}
