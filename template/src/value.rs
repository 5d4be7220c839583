//! The values that templates work with.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::time::Moment;

/// A value of a template. Copies are cheap; a copy of a map is the same map, as in Go: what `set` changes in
/// one is seen in the other.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum Value {
    /// Nothing: `null` in JSON, and what an absent key gives.
    #[default]
    Nil,
    Bool(bool),
    /// A number that was written as a whole number in a template, or counted by a function.
    Int(i64),
    /// Any other number. All numbers of JSON and YAML are of this kind.
    Float(f64),
    String(Arc<str>),
    List(List),
    Map(Map),
    /// What `now` gives.
    Time(Moment),
}

impl Value {
    /// The value that `--var name=TEXT` gives on a command line: `7` and `007` are the number 7, `true`, `T` and
    /// `FALSE` are truth values, all else is text.
    pub fn from_argument(text: &str) -> Self {
        if let Ok(whole) = text.parse::<i64>() {
            return Value::Int(whole);
        }
        match text {
            "t" | "T" | "true" | "True" | "TRUE" => Value::Bool(true),
            "f" | "F" | "false" | "False" | "FALSE" => Value::Bool(false),
            _ => Value::from(text),
        }
    }

    /// A list of values.
    pub fn list(items: impl IntoIterator<Item = Value>) -> Self {
        Value::List(List::new(items.into_iter().collect()))
    }

    /// A map of values by name.
    pub fn map<K: Into<Arc<str>>>(entries: impl IntoIterator<Item = (K, Value)>) -> Self {
        Value::Map(Map::new(entries.into_iter().map(|(name, value)| (name.into(), value)).collect()))
    }

    /// Whether `if` takes it for true: all but nothing, `false`, 0, and empty texts, lists and maps.
    pub fn is_true(&self) -> bool {
        match self {
            Value::Nil => false,
            Value::Bool(it) => *it,
            Value::Int(it) => *it != 0,
            Value::Float(it) => *it != 0.0,
            Value::String(it) => !it.is_empty(),
            Value::List(it) => !it.is_empty(),
            Value::Map(it) => !it.is_empty(),
            Value::Time(_) => true,
        }
    }

    /// The name of its type in Go, as `printf "%T"` gives it.
    pub fn type_name(&self) -> &'static str {
        match self {
            Value::Nil => "<nil>",
            Value::Bool(_) => "bool",
            Value::Int(_) => "int",
            Value::Float(_) => "float64",
            Value::String(_) => "string",
            Value::List(_) => "[]interface {}",
            Value::Map(_) => "map[string]interface {}",
            Value::Time(_) => "time.Time",
        }
    }

    /// What it is, for a sentence.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Bool(_) => "a boolean",
            Value::Int(_) => "an integer",
            Value::Float(_) => "a float (every number from JSON or YAML is a float)",
            Value::String(_) => "a string",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
            Value::Time(_) => "a time",
        }
    }

    /// A copy that shares no map with this one.
    pub(crate) fn apart(&self) -> Self {
        match self {
            Value::List(list) => Value::list(list.iter().map(Value::apart)),
            Value::Map(map) => Value::Map(Map::new(
                map.entries().into_iter().map(|(name, value)| (name, value.apart())).collect(),
            )),
            other => other.clone(),
        }
    }
}

impl From<bool> for Value {
    fn from(it: bool) -> Self {
        Value::Bool(it)
    }
}

impl From<i64> for Value {
    fn from(it: i64) -> Self {
        Value::Int(it)
    }
}

impl From<f64> for Value {
    fn from(it: f64) -> Self {
        Value::Float(it)
    }
}

impl From<&str> for Value {
    fn from(it: &str) -> Self {
        Value::String(it.into())
    }
}

impl From<String> for Value {
    fn from(it: String) -> Self {
        Value::String(it.into())
    }
}

impl From<Vec<Value>> for Value {
    fn from(it: Vec<Value>) -> Self {
        Value::list(it)
    }
}

impl From<BTreeMap<String, Value>> for Value {
    fn from(it: BTreeMap<String, Value>) -> Self {
        Value::map(it)
    }
}

/// As `jsonDecode` reads it: every number has a fraction.
impl From<serde_json::Value> for Value {
    fn from(it: serde_json::Value) -> Self {
        match it {
            serde_json::Value::Null => Value::Nil,
            serde_json::Value::Bool(it) => Value::Bool(it),
            serde_json::Value::Number(it) => Value::Float(it.as_f64().unwrap_or(f64::NAN)),
            serde_json::Value::String(it) => Value::from(it),
            serde_json::Value::Array(it) => Value::list(it.into_iter().map(Value::from)),
            serde_json::Value::Object(it) => {
                Value::map(it.into_iter().map(|(name, value)| (name, Value::from(value))))
            }
        }
    }
}

/// A list of values, that never changes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct List(Arc<Items>);

#[derive(Debug, Default, PartialEq)]
struct Items(Vec<Value>);

impl List {
    pub fn new(items: Vec<Value>) -> Self {
        List(Arc::new(Items(items)))
    }
}

impl std::ops::Deref for List {
    type Target = [Value];

    fn deref(&self) -> &[Value] {
        &self.0.0
    }
}

/// Values by name, in the order of their names.
#[derive(Debug, Clone, Default)]
pub struct Map(Arc<Entries>);

#[derive(Debug, Default)]
struct Entries(RwLock<BTreeMap<Arc<str>, Value>>);

impl Map {
    pub fn new(entries: BTreeMap<Arc<str>, Value>) -> Self {
        Map(Arc::new(Entries(RwLock::new(entries))))
    }

    pub fn get(&self, name: &str) -> Option<Value> {
        self.read(|entries| entries.get(name).cloned())
    }

    pub fn len(&self) -> usize {
        self.read(BTreeMap::len)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What it holds now.
    pub fn entries(&self) -> BTreeMap<Arc<str>, Value> {
        self.read(BTreeMap::clone)
    }

    pub(crate) fn unset(&self, name: &str) {
        self.write(|entries| entries.remove(name));
    }

    /// Whether both are one map.
    pub(crate) fn is(&self, other: &Map) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Puts a value into this map and all its copies. It must not hold this map.
    pub(crate) fn put(&self, name: &str, value: Value) {
        self.write(|entries| entries.insert(name.into(), value));
    }

    fn read<T>(&self, look: impl FnOnce(&BTreeMap<Arc<str>, Value>) -> T) -> T {
        look(&self.0.0.read())
    }

    /// What was there before is dropped after the lock is free.
    fn write(&self, change: impl FnOnce(&mut BTreeMap<Arc<str>, Value>) -> Option<Value>) {
        let before = change(&mut self.0.0.write());
        drop(before);
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        self.is(other) || self.len() == other.len() && self.entries() == other.entries()
    }
}

impl Drop for Items {
    fn drop(&mut self) {
        take_apart(std::mem::take(&mut self.0));
    }
}

impl Drop for Entries {
    fn drop(&mut self) {
        let entries = std::mem::take(self.0.get_mut());
        take_apart(entries.into_values().collect());
    }
}

/// Drops values one after the other: a template can nest lists by the thousand, and the stack is small.
fn take_apart(mut left: Vec<Value>) {
    while let Some(value) = left.pop() {
        match value {
            Value::List(list) => {
                if let Some(mut items) = Arc::into_inner(list.0) {
                    left.append(&mut items.0);
                }
            }
            Value::Map(map) => {
                if let Some(mut entries) = Arc::into_inner(map.0) {
                    let entries = entries.0.get_mut();
                    left.extend(std::mem::take(entries).into_values());
                }
            }
            _ => {}
        }
    }
}
