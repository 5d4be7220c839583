//! The functions of Go's text/template itself.

use std::cmp::Ordering;
use std::fmt::Write as _;

use super::builtin::{ANY, Answer, Arguments, Builtin, function, light};
use crate::error::Failure;
use crate::format::{is_printed, printf, sprint};
use crate::run::Run;
use crate::value::Value;

/// An escaped byte takes at most this many bytes.
const ESCAPE_GROWTH: usize = 6;

pub(super) const ALL: &[Builtin] = &[
    function(&["print"], (0, ANY), |_, a| Ok(sprint(a.all())?.into())),
    function(&["println"], (0, ANY), |_, a| {
        let each: Result<Vec<String>, Failure> = a.all().iter().map(crate::format::plain).collect();
        Ok(format!("{}\n", each?.join(" ")).into())
    }),
    function(&["printf"], (1, ANY), |run, a| {
        run.handle(a.text(0)?.len())?;
        Ok(printf(a.text(0)?, &a.all()[1..])?.into())
    }),
    light(&["len"], (1, 1), |_, a| {
        let length = match a.value(0) {
            Value::String(text) => text.len(),
            Value::List(list) => list.len(),
            Value::Map(map) => map.len(),
            other => return Err(format!("{} has no length", other.kind()).into()),
        };
        Ok(Value::Int(i64::try_from(length).unwrap_or(i64::MAX)))
    }),
    light(&["index"], (1, ANY), index),
    light(&["slice"], (1, 4), slice),
    light(&["not"], (1, 1), |_, a| Ok(Value::Bool(!a.value(0).is_true()))),
    function(&["eq"], (2, ANY), |_, a| {
        for other in &a.all()[1..] {
            if equal(a.value(0), other)? {
                return Ok(Value::Bool(true));
            }
        }
        Ok(Value::Bool(false))
    }),
    function(&["ne"], (2, 2), |_, a| Ok(Value::Bool(!equal(a.value(0), a.value(1))?))),
    function(&["lt"], (2, 2), |_, a| Ok(Value::Bool(order(a)? == Some(Ordering::Less)))),
    function(&["le"], (2, 2), |_, a| Ok(Value::Bool(is_at_most(a)?))),
    function(&["gt"], (2, 2), |_, a| Ok(Value::Bool(!is_at_most(a)?))),
    function(&["ge"], (2, 2), |_, a| Ok(Value::Bool(order(a)? != Some(Ordering::Less)))),
    function(&["html"], (0, ANY), |run, a| Ok(html(&joined(run, a.all())?).into())),
    function(&["js"], (0, ANY), |run, a| Ok(js(&joined(run, a.all())?).into())),
    function(&["urlquery"], (0, ANY), |run, a| Ok(urlquery(&joined(run, a.all())?).into())),
    function(&["call"], (1, ANY), |_, _| {
        Err("not supported, because template values cannot be functions".into())
    }),
];

fn index(run: &mut Run<'_>, a: &Arguments<'_>) -> Answer {
    let mut value = a.value(0).clone();
    if value == Value::Nil {
        return Err("takes a list, a map or a string, found nil".into());
    }
    for key in &a.all()[1..] {
        value = match (&value, key) {
            (Value::List(list), Value::Int(at)) => {
                let item = usize::try_from(*at).ok().and_then(|at| list.get(at));
                item.cloned().ok_or_else(|| beyond(*at, list.len()))?
            }
            (Value::String(text), Value::Int(at)) => {
                let byte = usize::try_from(*at).ok().and_then(|at| text.as_bytes().get(at));
                byte.map(|byte| Value::Int(i64::from(*byte))).ok_or_else(|| beyond(*at, text.len()))?
            }
            // As in Go, an absent key gives nothing, also in the last pass.
            (Value::Map(map), Value::String(name)) => {
                run.handle(name.len())?;
                map.get(name).unwrap_or_default()
            }
            (value, key) => return Err(format!("cannot index {} with {}", value.kind(), key.kind()).into()),
        };
    }
    Ok(value)
}

fn beyond(at: i64, length: usize) -> Failure {
    format!("index {at} is out of range: the length is {length}").into()
}

