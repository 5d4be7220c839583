//! `printf`, by the rules of Go's `fmt`.

use crate::error::Failure;
use crate::format::number::{binary, float, hexadecimal};
use crate::format::quote::quoted;
use crate::run::{LARGEST_TEXT, check_length};
use crate::value::Value;

/// A width or a precision is at most this, as in Go.
const WIDEST: i64 = 1_000_000;

/// The marks between `%` and the verb.
#[derive(Debug, Clone, Copy, Default)]
struct Marks {
    plus: bool,
    minus: bool,
    sharp: bool,
    space: bool,
    zero: bool,
    /// `%#v`: as it would be written in Go.
    source: bool,
    width: Option<usize>,
    precision: Option<usize>,
}

/// Fills a format with values that were weighed. What does not fit its verb is shown in the text, as Go does it: `%!d(string=a)`.
pub(crate) fn printf(format: &str, values: &[Value]) -> Result<String, Failure> {
    let mut out = String::new();
    let mut chars = format.chars().peekable();
    let mut next = 0;
    while let Some(c) = chars.next() {
        check_length(out.len())?;
        if c != '%' {
            out.push(c);
            continue;
        }
        let mut marks = Marks::default();
        while let Some(mark) = chars.next_if(|c| "+-# 0".contains(*c)) {
            match mark {
                '+' => marks.plus = true,
                '#' => marks.sharp = true,
                ' ' => marks.space = true,
                '0' => marks.zero = !marks.minus,
                _ => (marks.minus, marks.zero) = (true, false),
            }
        }
        if chars.peek() == Some(&'[') {
            return Err(Failure::new(
                "argument indexes such as `%[1]d` are not supported",
                "pass the values in the order in which the format uses them",
            ));
        }
        if chars.next_if_eq(&'*').is_some() {
            match star(values, &mut next) {
                Some(width) => {
                    marks.width = Some(width.unsigned_abs());
                    if width < 0 {
                        (marks.minus, marks.zero) = (true, false);
                    }
                }
                None => out.push_str("%!(BADWIDTH)"),
            }
        } else {
            marks.width = digits(&mut chars);
        }
        if chars.next_if_eq(&'.').is_some() {
            if chars.next_if_eq(&'*').is_some() {
                match star(values, &mut next) {
                    Some(precision) => marks.precision = usize::try_from(precision).ok(),
                    None => out.push_str("%!(BADPREC)"),
                }
            } else {
                marks.precision = Some(digits(&mut chars).unwrap_or(0));
            }
        }
        match chars.next() {
            None => out.push_str("%!(NOVERB)"),
            Some('%') => out.push('%'),
            Some(verb) => match values.get(next) {
                None => out.push_str(&format!("%!{verb}(MISSING)")),
                Some(value) => {
                    next += 1;
                    marks.top(value, verb, &mut out);
                }
            },
        }
    }
    if next < values.len() {
        out.push_str("%!(EXTRA ");
        for (index, value) in values[next..].iter().enumerate() {
            if index > 0 {
                out.push_str(", ");
            }
            match value {
                Value::Nil => out.push_str("<nil>"),
                value => {
                    out.push_str(value.type_name());
                    out.push('=');
                    Marks::default().value(value, 'v', &mut out);
                }
            }
        }
        out.push(')');
    }
    check_length(out.len())?;
    Ok(out)
}

fn digits(chars: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<usize> {
    let mut number = None;
    while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10)) {
        chars.next();
        let more = number.unwrap_or(0_i64) * 10 + i64::from(digit);
        number = Some(more.min(WIDEST + 1));
    }
    number.filter(|it| *it <= WIDEST).and_then(|it| usize::try_from(it).ok())
}

/// The width that `*` takes from the values.
fn star(values: &[Value], next: &mut usize) -> Option<isize> {
    let value = values.get(*next);
    *next += usize::from(value.is_some());
    match value {
        Some(Value::Int(it)) if it.abs() <= WIDEST => isize::try_from(*it).ok(),
        _ => None,
    }
}

impl Marks {
    fn top(self, value: &Value, verb: char, out: &mut String) {
        match (value, verb) {
            (_, 'T') => self.text(value.type_name(), 's', out),
            (Value::Nil, 'v') => self.pad("<nil>", out),
            // `%+v` asks for the names of fields, not for signs.
            (_, 'v') => {
                Marks { source: self.sharp, sharp: false, plus: false, ..self }.value(value, 'v', out)
            }
            _ => self.value(value, verb, out),
        }
    }

