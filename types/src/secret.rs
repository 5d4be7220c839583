//! References to secrets: `secret://NAME` in the properties of a plugin refers to a value that is stored
//! apart from the spec. The fingerprint of a template covers the reference, never the value.

pub mod redaction;
mod value;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use self::redaction::Redactor;
use crate::part::Opaque;

pub use value::Secret;

/// The prefix of a reference.
pub const SCHEME: &str = "secret://";

/// The longest name of a secret, in characters.
pub const LONGEST_NAME: usize = 64;

/// The largest value of a secret, in bytes.
pub const LARGEST: usize = 64 << 10;

/// The name of a secret: at most 64 letters, digits and any of `-` `_` `.`; a letter or a digit at both ends.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SecretName(Arc<str>);

impl SecretName {
    /// Validates a name.
    pub fn check(text: &str) -> Result<Self, String> {
        if text.len() <= LONGEST_NAME && named(text) == text.len() && !text.is_empty() {
            return Ok(Self(Arc::from(text)));
        }
        Err(format!(
            "`{text}` is not a valid name for a secret: use at most {LONGEST_NAME} letters, digits and any of \
             - _ . with a letter or a digit at both ends"
        ))
    }

    /// A name that was validated before.
    pub fn new(text: impl AsRef<str>) -> Self {
        Self(Arc::from(text.as_ref()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for SecretName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// The length of the name at the beginning of a text, without a trailing full stop.
fn named(text: &str) -> usize {
    let fits = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let end = text.find(|c| !fits(c)).unwrap_or(text.len());
    let name = text[..end].trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
    if name.starts_with(|c: char| c.is_ascii_alphanumeric()) { name.len() } else { 0 }
}

/// The references in a text: begin, end and name.
pub(crate) fn references(text: &str) -> impl Iterator<Item = (usize, usize, SecretName)> {
    text.match_indices(SCHEME).filter_map(|(at, _)| {
        let from = at + SCHEME.len();
        let to = from + named(&text[from..]);
        (to > from).then(|| (at, to, SecretName::new(&text[from..to])))
    })
}

/// The secrets that these properties reference.
pub fn named_in(properties: &Opaque) -> BTreeSet<SecretName> {
    references(properties.as_json()).map(|(_, _, name)| name).collect()
}

/// A text as it is written within a JSON string (RFC 8259 §7).
pub fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '"' => escaped.push_str("\\\""),
            '\\' => escaped.push_str("\\\\"),
            c if c < ' ' => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => escaped.push(c),
        }
    }
    escaped
}

/// A text with these secrets redacted. For many texts, build a [`Redactor`] once.
pub fn redacted(text: &str, held: &[(SecretName, Secret)]) -> String {
    Redactor::of(held.iter().map(|(name, secret)| (name, secret))).redacted(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_is_found_anywhere_in_a_string() {
        let json = r#"{"env":["PW=secret://db","see secret://a.b-c.","secret://x/y"],"url":"secret://"}"#;
        let names = Vec::from_iter(named_in(&Opaque::from_json(json)));
        assert_eq!(names, ["a.b-c", "db", "x"].map(SecretName::new));
    }

    #[test]
    fn a_secret_is_found_in_what_a_plugin_says() {
        let held = [(SecretName::new("db"), Secret::new(&b"a\"b"[..]))];
        assert_eq!(redacted(r#"no: {"pw":"a\"b"}, a"b"#, &held), r#"no: {"pw":"[secret db]"}, [secret db]"#);
        // A key of several lines, as JSON, as Rust and as it is; and one secret that is part of another.
        let key = "-----BEGIN KEY-----\nMIIEvQIBADANBg\t9w0BAQ\nshort\n-----END KEY-----";
        let held = [("k", key), ("part", "pass"), ("whole", "password123")]
            .map(|(name, value)| (SecretName::new(name), Secret::new(value.as_bytes())));
        let json = serde_json::to_string(key).expect("a text");
        for told in [key.to_owned(), json, format!("{key:?}"), "...MIIEvQIBADANBg\t9w0BAQ...".to_owned()] {
            let clean = redacted(&format!("invalid: {told}, password123"), &held);
            assert!(!clean.contains("MIIE") && !clean.contains("word123"), "{clean}");
        }
    }

    #[test]
    fn a_secret_that_was_cut_is_found_too() {
        let held = [(SecretName::new("db"), Secret::new(&b"a\"bcdefgh"[..]))];
        for (told, clean) in [
            ("refused: it is a\"bcd…", "refused: it [hidden]…"),
            (r#"refused: it is a\"bcdefg…"#, "refused: it is [hidden]…"),
            ("no: a\"bcd", "no: a\"bcd"),
        ] {
            assert_eq!(redacted(told, &held), clean);
        }
    }

    #[test]
    fn a_name_can_be_told_apart_from_what_stands_around_it() {
        for good in ["a", "db", "reg.example-1_x", "9", &"a".repeat(64)] {
            assert_eq!(SecretName::check(good).expect("it is a name").as_str(), good);
        }
        for bad in ["", "-a", "a-", "a/b", "a b", ".", "ä", &"a".repeat(65)] {
            assert!(SecretName::check(bad).is_err(), "{bad}");
        }
    }
}
