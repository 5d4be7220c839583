//! The kinds of values that a script takes: read from what somebody typed.

use std::net::IpAddr;

use template::Value;

/// What a value of a script may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    String,
    Int,
    Float,
    Bool,
    Ip,
    Duration,
    /// Text that is never shown.
    Password,
}

const ALL: [Kind; 7] =
    [Kind::String, Kind::Int, Kind::Float, Kind::Bool, Kind::Ip, Kind::Duration, Kind::Password];

impl Kind {
    /// Its name in a script.
    pub fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::Int => "int",
            Kind::Float => "float",
            Kind::Bool => "bool",
            Kind::Ip => "ip",
            Kind::Duration => "duration",
            Kind::Password => "password",
        }
    }

    pub(crate) fn named(name: &str) -> Result<Self, String> {
        ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| {
            let all = ALL.map(Kind::name).join(", ");
            format!("unknown type `{name}`; use one of {all}")
        })
    }

    /// The value that a text means. The error says what is wrong, without a text that is secret.
    pub fn read(self, text: &str) -> Result<Value, String> {
        let word = text.trim();
        let wrong = |wanted: &str| Err(format!("`{word}` is not {wanted}"));
        match self {
            Kind::String | Kind::Password => Ok(text.into()),
            Kind::Int => word.parse().map_or_else(|_| wrong("a whole number"), |it| Ok(Value::Int(it))),
            Kind::Float => match word.parse::<f64>() {
                Ok(number) if number.is_finite() => Ok(Value::Float(number)),
                _ => wrong("a number"),
            },
            Kind::Bool => match word.to_ascii_lowercase().as_str() {
                "true" | "t" | "1" | "yes" | "y" | "ok" => Ok(Value::Bool(true)),
                "false" | "f" | "0" | "no" | "n" | "nope" => Ok(Value::Bool(false)),
                _ => wrong("yes or no"),
            },
            Kind::Ip => match word.parse::<IpAddr>() {
                Ok(address) => Ok(address.to_string().into()),
                Err(_) => wrong("an IP address"),
            },
            Kind::Duration => match template::duration(word) {
                Some(_) => Ok(word.into()),
                None => wrong("a duration such as 90s or 1h30m"),
            },
        }
    }

    /// What stands for a value that nobody gave. A number cannot be empty text, which would pass for one in a script.
    pub(crate) fn absent(self) -> Value {
        match self {
            Kind::Int | Kind::Float => Value::Nil,
            _ => "".into(),
        }
    }
}

/// The text of a value that a script has as a default; nothing where it has none.
pub(crate) fn text_of(value: &Value) -> Result<Option<String>, String> {
    Ok(Some(match value {
        Value::Nil => return Ok(None),
        Value::Bool(it) => it.to_string(),
        Value::Int(it) => it.to_string(),
        Value::Float(it) => it.to_string(),
        Value::String(it) => it.to_string(),
        Value::List(items) => {
            let items: Result<Vec<_>, _> = items.iter().map(text_of).collect();
            items?.into_iter().flatten().collect::<Vec<_>>().join(",")
        }
        Value::Map(_) | Value::Time(_) => {
            return Err("the value must be a string, a number or a boolean".to_owned());
        }
    }))
}

/// The parts of a text with commas; an empty one has none.
pub(crate) fn list_of(text: &str) -> Value {
    Value::list(text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(Value::from))
}
