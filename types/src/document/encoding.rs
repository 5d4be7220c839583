//! Decodes the bytes of a user's file into text: UTF-8, or UTF-16 with a byte-order mark, as Windows PowerShell writes it.

use std::borrow::Cow;

use encoding_rs::UTF_8;

use crate::problem::{Place, Problem};

/// The text of a file, without its byte-order mark.
///
/// # Errors
///
/// The bytes are in another encoding, or are not text. The problem has the place of the first wrong character.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, Problem> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    let refuse = |at: usize, what: &str| Problem {
        place: Some(place_after(&text[..at])),
        path: String::new(),
        what: what.to_owned(),
        remedy: "save the file as UTF-8".to_owned(),
    };
    if let Some(at) = text.find('\0').filter(|at| !text[..*at].contains(char::REPLACEMENT_CHARACTER)) {
        let what = "an invisible character (U+0000): the file is binary, UTF-32, or UTF-16 without a byte-order mark";
        return Err(refuse(at, what));
    }
    if is_malformed {
        let at = text.find(char::REPLACEMENT_CHARACTER).unwrap_or_default();
        return Err(refuse(
            at,
            "not valid UTF-8: the file is binary, or uses another encoding such as Windows-1252",
        ));
    }
    Ok(text)
}

/// The same for a format whose data is ASCII, such as an SSH key: a comment in another encoding gets replacement characters.
pub fn decode_text_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// The place of the character that follows `text`.
fn place_after(text: &str) -> Place {
    let last_line = text.rsplit('\n').next().unwrap_or_default();
    Place { line: text.matches('\n').count() + 1, column: last_line.chars().count() + 1 }
}
