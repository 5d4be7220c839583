//! One parsed string.

use std::fmt;

use data_encoding::BASE64URL_NOPAD;
use serde_json::Value;

use crate::joining::{JOIN_TOKEN, MANAGERS};
use crate::reference::{self, Reference};
use crate::secret::redaction::ENCODED_PREFIX;
use crate::secret::{self, SecretName};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Placeholder {
    Secret(SecretName),
    Resource(Reference),
    JoinToken,
    Managers,
}

impl fmt::Display for Placeholder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Secret(name) => write!(f, "{}{name}", secret::SCHEME),
            Self::Resource(it) => write!(f, "{}{it}{}", reference::START, reference::END),
            Self::JoinToken => f.write_str(JOIN_TOKEN),
            Self::Managers => f.write_str(MANAGERS),
        }
    }
}

/// It has no `Debug`, because it may hold a secret.
#[derive(Clone)]
pub enum Piece {
    /// The author's text, which a plugin may parse as a template.
    Literal(String),
    Placeholder(Placeholder),
    Data(String),
    SecretValue(String),
}

impl fmt::Display for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Literal(text) | Self::Data(text) | Self::SecretValue(text) => f.write_str(text),
            Self::Placeholder(it) => it.fmt(f),
        }
    }
}

#[derive(Clone, Default)]
pub struct Text(pub Vec<Piece>);

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|it| it.fmt(f))
    }
}

/// A value in a form that means nothing in any template language. See `spi::secrets`.
pub fn encode(value: &str) -> String {
    format!("{ENCODED_PREFIX}{};", BASE64URL_NOPAD.encode(value.as_bytes()))
}

impl Text {
    /// Parses text that the author of a spec wrote.
    pub fn parse(text: &str) -> Self {
        let words = |word, it: Placeholder| {
            text.match_indices(word).map(move |(at, word)| (at..at + word.len(), it.clone()))
        };
        let mut found = Vec::from_iter(words(JOIN_TOKEN, Placeholder::JoinToken));
        found.extend(words(MANAGERS, Placeholder::Managers));
        found.extend(secret::references(text).map(|(from, to, name)| (from..to, Placeholder::Secret(name))));
        found.extend(
            reference::scan(text).filter_map(|(range, it)| Some((range, Placeholder::Resource(it?)))),
        );
        found.sort_by_key(|(range, _)| range.start);
        let literal = |text: &str| (!text.is_empty()).then(|| Piece::Literal(text.to_owned()));
        let (mut pieces, mut done) = (Vec::new(), 0);
        for (range, placeholder) in found {
            if range.start >= done {
                pieces.extend(literal(&text[done..range.start]));
                pieces.push(Piece::Placeholder(placeholder));
                done = range.end;
            }
        }
        pieces.extend(literal(&text[done..]));
        Self(pieces)
    }

    /// The inverse of [`Text::encoded`].
    pub fn parse_encoded(text: &str) -> Self {
        let mut parts = text.split(ENCODED_PREFIX);
        let Self(mut pieces) = Self::parse(parts.next().unwrap_or_default());
        for part in parts {
            let decoded = part.split_once(';').and_then(|(encoded, rest)| {
                Some((
                    Piece::Data(String::from_utf8(BASE64URL_NOPAD.decode(encoded.as_bytes()).ok()?).ok()?),
                    rest,
                ))
            });
            let (piece, rest) = decoded.unwrap_or((Piece::Literal(ENCODED_PREFIX.to_owned()), part));
            pieces.push(piece);
            pieces.extend(Self::parse(rest).0);
        }
        Self(pieces)
    }

    /// The text with all its data [encoded](encode).
    pub fn encoded(&self) -> String {
        let piece = |it: &Piece| match it {
            Piece::Data(value) | Piece::SecretValue(value) => encode(value),
            other => other.to_string(),
        };
        self.0.iter().map(piece).collect()
    }

    pub fn resolved<E>(
        mut self,
        mut value: impl FnMut(&Placeholder) -> Result<Option<Value>, E>,
    ) -> Result<Self, E> {
        for piece in &mut self.0 {
            let Piece::Placeholder(placeholder) = piece else { continue };
            *piece = match (value(placeholder)?, placeholder) {
                (None, _) => continue,
                (Some(Value::String(text)), Placeholder::Secret(_)) => Piece::SecretValue(text),
                (Some(Value::String(text)), _) => Piece::Data(text),
                (Some(other), _) => Piece::Data(other.to_string()),
            };
        }
        Ok(self)
    }
}
