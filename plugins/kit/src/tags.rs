//! Tags as providers store them: filters, namespaces, and a reversible escape for narrow alphabets.

use spi::{NotMade, Setup};
use types::tags::Tags;

/// Whether `tags` has every tag of `wanted`, with exactly its value.
pub fn has_all(tags: &Tags, wanted: &Tags) -> bool {
    wanted.iter().all(|(key, value)| tags.get(key) == Some(value))
}

/// The option `namespace`: tags that every instance gets, and without which an instance is not listed.
pub fn namespace(setup: &Setup) -> Result<Tags, NotMade> {
    let pairs =
        setup.options.get("namespace").into_iter().flat_map(|it| it.split(',')).filter(|it| !it.is_empty());
    let read = |pair: &str| match pair.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(NotMade::Options(format!(
            "namespace: `{pair}` is not a tag; write KEY=VALUE, separated by commas"
        ))),
    };
    pairs.map(read).collect()
}

/// Stores any text in a provider's alphabet. Other bytes become the escape character and two hexadecimal digits.
#[derive(Debug, Clone, Copy)]
pub struct Codec {
    /// The characters that the provider accepts. They must include the digits, `a` to `f`, and `escape`.
    pub allows: fn(char) -> bool,
    /// An ASCII character that is rare in tags.
    pub escape: char,
    /// The provider's limit, in characters.
    pub max_length: usize,
}

/// A text that does not fit. It is never cut, because two texts could become the same.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has {length} characters after escaping, and the limit is {max_length}")]
pub struct TooLong {
    length: usize,
    max_length: usize,
}

impl Codec {
    /// The text as the provider gets it.
    pub fn encode(&self, text: &str) -> Result<String, TooLong> {
        let mut encoded = String::with_capacity(text.len());
        for (at, c) in text.char_indices() {
            if (self.allows)(c) && self.escaped_byte(&text.as_bytes()[at..]).is_none() {
                encoded.push(c);
            } else {
                encoded.extend(c.to_string().bytes().map(|byte| format!("{}{byte:02x}", self.escape)));
            }
        }
        let (length, max_length) = (encoded.chars().count(), self.max_length);
        if length > max_length { Err(TooLong { length, max_length }) } else { Ok(encoded) }
    }

    /// The original of an encoded text. A text that something else wrote is returned as it is, unless it is a valid encoding.
    pub fn decode(&self, encoded: &str) -> String {
        let (mut bytes, mut rest) = (Vec::with_capacity(encoded.len()), encoded.as_bytes());
        while let Some(first) = rest.first() {
            let (byte, length) = self.escaped_byte(rest).map_or((*first, 1), |byte| (byte, 3));
            bytes.push(byte);
            rest = &rest[length..];
        }
        let decoded = String::from_utf8(bytes).ok();
        decoded
            .filter(|it| self.encode(it).is_ok_and(|again| again == encoded))
            .unwrap_or_else(|| encoded.to_owned())
    }

    fn escaped_byte(&self, bytes: &[u8]) -> Option<u8> {
        let digits = bytes.strip_prefix(&[self.escape as u8])?.get(..2)?;
        data_encoding::HEXLOWER.decode(digits).ok()?.first().copied()
    }
}

#[cfg(test)]
mod tests {
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const NARROW: Codec =
        Codec { allows: |c| matches!(c, 'a'..='z' | '0'..='9' | '_' | '-'), escape: '_', max_length: 200 };

    #[test]
    fn any_text_fits_the_alphabet_and_comes_back() {
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        let letters: Vec<char> = "__55ff2aZ./ ü😀\0".chars().collect();
        for _ in 0..5000 {
            let text: String =
                (0..random.random_range(0..12)).filter_map(|_| letters.choose(&mut random)).collect();
            let encoded = NARROW.encode(&text).expect("it is short");
            assert!(encoded.chars().all(NARROW.allows), "{encoded}");
            assert_eq!(NARROW.decode(&encoded), text);
        }
    }

    #[test]
    fn a_long_text_is_refused_and_a_foreign_one_is_left_alone() {
        assert_eq!(NARROW.encode(&"/".repeat(67)), Err(TooLong { length: 201, max_length: 200 }));
        for foreign in ["logical_id", "disk_61", "x_ff"] {
            assert_eq!(NARROW.decode(foreign), foreign);
        }
    }
}
