//! Reads the values of a spec, and collects all its problems with their paths.
//!
//! A wrong value is reported and then read as absent, so that reading continues. Keys match in any case, as in Docker's InfraKit.

use std::cell::{Cell, RefCell};

use serde_json::Value;

use crate::ids::PluginName;
use crate::problem::{MAX_PROBLEMS, Problem, excerpt, nearest};
use crate::tags::Tags;
use crate::time::Millis;

/// Each entry gets its own copy of a default, so a small spec could otherwise fill the memory.
const MAX_INHERITED_BYTES: usize = 512 << 10;

/// Collects the problems and warnings of one spec.
#[derive(Default)]
pub struct Notes {
    problems: RefCell<Vec<Problem>>,
    warnings: RefCell<Vec<Problem>>,
    /// The paths of the unknown fields that are ignored.
    ignored: RefCell<Vec<String>>,
    /// How many bytes of defaults the entries may still inherit. A stored spec is read without a limit.
    inheritable: Cell<Option<usize>>,
}

impl Notes {
    /// For a new spec.
    pub fn with_limit() -> Self {
        Self { inheritable: Cell::new(Some(MAX_INHERITED_BYTES)), ..Self::default() }
    }

    /// The problems and the warnings.
    pub fn into_lists(self) -> (Vec<Problem>, Vec<Problem>) {
        (self.problems.into_inner(), self.warnings.into_inner())
    }

    pub fn into_ignored_paths(self) -> Vec<String> {
        self.ignored.into_inner()
    }
}

/// A value of a spec, which may be absent.
#[derive(Clone)]
pub struct Field<'a> {
    pub value: &'a Value,
    path: String,
    notes: &'a Notes,
}

impl<'a> Field<'a> {
    pub fn root(value: &'a Value, notes: &'a Notes) -> Self {
        Self { value, path: String::new(), notes }
    }

    fn note(&self, list: &RefCell<Vec<Problem>>, what: String, remedy: String) {
        let problem = Problem { place: None, path: self.path.clone(), what: excerpt(&what), remedy };
        let mut list = list.borrow_mut();
        if list.len() <= MAX_PROBLEMS && !list.contains(&problem) {
            list.push(problem);
        }
    }

    /// Reports a problem, which makes the spec invalid.
    pub fn wrong(&self, what: impl Into<String>, remedy: impl Into<String>) {
        self.note(&self.notes.problems, what.into(), remedy.into());
    }

    pub fn warn(&self, what: impl Into<String>, remedy: impl Into<String>) {
        self.note(&self.notes.warnings, what.into(), remedy.into());
    }

    fn ignore(&self, key: &str) {
        self.warn(format!("the unknown field `{key}` is ignored"), "remove it");
        let mut ignored = self.notes.ignored.borrow_mut();
        if ignored.len() <= MAX_PROBLEMS {
            ignored.push(self.path.clone());
        }
    }

    fn child(&self, key: &str, value: &'a Value) -> Self {
        let dot = if self.path.is_empty() { "" } else { "." };
        Self { value, path: excerpt(&format!("{}{dot}{}", self.path, excerpt(key))), notes: self.notes }
    }

