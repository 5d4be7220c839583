//! Shows the packed manifests in specs as the objects that they contain.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use api::fields::{Lists, differences};
use kit::packed_manifest;
use model::problem::excerpt;
use serde_json::Value;

/// An upgrade of a CRD can change thousands of fields.
const MAX_SHOWN_FIELDS: usize = 10;

fn unpacked(value: &Value) -> Option<Vec<Value>> {
    packed_manifest::unpack(value.as_str()?)?.ok()
}

/// Replaces each packed manifest at any depth with what `shown` makes of its objects.
pub(crate) fn replace_packed(value: &mut Value, shown: fn(Vec<Value>) -> Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| replace_packed(it, shown)),
        Value::Object(fields) => fields.values_mut().for_each(|it| replace_packed(it, shown)),
        _ => {
            if let Some(objects) = unpacked(value) {
                *value = shown(objects);
            }
        }
    }
}

/// The objects for a diff. In place of each value of a Secret stands a digest that is valid only within this process, so that a
/// change shows, but nobody can test guesses against the output.
pub(crate) fn without_secret_values(mut objects: Vec<Value>) -> Value {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    let secrets = objects.iter_mut().filter(|it| it["kind"] == "Secret").filter_map(Value::as_object_mut);
    let maps = secrets.flatten().filter(|(field, _)| ["data", "stringData"].contains(&field.as_str()));
    for value in maps.filter_map(|(_, it)| it.as_object_mut()).flat_map(|it| it.values_mut()) {
        *value = format!("(hidden {:016x})", KEY.hash_one(value.to_string())).into();
    }
    objects.into()
}

/// A JSON text with the names of the objects in place of each packed manifest.
pub(super) fn with_names(json: &str) -> String {
    match serde_json::from_str(json) {
        Ok(mut value) if json.contains(packed_manifest::PREFIX) => {
            replace_packed(&mut value, |objects| objects.iter().map(name_of).collect());
            value.to_string()
        }
        _ => json.to_owned(),
    }
}

fn name_of(object: &Value) -> String {
    let text = |pointer| object.pointer(pointer).and_then(Value::as_str);
    let namespace = text("/metadata/namespace").map(|it| format!("{it}/")).unwrap_or_default();
    format!("{} {namespace}{}", text("/kind").unwrap_or_default(), text("/metadata/name").unwrap_or_default())
}

/// One line for each added, removed or changed object, and for its changed fields. `None` unless both JSON texts are packed manifests.
pub(super) fn changed_objects(before: &str, after: &str) -> Option<Vec<String>> {
    let by_name = |json: &str| {
        let objects = unpacked(&serde_json::from_str(json).ok()?)?;
        Some(BTreeMap::from_iter(objects.into_iter().map(|it| (name_of(&it), it))))
    };
    let before = by_name(before)?;
    let after = by_name(after)?;
    let mut lines = Vec::new();
    for name in BTreeSet::from_iter(before.keys().chain(after.keys())) {
        match (before.get(name), after.get(name)) {
            (None, _) => lines.push(format!("+ {name}")),
            (_, None) => lines.push(format!("- {name}")),
            (Some(old), Some(new)) if old != new => {
                lines.push(format!("~ {name}"));
                lines.extend(changed_fields(old, new).iter().map(|it| format!("    {it}")));
            }
            _ => {}
        }
    }
    if lines.is_empty() {
        lines.push("the same objects, in another order or compression".to_owned());
    }
    Some(lines)
}

fn changed_fields(old: &Value, new: &Value) -> Vec<String> {
    // A plan often ends up in the log of a pipeline.
    let shown =
        |it: &Value| if new["kind"] == "Secret" { "(hidden)".to_owned() } else { excerpt(&it.to_string()) };
    let all = differences(old, new, Lists::ByPosition);
    let mut lines = Vec::from_iter(all.iter().take(MAX_SHOWN_FIELDS).map(|(path, before, after)| {
        match (before.map(shown), after.map(shown)) {
            (Some(before), Some(after)) => format!("~ {path}: {before} -> {after}"),
            (Some(before), None) => format!("- {path}: {before}"),
            (None, after) => format!("+ {path}: {}", after.unwrap_or_default()),
        }
    }));
    if all.len() > MAX_SHOWN_FIELDS {
        lines.push(format!("and {} more, which `infrakit diff` shows", all.len() - MAX_SHOWN_FIELDS));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn packed(objects: &[(&str, &str, u32)]) -> String {
        let object = |(kind, name, value): &(&str, &str, u32)| json!({"kind": kind, "metadata": {"name": name}, "a": value});
        json!(packed_manifest::pack(objects.iter().map(object).collect()).unwrap()).to_string()
    }

    #[test]
    fn a_diff_shows_that_a_secret_has_changed_but_not_its_values() {
        let shown = |kind: &str, value: &str| {
            without_secret_values(vec![
                json!({"kind": kind, "data": {"a": value}, "stringData": {"b": value}}),
            ])
            .to_string()
        };
        assert!(!shown("Secret", "hunter2").contains("hunter2"));
        assert_eq!(shown("Secret", "hunter2"), shown("Secret", "hunter2"));
        assert_ne!(shown("Secret", "hunter2"), shown("Secret", "hunter3"));
        assert!(shown("ConfigMap", "hunter2").contains("hunter2"));
    }

    #[test]
    fn a_changed_manifest_is_shown_by_object_and_field_without_secret_values() {
        let before =
            packed(&[("Pod", "gone", 1), ("Pod", "same", 1), ("Pod", "web", 1), ("Secret", "login", 1)]);
        let after =
            packed(&[("Secret", "login", 2), ("Pod", "new", 1), ("Pod", "same", 1), ("Pod", "web", 2)]);
        let expected = [
            "- Pod gone",
            "+ Pod new",
            "~ Pod web",
            "    ~ a: 1 -> 2",
            "~ Secret login",
            "    ~ a: (hidden) -> (hidden)",
        ];
        assert_eq!(changed_objects(&before, &after).unwrap(), expected);
        let added = format!(r#"{{"Manifest":{}}}"#, packed(&[("Pod", "web", 1)]));
        assert_eq!(with_names(&added), r#"{"Manifest":["Pod web"]}"#);
    }
}
