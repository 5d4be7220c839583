//! Decodes the notations in which programs quote text, and remembers where each decoded byte came from.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

/// How many notations within each other are decoded.
const MAX_DEPTH: usize = 3;

/// A text, or a part of it, after some decoding.
#[derive(Default)]
pub(super) struct View {
    pub(super) bytes: Vec<u8>,
    /// The bytes of the original text that each byte was decoded from.
    origins: Vec<[u16; 2]>,
    /// Whether it covers the whole text, as opposed to one word of base 64 or hexadecimal digits.
    pub(super) is_whole_text: bool,
}

impl View {
    /// Where a range of this view, which is not empty, is in the original text.
    pub(super) fn origin(&self, range: Range<usize>) -> Range<usize> {
        self.origins[range.start][0].into()..self.origins[range.end - 1][1].into()
    }

    fn push(&mut self, byte: u8, from: &View, range: Range<usize>) {
        self.bytes.push(byte);
        self.origins.push([from.origins[range.start][0], from.origins[range.end - 1][1]]);
    }
}

/// Reads one escape at the beginning of the input: its length, and the bytes that it stands for.
type Escape = fn(&[u8]) -> Option<(usize, Vec<u8>)>;

/// Visits a text of less than 64 KiB, and every decoding of it that differs. Only a few are in memory at a time.
pub(super) fn each_view(text: &[u8], visit: &mut impl FnMut(&View)) {
    let origins = (0..text.len() as u16).map(|at| [at, at + 1]).collect();
    explore(&View { bytes: text.to_vec(), origins, is_whole_text: true }, 0, &mut BTreeMap::new(), visit);
}

/// `seen` has the digest of each view, with the least depth at which it was found.
fn explore(view: &View, depth: usize, seen: &mut BTreeMap<u64, usize>, visit: &mut impl FnMut(&View)) {
    let mut digest = DefaultHasher::new();
    (&view.bytes, view.origins.as_flattened()).hash(&mut digest);
    match seen.get(&digest.finish()) {
        Some(known) if *known <= depth => return,
        Some(_) => {}
        None => visit(view),
    }
    seen.insert(digest.finish(), depth);
    if depth == MAX_DEPTH {
        return;
    }
    // Each with a byte without which it finds nothing new.
    let escapes: [(u8, Escape); 6] = [
        (b'\\', backslash),
        (b'%', percent),
        (b'+', form),
        (b'&', entity),
        (b'\'', shell),
        (b'{', terraform),
    ];
    let present = escapes.into_iter().filter(|(sign, _)| view.bytes.contains(sign));
    let decoded = present
        .map(|(_, escape)| unescaped(view, escape))
        .chain(digits_decoded(view, 6, base64_digit))
        .chain(digits_decoded(view, 4, |byte| char::from(byte).to_digit(16)));
    decoded.for_each(|it| explore(&it, depth + 1, seen, visit));
}

fn unescaped(view: &View, escape: Escape) -> View {
    let (mut decoded, mut at) = (View { is_whole_text: view.is_whole_text, ..View::default() }, 0);
    while at < view.bytes.len() {
        match escape(&view.bytes[at..]) {
            Some((length, bytes)) => {
                bytes.into_iter().for_each(|byte| decoded.push(byte, view, at..at + length));
                at += length;
            }
            None => {
                decoded.push(view.bytes[at], view, at..at + 1);
                at += 1;
            }
        }
    }
    decoded
}

fn number(digits: &[u8], radix: u32) -> Option<u32> {
    u32::from_str_radix(std::str::from_utf8(digits).ok()?, radix).ok()
}

fn utf8(code: u32) -> Option<Vec<u8>> {
    char::from_u32(code).map(|it| it.to_string().into_bytes())
}

