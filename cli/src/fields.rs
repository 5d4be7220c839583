//! The fields of a JSON Schema as a flat list, for `infrakit explain` and the reference pages.

use model::draft::forms;
use serde_json::Value;

/// One field of a spec, or one property of a plugin.
pub(crate) struct Field {
    /// Such as `Updating.Canary.Count`. The fields of a list's items follow `[]`.
    pub(crate) path: String,
    pub(crate) kind: String,
    pub(crate) default: Option<String>,
    pub(crate) is_required: bool,
    pub(crate) description: String,
}

impl Field {
    /// The type, and the default or that it is required.
    pub(crate) fn summary(&self) -> String {
        match &self.default {
            Some(default) => format!("{}; default `{default}`", self.kind),
            None if self.is_required => format!("{}; required", self.kind),
            None => self.kind.clone(),
        }
    }
}

/// The fields of a group spec. Those below `properties` are named without that prefix, as everywhere in the manual.
pub(crate) fn of_spec() -> Vec<Field> {
    let schema: Value = serde_json::from_str(model::draft::SCHEMA).expect("a test parses it");
    let mut fields = Vec::new();
    add_below(&schema, &schema["$defs"]["group"], "", &mut fields);
    for field in &mut fields {
        field.path = field.path.strip_prefix("properties.").unwrap_or(&field.path).to_owned();
    }
    fields
}

/// The schema of each kind other than group. It rejects no name, because the managers match names in any case.
pub(crate) fn kind_schemas() -> serde_json::Map<String, Value> {
    serde_json::from_str(model::draft::KIND_SCHEMAS).expect("a test parses it")
}

/// Each kind other than group, followed by its fields, such as `autoscaler.Max` and `ingress.options.DrainTimeout`.
pub(crate) fn of_kinds() -> Vec<Field> {
    let mut fields = Vec::new();
    for (name, mut schema) in kind_schemas() {
        let own =
            schema["properties"].as_object_mut().and_then(|it| it.remove("properties")).unwrap_or_default();
        let description =
            format!("{} `properties`: {}", plain(&schema["description"]), plain(&own["description"]));
        fields.push(Field {
            path: name.clone(),
            kind: "kind".to_owned(),
            default: None,
            is_required: false,
            description,
        });
        add_below(&own, &own, &name, &mut fields);
        add_below(&own, &own["additionalProperties"], &format!("{name}[NAME]"), &mut fields);
        add_below(&schema, &schema, &name, &mut fields);
    }
    fields
}

/// The properties in a plugin's schema.
pub(crate) fn of_plugin(schema: &Value) -> Vec<Field> {
    let mut fields = Vec::new();
    add_below(schema, schema, "", &mut fields);
    fields
}

fn add_below(root: &Value, schema: &Value, path: &str, fields: &mut Vec<Field>) {
    for form in forms(root, schema) {
        if form["items"].is_object() {
            add_below(root, &form["items"], &format!("{path}[]"), fields);
        }
        let named =
            form["properties"].as_object().into_iter().flatten().map(|(name, it)| (name.as_str(), it));
        // The title stands for a key that the user chooses.
        let entry = &form["additionalProperties"];
        for (name, field) in named.chain(entry["title"].as_str().map(|title| (title, entry))) {
            let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
            if fields.iter().any(|it| it.path == path) {
                continue;
            }
            let all = forms(root, field);
            let description = all.iter().find_map(|it| it["description"].as_str()).unwrap_or_default();
            fields.push(Field {
                path: path.clone(),
                kind: kind(root, field),
                default: all.iter().find_map(|it| it.get("default")).filter(|it| *it != "").map(plain),
                is_required: form["required"].as_array().is_some_and(|all| all.iter().any(|it| it == name)),
                description: description.split_whitespace().collect::<Vec<_>>().join(" "),
            });
            add_below(root, field, &path, fields);
        }
    }
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// The type in words, such as `integer or percentage`.
fn kind(root: &Value, schema: &Value) -> String {
    match schema["$ref"].as_str() {
        Some("#/$defs/duration") => return "duration".to_owned(),
        Some("#/$defs/amount") => return "integer or percentage".to_owned(),
        _ => {}
    }
    let all = forms(root, schema);
    let mut words: Vec<String> = Vec::new();
    for form in &all {
        let values = form["enum"].as_array().into_iter().flatten().chain(form.get("const"));
        let values: Vec<String> =
            values.filter(|it| !it.is_null() && *it != "").map(|it| format!("`{}`", plain(it))).collect();
        let types = form["type"].as_array().map_or(std::slice::from_ref(&form["type"]), Vec::as_slice);
        let types =
            types.iter().filter_map(Value::as_str).filter(|it| *it != "null" && values.is_empty()).map(
                |it| match it {
                    "array" if form["items"].is_object() => format!("list of {}", kind(root, &form["items"])),
                    "array" => "list".to_owned(),
                    "object" if form.get("properties").is_none() => "map".to_owned(),
                    other => other.to_owned(),
                },
            );
        for word in types.chain(values.iter().cloned()) {
            if !words.contains(&word) {
                words.push(word);
            }
        }
    }
    if words.is_empty() { "any".to_owned() } else { words.join(" or ") }
}
