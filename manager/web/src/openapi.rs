//! Generates the OpenAPI document from the routes and the comments in the `.proto` files.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use crate::reply::JSON;
use crate::routes::{self, Route};

/// The OpenAPI 3.1 document of the JSON API.
pub fn openapi() -> &'static Value {
    static DOCUMENT: LazyLock<Value> = LazyLock::new(document);
    &DOCUMENT
}

/// The routes as a Markdown table.
pub fn route_table() -> String {
    let mut table = String::from("| Method | Routes | Role | Effect |\n|---|---|---|---|\n");
    for same in routes::all().chunk_by(|a, b| a.method == b.method) {
        let own =
            same.iter().filter(|it| !it.is_generic()).map(|it| format!("`{} {}`", it.verb, it.template));
        let (own, first) = (own.collect::<Vec<_>>().join("<br>"), &same[0]);
        let effect = comment(&first.method.parent_file(), first.method.path());
        let stream = if first.method.is_server_streaming() { " (stream)" } else { "" };
        table += &format!("| `{}`{stream} | {own} | {} | {effect} |\n", first.name(), role(first));
    }
    table
}

fn role(route: &Route) -> &'static str {
    api::required_role(&route.grpc_path).map_or("none", model::Role::as_str)
}

fn document() -> Value {
    let (mut paths, mut inputs, mut all) = (json!({}), Vec::new(), Vec::new());
    let mut operation_ids = BTreeSet::new();
    for route in routes::all() {
        let mut operation = operation(route);
        // A method can have several routes.
        let name = route.name().replace('.', "");
        let words = route.template.split('/').rev().filter(|it| !it.starts_with('{'));
        let suffixes = [""].into_iter().chain(words).map(|it| if route.is_generic() { "rpc" } else { it });
        let mut ids =
            suffixes.map(|it| format!("{name}_{}", it.replace('.', "_")).trim_end_matches('_').to_owned());
        operation["operationId"] = json!(ids.find(|it| operation_ids.insert(it.clone())));
        paths[&route.template][route.verb.as_str().to_lowercase()] = operation;
        open_fields(route).for_each(|it| collect_field(&it, &mut inputs));
        collect(route.method.output(), &mut all);
    }
    inputs.iter().for_each(|it| collect(it.clone(), &mut all));
    let schema = |it: &MessageDescriptor| (it.name().to_owned(), message_schema(it, !inputs.contains(it)));
    let mut schemas: Map<_, _> = all.iter().map(schema).collect();
    let text = |description: &str| json!({"type": "string", "description": description});
    let error = json!({
        "type": "object",
        "required": ["code", "message", "cause", "remedy"],
        "properties": {
            "code": text("A stable code, such as E1301."),
            "message": text("What failed."),
            "cause": text("Why it failed. May be empty."),
            "remedy": text("What to do. May be empty."),
        },
    });
    schemas.insert("Error".to_owned(), error);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "InfraKit",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The JSON API of the InfraKit managers. Any manager accepts any request.",
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "security": [{"token": []}, {"certificate": []}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": {"Error": {"description": "An error.", "content": {JSON: {"schema": reference("Error")}}}},
            "parameters": {"IdempotencyKey": {
                "name": "Idempotency-Key",
                "in": "header",
                "description": "A request that is repeated with the same key takes effect once.",
                "schema": {"type": "string"},
            }},
            "securitySchemes": {
                "token": {"type": "http", "scheme": "bearer", "description": "From `infrakit token create`."},
                "certificate": {"type": "mutualTLS", "description": "From `infrakit context export`."},
            },
        },
    })
}

fn operation(route: &Route) -> Value {
    let in_path = |name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string", "minLength": 1}});
    let mut parameters: Vec<Value> = route.variables().map(in_path).collect();
    if route.has_request_id() && route.verb != http::Method::GET {
        parameters.push(json!({"$ref": "#/components/parameters/IdempotencyKey"}));
    }
    if route.is_event_stream() {
        let schema = json!({"type": "string", "pattern": "^[0-9]+\\.[0-9]+$"});
        let description = "Continues after the event with this `id`.";
        parameters.push(
            json!({"name": "Last-Event-ID", "in": "header", "description": description, "schema": schema}),
        );
    }
    let service = route.method.parent_service();
    let error = json!({"$ref": "#/components/responses/Error"});
    let mut operation = json!({
        "tags": [service.name()],
        "description": comment(&route.method.parent_file(), route.method.path()),
        "x-role": role(route),
        "x-grpc-method": route.grpc_path,
        "responses": {"200": success(route), "4XX": error, "5XX": error},
    });
    if route.is_public() {
        operation["security"] = json!([]);
    }
    if route.takes_body() {
        let mut schema = object_schema(open_fields(route));
        schema["additionalProperties"] = false.into();
        if let Some(field) = route.required_field() {
            schema["required"] = json!([field]);
        }
        let mut content = json!({JSON: {"schema": schema}});
        if route.takes_yaml() {
            content["application/yaml"] =
                json!({"schema": {"type": "string", "description": "A spec file."}});
        }
        operation["requestBody"] = json!({"required": route.required_field().is_some(), "content": content});
    } else {
        let in_query =
            |it: FieldDescriptor| json!({"name": it.json_name(), "in": "query", "schema": field_schema(&it)});
        parameters.extend(open_fields(route).map(in_query));
    }
    operation["parameters"] = parameters.into();
    operation
}

