//! Reads and builds the JSON documents of providers.

use serde_json::Value;
use types::tags::Tags;

/// A string, or a number in decimal. Anything else is empty.
pub fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

/// The elements of an array. Anything else has none.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The elements of an array, as texts.
pub fn strings(value: &Value) -> Vec<String> {
    items(value).iter().map(text).collect()
}

/// The fields of an object, as texts.
pub fn texts(value: &Value) -> Tags {
    value.as_object().into_iter().flatten().map(|(key, value)| (key.clone(), text(value))).collect()
}

/// Removes the fields that are null or an empty array, at any depth, so that the provider applies its defaults.
pub fn compact(mut value: Value) -> Value {
    fn prune(value: &mut Value) {
        match value {
            Value::Object(fields) => {
                fields.retain(|_, it| !it.is_null() && it.as_array().is_none_or(|it| !it.is_empty()));
                fields.values_mut().for_each(prune);
            }
            Value::Array(elements) => elements.iter_mut().for_each(prune),
            _ => {}
        }
    }
    prune(&mut value);
    value
}

/// None for an empty text, which is how Go writes a field that is not set.
pub fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|it| !it.is_empty())
}
