//! Text: the functions of Sprig 2.10.

use std::collections::BTreeSet;

use data_encoding::{BASE32, BASE64};
use sha2::{Digest, Sha256};

use super::builtin::{ANY, Answer, Arguments, Builtin, function};
use crate::error::Failure;
use crate::format::{plain, quoted, shell_quote};
use crate::run::Run;
use crate::value::Value;
use crate::weight::measure;

pub(super) const ALL: &[Builtin] = &[
    function(&["trim"], (1, 1), |_, a| Ok(a.text(0)?.trim().into())),
    function(&["upper"], (1, 1), |_, a| Ok(a.text(0)?.to_uppercase().into())),
    function(&["lower"], (1, 1), |_, a| Ok(a.text(0)?.to_lowercase().into())),
    function(&["title"], (1, 1), |_, a| Ok(title(a.text(0)?).into())),
    function(&["untitle"], (1, 1), |_, a| {
        let mut chars = a.text(0)?.chars();
        let first: String = chars.next().into_iter().flat_map(char::to_lowercase).collect();
        Ok((first + chars.as_str()).into())
    }),
    function(&["swapcase"], (1, 1), |_, a| Ok(swapcase(a.text(0)?).into())),
    function(&["nospace"], (1, 1), |_, a| Ok(a.text(0)?.replace(char::is_whitespace, "").into())),
    function(&["initials"], (1, 1), |_, a| {
        Ok(a.text(0)?.split_whitespace().filter_map(|word| word.chars().next()).collect::<String>().into())
    }),
    function(&["trimAll", "trimall"], (2, 2), |_, a| {
        let mut set = BTreeSet::new();
        set.extend(a.text(0)?.chars());
        Ok(a.text(1)?.trim_matches(|c| set.contains(&c)).into())
    }),
    function(&["trimPrefix"], (2, 2), |_, a| {
        let text = a.text(1)?;
        Ok(text.strip_prefix(a.text(0)?).unwrap_or(text).into())
    }),
    function(&["trimSuffix"], (2, 2), |_, a| {
        let text = a.text(1)?;
        Ok(text.strip_suffix(a.text(0)?).unwrap_or(text).into())
    }),
    function(&["contains"], (2, 2), |_, a| Ok(a.text(1)?.contains(a.text(0)?).into())),
    function(&["hasPrefix"], (2, 2), |_, a| Ok(a.text(1)?.starts_with(a.text(0)?).into())),
    function(&["hasSuffix"], (2, 2), |_, a| Ok(a.text(1)?.ends_with(a.text(0)?).into())),
    function(&["replace"], (3, 3), |run, a| {
        let (old, new, text) = (a.text(0)?, a.text(1)?, a.text(2)?);
        run.produce(text.matches(old).count().saturating_mul(new.len()))?;
        Ok(text.replace(old, new).into())
    }),
    function(&["repeat"], (2, 2), |run, a| {
        let count = usize::try_from(a.whole(0)?).map_err(|_| "the count must not be negative")?;
        run.produce(count.saturating_mul(a.text(1)?.len()))?;
        Ok(a.text(1)?.repeat(count).into())
    }),
    function(&["substr"], (3, 3), |_, a| {
        let (from, to, text) = (a.whole(0)?, a.whole(1)?, a.text(2)?);
        let end = usize::try_from(to).unwrap_or(text.len()).min(text.len());
        let from = usize::try_from(from).unwrap_or(0);
        match from <= end {
            true => Ok(text[boundary(text, from)..boundary(text, end)].into()),
            false => Err(format!("the start index {from} is greater than the end index {end}").into()),
        }
    }),
    function(&["trunc"], (2, 2), |_, a| {
        let text = a.text(1)?;
        let length = usize::try_from(a.whole(0)?).unwrap_or(usize::MAX);
        Ok(text[..boundary(text, length)].into())
    }),
    function(&["abbrev"], (2, 2), |_, a| Ok(abbreviated(a.text(1)?, 0, a.whole(0)?).into())),
    function(&["abbrevboth"], (3, 3), |_, a| Ok(abbreviated(a.text(2)?, a.whole(0)?, a.whole(1)?).into())),
    function(&["wrap"], (2, 2), |run, a| wrap(run, a.whole(0)?, "\n", false, a.text(1)?)),
    function(&["wrapWith"], (3, 3), |run, a| {
        let with = if a.text(1)?.is_empty() { "\n" } else { a.text(1)? };
        wrap(run, a.whole(0)?, with, true, a.text(2)?)
    }),
    function(&["indent"], (2, 2), |run, a| {
        let spaces = usize::try_from(a.whole(0)?).map_err(|_| "the indentation must not be negative")?;
        run.produce(spaces.saturating_mul(a.text(1)?.matches('\n').count() + 1))?;
        let pad = " ".repeat(spaces);
        Ok(format!("{pad}{}", a.text(1)?.replace('\n', &format!("\n{pad}"))).into())
    }),
    function(&["plural"], (3, 3), |_, a| Ok(a.text(usize::from(a.whole(2)? != 1))?.into())),
    function(&["quote"], (0, ANY), |run, a| {
        // A control character becomes four.
        run.handle(4 * measure(a.all())?.weight)?;
        each(a, |value| Ok(quoted(&plain(value)?, '"', false)))
    }),
    function(&["squote"], (0, ANY), |_, a| each(a, |value| Ok(format!("'{}'", plain(value)?)))),
    function(&["shellquote"], (1, ANY), |_, a| each(a, shell_words)),
    function(&["cat"], (0, ANY), |_, a| each(a, plain)),
    function(&["toString"], (1, 1), |_, a| Ok(plain(a.value(0))?.into())),
    function(&["split"], (2, 2), |run, a| {
        run.handle(a.text(1)?.len().saturating_mul(size_of::<Value>()))?;
        let parts = parts(a.text(0)?, a.text(1)?);
        Ok(Value::map(parts.enumerate().map(|(index, part)| (format!("_{index}"), part))))
    }),
    function(&["splitList"], (2, 2), |run, a| {
        run.handle(a.text(1)?.len().saturating_mul(size_of::<Value>()))?;
        Ok(Value::list(parts(a.text(0)?, a.text(1)?)))
    }),
    function(&["sha256sum"], (1, 1), |_, a| {
        Ok(data_encoding::HEXLOWER.encode(&Sha256::digest(a.text(0)?)).into())
    }),
    function(&["b64enc"], (1, 1), |_, a| Ok(BASE64.encode(a.text(0)?.as_bytes()).into())),
    function(&["b32enc"], (1, 1), |_, a| Ok(BASE32.encode(a.text(0)?.as_bytes()).into())),
    function(&["b64dec"], (1, 1), |_, a| decoded(BASE64.decode(&without_line_ends(a.text(0)?)), "64")),
    function(&["b32dec"], (1, 1), |_, a| decoded(BASE32.decode(&without_line_ends(a.text(0)?)), "32")),
    function(&["randAlphaNum"], (1, 1), |run, a| random(run, a, |c| c.is_ascii_alphanumeric())),
    function(&["randAlpha"], (1, 1), |run, a| random(run, a, |c| c.is_ascii_alphabetic())),
    function(&["randNumeric"], (1, 1), |run, a| random(run, a, |c| c.is_ascii_digit())),
    function(&["randAscii"], (1, 1), |run, a| random(run, a, |c| c.is_ascii_graphic() || *c == b' ')),
    function(&["uuidv4"], (0, 0), |run, _| {
        let mut bytes = [0; 16];
        run.host.random(&mut bytes);
        bytes[6] = bytes[6] & 0x0f | 0x40;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        let hex = data_encoding::HEXLOWER.encode(&bytes);
        Ok([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-").into())
    }),
];

/// The last place at or before this one where no character is cut. Go would cut it.
fn boundary(text: &str, at: usize) -> usize {
    (0..=at.min(text.len())).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0)
}

fn each(a: &Arguments<'_>, show: impl Fn(&Value) -> Result<String, Failure>) -> Answer {
    let shown: Result<Vec<String>, Failure> = a.all().iter().map(show).collect();
    Ok(shown?.join(" ").into())
}

/// A value as one word of a POSIX shell, or a list as one word for each item.
fn shell_words(value: &Value) -> Result<String, Failure> {
    match value {
        Value::List(list) => Ok(list.iter().map(shell_words).collect::<Result<Vec<_>, _>>()?.join(" ")),
        Value::Nil => {
            Err(Failure::new("the value is missing", "set it, or add `| default VALUE` before `shellquote`"))
        }
        Value::String(text) if text.contains('\0') => {
            Err("a shell word cannot contain a NUL character".into())
        }
        value => Ok(shell_quote(&plain(value)?)),
    }
}

/// An empty separator parts the characters.
fn parts<'a>(separator: &'a str, text: &'a str) -> Box<dyn Iterator<Item = Value> + 'a> {
    match separator.is_empty() {
        true => Box::new(text.chars().map(|c| c.to_string().into())),
        false => Box::new(text.split(separator).map(Value::from)),
    }
}

fn title(text: &str) -> String {
    let mut begins = true;
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match begins {
            true => out.extend(c.to_uppercase()),
            false => out.push(c),
        }
        begins = if c.is_ascii() { !c.is_ascii_alphanumeric() && c != '_' } else { c.is_whitespace() };
    }
    out
}

