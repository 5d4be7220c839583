//! What a JSON Schema allows at one place of a document.
//!
//! The schemas have these keywords of their own:
//!
//! | Keyword | On | Meaning |
//! |---|---|---|
//! | `x-infrakit-plugin` | a map | `Properties` belongs to the plugin in `Plugin`. |
//! | `x-infrakit-choices` | a map | Each key is a plugin, and its value has that plugin's properties. |
//! | `x-infrakit-patch` | a map in a cluster | It is a merge patch for the properties of the `provider` or the `flavor`. |
//! | `x-infrakit-phrases` | a list | An item may have spaces and commas, so such a text is one item, and not a list in another syntax. |
//! | `x-infrakit-bare` | a map | Its key has an effect without a value. |

use serde_json::Value;

/// The schemas of which a value must match one. Without any, nothing is known about the value.
#[derive(Clone)]
pub struct Shape<'a> {
    /// What references point into.
    root: &'a Value,
    schemas: Vec<&'a Value>,
}

/// A schema, what it refers to, and its alternatives.
pub fn forms<'a>(root: &'a Value, schema: &'a Value) -> Vec<&'a Value> {
    std::iter::once(schema).chain(parts(root, schema).flat_map(|it| forms(root, it))).collect()
}

fn parts<'a>(root: &'a Value, schema: &'a Value) -> impl Iterator<Item = &'a Value> {
    let referred = schema["$ref"].as_str().and_then(|it| root.pointer(it.strip_prefix('#')?));
    let alternatives = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|key| schema[key].as_array());
    referred.into_iter().chain(alternatives.flatten())
}

/// The values of `enum` and `const`.
fn constants(schema: &Value) -> impl Iterator<Item = &Value> {
    schema["enum"].as_array().into_iter().flatten().chain(schema.get("const"))
}

fn allows(root: &Value, schema: &Value, kind: &str) -> bool {
    let is_meant = |name: &str| name == kind || (name == "number" && kind == "integer");
    match &schema["type"] {
        Value::String(name) => is_meant(name),
        Value::Array(names) => names.iter().filter_map(Value::as_str).any(is_meant),
        _ if constants(schema).next().is_some() => constants(schema).any(|it| is_meant(type_of(it))),
        _ if parts(root, schema).next().is_some() => parts(root, schema).any(|it| allows(root, it, kind)),
        _ => true,
    }
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

impl<'a> Shape<'a> {
    pub fn of(schema: &'a Value) -> Self {
        Self::within(schema, schema)
    }

    pub fn within(root: &'a Value, schema: &'a Value) -> Self {
        Self { root, schemas: vec![schema] }
    }

    fn forms(&self) -> impl Iterator<Item = &'a Value> {
        self.schemas.iter().flat_map(|it| forms(self.root, it))
    }

    fn below(&self, keyword: &str) -> Self {
        let schemas = self.forms().map(|it| &it[keyword]).filter(|it| it.is_object());
        Self { root: self.root, schemas: schemas.collect() }
    }

    pub(super) fn is_known(&self) -> bool {
        !self.schemas.is_empty()
    }

    /// Whether a value of this JSON Schema type can be valid.
    pub(super) fn allows(&self, kind: &str) -> bool {
        !self.is_known() || self.schemas.iter().any(|it| allows(self.root, it, kind))
    }

    /// Whether the schema leaves the type of the value open.
    pub(super) fn is_untyped(&self) -> bool {
        ["string", "number", "boolean", "array", "object"].iter().all(|it| self.allows(it))
    }

    pub(super) fn keyword(&self, name: &str) -> Option<&'a Value> {
        self.forms().find_map(|it| it.get(name))
    }

    pub(super) fn items(&self) -> Self {
        self.below("items")
    }

    /// The values of a map whose keys the user chooses.
    pub(super) fn entries(&self) -> Self {
        self.below("additionalProperties")
    }

    /// The field with this name in any case, and the schema's spelling of the name.
    pub(super) fn field(&self, name: &str) -> Option<(&'a str, Self)> {
        let fields = self.forms().filter_map(|it| it["properties"].as_object()).flatten();
        let (names, schemas): (Vec<_>, Vec<_>) =
            fields.filter(|(it, _)| it.eq_ignore_ascii_case(name)).unzip();
        Some((names.first()?, Self { root: self.root, schemas }))
    }

    /// The schema's spelling of a word that it lists in `enum` or `const`.
    pub(super) fn constant(&self, word: &str) -> Option<&'a str> {
        spelling(self.forms().flat_map(constants), word)
    }

    /// The same for `examples`, which lists words without making an editor reject their other spellings.
    pub(super) fn example(&self, word: &str) -> Option<&'a str> {
        spelling(self.forms().filter_map(|it| it["examples"].as_array()).flatten(), word)
    }

    /// A merge patch in which each field that `base` has too is spelled as in `base`, so that it replaces that field.
    pub fn aligned(&self, patch: &Value, base: &Value) -> Value {
        let (Value::Object(entries), Value::Object(existing)) = (patch, base) else { return patch.clone() };
        let align = |(key, value): (&String, &Value)| {
            let Some((_, shape)) = self.field(key) else {
                return (key.clone(), self.entries().aligned(value, &base[key]));
            };
            let in_base = existing.keys().find(|it| it.eq_ignore_ascii_case(key));
            // With both spellings in the patch, the plugin reports the repeated field.
            let key = in_base.filter(|it| !entries.contains_key(*it)).unwrap_or(key);
            (key.clone(), shape.aligned(value, &base[key]))
        };
        entries.iter().map(align).collect()
    }
}

fn spelling<'a>(words: impl Iterator<Item = &'a Value>, word: &str) -> Option<&'a str> {
    let matching = words.filter_map(Value::as_str).filter(|it| it.eq_ignore_ascii_case(word));
    matching.max_by_key(|it| *it == word)
}
