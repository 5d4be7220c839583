//! JSON, as Go reads and writes it.

use std::fmt::Write as _;

use serde::ser::{Serialize, SerializeMap, SerializeSeq, Serializer};

use crate::error::Failure;
use crate::format::json_float;
use crate::run::check_length;
use crate::value::Value;
use crate::weight::weigh;

pub(crate) fn read(text: &str) -> Result<Value, Failure> {
    let read: serde_json::Value =
        serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?;
    Ok(Value::from(read))
}

/// One value on each line, if there is an indent; `<`, `>` and `&` are written by their numbers.
pub(crate) fn write(value: &Value, prefix: &str, indent: &str) -> Result<String, Failure> {
    weigh(value)?;
    let mut writer = Writer { out: String::new(), prefix, indent, level: 0 };
    writer.value(value)?;
    Ok(writer.out)
}

struct Writer<'a> {
    out: String,
    prefix: &'a str,
    indent: &'a str,
    level: usize,
}

impl Writer<'_> {
    fn value(&mut self, value: &Value) -> Result<(), Failure> {
        match value {
            Value::Nil => self.out.push_str("null"),
            Value::Bool(it) => self.out.push_str(if *it { "true" } else { "false" }),
            Value::Int(it) => {
                let _ = write!(self.out, "{it}");
            }
            Value::Float(it) => {
                let shown = json_float(*it).ok_or_else(|| format!("{it} cannot be represented in JSON"))?;
                self.out.push_str(&shown);
            }
            Value::String(it) => self.text(it),
            Value::Time(it) => self.text(&it.by("2006-01-02T15:04:05.999999999Z07:00")),
            Value::List(list) if list.is_empty() => self.out.push_str("[]"),
            Value::Map(map) if map.is_empty() => self.out.push_str("{}"),
            Value::List(list) => {
                self.open('[');
                for (index, item) in list.iter().enumerate() {
                    self.next(index)?;
                    self.value(item)?;
                }
                self.close(']')?;
            }
            Value::Map(map) => {
                self.open('{');
                for (index, (name, item)) in map.entries().iter().enumerate() {
                    self.next(index)?;
                    self.text(name);
                    self.out.push_str(": ");
                    self.value(item)?;
                }
                self.close('}')?;
            }
        }
        Ok(())
    }

    fn open(&mut self, bracket: char) {
        self.out.push(bracket);
        self.level += 1;
    }

    fn close(&mut self, bracket: char) -> Result<(), Failure> {
        self.level -= 1;
        self.line()?;
        self.out.push(bracket);
        Ok(())
    }

    fn next(&mut self, index: usize) -> Result<(), Failure> {
        if index > 0 {
            self.out.push(',');
        }
        self.line()
    }

    fn line(&mut self) -> Result<(), Failure> {
        check_length(self.out.len() + self.prefix.len() + self.level * self.indent.len())?;
        self.out.push('\n');
        self.out.push_str(self.prefix);
        self.out.push_str(&self.indent.repeat(self.level));
        Ok(())
    }

    fn text(&mut self, text: &str) {
        self.out.push('"');
        for c in text.chars() {
            let _ = match c {
                '"' | '\\' => write!(self.out, "\\{c}"),
                '\n' => self.out.write_str("\\n"),
                '\r' => self.out.write_str("\\r"),
                '\t' => self.out.write_str("\\t"),
                '<' | '>' | '&' | '\0'..' ' | '\u{2028}' | '\u{2029}' => {
                    write!(self.out, "\\u{:04x}", u32::from(c))
                }
                c => self.out.write_char(c),
            };
        }
        self.out.push('"');
    }
}

impl Value {
    /// The same as JSON. A value that contains itself, or is too large, has none.
    pub fn to_json(&self) -> Result<serde_json::Value, String> {
        weigh(self)?;
        serde_json::to_value(Json(self)).map_err(|error| error.to_string())
    }
}

/// A value for the libraries that take what serde writes. It must have been weighed.
pub(crate) struct Json<'a>(pub(crate) &'a Value);

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Nil => serializer.serialize_unit(),
            Value::Bool(it) => serializer.serialize_bool(*it),
            Value::Int(it) => serializer.serialize_i64(*it),
            Value::Float(it) => serializer.serialize_f64(*it),
            Value::String(it) => serializer.serialize_str(it),
            Value::Time(it) => serializer.serialize_str(&it.by("2006-01-02T15:04:05.999999999Z07:00")),
            Value::List(list) => {
                let mut items = serializer.serialize_seq(Some(list.len()))?;
                list.iter().try_for_each(|item| items.serialize_element(&Json(item)))?;
                items.end()
            }
            Value::Map(map) => {
                let mut entries = serializer.serialize_map(Some(map.len()))?;
                for (name, item) in &map.entries() {
                    entries.serialize_entry(&**name, &Json(item))?;
                }
                entries.end()
            }
        }
    }
}