    pub fn get(&self, name: &str) -> Self {
        let found =
            self.value.as_object().and_then(|map| map.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)));
        found.map_or_else(|| self.child(name, &Value::Null), |(key, value)| self.child(key, value))
    }

    pub fn is_absent(&self) -> bool {
        self.value.is_null()
    }

    pub fn required(self) -> Self {
        if self.is_absent() {
            self.wrong("this field is required", "add it");
        }
        self
    }

    /// This field, or the default if it is absent.
    pub fn or(self, default: Self) -> Self {
        if !self.is_absent() || default.is_absent() {
            return self;
        }
        match self.notes.inheritable.get() {
            None => default,
            // The spec is refused already. A plugin's name is still inherited, or each entry would report that it is missing.
            Some(0) if default.value.as_str().is_some_and(|it| it.len() <= PluginName::MAX_LENGTH) => default,
            Some(0) => self,
            Some(left) => {
                let left = left.saturating_sub(default.value.to_string().len());
                self.notes.inheritable.set(Some(left));
                if left == 0 {
                    default.wrong(
                        format!(
                            "the entries together inherit more than the limit of {MAX_INHERITED_BYTES} bytes"
                        ),
                        "shorten the options, or split the object",
                    );
                }
                default
            }
        }
    }

    /// Checks the keys of a map. Docker's InfraKit ignored unknown keys, so only a likely typo is refused.
    pub fn with_keys(self, known: &[&[&str]]) -> Self {
        let known = known.concat();
        let mut seen = Vec::new();
        for (key, field) in self.entries() {
            match known.iter().find(|it| it.eq_ignore_ascii_case(key)) {
                Some(name) if seen.contains(name) => {
                    field.wrong(format!("`{name}` is repeated"), "remove one")
                }
                Some(name) => seen.push(*name),
                None => match nearest(key, &known) {
                    Some(meant) => {
                        field.wrong(format!("unknown field `{key}`"), format!("did you mean `{meant}`?"))
                    }
                    None => field.ignore(key),
                },
            }
        }
        self
    }

    /// The same for a kind that Docker's InfraKit did not have: every unknown key is refused.
    pub fn with_only(self, known: &[&str]) -> Self {
        for (key, field) in self.entries() {
            if !known.iter().any(|it| it.eq_ignore_ascii_case(key)) && nearest(key, known).is_none() {
                field.wrong(format!("unknown field `{key}`"), format!("known fields: {}", known.join(", ")));
            }
        }
        self.with_keys(&[known])
    }

    fn typed<T>(&self, expected: &str, read: impl FnOnce(&'a Value) -> Option<T>) -> Option<T> {
        let value = read(self.value);
        if value.is_none() && !self.is_absent() {
            let found = match self.value {
                Value::Array(_) => "a list".to_owned(),
                Value::Object(_) => "a map".to_owned(),
                other => format!("`{other}`"),
            };
            self.wrong(format!("expected {expected}, found {found}"), "");
        }
        value
    }

    pub fn entries(&self) -> Vec<(&'a str, Self)> {
        let map = self.typed("a map", Value::as_object);
        map.into_iter().flatten().map(|(key, value)| (key.as_str(), self.child(key, value))).collect()
    }

    pub fn items(&self) -> Vec<Self> {
        let item = |(at, value)| Self { value, path: format!("{}[{at}]", self.path), notes: self.notes };
        self.typed("a list", Value::as_array).into_iter().flatten().enumerate().map(item).collect()
    }

    /// An empty string counts as absent.
    pub fn text(&self) -> Option<String> {
        self.typed("a string", Value::as_str).filter(|it| !it.is_empty()).map(str::to_owned)
    }

    pub fn texts(&self) -> Vec<String> {
        self.items().iter().filter_map(Self::text).collect()
    }

    /// A map with any content, or null.
    pub fn map(&self) -> Value {
        self.typed("a map", Value::as_object).cloned().map_or(Value::Null, Value::Object)
    }

    pub fn flag(&self) -> Option<bool> {
        self.typed("true or false", Value::as_bool)
    }

    pub fn number(&self, min: u32, max: u32) -> Option<u32> {
        let in_range =
            |value: &Value| u32::try_from(value.as_u64()?).ok().filter(|number| (min..=max).contains(number));
        self.typed(&format!("a whole number from {min} to {max}"), in_range)
    }

    pub fn positive(&self) -> Option<f64> {
        self.typed("a number above 0", |value| value.as_f64().filter(|number| *number > 0.0))
    }

    /// A duration that may be zero.
    pub fn delay(&self, default: Millis) -> Millis {
        if self.is_absent() { default } else { self.duration().unwrap_or_default() }
    }

    /// A text such as `5s`, or a number of nanoseconds. Zero counts as absent.
    pub fn duration(&self) -> Option<Millis> {
        let read = |value: &Value| match value {
            Value::String(text) => Millis::parse_go(text).ok(),
            other => {
                let nanos = other.as_u64().filter(|nanos| *nanos == 0 || *nanos >= 1_000_000)?;
                Some(Millis(nanos / 1_000_000))
            }
        };
        let up_to_a_day = |value: &Value| read(value).filter(|span| *span <= Millis::seconds(24 * 3600));
        self.typed("a duration from 1ms to 24h, such as `5s`", up_to_a_day).filter(|it| it.0 > 0)
    }

    /// One of these words, in any case.
    pub fn choice(&self, words: &[&'static str]) -> Option<&'static str> {
        let read = |value: &Value| {
            let text = value.as_str()?;
            words.iter().copied().find(|word| text.eq_ignore_ascii_case(word))
        };
        self.typed(&format!("one of {}", words.join(", ")), read)
    }

    pub fn tags(&self) -> Tags {
        let scalar = |value: &Value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
            _ => None,
        };
        let tag = |(key, field): (&str, Self)| {
            (key.to_owned(), field.typed("a string", scalar).unwrap_or_default())
        };
        self.entries().into_iter().map(tag).collect()
    }

    /// The name of a plugin, which is required.
    pub fn plugin(self) -> PluginName {
        let field = self.required();
        let name = field.typed("the name of a plugin", Value::as_str);
        if let Some(Err(why)) = name.map(PluginName::check) {
            field.wrong(why.to_string(), "");
        }
        PluginName::new(name.unwrap_or_default())
    }

    /// Calls `visit` with every string at any depth.
    pub fn each_text(&self, visit: &mut impl FnMut(&Self, &str)) {
        match self.value {
            Value::String(text) => visit(self, text),
            Value::Array(_) => self.items().iter().for_each(|it| it.each_text(visit)),
            Value::Object(_) => {
                for (key, field) in self.entries() {
                    visit(&field, key);
                    field.each_text(visit);
                }
            }
            _ => {}
        }
    }
}
