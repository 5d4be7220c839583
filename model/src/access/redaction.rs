//! Removes secrets and join tokens from text that comes from a plugin or a guest.
//!
//! Programs quote secrets in many notations, often several within each other. The text is therefore decoded (see [`decode`]),
//! and the plain values are searched in every decoded view of it. A match is replaced at its place in the original text.

mod decode;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;

use decode::View;

use crate::access::Secret;

/// The shortest line of a secret that is redacted by itself. A shorter one may occur anywhere by chance.
const MIN_LINE: usize = 8;

/// Values are indexed by pieces of this length.
const ANCHOR: usize = 8;

/// The shortest part of a value that is redacted. Any part of this length contains a whole anchor.
const MIN_FRAGMENT: usize = 2 * ANCHOR;

/// What a value begins with that is encoded for a plugin: see `spi::secrets`.
pub const ENCODED_PREFIX: &str = "secret+base64://";

/// Credentials that are recognized by their form, each with its label and its minimal length after the prefix.
const PREFIXES: [(&str, &str, usize); 3] =
    [("IKTKN-1-", "join-token", 8), ("SWMTKN-1-", "swarm-join-token", 8), (ENCODED_PREFIX, "value", 1)];

/// Finds a set of secrets in texts.
#[derive(Default)]
pub struct Redactor {
    values: Vec<(String, Vec<u8>)>,
    /// The values that contain each anchor, with its offset.
    anchors: BTreeMap<Vec<u8>, Vec<(usize, usize)>>,
    anchor_lengths: BTreeSet<usize>,
}

/// A part of a text, and the name of the secret in it.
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
                redactor.add(name.to_string(), part.as_bytes());
            }
        }
        redactor
    }

    fn add(&mut self, name: String, value: &[u8]) {
        let length = value.len().min(ANCHOR);
        if length == 0 {
            return;
        }
        // A value that repeats itself would have thousands of equal anchors. The first few find every fragment of it.
        const MAX_REPEATS: usize = 4;
        for (index, anchor) in value.chunks_exact(length).enumerate() {
            let places = self.anchors.entry(anchor.to_vec()).or_default();
            if places.iter().rev().take_while(|(of, _)| *of == self.values.len()).count() < MAX_REPEATS {
                places.push((self.values.len(), index * length));
            }
        }
        self.anchor_lengths.insert(length);
        self.values.push((name, value.to_vec()));
    }

    /// The text with `[secret NAME]` in place of every secret.
    pub fn redacted(&self, text: &str) -> String {
        if text.is_empty() {
            return String::new();
        }
        // A long message is cut where it arrives, perhaps within a secret.
        let (uncut, is_cut) = text.strip_suffix('…').map_or((text, false), |it| (it, true));
        let mut matches: Vec<Match<'_>> = Vec::new();
        for view in decode::views(uncut) {
            let cut = self.find_cut(&view.bytes).filter(|_| is_cut && view.is_whole_text);
            let found = self.find_values(&view).into_iter().chain(find_prefixed(&view.bytes)).chain(cut);
            matches.extend(found.map(|(range, name)| (view.origin(range), name)));
        }
        let cuts = uncut.match_indices('…').map(|(at, mark)| at + mark.len());
        matches.extend(cuts.filter_map(|at| self.find_rest(uncut.as_bytes(), at)));
        matches.sort_by_key(|(range, _)| (range.start, std::cmp::Reverse(range.end)));
        let (mut clean, mut done) = (String::new(), 0);
        for (range, name) in matches {
            let start = (0..=range.start).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
            let end = (range.end..text.len()).find(|at| text.is_char_boundary(*at)).unwrap_or(text.len());
            if start >= done {
                clean.push_str(&text[done..start]);
                clean.push_str(&format!("[secret {name}]"));
            }
            done = done.max(end);
        }
        clean + &text[done..]
    }

    /// The whole values in a view, and their long fragments.
    fn find_values(&self, view: &View) -> Vec<Match<'_>> {
        let (text, mut found) = (&view.bytes[..], Vec::new());
        // Random words decode to random bytes, in which a very short value would be found by chance.
        let lengths = self.anchor_lengths.iter().filter(|it| view.is_whole_text || **it >= 4);
        for (at, anchor) in lengths.flat_map(|length| text.windows(*length).enumerate()) {
            for (index, offset) in self.anchors.get(anchor).into_iter().flatten() {
                let (name, value) = &self.values[*index];
                let before = text[..at]
                    .iter()
                    .rev()
                    .zip(value[..*offset].iter().rev())
                    .take_while(|(a, b)| a == b)
                    .count();
                let after = text[at..].iter().zip(&value[*offset..]).take_while(|(a, b)| a == b).count();
                if before + after >= value.len().min(MIN_FRAGMENT) {
                    found.push((at - before..at + after, name.as_str()));
                }
            }
        }
        found
    }

    /// The end of a value at a place where a text's beginning was cut off.
    fn find_rest(&self, text: &[u8], at: usize) -> Option<Match<'_>> {
        let rest = |value: &[u8]| {
            (2..value.len().min(MIN_FRAGMENT))
                .rev()
                .find(|it| text[at..].starts_with(&value[value.len() - it..]))
        };
        let (length, name) =
            self.values.iter().filter_map(|(name, value)| Some((rest(value)?, name))).max()?;
        Some((at..at + length, name.as_str()))
    }

    /// The beginning of a value at the end of a text.
    fn find_cut(&self, text: &[u8]) -> Option<Match<'_>> {
        let begun =
            |value: &[u8]| (1..value.len().min(MIN_FRAGMENT)).rev().find(|it| text.ends_with(&value[..*it]));
        let (length, name) =
            self.values.iter().filter_map(|(name, value)| Some((begun(value)?, name))).max()?;
        Some((text.len() - length..text.len(), name.as_str()))
    }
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
