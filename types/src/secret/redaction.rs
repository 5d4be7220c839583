//! Removes secrets and join tokens from text that comes from a plugin or a guest.
//!
//! Programs quote secrets in many notations, often several within each other. The text is therefore decoded (see [`decode`]),
//! and the plain values are searched in every decoded view of it. A match is replaced at its place in the original text.
//!
//! A reader may be able to put text into a log, and see how it is redacted. The result therefore never depends on whether a single
//! byte matches a secret: a part of a value is matched in whole blocks, and the text beside it is hidden without being compared.

mod decode;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;

use decode::View;

use crate::secret::Secret;

/// The shortest line of a secret that is redacted by itself. A shorter one may occur anywhere by chance.
const MIN_LINE: usize = 8;

/// Values are indexed and compared in blocks of this length. A whole block cannot be guessed.
const ANCHOR: usize = 8;

/// The adjacent blocks that must match. One block, such as `https://`, is also found in ordinary text.
const MIN_RUN: usize = 2 * ANCHOR;

/// Any part of a value with this length contains such blocks.
const MIN_FRAGMENT: usize = MIN_RUN + ANCHOR - 1;

/// Stands for text that is hidden without being a known secret.
pub const HIDDEN: &str = "[hidden]";

/// A long text is searched in windows of this size, which bounds the memory.
const WINDOW: usize = 16 << 10;

/// Windows overlap by more than a fragment or a join token takes in any notation.
const OVERLAP: usize = 2 << 10;

/// What a value begins with that is encoded for a plugin: see `spi::secrets`.
pub const ENCODED_PREFIX: &str = "secret+base64://";

/// Credentials that are recognized by their form, each with its label and its minimal length after the prefix.
const PREFIXES: [(&str, &str, usize); 3] =
    [("IKTKN-1-", "join-token", 8), ("SWMTKN-1-", "swarm-join-token", 8), (ENCODED_PREFIX, "value", 1)];

/// Finds a set of secrets in texts.
#[derive(Default)]
pub struct Redactor {
    values: Vec<KnownValue>,
    /// Each anchor with the index of a value that contains it, and its offset there. Sorted.
    anchors: Vec<(u64, u32, u32)>,
    anchor_lengths: BTreeSet<usize>,
}

struct KnownValue {
    name: String,
    bytes: Vec<u8>,
    /// Only one form of a secret is found in parts. With blocks at two offsets, a guess would need only the bytes between them.
    has_fragments: bool,
}

/// A part of a text, and the name of the secret in it. The name is empty for the text beside a cut.
type Match<'a> = (Range<usize>, &'a str);

impl Redactor {
    /// A redactor for these secrets, each with its name. It also finds join tokens.
    pub fn of<'a, N: Display + 'a>(secrets: impl Iterator<Item = (&'a N, &'a Secret)>) -> Self {
        let mut redactor = Self::default();
        for (name, secret) in secrets {
            let value = String::from_utf8_lossy(secret.expose());
            let lines =
                value.lines().map(str::trim).filter(|line| (MIN_LINE..MIN_FRAGMENT).contains(&line.len()));
            // Plugins put a message on one line.
            let joined = [
                value.split_whitespace().collect::<Vec<_>>().join(" "),
                value.lines().map(str::trim).filter(|it| !it.is_empty()).collect::<Vec<_>>().join(" | "),
            ];
            for part in lines.chain([value.trim(), &joined[0], &joined[1]]).collect::<BTreeSet<_>>() {
                redactor.add(name.to_string(), part.as_bytes(), part == value.trim());
            }
        }
        redactor.anchors.sort_unstable();
        redactor
    }

    fn add(&mut self, name: String, value: &[u8], has_fragments: bool) {
        let length = value.len().min(ANCHOR);
        if length == 0 {
            return;
        }
        // A value that repeats itself would have thousands of equal anchors. The first few find every fragment of it.
        const MAX_REPEATS: usize = 4;
        let mut counts = BTreeMap::<u64, usize>::new();
        for (index, anchor) in value.chunks_exact(length).map(packed).enumerate() {
            if *counts.entry(anchor).and_modify(|it| *it += 1).or_default() < MAX_REPEATS {
                self.anchors.push((anchor, self.values.len() as u32, (index * length) as u32));
            }
        }
        self.anchor_lengths.insert(length);
        self.values.push(KnownValue { name, bytes: value.to_vec(), has_fragments });
    }

