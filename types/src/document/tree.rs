//! A parsed document in which every value still knows its place, whether it was JSON or YAML.

use std::ops::Range;

use crate::problem::Place;

/// One document.
pub struct Tree {
    pub root: Node,
    /// The text, if it was JSON: opaque parts are cut from it unchanged.
    pub source: Option<String>,
}

/// A value and its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub place: Place,
    pub value: Value,
    /// Where its text stands in a JSON source. It is empty for YAML, and once the value has been rewritten.
    pub range: Range<usize>,
    /// The characters of a YAML scalar without quotes and tags, unless all YAML versions read it as a string.
    pub plain: Option<Box<str>>,
    /// What readers of YAML do not agree on.
    pub remark: Option<Box<Remark>>,
}

/// What to do about a value that YAML 1.1 and YAML 1.2 read differently.
pub const AMBIGUOUS_YAML: &str = "use a form that both versions read alike (a quoted string, `true`, `false`, a decimal number), \
                              or pass `--yaml 1.1` or `--yaml 1.2`";

/// What YAML 1.1, as InfraKit read it, and YAML 1.2 make of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remark {
    pub place: Place,
    /// Both meanings, in a sentence.
    pub what: String,
    /// Which of them is taken within properties.
    pub taken: String,
    /// The value by YAML 1.1, if it is another one.
    pub older: Option<Value>,
    /// Whether it is refused in a field of ours.
    pub is_refused: bool,
    pub remedy: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Null,
    Bool(bool),
    /// The number as JSON text: its digits are the author's.
    Number(String),
    String(String),
    Sequence(Vec<Node>),
    Mapping(Vec<(Key, Node)>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key {
    pub place: Place,
    pub name: String,
    /// The name by YAML 1.1, if it is another one.
    pub older: Option<String>,
}

impl Key {
    /// The name that it has within properties.
    pub fn taken(&self) -> &str {
        self.older.as_ref().unwrap_or(&self.name)
    }
}

impl Node {
    /// The value that it has within properties.
    pub fn taken(&self) -> &Value {
        self.remark.as_ref().and_then(|remark| remark.older.as_ref()).unwrap_or(&self.value)
    }

    pub fn as_text(&self) -> Option<&str> {
        if let Value::String(text) = &self.value { Some(text) } else { None }
    }

    /// The characters of a scalar other than null, as they were typed.
    pub fn as_typed(&self) -> Option<&str> {
        let text = match &self.value {
            Value::Null | Value::Sequence(_) | Value::Mapping(_) => return None,
            Value::Bool(true) => "true",
            Value::Bool(false) => "false",
            Value::Number(text) | Value::String(text) => text,
        };
        Some(self.plain.as_deref().unwrap_or(text))
    }

    /// Whether its key has nothing after it, not even `null`.
    pub fn is_bare(&self) -> bool {
        self.value == Value::Null && self.plain.as_deref() == Some("")
    }

    /// Whether it has a tag on which the YAML versions disagree.
    pub fn is_tagged(&self) -> bool {
        self.remark.is_some() && self.plain.is_none()
    }

    /// The value of a map's key, in any case.
    pub fn get(&self, name: &str) -> Option<&Node> {
        let Value::Mapping(entries) = &self.value else { return None };
        entries.iter().find(|(key, _)| key.name.eq_ignore_ascii_case(name)).map(|(_, node)| node)
    }

    pub fn get_mut(&mut self, name: &str) -> Option<&mut Node> {
        let Value::Mapping(entries) = &mut self.value else { return None };
        entries.iter_mut().find(|(key, _)| key.name.eq_ignore_ascii_case(name)).map(|(_, node)| node)
    }

    pub fn replace(&mut self, value: Value) {
        *self = Self { place: self.place, value, range: 0..0, plain: None, remark: None };
    }

    pub fn mark_rewritten(&mut self) {
        self.range = 0..0;
    }

    /// Marks a list or a map as rewritten if one of its values is.
    pub fn inherit_rewrites(&mut self) {
        let has_rewrites = match &self.value {
            Value::Sequence(items) => items.iter().any(|it| it.range.is_empty()),
            Value::Mapping(entries) => entries.iter().any(|(_, it)| it.range.is_empty()),
            _ => false,
        };
        if has_rewrites {
            self.mark_rewritten();
        }
    }
}

impl Value {
    /// The value in a message.
    pub fn shown(&self) -> String {
        match self {
            Value::Null => "null".to_owned(),
            Value::Bool(it) => it.to_string(),
            Value::Number(number) => number.clone(),
            Value::String(text) => format!("the string {text:?}"),
            Value::Sequence(_) | Value::Mapping(_) => self.kind().to_owned(),
        }
    }

    /// Its type, for messages such as "found a string".
    pub fn kind(&self) -> &'static str {
        match self {
            Value::Null => "no value (null)",
            Value::Bool(_) => "a boolean",
            Value::Number(_) => "a number",
            Value::String(_) => "a string",
            Value::Sequence(_) => "a list",
            Value::Mapping(_) => "a map",
        }
    }
}

impl Tree {
    /// The JSON text of `node`, as properties have it: cut from the source where that was JSON, so that the digits and
    /// escapes stay the author's; only insignificant white space goes.
    pub fn json(&self, node: &Node) -> String {
        let mut out = String::new();
        write_json(&mut out, node, self.source.as_deref());
        out
    }
}

fn without_blanks(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    let (mut quoted, mut escaped) = (false, false);
    for c in json.chars() {
        if quoted {
            quoted = escaped || c != '"';
            escaped = !escaped && c == '\\';
        } else if matches!(c, ' ' | '\t' | '\n' | '\r') {
            continue;
        } else {
            quoted = c == '"';
        }
        out.push(c);
    }
    out
}

fn write_json(out: &mut String, node: &Node, source: Option<&str>) {
    if let Some(source) = source.filter(|_| !node.range.is_empty()) {
        return out.push_str(&without_blanks(&source[node.range.clone()]));
    }
    match node.taken() {
        Value::Null => out.push_str("null"),
        Value::Bool(yes) => out.push_str(if *yes { "true" } else { "false" }),
        Value::Number(number) => out.push_str(number),
        Value::String(text) => write_string(out, text),
        Value::Sequence(items) => {
            out.push('[');
            for (i, item) in items.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                write_json(out, item, source);
            }
            out.push(']');
        }
        Value::Mapping(entries) => {
            out.push('{');
            for (i, (key, item)) in entries.iter().enumerate() {
                if i > 0 {
                    out.push(',');
                }
                write_string(out, key.taken());
                out.push(':');
                write_json(out, item, source);
            }
            out.push('}');
        }
    }
}

fn write_string(out: &mut String, text: &str) {
    out.push_str(&serde_json::Value::from(text).to_string());
}