/// The escapes of JSON, Go, Python, Rust and shells.
fn backslash(input: &[u8]) -> Option<(usize, Vec<u8>)> {
    let hex = |range: Range<usize>| number(input.get(range)?, 16);
    match input {
        [b'\\', b'u', b'{', rest @ ..] => {
            let digits = rest.iter().take(7).position(|it| *it == b'}')?;
            Some((digits + 4, utf8(hex(3..3 + digits)?)?))
        }
        [b'\\', b'u', ..] => match (hex(2..6)?, hex(8..12)) {
            (high @ 0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) => {
                Some((12, utf8(0x10000 + ((high - 0xd800) << 10) + low - 0xdc00)?))
            }
            (code, _) => Some((6, utf8(code)?)),
        },
        [b'\\', b'U', ..] => Some((10, utf8(hex(2..10)?)?)),
        [b'\\', b'x', ..] => Some((4, vec![hex(2..4)? as u8])),
        [b'\\', b'0'..=b'3', b'0'..=b'7', b'0'..=b'7', ..] => Some((4, vec![number(&input[1..4], 8)? as u8])),
        [b'\\', b'n', ..] => Some((2, vec![b'\n'])),
        [b'\\', b'r', ..] => Some((2, vec![b'\r'])),
        [b'\\', b't', ..] => Some((2, vec![b'\t'])),
        [b'\\', other, ..] => Some((2, vec![*other])),
        _ => None,
    }
}

fn percent(input: &[u8]) -> Option<(usize, Vec<u8>)> {
    Some((3, vec![number(input.strip_prefix(b"%")?.get(..2)?, 16)? as u8]))
}

/// A query string, in which `+` is a space.
fn form(input: &[u8]) -> Option<(usize, Vec<u8>)> {
    if input.starts_with(b"+") { Some((1, vec![b' '])) } else { percent(input) }
}

/// The character references of XML and HTML.
fn entity(input: &[u8]) -> Option<(usize, Vec<u8>)> {
    let rest = input.strip_prefix(b"&")?;
    let name = &rest[..rest.iter().take(10).position(|it| *it == b';')?];
    let code = match name {
        b"amp" => '&'.into(),
        b"lt" => '<'.into(),
        b"gt" => '>'.into(),
        b"quot" => '"'.into(),
        b"apos" => '\''.into(),
        [b'#', b'x', digits @ ..] => number(digits, 16)?,
        [b'#', digits @ ..] => number(digits, 10)?,
        _ => return None,
    };
    Some((name.len() + 2, utf8(code)?))
}

/// A quote within single quotes, as shells, YAML and SQL write it.
fn shell(input: &[u8]) -> Option<(usize, Vec<u8>)> {
    let quote = [&br"'\''"[..], br#"'"'"'"#, b"''"].into_iter().find(|it| input.starts_with(it))?;
    Some((quote.len(), vec![b'\'']))
}

fn terraform(input: &[u8]) -> Option<(usize, Vec<u8>)> {
    (input.starts_with(b"$${") || input.starts_with(b"%%{")).then(|| (3, input[1..3].to_vec()))
}

fn base64_digit(byte: u8) -> Option<u32> {
    Some(u32::from(match byte {
        b'A'..=b'Z' => byte - b'A',
        b'a'..=b'z' => byte - b'a' + 26,
        b'0'..=b'9' => byte - b'0' + 52,
        b'+' | b'-' => 62,
        b'/' | b'_' => 63,
        _ => return None,
    }))
}

/// Decodes the words of a view whose digits have `bits` bits each. The encoded text may begin anywhere in a word, so each
/// alignment gets a view. A word continues on the next line, as MIME wraps it.
fn digits_decoded(view: &View, bits: usize, digit: fn(u8) -> Option<u32>) -> Vec<View> {
    const MIN_DIGITS: usize = 6;
    let is_break = |at: &usize| matches!(view.bytes[*at], b'\r' | b'\n');
    let places: Vec<usize> = (0..view.bytes.len()).filter(|at| !is_break(at)).collect();
    let words = || places.split(|at| digit(view.bytes[*at]).is_none()).filter(|it| it.len() >= MIN_DIGITS);
    let alignments = if bits == 6 { 4 } else { 2 };
    let decode = |skipped: usize| {
        let mut decoded = View::default();
        for word in words().map(|it| &it[skipped..]) {
            let (mut pending, mut count) = (0, 0);
            for (index, at) in word.iter().enumerate() {
                (pending, count) =
                    ((pending << bits | digit(view.bytes[*at]).unwrap_or(0)) & 0xffff, count + bits);
                if count >= 8 {
                    count -= 8;
                    decoded.push((pending >> count) as u8, view, word[index - 1]..at + 1);
                }
            }
            // Keeps a match from running into the next word.
            let last = word[word.len() - 1];
            decoded.push(0, view, last..last + 1);
        }
        decoded
    };
    (0..alignments).map(decode).filter(|it| !it.bytes.is_empty()).collect()
}
