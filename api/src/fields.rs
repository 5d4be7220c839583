//! Compares two specs field by field.

use std::collections::BTreeSet;

use serde_json::Value;

/// The path of a field, and its value in the earlier and in the later spec.
pub type Difference<'a> = (String, Option<&'a Value>, Option<&'a Value>);

/// How lists are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lists {
    /// A list is one value.
    Whole,
    /// Each position is a field, such as `Routes[0]`.
    ByPosition,
}

/// The fields in which two documents differ.
pub fn differences<'a>(before: &'a Value, after: &'a Value, lists: Lists) -> Vec<Difference<'a>> {
    let mut found = Vec::new();
    compare((String::new(), Some(before), Some(after)), lists, &mut found);
    found
}

fn compare<'a>(field: Difference<'a>, lists: Lists, found: &mut Vec<Difference<'a>>) {
    match field {
        (_, before, after) if before == after => {}
        (path, Some(Value::Object(before)), Some(Value::Object(after))) => {
            for name in BTreeSet::from_iter(before.keys().chain(after.keys())) {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                compare((path, before.get(name), after.get(name)), lists, found);
            }
        }
        (path, Some(Value::Array(before)), Some(Value::Array(after))) if lists == Lists::ByPosition => {
            for at in 0..before.len().max(after.len()) {
                compare((format!("{path}[{at}]"), before.get(at), after.get(at)), lists, found);
            }
        }
        other => found.push(other),
    }
}
