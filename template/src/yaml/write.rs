//! YAML in blocks, as yaml.v2 of Go writes it; only that long lines are never folded, and keys of
//! several lines are quoted.

use crate::error::Failure;
use crate::format::{float, json_float, plain};
use crate::run::check_length;
use crate::value::Value;
use crate::weight::weigh;

pub(crate) fn write(value: &Value) -> Result<String, Failure> {
    weigh(value)?;
    check_length(indentation(value, 0))?;
    let mut out = String::new();
    match value {
        Value::List(list) if !list.is_empty() => block(value, 0, &mut out)?,
        Value::Map(map) if !map.is_empty() => block(value, 0, &mut out)?,
        value => {
            single(value, 0, &mut out)?;
            out.push('\n');
        }
    }
    Ok(out)
}

/// How many bytes the indentation of a value takes at most.
fn indentation(value: &Value, level: usize) -> usize {
    let within = match value {
        Value::String(text) => 2 * level * text.matches('\n').count(),
        Value::List(list) => list.iter().map(|it| indentation(it, level + 1)).sum(),
        Value::Map(map) => map.entries().values().map(|it| indentation(it, level + 1)).sum(),
        _ => 0,
    };
    2 * level + within
}

/// The lines of a list or a map that is not empty. The first line stands where the text is.
fn block(value: &Value, level: usize, out: &mut String) -> Result<(), Failure> {
    let mut is_first = true;
    let mut line = |out: &mut String| {
        if !std::mem::take(&mut is_first) {
            out.push_str(&"  ".repeat(level));
        }
    };
    match value {
        Value::List(list) => {
            for item in list.iter() {
                line(out);
                out.push_str("- ");
                match is_block(item) {
                    true => block(item, level + 1, out)?,
                    false => {
                        single(item, level + 1, out)?;
                        out.push('\n');
                    }
                }
            }
        }
        Value::Map(map) => {
            for (name, item) in &map.entries() {
                line(out);
                text(name, level + 1, out, true);
                out.push(':');
                match item {
                    // A list stands as far left as the name that holds it.
                    Value::List(list) if !list.is_empty() => {
                        out.push('\n');
                        out.push_str(&"  ".repeat(level));
                        block(item, level, out)?;
                    }
                    item if is_block(item) => {
                        out.push('\n');
                        out.push_str(&"  ".repeat(level + 1));
                        block(item, level + 1, out)?;
                    }
                    item => {
                        out.push(' ');
                        single(item, level + 1, out)?;
                        out.push('\n');
                    }
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn is_block(value: &Value) -> bool {
    match value {
        Value::List(list) => !list.is_empty(),
        Value::Map(map) => !map.is_empty(),
        _ => false,
    }
}

fn single(value: &Value, level: usize, out: &mut String) -> Result<(), Failure> {
    match value {
        Value::Nil => out.push_str("null"),
        Value::List(_) => out.push_str("[]"),
        Value::Map(_) => out.push_str("{}"),
        Value::Float(number) => {
            let shown = json_float(*number).ok_or_else(|| format!("{number} cannot be encoded as YAML"))?;
            // Whole numbers beyond 64 bits are written like fractions.
            let is_whole = shown.parse::<i64>().is_ok() || shown.parse::<u64>().is_ok();
            out.push_str(&if is_whole { shown } else { float(*number, 'g', None) });
        }
        Value::String(it) => text(it, level, out, false),
        Value::Time(it) => text(&it.by("2006-01-02T15:04:05.999999999Z07:00"), level, out, false),
        other => out.push_str(&plain(other)?),
    }
    Ok(())
}

fn text(text: &str, level: usize, out: &mut String, is_key: bool) {
    let is_plain_word =
        matches!(super::scalar::plain(text), Ok(Value::String(_))) && !is_base_60(text) && !is_date(text);
    let is_odd = text.chars().any(|c| c != '\n' && is_escaped(c));
    let has_blank_at_line_end = text.lines().any(|line| line.ends_with(' ')) || text.ends_with(' ');
    let has_lines = text.contains('\n');
    if is_odd || !has_lines && !is_plain_word || has_lines && (is_key || has_blank_at_line_end) {
        out.push_str(&double_quoted(text));
    } else if has_lines {
        literal(text, level, out);
    } else if may_stand_alone(text) {
        out.push_str(text);
    } else {
        out.push('\'');
        out.push_str(&text.replace('\'', "''"));
        out.push('\'');
    }
}

/// Such as `1:30`, which old readers take for minutes and seconds.
fn is_base_60(text: &str) -> bool {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    digits.starts_with(|c: char| c.is_ascii_digit())
        && digits.contains(':')
        && digits.split(':').skip(1).all(|part| !part.is_empty() && part.len() <= 5)
        && digits.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b':' | b'.' | b'_'))
}

/// Such as `2001-1-31`, with or without a time.
fn is_date(text: &str) -> bool {
    let parts: Vec<&str> = text.splitn(3, '-').collect();
    let &[year, month, rest] = parts.as_slice() else { return false };
    let end = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
    let lengths = (year.len(), month.len(), end);
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    matches!(lengths, (4, 1..=2, 1..=2))
        && is_digits(year)
        && is_digits(month)
        && (end == rest.len() || rest[end..].starts_with(['T', 't', ' ']))
}

/// Whether nothing in a text would be taken for a sign of YAML.
fn may_stand_alone(text: &str) -> bool {
    let begins_badly = text.starts_with(|c| "#,[]{}&*!|>'\"%@`".contains(c))
        || text.starts_with("---")
        || text.starts_with("...")
        || text.starts_with(['-', '?', ':']) && text[1..].chars().next().is_none_or(char::is_whitespace);
    let blank_at_end = text.starts_with(' ') || text.ends_with(' ');
    !begins_badly && !blank_at_end && !text.contains(": ") && !text.ends_with(':') && !text.contains(" #")
}

/// Line by line. The sign after `|` says what becomes of the line ends at the end.
fn literal(text: &str, level: usize, out: &mut String) {
    out.push('|');
    if text.starts_with([' ', '\n']) {
        out.push('2');
    }
    if !text.ends_with('\n') {
        out.push('-');
    } else if text.ends_with("\n\n") || text == "\n" {
        out.push('+');
    }
    for line in text.strip_suffix('\n').unwrap_or(text).split('\n') {
        out.push('\n');
        if !line.is_empty() {
            out.push_str(&"  ".repeat(level.max(1)));
            out.push_str(line);
        }
    }
}

/// Go's library takes no character beyond 16 bits for one that can be printed.
fn is_escaped(c: char) -> bool {
    c.is_control() || matches!(c, '\u{feff}' | '\u{2028}' | '\u{2029}' | '\u{10000}'..)
}

fn double_quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if is_escaped(c) => out.push_str(&match u32::from(c) {
                number @ 0..0x100 => format!("\\x{number:02X}"),
                number @ 0x100..0x1_0000 => format!("\\u{number:04X}"),
                number => format!("\\U{number:08X}"),
            }),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}
