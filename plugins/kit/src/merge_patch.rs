//! JSON merge patches (RFC 7386).

use serde_json::{Map, Value, json};

/// Maps are merged, null removes a field, and any other value replaces it.
pub fn merged(mut base: Value, patch: &Map<String, Value>) -> Value {
    merge(&mut base, patch);
    base
}

fn merge(base: &mut Value, patch: &Map<String, Value>) {
    if !base.is_object() {
        *base = json!({});
    }
    let Value::Object(fields) = base else { return };
    for (key, value) in patch {
        match value {
            Value::Null => drop(fields.remove(key)),
            Value::Object(inner) => merge(fields.entry(key).or_insert(Value::Null), inner),
            _ => drop(fields.insert(key.clone(), value.clone())),
        }
    }
}
