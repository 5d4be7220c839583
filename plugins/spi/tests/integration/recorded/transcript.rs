//! The recorded exchanges, and how two values of JSON compare as the protocol has it.

use std::fmt;

use serde_json::Value;

macro_rules! files {
    ($($name:literal),* $(,)?) => {
        /// All files of recorded exchanges, by name.
        pub(crate) const FILES: &[(&str, &str)] =
            &[$(($name, include_str!(concat!("../../transcripts/", $name, ".jsonl")))),*];
    };
}

files!(
    "client-tolerance",
    "controller",
    "event",
    "event-sse",
    "flavor",
    "group",
    "handshake",
    "http-errors",
    "info",
    "instance",
    "l4",
    "legacy-pre-hello-nov2017",
    "legacy-v0.5",
    "manager",
    "metadata",
    "resource",
    "updatable",
);

/// One recorded exchange.
#[derive(Clone)]
pub(crate) struct Exchange {
    pub(crate) file: &'static str,
    /// From 1.
    pub(crate) line: usize,
    pub(crate) record: Value,
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{} {} of `{}`", self.file, self.line, self.method(), self.plugin())
    }
}

impl Exchange {
    fn text(&self, key: &str) -> &str {
        self.record[key].as_str().unwrap_or_default()
    }

    pub(crate) fn method(&self) -> &str {
        self.text("method")
    }

    /// The name of the socket.
    pub(crate) fn plugin(&self) -> &str {
        self.text("sock")
    }

    /// The request as it was sent.
    pub(crate) fn request(&self) -> String {
        self.record["raw_request"].as_str().map_or_else(|| self.record["request"].to_string(), str::to_owned)
    }

    pub(crate) fn params(&self) -> Value {
        self.record["request"]["params"].clone()
    }

    /// The message of a recorded error.
    pub(crate) fn error(&self) -> Option<&str> {
        let error = &self.record["response"]["error"];
        error.as_str().or_else(|| error["message"].as_str())
    }

    pub(crate) fn result(&self) -> &Value {
        &self.record["response"]["result"]
    }
}

/// The exchanges of a file.
pub(crate) fn exchanges(file: &'static str) -> Vec<Exchange> {
    let (_, text) = FILES.iter().find(|(name, _)| *name == file).expect("a file of that name");
    let record = |line| serde_json::from_str(line).expect("a transcript holds JSON lines");
    text.lines().enumerate().map(|(n, line)| Exchange { file, line: n + 1, record: record(line) }).collect()
}

/// Exchanges that are no test, by the file and either their lines or their plugin, and why.
pub(crate) struct Exception {
    pub(crate) file: &'static str,
    pub(crate) which: Which,
    pub(crate) why: &'static str,
}

pub(crate) enum Which {
    Lines(&'static [usize]),
    Plugins(&'static [&'static str]),
    Methods(&'static [&'static str]),
    All,
}

impl Exception {
    pub(crate) fn covers(&self, exchange: &Exchange) -> bool {
        let begins = |of: &&str| exchange.method().starts_with(*of);
        self.file == exchange.file
            && match self.which {
                Which::Lines(lines) => lines.contains(&exchange.line),
                Which::Plugins(plugins) => plugins.contains(&exchange.plugin()),
                Which::Methods(methods) => methods.iter().any(begins),
                Which::All => true,
            }
    }
}

/// The exchanges of a file that no exception covers. One that covers nothing, or has no reason, fails the test.
pub(crate) fn tested(file: &'static str, exceptions: &[Exception]) -> Vec<Exchange> {
    let all = exchanges(file);
    for exception in exceptions.iter().filter(|it| it.file == file) {
        assert!(!exception.why.is_empty() && all.iter().any(|it| exception.covers(it)), "{}", exception.why);
    }
    all.into_iter().filter(|it| !exceptions.iter().any(|exception| exception.covers(it))).collect()
}

/// Whether `value` has all that `wanted` has: null, absent and the zero value are the same, keys count in any case, and other
/// keys are passed over.
pub(crate) fn has(value: &Value, wanted: &Value) -> bool {
    match (value, wanted) {
        (Value::Object(value), Value::Object(wanted)) => wanted.iter().all(|(key, wanted)| {
            let found = value.iter().find(|(other, _)| other.eq_ignore_ascii_case(key));
            has(found.map_or(&Value::Null, |(_, value)| value), wanted)
        }),
        (Value::Array(value), Value::Array(wanted)) => {
            value.len() == wanted.len() && value.iter().zip(wanted).all(|(value, wanted)| has(value, wanted))
        }
        (value, wanted) => value == wanted || is_zero(value) && is_zero(wanted),
    }
}

/// Whether both have the same.
pub(crate) fn same(one: &Value, other: &Value) -> bool {
    has(one, other) && has(other, one)
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(it) => !it,
        Value::Number(it) => it.as_f64() == Some(0.0),
        Value::String(it) => it.is_empty(),
        Value::Array(it) => it.is_empty(),
        Value::Object(it) => it.values().all(is_zero),
    }
}