    /// The text with `[secret NAME]` in place of every secret.
    pub fn redacted(&self, text: &str) -> String {
        if text.is_empty() {
            return String::new();
        }
        // A long message is cut where it arrives, perhaps within a secret.
        let uncut = text.strip_suffix('…').unwrap_or(text);
        // A remedy may end like `--set token=…`.
        let is_cut = uncut.len() < text.len() && !uncut.ends_with(HIDDEN) && !uncut.ends_with('=');
        let mut matches: Vec<Match<'_>> = Vec::new();
        for start in (0..uncut.len()).step_by(WINDOW) {
            let end = uncut.len().min(start + WINDOW + OVERLAP);
            let found = self.find_in_window(&uncut.as_bytes()[start..end], is_cut && end == uncut.len());
            matches.extend(found.map(|(range, name)| (start + range.start..start + range.end, name)));
        }
        matches.extend(uncut.match_indices('…').filter_map(|(at, _)| self.after_cut(uncut, at)));
        matches.sort_by_key(|(range, _)| (range.start, std::cmp::Reverse(range.end)));
        let (mut clean, mut done) = (String::new(), 0);
        for (range, name) in matches {
            let start = (0..=range.start).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
            let end = (range.end..text.len()).find(|at| text.is_char_boundary(*at)).unwrap_or(text.len());
            if start >= done {
                clean.push_str(&text[done..start]);
                clean.push_str(&if name.is_empty() { HIDDEN.to_owned() } else { format!("[secret {name}]") });
            }
            done = done.max(end);
        }
        clean + &text[done..]
    }

    /// The longest match at each place, in any view.
    fn find_in_window(&self, text: &[u8], is_cut: bool) -> impl Iterator<Item = Match<'_>> {
        let mut longest = BTreeMap::<usize, Match<'_>>::new();
        decode::each_view(text, &mut |view| {
            let cut = (is_cut && view.is_whole_text).then(|| self.before_cut(&view.bytes)).flatten();
            for (range, name) in
                self.find_values(view).into_iter().chain(find_prefixed(&view.bytes)).chain(cut)
            {
                let range = view.origin(range);
                if longest.get(&range.start).is_none_or(|(known, _)| known.end < range.end) {
                    longest.insert(range.start, (range, name));
                }
            }
        });
        longest.into_values()
    }

    /// The whole values in a view, and their long fragments.
    fn find_values(&self, view: &View) -> Vec<Match<'_>> {
        let (text, mut found) = (&view.bytes[..], Vec::new());
        // Random words decode to random bytes, in which a very short value would be found by chance.
        let lengths = self.anchor_lengths.iter().filter(|it| view.is_whole_text || **it >= 4);
        for (at, anchor) in lengths.flat_map(|length| text.windows(*length).enumerate()) {
            // An anchor well inside a match would find that match again, which takes quadratic time.
            if found
                .last()
                .is_some_and(|(it, _): &Match<'_>| it.start + MIN_RUN <= at && at + 2 * MIN_RUN <= it.end)
            {
                continue;
            }
            let anchor = packed(anchor);
            let first = self.anchors.partition_point(|it| it.0 < anchor);
            for (_, index, offset) in self.anchors[first..].iter().take_while(|it| it.0 == anchor) {
                let value = &self.values[*index as usize];
                found.extend(value.around(text, at, *offset as usize).map(|it| (it, value.name.as_str())));
            }
        }
        found
    }

    /// The most bytes of a value that can stand beside a cut without being found.
    fn unfound_bytes(&self) -> usize {
        self.values.iter().map(|it| it.bytes.len().min(MIN_FRAGMENT) - 1).max().unwrap_or(0)
    }

    /// What may be the end of a value, if the mark at `mark` stands for the beginning of a text.
    fn after_cut(&self, text: &str, mark: usize) -> Option<Match<'static>> {
        let start = mark + '…'.len_utf8();
        let end = text.len().min(start + self.unfound_bytes());
        let begins_word = text[..mark].chars().next_back().is_none_or(char::is_whitespace)
            && !text[start..].starts_with(char::is_whitespace);
        (begins_word && start < end && !text[start..].starts_with(HIDDEN)).then_some((start..end, ""))
    }

    /// What may be the beginning of a value, at the end of a text.
    fn before_cut(&self, text: &[u8]) -> Option<Match<'static>> {
        let start = text.len().saturating_sub(self.unfound_bytes());
        (start < text.len()).then_some((start..text.len(), ""))
    }
}

impl KnownValue {
    /// What to hide, given that the block at `offset` of this value stands at `at` in the text.
    fn around(&self, text: &[u8], at: usize, offset: usize) -> Option<Range<usize>> {
        let (head, tail) = self.bytes.split_at(offset);
        let before = text[..at].iter().rev().zip(head.iter().rev()).take_while(|(a, b)| a == b).count();
        let after = text[at..].iter().zip(tail).take_while(|(a, b)| a == b).count();
        if before + after == self.bytes.len() {
            return Some(at - before..at + after);
        }
        let [before, after] = [before, after].map(|it| it - it % ANCHOR);
        if !self.has_fragments || before + after < MIN_RUN {
            return None;
        }
        let start = at.saturating_sub(head.len().min(before + ANCHOR - 1));
        Some(start..text.len().min(at + tail.len().min(after + ANCHOR - 1)))
    }
}

fn packed(anchor: &[u8]) -> u64 {
    anchor.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn find_prefixed(text: &[u8]) -> Vec<Match<'static>> {
    let mut found = Vec::new();
    for (prefix, name, least) in PREFIXES {
        for (at, _) in text.windows(prefix.len()).enumerate().filter(|(_, it)| *it == prefix.as_bytes()) {
            let rest = &text[at + prefix.len()..];
            let length =
                rest.iter().take_while(|it| it.is_ascii_alphanumeric() || b"-_".contains(it)).count();
            if length >= least {
                found.push((at..at + prefix.len() + length, name));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests;