fn slice(_: &mut Run<'_>, a: &Arguments<'_>) -> Answer {
    let length = match a.value(0) {
        Value::String(_) if a.len() == 4 => {
            return Err("a string can be sliced with at most two indexes".into());
        }
        Value::String(text) => text.len(),
        Value::List(list) => list.len(),
        other => return Err(format!("takes a list or a string, found {}", other.kind()).into()),
    };
    let mut bounds = [0, length, length];
    for (bound, at) in bounds.iter_mut().zip(&a.all()[1..]) {
        let Value::Int(at) = at else {
            return Err(format!("an index must be an integer, found {}", at.kind()).into());
        };
        *bound = usize::try_from(*at).ok().filter(|at| *at <= length).ok_or_else(|| beyond(*at, length))?;
    }
    let [from, to, _] = bounds;
    if let Some([first, second]) = bounds.windows(2).find(|pair| pair[0] > pair[1]) {
        return Err(format!("invalid indexes {first} and {second}: indexes must not decrease").into());
    }
    match a.value(0) {
        Value::String(text) => match text.get(from..to) {
            Some(part) => Ok(part.into()),
            None => Err("an index falls inside a multi-byte character".into()),
        },
        Value::List(list) => Ok(Value::list(list[from..to].iter().cloned())),
        _ => Ok(Value::Nil),
    }
}

/// Whether two values are the same; an error if they are not of one kind.
fn equal(a: &Value, b: &Value) -> Result<bool, Failure> {
    match (a, b) {
        (Value::Nil, Value::Nil) => Ok(true),
        (Value::Nil, _) | (_, Value::Nil) => Ok(false),
        (Value::List(_) | Value::Map(_), _) | (_, Value::List(_) | Value::Map(_)) => {
            Err("lists and maps cannot be compared".into())
        }
        (Value::Bool(a), Value::Bool(b)) => Ok(a == b),
        (Value::Int(a), Value::Int(b)) => Ok(a == b),
        (Value::Float(a), Value::Float(b)) => Ok(a == b),
        (Value::String(a), Value::String(b)) => Ok(a == b),
        (Value::Time(a), Value::Time(b)) => Ok(a == b),
        _ => Err(unlike(a, b)),
    }
}

fn unlike(a: &Value, b: &Value) -> Failure {
    let remedy = match (a, b) {
        (Value::Int(_), Value::Float(_)) | (Value::Float(_), Value::Int(_)) => {
            "write the integer as a float, such as `3.0`, or convert the float with `int`"
        }
        _ => "",
    };
    Failure::new(format!("{} cannot be compared with {}", a.kind(), b.kind()), remedy)
}

/// `None` if one of them is no number at all (NaN).
fn order(a: &Arguments<'_>) -> Result<Option<Ordering>, Failure> {
    match (a.value(0), a.value(1)) {
        (Value::Int(a), Value::Int(b)) => Ok(Some(a.cmp(b))),
        (Value::Float(a), Value::Float(b)) => Ok(a.partial_cmp(b)),
        (Value::String(a), Value::String(b)) => Ok(Some(a.cmp(b))),
        (a, b) => Err(unlike(a, b)),
    }
}

fn is_at_most(a: &Arguments<'_>) -> Result<bool, Failure> {
    Ok(matches!(order(a)?, Some(Ordering::Less | Ordering::Equal)))
}

/// What the functions that escape take: like `print`, but nothing is `<no value>`.
fn joined(run: &mut Run<'_>, values: &[Value]) -> Result<String, Failure> {
    let shown = values.iter().map(|value| match value {
        Value::Nil => "<no value>".into(),
        value => value.clone(),
    });
    let text = sprint(&shown.collect::<Vec<_>>())?;
    run.handle(text.len() * ESCAPE_GROWTH)?;
    Ok(text)
}

fn html(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '"' => out.push_str("&#34;"),
            '\'' => out.push_str("&#39;"),
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '\0' => out.push('\u{fffd}'),
            c => out.push(c),
        }
    }
    out
}

fn js(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        let _ = match c {
            '\\' | '\'' | '"' => write!(out, "\\{c}"),
            '<' | '>' | '&' | '=' | '\0'..' ' => write!(out, "\\u{:04X}", u32::from(c)),
            c if c.is_ascii() || is_printed(c) => write!(out, "{c}"),
            c => write!(out, "\\u{:04X}", u32::from(c)),
        };
    }
    out
}

fn urlquery(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b' ' => out.push('+'),
            byte if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) => out.push(char::from(byte)),
            byte => {
                out.push('%');
                data_encoding::HEXUPPER.encode_append(&[byte], &mut out);
            }
        }
    }
    out
}
