//! The specs of objects other than groups, to messages and back.

use model::objects::{self, ObjectSpec};
use model::{Problems, problem};
use serde_json::{Value, json};

use crate::error::{Code, Error};
use crate::proto as pb;

/// The message for a spec.
pub fn object_spec(spec: &ObjectSpec) -> pb::ObjectSpec {
    let document: Value = serde_json::from_str(spec.document.as_json()).unwrap_or_default();
    pb::ObjectSpec {
        name: spec.key.path(),
        properties: document["properties"].to_string(),
        options: document["options"].to_string(),
    }
}

/// The messages for the renames and imports of a spec file.
pub fn takeovers(all: &[objects::takeover::Takeover]) -> Vec<pb::Takeover> {
    let mut messages = Vec::new();
    for it in all {
        let named = || pb::Takeover { name: it.key.path(), ..Default::default() };
        messages.extend(it.renamed_from.iter().map(|it| pb::Takeover { renamed_from: it.path(), ..named() }));
        messages.extend(it.imports.iter().map(|it| pb::Takeover {
            instance: it.instance.to_string(),
            logical_id: it.logical_id.as_ref().map(ToString::to_string).unwrap_or_default(),
            ..named()
        }));
    }
    messages
}

/// The spec in a message, if it is valid.
pub fn object_spec_from(spec: &pb::ObjectSpec) -> Result<ObjectSpec, Error> {
    object_spec_with(spec, |_| None)
}

/// The same, and the properties of these plugins get the types of their schemas.
pub fn object_spec_with(
    spec: &pb::ObjectSpec,
    plugins: model::draft::PluginSchemas,
) -> Result<ObjectSpec, Error> {
    let key = objects::key(&spec.name).map_err(|why| Error::new(Code::Invalid, why))?;
    model::draft::object_from_json(&key, &spec.properties, &spec.options, plugins).map_err(|list| {
        Error::new(Code::Invalid, format!("the spec of {} is not valid", spec.name))
            .cause(problem::excerpt(&Problems { file: String::new(), list }.to_string()))
    })
}

/// A spec as a spec file has it.
pub fn object_document(spec: &pb::ObjectSpec) -> Value {
    let (kind, name) = spec.name.split_once('/').unwrap_or_default();
    let mut document = json!({"kind": kind, "metadata": {"name": name}});
    for (field, text) in [("options", &spec.options), ("properties", &spec.properties)] {
        if let Some(value) = serde_json::from_str::<Value>(text).ok().filter(|it| !it.is_null()) {
            document[field] = value;
        }
    }
    document
}
