//! Collects the problems and warnings of a file.

use std::collections::{BTreeMap, BTreeSet};

use super::tree::{Key, Node, Value};
use crate::joining;
use crate::problem::{MAX_PROBLEMS, Place, Problem, excerpt, nearest};

/// The problems and warnings that were found.
#[derive(Default)]
pub struct Notes {
    pub problems: Vec<Problem>,
    pub warnings: Vec<Problem>,
}

impl Notes {
    pub fn wrong(&mut self, place: Place, path: &str, what: impl Into<String>, remedy: impl Into<String>) {
        if self.problems.len() <= MAX_PROBLEMS {
            self.problems.push(note(place, path, what, remedy));
        }
    }

    pub fn warn(&mut self, place: Place, path: &str, what: impl Into<String>, remedy: impl Into<String>) {
        if self.warnings.len() <= MAX_PROBLEMS {
            self.warnings.push(note(place, path, what, remedy));
        }
    }

    /// Warns about ambiguous YAML in a plugin's properties, which is read as Docker's InfraKit read it. Refuses an unknown
    /// placeholder.
    pub fn opaque(&mut self, node: &Node, path: &str) {
        let mut reported = BTreeSet::new();
        self.opaque_within(node, path, &mut reported);
    }

    /// Warns about mistyped references in a group's properties.
    pub fn near_misses(&mut self, node: &Node, path: &str) {
        match node.taken() {
            Value::String(text) => {
                if let Some((what, remedy)) = crate::text::near_miss(text, false)
                    && self.warnings.iter().all(|it| it.place != Some(node.place))
                {
                    self.warn(node.place, path, what, remedy);
                }
            }
            Value::Sequence(items) => {
                items.iter().enumerate().for_each(|(i, it)| self.near_misses(it, &format!("{path}[{i}]")))
            }
            Value::Mapping(entries) => {
                entries.iter().for_each(|(key, it)| self.near_misses(it, &join(path, key.taken())))
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    /// `reported` keeps a value behind several aliases from being reported more than once.
    fn opaque_within(&mut self, node: &Node, path: &str, reported: &mut BTreeSet<(Place, &'static str)>) {
        if let Some(remark) = &node.remark
            && reported.insert((remark.place, "value"))
        {
            let what = format!("{}: {}", remark.what, remark.taken);
            self.warn(remark.place, path, what, remark.remedy);
        }
        match node.taken() {
            Value::String(text) => {
                let unknown =
                    joining::unknown_in(text).filter(|_| reported.insert((node.place, "reference")));
                if let Some(word) = unknown {
                    let known = [joining::MANAGERS, joining::JOIN_TOKEN];
                    let meant =
                        nearest(word, &known).unwrap_or("infrakit://managers or infrakit://join-token");
                    self.wrong(
                        node.place,
                        path,
                        format!("`{word}` is not a known placeholder"),
                        format!("write {meant}"),
                    );
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
            Value::Sequence(items) => {
                for (i, item) in items.iter().enumerate() {
                    self.opaque_within(item, &format!("{path}[{i}]"), reported);
                }
            }
            Value::Mapping(entries) => {
                let mut before: BTreeMap<String, &Key> = BTreeMap::new();
                for (key, item) in entries {
                    let name = key.taken();
                    let path = join(path, name);
                    if key.older.is_some() && reported.insert((key.place, "key")) {
                        let what = format!(
                            "the key `{}` is `{name}` in YAML 1.1 and `{0}` in YAML 1.2: read as `{name}`",
                            key.name
                        );
                        self.warn(
                            key.place,
                            &path,
                            what,
                            "quote the key, or pass `--yaml 1.1` or `--yaml 1.2`",
                        );
                    }
                    let Some(other) = before.insert(name.to_lowercase(), key) else {
                        self.opaque_within(item, &path, reported);
                        continue;
                    };
                    if reported.insert((key.place, "twice")) {
                        let same = if other.taken() == name {
                            "twice"
                        } else {
                            "twice with different capitalization"
                        };
                        let what = format!("the key `{name}` appears {same}, first at {}", other.place);
                        self.warn(
                            key.place,
                            &path,
                            what,
                            "remove one, because plugins differ in which value they use",
                        );
                    }
                    self.opaque_within(item, &path, reported);
                }
            }
        }
    }
}

fn note(place: Place, path: &str, what: impl Into<String>, remedy: impl Into<String>) -> Problem {
    Problem {
        place: Some(place),
        path: excerpt(path),
        what: excerpt(&what.into()),
        remedy: excerpt(&remedy.into()),
    }
}

pub fn join(path: &str, field: &str) -> String {
    // The path of every value below is built from this one, so a long key must not be repeated in full.
    if path.is_empty() { excerpt(field) } else { excerpt(&format!("{path}.{}", excerpt(field))) }
}