fn swapcase(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c.is_uppercase() {
            true => out.extend(c.to_lowercase()),
            false => out.extend(c.to_uppercase()),
        }
    }
    out
}

/// At most `width` bytes of the text, with `...` where something is missing; `left` bytes may go at the front.
fn abbreviated(text: &str, left: i64, width: i64) -> String {
    if width < 4 || left > 0 && width < 7 {
        return text.to_owned();
    }
    let width = usize::try_from(width).unwrap_or(usize::MAX);
    let length = text.len();
    if length <= width {
        return text.to_owned();
    }
    let room = width - 3;
    let left = usize::try_from(left).unwrap_or(0).min(length);
    let left = if length - left < room { length - room } else { left };
    if left <= 4 {
        return format!("{}...", &text[..boundary(text, room)]);
    }
    let rest = &text[boundary(text, left)..];
    match left + room < length {
        true => format!("...{}", abbreviated(rest, 0, i64::try_from(room).unwrap_or(i64::MAX))),
        false => format!("...{}", &text[boundary(text, length - room)..]),
    }
}

/// Breaks a text at its blanks, so that its lines have at most so many bytes; and within words, if so wished.
fn wrap(run: &mut Run<'_>, width: i64, with: &str, cuts_words: bool, text: &str) -> Answer {
    let width = usize::try_from(width).unwrap_or(1).max(1);
    run.produce((text.len() / width + 1).saturating_mul(with.len()))?;
    let mut out = String::new();
    let mut rest = text;
    while rest.len() > width {
        if let Some(after) = rest.strip_prefix(' ') {
            rest = after;
            continue;
        }
        let end = boundary(rest, width + 1);
        let cut = boundary(rest, width);
        let (line, after) = match rest[..end].rfind(' ') {
            Some(blank) => (&rest[..blank], &rest[blank + 1..]),
            None if cuts_words => rest.split_at(cut.max(rest.chars().next().map_or(1, char::len_utf8))),
            None => match rest[cut..].find(' ') {
                Some(blank) => (&rest[..cut + blank], &rest[cut + blank + 1..]),
                None => break,
            },
        };
        out.push_str(line);
        out.push_str(with);
        rest = after;
    }
    Ok((out + rest).into())
}

