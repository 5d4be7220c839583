//! Texts as the strings of a JSON document. The rest of the document stays byte for byte.

use std::convert::Infallible;

use serde_json::Value;

use super::piece::{Piece, Text, encode};
use crate::joining::{JOIN_TOKEN, MANAGERS};
use crate::reference;
use crate::secret;
use crate::secret::redaction::ENCODED_PREFIX;

/// What begins a placeholder, an action of a Go template, or an expression of Terraform. A string without these has no syntax.
const OPENERS: [&str; 9] =
    [secret::SCHEME, reference::START, JOIN_TOKEN, MANAGERS, ENCODED_PREFIX, "{{", r"\{\{", "${", "%{"];

/// Who wrote a JSON text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// A user, whose tools may escape any character.
    Author,
    /// A controller, in [`Form::Stored`].
    Controller,
}

/// How data is marked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// Not at all, for a reader that parses nothing.
    Plain,
    /// By [`encode`], for a plugin that may parse its properties as templates.
    Encoded,
    /// By `\u` escapes, for the spec of an owned group. Escapes do not change its configuration hash.
    Stored,
}

/// Passes each string to `map`, with whether it is a key. `map` returns the JSON that replaces it, if any.
pub fn map_strings<E>(
    json: &str,
    origin: Origin,
    mut map: impl FnMut(Text, bool) -> Result<Option<String>, E>,
) -> Result<String, E> {
    let (mut mapped, mut rest) = (String::with_capacity(json.len()), json);
    while let Some(start) = rest.find('"') {
        let Some((text, length)) = read_string(&rest[start..], origin) else { break };
        let after = &rest[start + length..];
        match map(text, after.trim_start().starts_with(':'))? {
            Some(new) => mapped.extend([&rest[..start], &new]),
            None => mapped.push_str(&rest[..start + length]),
        }
        rest = after;
    }
    Ok(mapped + rest)
}

/// The string at the start of `json`, and its length there. An optional escape is never part of a placeholder.
fn read_string(json: &str, origin: Origin) -> Option<(Text, usize)> {
    let (mut pieces, mut from, mut at, mut was_escaped) = (Vec::new(), 1, 1, false);
    loop {
        let (length, is_escaped) = match json.as_bytes().get(at..)? {
            [b'"', ..] => (0, !was_escaped),
            [b'\\', b'u', ..] => (6, true),
            [b'\\', next, ..] => (2, *next == b'/'),
            _ => (1, false),
        };
        if is_escaped != was_escaped && from < at {
            // Only half of a surrogate pair cannot be decoded.
            let run = serde_json::from_str(&format!("\"{}\"", json.get(from..at)?));
            let run = run.unwrap_or_else(|_| char::REPLACEMENT_CHARACTER.to_string());
            match (was_escaped, origin) {
                (false, _) => pieces.extend(Text::parse(&run).0),
                (true, Origin::Author) => pieces.push(Piece::Literal(run)),
                (true, Origin::Controller) => pieces.push(Piece::Data(run)),
            }
            from = at;
        }
        if length == 0 {
            return Some((Text(pieces), at + 1));
        }
        (at, was_escaped) = (at + length, is_escaped);
    }
}

/// A value all of whose strings are data.
pub fn data(value: &Value, form: Form) -> String {
    let Ok(json) = map_strings(&value.to_string(), Origin::Author, |text, _| {
        Ok::<_, Infallible>(Some(Text(vec![Piece::Data(text.to_string())]).to_json(form)))
    });
    json
}

impl Text {
    /// A JSON string. Words of data stay unmarked unless they are part of an opener, so that an author can compose a name such as
    /// `secret://key-{{ .ID }}`.
    pub fn to_json(&self, form: Form) -> String {
        let plain = self.to_string();
        let mut in_opener = vec![false; plain.len()];
        for (at, opener) in OPENERS.iter().flat_map(|it| plain.match_indices(it)) {
            in_opener[at..at + opener.len()].fill(true);
        }
        let (has_syntax, mut json, mut start) = (in_opener.contains(&true), String::from('"'), 0);
        for piece in &self.0 {
            let text = piece.to_string();
            let is_marked = |(at, c): (usize, char)| {
                let is_word = !c.is_ascii() || c.is_ascii_alphanumeric() || "._-".contains(c);
                in_opener[start + at] || has_syntax && !is_word
            };
            match (piece, form) {
                (Piece::SecretValue(_), Form::Encoded) => json += &encode(&text),
                (Piece::Data(_), Form::Encoded) if text.char_indices().any(is_marked) => {
                    json += &encode(&text)
                }
                (Piece::Data(_) | Piece::SecretValue(_), Form::Stored) if has_syntax => {
                    for (at, c) in text.char_indices() {
                        match is_marked((at, c)) {
                            true => json += &format!("\\u{:04x}", u32::from(c)),
                            false => json.push(c),
                        }
                    }
                }
                _ => {
                    let quoted = Value::from(text.as_str()).to_string();
                    json += &quoted[1..quoted.len() - 1];
                }
            }
            start += text.len();
        }
        json + "\""
    }
}