fn success(route: &Route) -> Value {
    let output = route.method.output();
    if route.method.is_server_streaming() {
        let description =
            format!("Server-sent events. The data of an unnamed event is a `{}`.", output.name());
        let content = json!({"schema": {"type": "string"}, "x-data": reference(output.name())});
        return json!({"description": description, "content": {"text/event-stream": content}});
    }
    if let Some(content_type) = route.text_type() {
        return json!({"description": "Success.", "content": {content_type: {"schema": {"type": "string"}}}});
    }
    let schema = if route.returns_document() { json!({}) } else { reference(output.name()) };
    json!({"description": "Success.", "content": {JSON: {"schema": schema}}})
}

/// The request's fields that a client of this route can usefully set.
fn open_fields(route: &Route) -> impl Iterator<Item = FieldDescriptor> {
    // Many methods share GroupRequest, whose options apply only to those that return a group's members.
    let ignores_options =
        route.method.input().name() == "GroupRequest" && route.method.output().name() != "Group";
    let fields: Vec<_> = route.method.input().fields().collect();
    fields.into_iter().filter(move |it| match it.name() {
        name if route.fixed.iter().any(|(fixed, _)| fixed == name) => false,
        "request_id" => route.is_generic(),
        "brief" | "page_size" | "page_token" => !ignores_options,
        _ => true,
    })
}

/// Adds a message and all messages that it contains.
fn collect(message: MessageDescriptor, all: &mut Vec<MessageDescriptor>) {
    if !all.contains(&message) {
        all.extend((!message.is_map_entry()).then(|| message.clone()));
        message.fields().for_each(|it| collect_field(&it, all));
    }
}

/// These preconditions take an earlier reply unchanged. Their schema is opaque, so that the reply's fields stay required.
fn repeats_reply(field: &FieldDescriptor) -> bool {
    matches!(field.name(), "if_plan" | "if_pruned")
}

fn collect_field(field: &FieldDescriptor, all: &mut Vec<MessageDescriptor>) {
    if let Kind::Message(message) = field.kind()
        && !repeats_reply(field)
    {
        collect(message, all);
    }
}

/// A reply always has the fields that are not optional. A request may leave out any field.
fn message_schema(message: &MessageDescriptor, is_only_in_replies: bool) -> Value {
    let mut schema = object_schema(message.fields());
    if is_only_in_replies {
        let always = message.fields().filter(|it| !it.supports_presence());
        schema["required"] = always.map(|it| it.json_name().to_owned()).collect();
    }
    described(schema, comment(&message.parent_file(), message.path()))
}

fn object_schema(fields: impl Iterator<Item = FieldDescriptor>) -> Value {
    let properties: Map<_, _> = fields.map(|it| (it.json_name().to_owned(), field_schema(&it))).collect();
    json!({"type": "object", "properties": properties})
}

fn field_schema(field: &FieldDescriptor) -> Value {
    let schema = match field.kind() {
        _ if repeats_reply(field) => json!({"type": "object"}),
        Kind::Message(entry) if field.is_map() => {
            json!({"type": "object", "additionalProperties": kind_schema(&entry.map_entry_value_field().kind())})
        }
        kind if field.is_list() => json!({"type": "array", "items": kind_schema(&kind)}),
        kind => kind_schema(&kind),
    };
    described(schema, comment(&field.parent_file(), field.path()))
}

fn kind_schema(kind: &Kind) -> Value {
    match kind {
        Kind::Message(message) => reference(message.name()),
        Kind::Enum(all) => {
            json!({"type": "string", "enum": Vec::from_iter(all.values().map(|it| it.name().to_owned()))})
        }
        Kind::Bool => json!({"type": "boolean"}),
        Kind::String => json!({"type": "string"}),
        Kind::Bytes => json!({"type": "string", "format": "byte", "contentEncoding": "base64"}),
        Kind::Double | Kind::Float => json!({"type": "number"}),
        Kind::Uint32 | Kind::Fixed32 => json!({"type": "integer", "minimum": 0, "maximum": u32::MAX}),
        Kind::Uint64 | Kind::Fixed64 => json!({"type": "integer", "minimum": 0, "maximum": u64::MAX}),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!({"type": "integer", "format": "int32"}),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json!({"type": "integer", "format": "int64"}),
    }
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

fn described(mut schema: Value, description: String) -> Value {
    if !description.is_empty() {
        schema["description"] = description.into();
    }
    schema
}

/// The comment above a definition, on one line.
fn comment(file: &FileDescriptor, path: &[i32]) -> String {
    let mut locations = file.file_descriptor_proto().source_code_info.iter().flat_map(|it| &it.location);
    let text = locations.find(|it| it.path == path).map(|it| it.leading_comments()).unwrap_or_default();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_operation_has_an_id_and_a_description() {
        for route in routes::all() {
            let operation = &openapi()["paths"][&route.template][route.verb.as_str().to_lowercase()];
            assert!(operation["operationId"].is_string(), "{}", route.template);
            assert_ne!(operation["description"], "", "{}", route.template);
        }
    }
}
