//! Reads typed values and known fields from a tree.

use std::collections::BTreeSet;

use types::document::notes::{Notes, join};
use types::document::spot::Spot;
use types::document::tree::{Node, Tree, Value};

use crate::ids::ObjectKey;
use crate::objects::ObjectSpec;
use crate::objects::takeover::Takeover;
use crate::problem::{MAX_PROBLEMS, Place, nearest};
use crate::time::Millis;

/// Fields whose values only plugins read.
const OPAQUE: [&str; 3] = ["Properties", "Options", "Tags"];

/// Field names of Kubernetes, and the fields that have the same purpose here.
const KUBERNETES_NAMES: [(&str, &str); 3] =
    [("spec", "properties"), ("apiVersion", "version"), ("replicas", "Size")];

/// What the documents of a file have declared, apart from the specs of groups.
#[derive(Default)]
pub(super) struct Declared {
    /// The instances and flavors, in the order in which they are read.
    pub(super) parts: Vec<Spot>,
    /// The valid objects other than groups.
    pub(super) objects: Vec<ObjectSpec>,
    pub(super) takeovers: Vec<Takeover>,
    /// What the file has declared so far.
    pub(super) names: BTreeSet<ObjectKey>,
}

pub(super) struct Reader<'a> {
    pub(super) tree: &'a Tree,
    pub(super) notes: &'a mut Notes,
    pub(super) declared: &'a mut Declared,
}

/// The values of a map by the names that are known.
pub(super) struct Fields<'a> {
    pub(super) place: Place,
    pub(super) found: Vec<(&'static str, &'a Node)>,
    /// Fields that were written under their Kubernetes name. That is already reported, so they are not reported as missing too.
    pub(super) misnamed: Vec<&'static str>,
}

impl<'a> Fields<'a> {
    /// The value of a field; a `null` counts as absent, as InfraKit's decoder has it.
    pub(super) fn get(&self, name: &str) -> Option<&'a Node> {
        let (_, node) = self.found.iter().find(|(known, _)| *known == name)?;
        (!matches!(node.value, Value::Null)).then_some(*node)
    }
}

impl<'a> Reader<'a> {
    /// Refuses ambiguous YAML in one of our own fields. A merge key only causes a warning.
    pub(super) fn agrees(&mut self, node: &Node, path: &str) {
        let Some(remark) = &node.remark else { return };
        if remark.is_refused {
            self.notes.wrong(remark.place, path, remark.what.clone(), remark.remedy);
        } else {
            self.notes.warn(remark.place, path, format!("{}: {}", remark.what, remark.taken), remark.remedy);
        }
    }

    pub(super) fn duration(&mut self, node: &'a Node, path: &str) -> Option<Millis> {
        let Value::String(text) = &node.value else {
            self.mistyped(node, path, "a duration such as `10s`");
            return None;
        };
        match Millis::parse_go(text) {
            Ok(span) => Some(span),
            Err(why) => {
                self.notes.wrong(node.place, path, why, "");
                None
            }
        }
    }

    pub(super) fn whole_number(&mut self, node: &'a Node, path: &str) -> Option<u32> {
        let Value::Number(text) = &node.value else {
            self.mistyped(node, path, "a whole number");
            return None;
        };
        match text.parse::<u32>() {
            Ok(number) => Some(number),
            Err(_) => {
                self.notes.wrong(
                    node.place,
                    path,
                    format!("`{text}` is not a whole number from 0 to {}", u32::MAX),
                    "",
                );
                None
            }
        }
    }

    pub(super) fn text(&mut self, fields: &Fields<'a>, path: &str, field: &'static str) -> Option<&'a str> {
        let node = self.required(fields, path, field)?;
        match &node.value {
            Value::String(text) => Some(text),
            _ => {
                self.mistyped(node, &join(path, field), "a string");
                None
            }
        }
    }

    pub(super) fn required(
        &mut self,
        fields: &Fields<'a>,
        path: &str,
        field: &'static str,
    ) -> Option<&'a Node> {
        let found = fields.get(field);
        if found.is_none() && !fields.misnamed.contains(&field) {
            self.notes.wrong(fields.place, path, format!("`{field}` is missing"), format!("add `{field}`"));
        }
        found
    }

    pub(super) fn mistyped(&mut self, node: &Node, path: &str, desired: &str) {
        self.notes.wrong(node.place, path, format!("expected {desired}, found {}", node.value.kind()), "");
    }

    /// Sorts a map's entries by the names that are known. Names match in any case. Anything else is a problem, with the
    /// nearest name as its remedy.
    pub(super) fn fields(
        &mut self,
        node: &'a Node,
        path: &str,
        known: &[&'static str],
    ) -> Option<Fields<'a>> {
        let Value::Mapping(entries) = &node.value else {
            self.mistyped(node, path, "a map");
            return None;
        };
        if path.is_empty() || path.ends_with(']') {
            self.agrees(node, path);
        }
        let mut found: Vec<(&'static str, &'a Node)> = Vec::new();
        let mut misnamed = Vec::new();
        for (key, value) in entries {
            let here = join(path, &key.name);
            let Some(&name) = known.iter().find(|name| name.eq_ignore_ascii_case(&key.name)) else {
                if self.notes.problems.len() > MAX_PROBLEMS {
                    continue;
                }
                let is_absent =
                    |name: &&str| !entries.iter().any(|(key, _)| key.name.eq_ignore_ascii_case(name));
                let ours = from_kubernetes(&key.name, known).filter(is_absent);
                misnamed.extend(ours);
                let remedy = match (ours, nearest(&key.name, known)) {
                    (Some(name), _) => format!("rename it to `{name}`"),
                    (None, Some(name)) => format!("did you mean `{name}`?"),
                    (None, None) => format!("known fields: {}", known.join(", ")),
                };
                self.notes.wrong(key.place, &here, format!("unknown field `{}`", key.name), remedy);
                continue;
            };
            if found.iter().any(|(other, _)| *other == name) {
                self.notes.wrong(key.place, &here, format!("`{name}` is repeated"), "remove the duplicate");
                continue;
            }
            if !OPAQUE.contains(&name) {
                self.agrees(value, &here);
            }
            found.push((name, value));
        }
        Some(Fields { place: node.place, found, misnamed })
    }
}

/// The known field that Kubernetes calls `word`.
fn from_kubernetes(word: &str, known: &[&'static str]) -> Option<&'static str> {
    let (_, ours) = KUBERNETES_NAMES.iter().find(|(theirs, _)| theirs.eq_ignore_ascii_case(word))?;
    known.iter().copied().find(|name| name.eq_ignore_ascii_case(ours))
}
