//! Decodes the bytes of a file into text.

use std::borrow::Cow;

use crate::problem::{Place, Problem};

/// Decodes UTF-8, or UTF-16 that starts with a byte-order mark, as Windows PowerShell writes it. The byte-order mark is
/// removed.
///
/// # Errors
///
/// The bytes are in another encoding, or are not text. The problem names the encoding if it can be recognized.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, Problem> {
    match bytes {
        // The mark of UTF-32LE starts with that of UTF-16LE, so it is tested first.
        [0xff, 0xfe, 0, 0, ..]
        | [0, 0, 0xfe, 0xff, ..]
        | [1..=0xff, 0, 0, 0, ..]
        | [0, 0, 0, 1..=0xff, ..] => {
            Err(problem(None, "the file is encoded as UTF-32, which is not supported"))
        }
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes).map(Cow::Owned),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes).map(Cow::Owned),
        // JSON and YAML start with an ASCII character, which has one zero byte in UTF-16.
        [1..=0xff, 0, ..] | [0, 1..=0xff, ..] => Err(problem(
            None,
            "the file appears to be UTF-16 without a byte-order mark, which is not supported",
        )),
        _ => utf8(bytes).map(Cow::Borrowed),
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, Problem> {
    fn without_mark(text: &str) -> &str {
        text.strip_prefix('\u{feff}').unwrap_or(text)
    }
    std::str::from_utf8(bytes).map(without_mark).map_err(|error| {
        let valid = std::str::from_utf8(&bytes[..error.valid_up_to()]).unwrap_or_default();
        let what = format!(
            "not valid UTF-8 at byte {}: the file is binary, or uses another encoding such as Windows-1252",
            valid.len() + 1
        );
        problem(Some(place_after(without_mark(valid))), what)
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Problem> {
    let (pairs, rest) = bytes.as_chunks();
    let mut text = String::with_capacity(pairs.len());
    let damaged =
        |text: &str, why: &str| problem(Some(place_after(text)), format!("not valid UTF-16: {why}"));
    for decoded in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(decoded.map_err(|_| damaged(&text, "a surrogate pair is incomplete"))?);
    }
    if rest.is_empty() { Ok(text) } else { Err(damaged(&text, "the file ends in the middle of a character")) }
}

/// The place of the character that follows `text`.
fn place_after(text: &str) -> Place {
    let last_line = text.rsplit('\n').next().unwrap_or_default();
    Place { line: text.matches('\n').count() + 1, column: last_line.chars().count() + 1 }
}

fn problem(place: Option<Place>, what: impl Into<String>) -> Problem {
    Problem { place, path: String::new(), what: what.into(), remedy: "save the file as UTF-8".to_owned() }
}