fn without_line_ends(text: &str) -> Vec<u8> {
    text.bytes().filter(|byte| !matches!(byte, b'\n' | b'\r')).collect()
}

fn decoded(bytes: Result<Vec<u8>, data_encoding::DecodeError>, base: &str) -> Answer {
    let bytes = bytes.map_err(|error| format!("invalid base{base}: {error}"))?;
    String::from_utf8(bytes).map(Value::from).map_err(|_| "the decoded data is not valid UTF-8".into())
}

/// So many characters of a set, each as likely as the other.
fn random(run: &mut Run<'_>, a: &Arguments<'_>, is_in: fn(&u8) -> bool) -> Answer {
    let count = usize::try_from(a.whole(0)?).unwrap_or(0);
    run.produce(count)?;
    let set: Vec<u8> = (0..128).filter(is_in).collect();
    // Bytes beyond the last whole set would make its first characters likelier.
    let fair = 256 / set.len() * set.len();
    let mut out = String::with_capacity(count);
    let mut bytes = [0; 64];
    while out.len() < count {
        run.host.random(&mut bytes);
        let chosen = bytes.iter().map(|byte| usize::from(*byte)).filter(|byte| *byte < fair);
        out.extend(chosen.take(count - out.len()).map(|byte| char::from(set[byte % set.len()])));
    }
    Ok(out.into())
}