    fn value(self, value: &Value, verb: char, out: &mut String) {
        if self.source {
            return self.source(value, out);
        }
        // A width applies to every item of a list. `printf` reports the error.
        if out.len() > LARGEST_TEXT {
            return;
        }
        match value {
            Value::Nil => self.misfit(value, verb, out),
            Value::Bool(it) if matches!(verb, 't' | 'v') => self.pad(if *it { "true" } else { "false" }, out),
            Value::Int(it) => self.whole(value, *it, verb, out),
            Value::Float(it) => self.float(value, *it, verb, out),
            Value::String(it) if "vsqxX".contains(verb) => self.text(it, verb, out),
            Value::Time(it) if "vsqxX".contains(verb) => self.text(&it.to_string(), verb, out),
            Value::Bool(_) | Value::String(_) | Value::Time(_) => self.misfit(value, verb, out),
            Value::List(list) => {
                out.push('[');
                for (index, item) in list.iter().enumerate() {
                    if index > 0 {
                        out.push(' ');
                    }
                    self.part(item, verb, out);
                }
                out.push(']');
            }
            Value::Map(map) => {
                out.push_str("map[");
                for (index, (name, item)) in map.entries().into_iter().enumerate() {
                    if index > 0 {
                        out.push(' ');
                    }
                    self.value(&Value::String(name), verb, out);
                    out.push(':');
                    self.part(&item, verb, out);
                }
                out.push(']');
            }
        }
    }

    fn part(self, value: &Value, verb: char, out: &mut String) {
        match value {
            Value::Nil => out.push_str("<nil>"),
            value => self.value(value, verb, out),
        }
    }

    /// A value that its verb cannot show.
    fn misfit(self, value: &Value, verb: char, out: &mut String) {
        out.push_str(&format!("%!{verb}("));
        if *value == Value::Nil {
            out.push_str("<nil>");
        } else {
            out.push_str(value.type_name());
            out.push('=');
            self.value(value, 'v', out);
        }
        out.push(')');
    }

    fn pad(self, text: &str, out: &mut String) {
        let missing = self.width.unwrap_or(0).saturating_sub(text.chars().count());
        let padding = if self.zero { "0" } else { " " }.repeat(missing);
        match self.minus {
            true => out.extend([text, &padding]),
            false => out.extend([&padding, text]),
        }
    }

    fn text(self, text: &str, verb: char, out: &mut String) {
        if matches!(verb, 'x' | 'X') {
            return self.bytes(text, verb, out);
        }
        let shown: String = match self.precision {
            Some(most) => text.chars().take(most).collect(),
            None => text.to_owned(),
        };
        match verb {
            'q' if self.sharp && !shown.contains(|c: char| c == '`' || c.is_control() && c != '\t') => {
                self.pad(&format!("`{shown}`"), out);
            }
            'q' => self.pad(&quoted(&shown, '"', self.plus), out),
            _ => self.pad(&shown, out),
        }
    }

    fn bytes(self, text: &str, verb: char, out: &mut String) {
        let most = self.precision.unwrap_or(usize::MAX);
        let mut shown = String::new();
        for (index, byte) in text.bytes().take(most.min(LARGEST_TEXT / 2 + 1)).enumerate() {
            if self.space && index > 0 {
                shown.push(' ');
            }
            if self.sharp && (self.space || index == 0) {
                shown.push_str("0x");
            }
            data_encoding::HEXLOWER.encode_append(&[byte], &mut shown);
        }
        if verb == 'X' {
            shown.make_ascii_uppercase();
        }
        self.pad(&shown, out);
    }

