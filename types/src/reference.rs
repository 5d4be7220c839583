//! References to resources: `@depend('NAME/ID')@` within a `resource` object, and `@depend('OBJECT/NAME/ID')@` from anywhere.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use serde_json::Value;

use crate::ids::{ObjectKey, ObjectKind};
use crate::template::Template;

/// How every reference begins.
pub const START: &str = "@depend('";
pub(crate) const END: &str = "')@";
const FIELDS: [&str; 4] = ["ID", "LogicalID", "Tags", "Properties"];
const MAX_LENGTH: usize = 512;

/// An object, or a part of one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    pub key: ObjectKey,
    pub part: Option<String>,
}

impl From<ObjectKey> for Target {
    fn from(key: ObjectKey) -> Self {
        Self { key, part: None }
    }
}

impl Target {
    /// Whether `other` is this target or a part of it.
    pub fn contains(&self, other: &Target) -> bool {
        self.key == other.key && (self.part.is_none() || self.part == other.part)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.part {
            Some(part) => write!(f, "`{part}` of {}", self.key.path()),
            None => f.write_str(&self.key.path()),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// `None` for the object in which the reference stands.
    pub object: Option<ObjectKey>,
    pub name: String,
    /// The path in the resource's description, such as `Properties/CidrBlock`.
    path: String,
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.object.iter().try_for_each(|it| write!(f, "{}/", it.name))?;
        write!(f, "{}/{}", self.name, self.path)
    }
}

impl Reference {
    fn parse(text: &str) -> Option<Self> {
        let is_path = |path: &str| match path.split_once('/') {
            Some((field, rest)) => FIELDS[2..].contains(&field) && !rest.is_empty(),
            None => FIELDS.contains(&path),
        };
        let (first, rest) = text.split_once('/')?;
        let (object, name, path) = match rest.split_once('/') {
            _ if is_path(rest) => (None, first, rest),
            Some((name, path)) if is_path(path) => (Some(first), name, path),
            _ => return None,
        };
        let object = object.map(|it| ObjectKey { kind: ObjectKind::Other("resource"), name: it.into() });
        Some(Self { object, name: name.to_owned(), path: path.to_owned() })
    }

    /// The resource, if it belongs to another object.
    pub fn target(&self) -> Option<Target> {
        Some(Target { key: self.object.clone()?, part: Some(self.name.clone()) })
    }

    /// The value in a resource's description.
    pub fn select(&self, description: &Value) -> Result<Value, String> {
        let value = match self.path.strip_prefix("Tags/") {
            Some(tag) => &description["Tags"][tag],
            None => self.path.split('/').fold(description, |value, step| {
                match (value, step.trim_matches(['[', ']']).parse::<usize>()) {
                    (Value::Array(_), Ok(at)) => &value[at],
                    _ => &value[step],
                }
            }),
        };
        let missing = || format!("waiting for `{self}`, but the plugin does not report `{}`", self.path);
        Some(value.clone()).filter(|it| !is_missing(it)).ok_or_else(missing)
    }
}

/// Providers report an empty value for what they have not assigned yet.
pub fn is_missing(value: &Value) -> bool {
    value.is_null() || value == "" || value.as_array().is_some_and(Vec::is_empty)
}

/// Everything that starts like a reference. `None` is a malformed one.
pub fn scan(text: &str) -> impl Iterator<Item = (Range<usize>, Option<Reference>)> {
    text.match_indices(START).map(|(at, _)| {
        let rest = &text[at + START.len()..];
        let length = rest.bytes().take(MAX_LENGTH).position(|it| b"'\"\\".contains(&it));
        match length.filter(|it| rest[*it..].starts_with(END)) {
            Some(length) => (at..at + START.len() + length + END.len(), Reference::parse(&rest[..length])),
            None => (at..at + START.len(), None),
        }
    })
}

pub fn all_in(text: &str) -> impl Iterator<Item = Reference> {
    scan(text).filter_map(|(_, reference)| reference)
}

/// The resources that the template of a group uses.
pub fn targets_of(template: &Template) -> BTreeSet<Target> {
    let parts = [&template.instance, &template.flavor];
    parts.iter().flat_map(|it| all_in(it.properties.as_json())).filter_map(|it| it.target()).collect()
}

/// Points the references to other objects at other resources.
pub fn redirect(text: &str, to: impl Fn(&Target) -> Target) -> String {
    let (mut changed, mut from) = (String::new(), 0);
    for (range, reference) in scan(text) {
        let Some(reference) = reference.filter(|_| range.start >= from) else { continue };
        let Some(Target { key, part: Some(name) }) = reference.target().map(|it| to(&it)) else { continue };
        let reference = Reference { object: Some(key), name, ..reference };
        changed += &format!("{}{START}{reference}{END}", &text[from..range.start]);
        from = range.end;
    }
    changed + &text[from..]
}
