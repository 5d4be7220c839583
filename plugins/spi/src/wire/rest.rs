//! The calls of October 2016: a path for each method, and bare values as bodies.
//!
//! Flavors had two shapes within that month, which nothing tells apart. So a request has the members of both, and a plugin
//! passes over those that it does not know.

use std::collections::BTreeMap;

use hyper::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::answer::{Answer, refused};

/// The parameters of all methods.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Params<'a> {
    #[serde(borrow)]
    properties: Option<&'a RawValue>,
    #[serde(borrow)]
    tags: Option<&'a RawValue>,
    #[serde(borrow)]
    spec: Option<&'a RawValue>,
    #[serde(borrow)]
    instance: Option<&'a RawValue>,
    #[serde(borrow)]
    allocation: Option<&'a RawValue>,
}

type Members = BTreeMap<String, Box<RawValue>>;

/// A body that no method can read, so that a path which is there refuses it, and nothing is done.
const UNREADABLE: &str = "?";

/// The path and the body of a call; without a path, the body is the reply already. None if there is no such method.
pub(super) fn request(method: &str, params: &RawValue) -> Option<(Option<String>, String)> {
    let it: Params<'_> = serde_json::from_str(params.get()).unwrap_or_default();
    let text = |value: Option<&RawValue>, default: &str| value.map_or(default, RawValue::get).to_owned();
    let (path, body) = match method {
        "Instance.Implements" => ("/Instance.DescribeInstances".to_owned(), UNREADABLE.to_owned()),
        "Flavor.Implements" => ("/Flavor.Healthy".to_owned(), UNREADABLE.to_owned()),
        "Instance.Validate" => (format!("/{method}"), text(it.properties, "null")),
        "Instance.Provision" => (format!("/{method}"), object(attached(members(it.spec), as_text))),
        "Instance.DescribeInstances" => (format!("/{method}"), text(it.tags, "{}")),
        "Instance.Destroy" => {
            let id: String = serde_json::from_str(it.instance?.get()).ok()?;
            (format!("/{method}/{}", escaped(&id)), String::new())
        }
        "Flavor.Validate" => {
            let properties = with_size(&it);
            let both = [("Properties", to_raw_value(&properties).ok()), ("Allocation", kept(it.allocation))];
            (format!("/{method}"), object(joined(properties, both)))
        }
        "Flavor.Prepare" => {
            let spec = to_raw_value(&attached(members(it.spec), as_text)).ok();
            let all = [
                ("Properties", to_raw_value(&with_size(&it)).ok()),
                ("InstanceSpec", spec.clone()),
                ("Instance", spec),
                ("Allocation", kept(it.allocation)),
            ];
            ("/Flavor.PreProvision".to_owned(), object(joined(Members::new(), all)))
        }
        "Flavor.Healthy" => {
            let both = [("Properties", kept(it.properties)), ("Instance", kept(it.instance))];
            (format!("/{method}"), object(joined(members(it.instance), both)))
        }
        // Instances were destroyed without it.
        "Flavor.Drain" => return Some((None, r#"{"result":{}}"#.to_owned())),
        // No group of another manager is asked for anything.
        "Group.Implements" => {
            let body = r#"{"error":{"message":"rpc: can't find service \"Group.Implements\""}}"#;
            return Some((None, body.to_owned()));
        }
        _ => return None,
    };
    Some((Some(path), body))
}

/// The reply to a call, in the form of JSON-RPC 2.0.
pub(super) fn answer(method: &str, status: StatusCode, body: &[u8]) -> Answer {
    #[derive(Deserialize)]
    struct Failed {
        error: String,
    }
    let text = String::from_utf8_lossy(body);
    let failed = serde_json::from_str(&text).map(|it: Failed| it.error);
    if method.ends_with(".Implements") {
        // Only what is there has found out that it cannot read the body.
        let missing = if !status.is_success() && failed.is_ok() { "method" } else { "service" };
        return Answer {
            body: refused(&format!("rpc: can't find {missing} \"{method}\"")),
            is_foreign: false,
        };
    }
    if !status.is_success() {
        let is_foreign = status == StatusCode::NOT_FOUND && failed.is_err();
        let why = failed.unwrap_or_else(|_| format!("the plugin returned HTTP {status}"));
        return Answer { body: refused(&why), is_foreign };
    }
    let result = match method {
        "Instance.Provision" => text.into_owned(),
        "Instance.DescribeInstances" => format!(r#"{{"Descriptions":{text}}}"#),
        "Flavor.Prepare" => {
            let spec = serde_json::from_str(&text).unwrap_or_default();
            format!(r#"{{"Spec":{}}}"#, object(attached(spec, as_object)))
        }
        "Flavor.Healthy" => health(&text),
        _ => "{}".to_owned(),
    };
    Answer { body: format!(r#"{{"result":{result}}}"#).into(), is_foreign: false }
}

/// The health as a number, which was a word at first.
fn health(text: &str) -> String {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Said {
        healthy: bool,
    }
    match serde_json::from_str(text) {
        Ok(Said { healthy: true }) => r#"{"Health":1}"#.to_owned(),
        Ok(Said { healthy: false }) => r#"{"Health":2}"#.to_owned(),
        Err(_) => text.to_owned(),
    }
}

/// The properties of a flavor, which also said how many members there are, or which.
fn with_size(it: &Params<'_>) -> Members {
    let mut properties = members(it.properties);
    for (key, value) in members(it.allocation) {
        if !matches!(value.get(), "0" | "null") {
            properties.entry(key).or_insert(value);
        }
    }
    properties
}

/// The members of an object; anything else has none.
fn members(value: Option<&RawValue>) -> Members {
    value.and_then(|value| serde_json::from_str(value.get()).ok()).unwrap_or_default()
}

fn kept(value: Option<&RawValue>) -> Option<Box<RawValue>> {
    value.map(RawValue::to_owned)
}

fn joined<const N: usize>(mut all: Members, more: [(&str, Option<Box<RawValue>>); N]) -> Members {
    all.extend(more.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
    all
}

fn object(members: Members) -> String {
    serde_json::to_string(&members).expect("texts and JSON always serialize")
}

/// A spec with each of its attachments in another form.
fn attached(mut spec: Members, form: fn(&Value) -> Value) -> Members {
    if let Some(attachments) = spec.get_mut("Attachments")
        && let Ok(Value::Array(all)) = serde_json::from_str(attachments.get())
        && let Ok(all) = to_raw_value(&all.iter().map(form).collect::<Vec<_>>())
    {
        *attachments = all;
    }
    spec
}

/// An attachment was its id alone.
fn as_text(attachment: &Value) -> Value {
    attachment["ID"].clone()
}

fn as_object(attachment: &Value) -> Value {
    serde_json::json!({ "ID": attachment, "Type": "" })
}

/// A part of a path.
fn escaped(id: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    id.bytes()
        .map(|it| if is_plain(it) { char::from(it).to_string() } else { format!("%{it:02X}") })
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn sent(method: &str, params: &Value) -> (String, Value) {
        let params = to_raw_value(params).expect("JSON");
        let (path, body) = request(method, &params).expect("it has this method");
        (path.expect("it is sent"), serde_json::from_str(&body).unwrap_or_default())
    }

    fn replied(method: &str, body: &str) -> Value {
        serde_json::from_slice(&answer(method, StatusCode::OK, body.as_bytes()).body).expect("JSON")
    }

    #[test]
    fn a_flavor_finds_what_it_needs_whichever_of_the_two_shapes_it_knows() {
        let spec = json!({ "Properties": {}, "Attachments": [{ "ID": "vol-1", "Type": "ebs" }] });
        let params = json!({
            "Properties": { "Init": ["x"] }, "Spec": spec, "Allocation": { "Size": 2, "LogicalIDs": null },
        });
        let (path, body) = sent("Flavor.Prepare", &params);
        assert_eq!(path, "/Flavor.PreProvision");
        assert_eq!(body["Properties"], json!({ "Init": ["x"], "Size": 2 }));
        assert_eq!(body["Instance"]["Attachments"], json!(["vol-1"]));
        assert_eq!(body["InstanceSpec"], body["Instance"]);
        let prepared = replied("Flavor.Prepare", r#"{"Init":"x","Attachments":["vol-1"]}"#);
        let spec = json!({ "Init": "x", "Attachments": [{ "ID": "vol-1", "Type": "" }] });
        assert_eq!(prepared["result"]["Spec"], spec);

        let (_, body) = sent("Flavor.Healthy", &json!({ "Properties": 1, "Instance": { "ID": "i" } }));
        assert_eq!(body, json!({ "ID": "i", "Properties": 1, "Instance": { "ID": "i" } }));
        for (said, health) in
            [(r#"{"Healthy":true}"#, 1), (r#"{"Healthy":false}"#, 2), (r#"{"Health":0}"#, 0)]
        {
            assert_eq!(replied("Flavor.Healthy", said)["result"]["Health"], health);
        }
    }

    #[test]
    fn an_id_is_one_part_of_a_path() {
        assert_eq!(
            sent("Instance.Destroy", &json!({ "Instance": "a/b?c ü" })).0,
            "/Instance.Destroy/a%2Fb%3Fc%20%C3%BC"
        );
    }

    #[test]
    fn a_path_that_is_not_there_is_no_refusal_of_the_plugin() {
        let missing = answer("Instance.Provision", StatusCode::NOT_FOUND, b"404 page not found\n");
        assert!(missing.is_foreign);
        let refused = answer("Instance.Provision", StatusCode::BAD_REQUEST, br#"{"error": "full"}"#);
        assert!(!refused.is_foreign && refused.body.ends_with(br#"{"message":"full"}}"#));
    }
}