    fn whole(self, value: &Value, number: i64, verb: char, out: &mut String) {
        let size = number.unsigned_abs();
        let (prefix, digits) = match verb {
            'v' | 'd' => ("", size.to_string()),
            'b' => (if self.sharp { "0b" } else { "" }, format!("{size:b}")),
            'o' => (if self.sharp && size != 0 { "0" } else { "" }, format!("{size:o}")),
            'O' => ("0o", format!("{size:o}")),
            'x' => (if self.sharp { "0x" } else { "" }, format!("{size:x}")),
            'X' => (if self.sharp { "0X" } else { "" }, format!("{size:X}")),
            'c' | 'q' | 'U' => {
                let c = u32::try_from(number).ok().and_then(char::from_u32).unwrap_or('\u{fffd}');
                let shown = match verb {
                    'c' => c.to_string(),
                    'q' => quoted(&c.to_string(), '\'', self.plus),
                    _ if self.sharp => format!("U+{number:04X} '{c}'"),
                    _ => format!("U+{number:04X}"),
                };
                return Marks { zero: self.zero && verb != 'U', ..self }.pad(&shown, out);
            }
            _ => return self.misfit(value, verb, out),
        };
        let sign = match number < 0 {
            true => "-",
            false if self.plus => "+",
            false if self.space => " ",
            false => "",
        };
        let least = match (self.precision, self.width) {
            (Some(0), _) if number == 0 => return Marks { zero: false, ..self }.pad("", out),
            (Some(precision), _) => precision,
            (None, Some(width)) if self.zero => width - sign.len().min(width),
            _ => 0,
        };
        let zeros = "0".repeat(least.saturating_sub(digits.len()));
        // A zero that stands there already is the mark of an octal number.
        let prefix = if verb == 'o' && !zeros.is_empty() { "" } else { prefix };
        Marks { zero: false, ..self }.pad(&format!("{sign}{prefix}{zeros}{digits}"), out);
    }

    fn float(self, value: &Value, number: f64, verb: char, out: &mut String) {
        let shown = match verb {
            'v' | 'g' | 'G' => float(number, 'g', self.precision),
            'e' | 'E' | 'f' | 'F' => {
                float(number, verb.to_ascii_lowercase(), Some(self.precision.unwrap_or(6)))
            }
            'x' | 'X' => hexadecimal(number),
            'b' => binary(number),
            _ => return self.misfit(value, verb, out),
        };
        let (own, size) = match shown.strip_prefix(['-', '+']) {
            Some(size) => (&shown[..1], size),
            None => ("", shown.as_str()),
        };
        let sign = match own {
            "" if self.plus => "+",
            "" if self.space => " ",
            own => own,
        };
        let mut size = match self.sharp && verb != 'b' && number.is_finite() {
            true => with_zeros(size, if "vgGx".contains(verb) { self.precision.unwrap_or(6) } else { 0 }),
            false => size.to_owned(),
        };
        if verb.is_ascii_uppercase() {
            size.make_ascii_uppercase();
        }
        if !self.zero || !number.is_finite() {
            return Marks { zero: false, ..self }.pad(&format!("{sign}{size}"), out);
        }
        // The sign comes before the zeros.
        out.push_str(sign);
        Marks { width: self.width.map(|width| width.saturating_sub(sign.len())), ..self }.pad(&size, out);
    }

    /// A value as it would be written in Go (`%#v`).
    fn source(self, value: &Value, out: &mut String) {
        if out.len() > LARGEST_TEXT {
            return;
        }
        match value {
            Value::Nil => out.push_str("<nil>"),
            Value::String(text) => self.pad(&quoted(text, '"', false), out),
            Value::List(list) => {
                out.push_str("[]interface {}{");
                for (index, item) in list.iter().enumerate() {
                    out.push_str(if index > 0 { ", " } else { "" });
                    self.source_part(item, out);
                }
                out.push('}');
            }
            Value::Map(map) => {
                out.push_str("map[string]interface {}{");
                for (index, (name, item)) in map.entries().iter().enumerate() {
                    out.push_str(if index > 0 { ", " } else { "" });
                    out.push_str(&quoted(name, '"', false));
                    out.push(':');
                    self.source_part(item, out);
                }
                out.push('}');
            }
            value => Marks { source: false, ..self }.value(value, 'v', out),
        }
    }

    fn source_part(self, value: &Value, out: &mut String) {
        match value {
            Value::Nil => out.push_str("interface {}(nil)"),
            value => self.source(value, out),
        }
    }
}

/// A number with its point, and with zeros up to so many digits (`%#g`).
fn with_zeros(size: &str, digits: usize) -> String {
    let mark = if size.starts_with("0x") { 'p' } else { 'e' };
    let end = size.find(mark).unwrap_or(size.len());
    let (number, power) = size.split_at(end);
    let counted = number.trim_start_matches(['0', '.']).chars().filter(|c| *c != '.').count();
    let counted = if number == "0" { 1 } else { counted };
    let point = if number.contains('.') { "" } else { "." };
    format!("{number}{point}{}{power}", "0".repeat(digits.saturating_sub(counted)))
}
