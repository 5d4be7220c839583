//! Shows the packed manifests in specs as the objects that they contain.

use std::collections::{BTreeMap, BTreeSet};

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
    let shown = |it: &Value| excerpt(&it.to_string());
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
    fn a_changed_manifest_is_shown_by_object_and_field() {
        let before =
            packed(&[("Pod", "gone", 1), ("Pod", "same", 1), ("Pod", "web", 1), ("Role", "login", 1)]);
        let after = packed(&[("Role", "login", 2), ("Pod", "new", 1), ("Pod", "same", 1), ("Pod", "web", 2)]);
        let expected =
            ["- Pod gone", "+ Pod new", "~ Pod web", "    ~ a: 1 -> 2", "~ Role login", "    ~ a: 1 -> 2"];
        assert_eq!(changed_objects(&before, &after).unwrap(), expected);
        let added = format!(r#"{{"Manifest":{}}}"#, packed(&[("Pod", "web", 1)]));
        assert_eq!(with_names(&added), r#"{"Manifest":["Pod web"]}"#);
    }
}
