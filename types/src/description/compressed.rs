//! The properties of a listed instance, kept as their difference from those of another.

use std::fmt;

use lz4_flex::block::{compress_with_dict, decompress_with_dict};

use crate::part::Opaque;

/// Properties as a listing keeps them. Those of one plugin's instances are much alike, and only flavors read them.
#[derive(Clone)]
pub struct Compressed {
    /// Shared by many.
    dictionary: Opaque,
    /// A block of LZ4; empty if the dictionary is the text itself.
    block: Box<[u8]>,
    bytes: usize,
}

impl Compressed {
    /// With the dictionary of `like`, if that saves half. Otherwise the text is a dictionary for those after it.
    pub(super) fn of(text: &Opaque, like: Option<&Self>) -> Self {
        let bytes = text.as_json().len();
        // A short text must not keep a long one in memory.
        if let Some(Self { dictionary, .. }) = like.filter(|it| it.dictionary.as_json().len() <= 2 * bytes) {
            let block = compress_with_dict(text.as_json().as_bytes(), dictionary.as_json().as_bytes());
            if block.len() <= bytes / 2 {
                return Self { dictionary: dictionary.clone(), block: block[..].into(), bytes };
            }
        }
        Self { dictionary: text.clone(), block: Box::default(), bytes }
    }

    /// The length of the text.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn text(&self) -> Opaque {
        if self.block.is_empty() {
            return self.dictionary.clone();
        }
        let text = decompress_with_dict(&self.block, self.bytes, self.dictionary.as_json().as_bytes());
        Opaque::from_json(
            String::from_utf8(text.expect("the block was compressed by this module"))
                .expect("the compressed data is UTF-8"),
        )
    }
}

impl PartialEq for Compressed {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes && self.text() == other.text()
    }
}

impl Eq for Compressed {}

impl fmt::Debug for Compressed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(name: &str, disks: usize) -> Opaque {
        let disks: Vec<usize> = (0..disks).map(|n| n * 7919).collect();
        Opaque::from_json(format!(r#"{{"Name":"{name}","Disks":{disks:?}}}"#))
    }

    #[test]
    fn a_text_is_the_same_whatever_it_is_compressed_with() {
        // From shorter than a match of LZ4 to longer than its window.
        let mut texts = ["1", "{}", "null"].map(Opaque::from_json).to_vec();
        texts.extend([0, 50, 90, 5000, 9000].into_iter().flat_map(|n| [machine("ab", n), machine("ä", n)]));
        for (text, other) in texts.iter().flat_map(|a| texts.iter().map(move |b| (a, b))) {
            let like = Compressed::of(other, None);
            let compressed = Compressed::of(text, Some(&like));
            assert_eq!(compressed.text(), *text);
            assert_eq!(compressed == like, text == other);
        }
    }

    #[test]
    fn instances_that_are_alike_cost_their_difference() {
        let mut last = Compressed::of(&machine("first", 100), None);
        for name in ["second", "third"] {
            last = Compressed::of(&machine(name, 100), Some(&last));
            assert!((1..50).contains(&last.block.len()), "{} of {} bytes", last.block.len(), last.bytes);
        }
    }
}
