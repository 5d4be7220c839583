//! Applies the overrides in a cluster's file to generated properties, as JSON merge patches.

use model::draft::Shape;
use serde_json::Value;
use spi::PluginSchemas;

/// A patch that is not a map, such as an absent override, changes nothing.
pub(crate) fn merge(mut base: Value, patch: &Value) -> Value {
    if patch.is_object() {
        json_patch::merge(&mut base, patch);
    }
    base
}

/// Merges the patches, in order, into a plugin's properties. Field names match in any letter case, as they do in the plugin.
pub(crate) fn merge_properties(
    schemas: PluginSchemas,
    plugin: &str,
    base: Value,
    patches: &[&Value],
) -> Value {
    patches.iter().fold(base, |merged, patch| {
        let aligned = align(schemas, plugin, patch, &merged);
        merge(merged, &aligned)
    })
}

/// The patch, with its field names spelled as in `base`.
pub(crate) fn align(schemas: PluginSchemas, plugin: &str, patch: &Value, base: &Value) -> Value {
    let schema = schemas(&plugin.into()).unwrap_or(&Value::Null);
    Shape::of(schema).aligned(patch, base)
}
