//! The fields of AWS requests, so that users can pass a whole request through and still learn of a typo at plan time.
//!
//! `update-shapes.py` generates `shapes.json` from botocore's service models. A shape is the name of a scalar type, a list
//! `[SHAPE]`, a map `{"*": SHAPE}`, or a structure. The key of a field is `NAME`, then `:WIRE_NAME` if that differs, then `!` if the
//! field is required.

use std::sync::LazyLock;

use serde_json::{Map, Value, json};
use types::Problem;
use types::problem::nearest;
use types::problem::{MAX_PROBLEMS, excerpt};

static SHAPES: LazyLock<Value> =
    LazyLock::new(|| serde_json::from_str(include_str!("shapes.json")).expect("the generator writes JSON"));

pub(crate) fn problem(path: &str, what: impl Into<String>, remedy: impl Into<String>) -> Problem {
    Problem { place: None, path: excerpt(path), what: what.into(), remedy: remedy.into() }
}

/// An error with all problems, if there are any.
pub(crate) fn none_of(problems: Vec<Problem>) -> Result<(), spi::Error> {
    if problems.is_empty() { Ok(()) } else { Err(spi::Error::in_properties("aws", problems)) }
}

/// The name and the wire name in the key of a field.
fn names(key: &str) -> (&str, &str) {
    let key = key.trim_end_matches('!');
    key.split_once(':').unwrap_or((key, key))
}

/// The request of `operation` with its fields spelled as AWS does, and without nulls. Docker's InfraKit took names in any case.
pub(crate) fn normalize(operation: &str, input: &Value, path: &str, problems: &mut Vec<Problem>) -> Value {
    if input.is_null() {
        Value::Object(Map::new())
    } else {
        convert(&SHAPES[operation], input, path, false, problems)
    }
}

/// A normalized request with the names that are sent.
pub(crate) fn to_wire(operation: &str, input: &Value) -> Result<Value, Vec<Problem>> {
    let mut problems = Vec::new();
    let wire = convert(&SHAPES[operation], input, operation, true, &mut problems);
    if problems.is_empty() { Ok(wire) } else { Err(problems) }
}

/// Reports the required fields that a normalized request lacks.
pub(crate) fn require(operation: &str, input: &Value, path: &str, problems: &mut Vec<Problem>) {
    let required =
        SHAPES[operation].as_object().into_iter().flat_map(Map::keys).filter(|it| it.ends_with('!'));
    for name in required.map(|key| names(key).0).filter(|name| input.get(name).is_none()) {
        problems.push(problem(
            &format!("{path}.{name}"),
            "this field is required",
            format!("see the AWS reference of {operation}"),
        ));
    }
}

/// The JSON Schema of an operation's request.
pub(crate) fn schema(operation: &str) -> Value {
    schema_of(&SHAPES[operation])
}

fn schema_of(shape: &Value) -> Value {
    match shape {
        Value::Array(items) => json!({"type": ["array", "null"], "items": schema_of(&items[0])}),
        Value::Object(fields) if fields.contains_key("*") => {
            json!({"type": ["object", "null"], "additionalProperties": schema_of(&fields["*"])})
        }
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, it)| (names(key).0, schema_of(it)));
            json!({"type": ["object", "null"], "properties": fields.collect::<Value>()})
        }
        scalar => json!({"type": [scalar, "null"]}),
    }
}

fn convert(shape: &Value, value: &Value, path: &str, to_wire: bool, problems: &mut Vec<Problem>) -> Value {
    if problems.len() > MAX_PROBLEMS {
        return Value::Null;
    }
    match (shape, value) {
        (Value::Array(shape), Value::Array(items)) => {
            let item = |(at, item)| convert(&shape[0], item, &format!("{path}[{at}]"), to_wire, problems);
            items.iter().enumerate().map(item).collect()
        }
        (Value::Object(shapes), Value::Object(fields)) => {
            let mut converted = Map::new();
            for (name, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
                let path = format!("{path}.{}", excerpt(name));
                let field =
                    shapes.iter().find(|(key, _)| *key == "*" || names(key).0.eq_ignore_ascii_case(name));
                let Some((key, shape)) = field else {
                    let known: Vec<&str> = shapes.keys().map(|key| names(key).0).collect();
                    let remedy = nearest(name, &known).map(|it| format!("did you mean `{it}`?"));
                    let what = format!("unknown field `{}`", excerpt(name));
                    problems.push(problem(&path, what, remedy.unwrap_or_else(|| "remove it".to_owned())));
                    continue;
                };
                let (own, wire) = if key == "*" { (name.as_str(), name.as_str()) } else { names(key) };
                let value = convert(shape, value, &path, to_wire, problems);
                if converted.insert(if to_wire { wire } else { own }.to_owned(), value).is_some() {
                    problems.push(problem(&path, format!("`{own}` is given twice"), "remove one"));
                }
            }
            Value::Object(converted)
        }
        (Value::String(kind), Value::String(_)) if kind == "string" => value.clone(),
        (Value::String(kind), Value::Bool(_)) if kind == "boolean" => value.clone(),
        (Value::String(kind), Value::Number(it)) if kind == "number" || kind == "integer" && it.is_i64() => {
            value.clone()
        }
        _ => {
            let wanted = match shape {
                Value::Array(_) => "a list",
                Value::String(kind) if kind == "string" => "a string, in quotes if it looks like a number",
                Value::String(kind) if kind == "boolean" => "true or false",
                Value::String(kind) if kind == "integer" => "a whole number",
                Value::String(_) => "a number",
                _ => "a map",
            };
            problems.push(problem(path, "the value has the wrong type", format!("write {wanted}")));
            Value::Null
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_in_any_case_and_sent_as_ec2_spells_them() {
        let written = json!({"imageID": "a", "KeyName": null, "NetworkInterfaces": [{"groups": ["sg"], "DeviceIndex": 0}]});
        let input = normalize("ec2:RunInstances", &written, "", &mut Vec::new());
        assert_eq!(
            input,
            json!({"ImageId": "a", "NetworkInterfaces": [{"Groups": ["sg"], "DeviceIndex": 0}]})
        );
        let wire =
            json!({"ImageId": "a", "NetworkInterface": [{"SecurityGroupId": ["sg"], "DeviceIndex": 0}]});
        assert_eq!(to_wire("ec2:RunInstances", &input), Ok(wire));
    }

    #[test]
    fn every_problem_is_reported_with_its_path() {
        let mut problems = Vec::new();
        let written = json!({"ImagId": "a", "BlockDeviceMappings": [{"Ebs": {"VolumeSize": "8"}}], "keyname": "a", "KeyName": "b"});
        normalize("ec2:RunInstances", &written, "Input", &mut problems);
        let all = problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("\n");
        for expected in [
            "did you mean `ImageId`?",
            "Input.BlockDeviceMappings[0].Ebs.VolumeSize: the value has",
            "given twice",
        ] {
            assert!(all.contains(expected), "{all}");
        }
    }
}
