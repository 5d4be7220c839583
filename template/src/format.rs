//! Values as text, as Go's `fmt` writes them.

mod number;
mod printf;
mod quote;

use std::fmt::Write as _;

use crate::error::Failure;
use crate::value::Value;
use crate::weight::weigh;

pub(crate) use number::{float, json_float};
pub(crate) use printf::printf;
pub(crate) use quote::{is_printed, quoted};

/// A value as an action prints it (`%v`).
pub(crate) fn plain(value: &Value) -> Result<String, Failure> {
    weigh(value)?;
    let mut text = String::new();
    write(value, &mut text);
    Ok(text)
}

/// Only for values that were weighed.
fn write(value: &Value, text: &mut String) {
    match value {
        Value::Nil => text.push_str("<nil>"),
        Value::String(it) => text.push_str(it),
        Value::Bool(it) => {
            let _ = write!(text, "{it}");
        }
        Value::Int(it) => {
            let _ = write!(text, "{it}");
        }
        Value::Float(it) => text.push_str(&float(*it, 'g', None)),
        Value::Time(it) => {
            let _ = write!(text, "{it}");
        }
        Value::List(list) => {
            text.push('[');
            for (index, item) in list.iter().enumerate() {
                if index > 0 {
                    text.push(' ');
                }
                write(item, text);
            }
            text.push(']');
        }
        Value::Map(map) => {
            text.push_str("map[");
            for (index, (name, item)) in map.entries().iter().enumerate() {
                if index > 0 {
                    text.push(' ');
                }
                text.push_str(name);
                text.push(':');
                write(item, text);
            }
            text.push(']');
        }
    }
}

/// What `print` writes: a blank stands between two values if neither is a text.
pub(crate) fn sprint(values: &[Value]) -> Result<String, Failure> {
    let mut text = String::new();
    for (index, value) in values.iter().enumerate() {
        let is_text = |value: &Value| matches!(value, Value::String(_));
        if index > 0 && !is_text(value) && !is_text(&values[index - 1]) {
            text.push(' ');
        }
        text.push_str(&plain(value)?);
    }
    Ok(text)
}

/// A text as one word of a POSIX shell, in which nothing is expanded.
///
/// ```
/// assert_eq!(template::shell_quote("it's $HOME"), r"'it'\''s $HOME'");
/// ```
pub fn shell_quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
