//! Converts between JSON and protobuf messages, by the canonical mapping. Replies differ from it in two ways: 64-bit integers are
//! numbers, and fields with default values are included.

use api::{Code, Error, proto as pb};
use bytes::Bytes;
use model::problem::{excerpt, nearest};
use prost::Message;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions};
use serde_json::{Map, Value};

use crate::limits::MAX_JSON_VALUES;
use crate::routes::Route;

fn invalid(what: String) -> Error {
    Error::new(Code::Invalid, what).remedy("/v1/openapi.json describes the request; nothing was changed")
}

/// An upper bound, without parsing: every value but the outermost follows a bracket, a brace or a comma.
fn count_values(json: &[u8]) -> usize {
    let (mut count, mut is_in_string, mut bytes) = (0, false, json.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' | b',' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

/// The fields of a request, by their JSON names.
pub(crate) struct Fields {
    message: MessageDescriptor,
    values: Map<String, Value>,
}

impl Fields {
    /// An empty body is an empty object.
    pub(crate) fn from_body(message: MessageDescriptor, body: &[u8]) -> Result<Self, Error> {
        let mut fields = Self { message, values: Map::new() };
        if body.trim_ascii().is_empty() {
            return Ok(fields);
        }
        if count_values(body) > MAX_JSON_VALUES {
            return Err(invalid(format!("the body has more than {MAX_JSON_VALUES} values")));
        }
        let object: Map<String, Value> = serde_json::from_slice(body).map_err(|error| {
            invalid("the body is not a JSON object".into()).cause(excerpt(&error.to_string()))
        })?;
        for (name, value) in object {
            fields.values.insert(fields.field(&name)?.json_name().to_owned(), value);
        }
        Ok(fields)
    }

    fn field(&self, name: &str) -> Result<FieldDescriptor, Error> {
        let found =
            self.message.get_field_by_json_name(name).or_else(|| self.message.get_field_by_name(name));
        found.ok_or_else(|| {
            let all: Vec<_> = self.message.fields().collect();
            let known: Vec<&str> = all.iter().map(FieldDescriptor::json_name).collect();
            let hint = nearest(name, &known).map(|it| format!("did you mean `{it}`?"));
            invalid(format!("unknown field `{}`", excerpt(name))).cause(hint.unwrap_or_default())
        })
    }

    /// Sets a field from a query parameter. A repeated field gets one more value.
    pub(crate) fn add(&mut self, name: &str, text: &str) -> Result<(), Error> {
        let field = self.field(name)?;
        let value = match (field.kind(), text) {
            (Kind::Bool, "true" | "") => Value::Bool(true),
            (Kind::Bool, "false") => Value::Bool(false),
            _ => text.into(),
        };
        let slot = self.values.entry(field.json_name()).or_insert(Value::Null);
        match slot {
            Value::Array(list) if field.is_list() => list.push(value),
            _ if field.is_list() => *slot = Value::Array(vec![value]),
            _ => *slot = value,
        }
        Ok(())
    }

    /// Sets a field, whatever the body and the query have said about it.
    pub(crate) fn replace(&mut self, name: &str, text: &str) -> Result<(), Error> {
        self.values.remove(self.field(name)?.json_name());
        self.add(name, text)
    }

    pub(crate) fn has(&self, json_name: &str) -> bool {
        self.values.get(json_name).is_some_and(|it| !it.is_null())
    }

    pub(crate) fn encode(self) -> Result<Bytes, Error> {
        let parse = |value: &Value| DynamicMessage::deserialize(self.message.clone(), value);
        let whole = Value::Object(self.values);
        parse(&whole).map(|it| it.encode_to_vec().into()).map_err(|error| {
            // The error does not name its field, so each field is tried alone.
            let alone = |(name, value): (&String, &Value)| {
                let object = Value::Object(Map::from_iter([(name.clone(), value.clone())]));
                Some((format!("the field `{name}` is not valid"), parse(&object).err()?))
            };
            let field = whole.as_object().into_iter().flatten().find_map(alone);
            let (what, error) = field.unwrap_or(("the request is not valid".to_owned(), error));
            invalid(what).cause(excerpt(&error.to_string()))
        })
    }
}

/// A reply message as JSON on one line, or as the document that it carries.
pub(crate) fn of_reply(route: &Route, message: Bytes) -> Result<Vec<u8>, Error> {
    let internal =
        |error: String| Error::new(Code::Internal, "cannot convert the reply to JSON").cause(error);
    if route.returns_document() {
        return pb::JsonDocument::decode(message)
            .map(|it| it.json.into())
            .map_err(|it| internal(it.to_string()));
    }
    let message = DynamicMessage::decode(route.method.output(), message);
    let options = SerializeOptions::new().stringify_64_bit_integers(false).skip_default_fields(false);
    let mut serializer = serde_json::Serializer::new(Vec::new());
    let message = message.map_err(|it| internal(it.to_string()))?;
    message.serialize_with_options(&mut serializer, &options).map_err(|it| internal(it.to_string()))?;
    Ok(serializer.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scale(body: &str) -> Result<pb::ScaleRequest, Error> {
        let route = crate::routes::all().iter().find(|it| it.name() == "Groups.Scale").expect("the route");
        let mut fields = Fields::from_body(route.method.input(), body.as_bytes())?;
        fields.replace("group", "web")?;
        Ok(pb::ScaleRequest::decode(fields.encode()?).expect("a message"))
    }

    #[test]
    fn the_path_wins_over_the_body_and_both_spellings_of_a_field_work() {
        let request = scale(r#"{"group": "db", "size": 3, "if_revision": "7"}"#).expect("it is valid");
        assert_eq!((&*request.group, request.size, request.if_revision), ("web", 3, Some(7)));
    }

    #[test]
    fn an_error_names_the_field_or_the_place() {
        for (body, expected) in [
            (r#"{"sise": 3}"#, "did you mean `size`?"),
            (r#"{"size": -1}"#, "the field `size` is not valid"),
            ("{\n size", "line 2"),
            ("[]", "not a JSON object"),
            (&"[{},".repeat(MAX_JSON_VALUES), "more than 200000 values"),
            (&format!(r#"{{"size": "\"{}"}}"#, ",".repeat(MAX_JSON_VALUES)), "the field `size` is not valid"),
        ] {
            let error = scale(body).expect_err(body).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
