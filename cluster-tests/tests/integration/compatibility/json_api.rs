//! The routes and schemas of the JSON API of every release still exist, and no request needs more input than it did.

use std::collections::BTreeSet;

use cluster_tests::check_golden;
use serde_json::{Value, json};

const GOLDEN: &str = "json-api.txt";

/// Separates a route or an input object from the list of all its required inputs. The list is one name, so that a further
/// required input removes a released name. Otherwise it would pass as an addition.
const REQUIRES: &str = " requires only ";

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).expect(path)
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    Request,
    Response,
}

/// Flattens an OpenAPI document into one name for each fact that a client can rely on.
struct ApiNames<'a> {
    document: &'a Value,
    visited: BTreeSet<(&'a str, Direction)>,
    names: BTreeSet<String>,
}

impl<'a> ApiNames<'a> {
    fn collect(document: &'a Value) -> BTreeSet<String> {
        let mut api = Self { document, visited: BTreeSet::new(), names: BTreeSet::new() };
        for (path, methods) in entries(&document["paths"]) {
            for (method, operation) in entries(methods) {
                api.add_route(&format!("{} {path}", method.to_uppercase()), operation);
            }
        }
        api.names
    }

    fn resolve(&self, value: &'a Value) -> &'a Value {
        match value["$ref"].as_str() {
            Some(reference) => self.document.pointer(&reference[1..]).expect("the reference has a target"),
            None => value,
        }
    }

    fn add_route(&mut self, route: &str, operation: &'a Value) {
        let (id, role) = (text(&operation["operationId"]), text(&operation["x-role"]));
        self.names.insert(format!("{route} is {id} for {role}"));
        let mut required = BTreeSet::new();
        for parameter in items(&operation["parameters"]) {
            let parameter = self.resolve(parameter);
            let name = format!("{} {}", text(&parameter["in"]), text(&parameter["name"]));
            self.add_schema(&format!("{route} {name}"), &parameter["schema"], Direction::Request);
            if parameter["required"] == true {
                required.insert(name);
            }
        }
        let body = self.resolve(&operation["requestBody"]);
        self.add_content(&format!("{route} body"), body, Direction::Request);
        if body["required"] == true {
            required.insert("body".to_owned());
        }
        self.names.insert(format!("{route}{REQUIRES}{}", json!(required)));
        for (status, response) in entries(&operation["responses"]) {
            self.add_content(&format!("{route} {status}"), self.resolve(response), Direction::Response);
        }
    }

    fn add_content(&mut self, place: &str, message: &'a Value, direction: Direction) {
        for (media_type, content) in entries(&message["content"]) {
            // `x-data` is the schema of each event of a stream.
            let schema = content.get("x-data").unwrap_or(&content["schema"]);
            self.add_schema(&format!("{place}({media_type})"), schema, direction);
        }
    }

    fn add_schema(&mut self, place: &str, schema: &'a Value, direction: Direction) {
        if let Some(reference) = schema["$ref"].as_str() {
            let name = reference.trim_start_matches("#/components/schemas/");
            self.names.insert(format!("{place}: {name}"));
            if self.visited.insert((name, direction)) {
                self.add_schema(name, self.resolve(schema), direction);
            }
            return;
        }
        let kind = schema.get("type").map_or("any", text);
        let encoding = schema["format"].as_str().map(|it| format!(" ({it})")).unwrap_or_default();
        self.names.insert(format!("{place}: {kind}{encoding}"));
        self.names.extend(items(&schema["enum"]).map(|it| format!("{place} = {}", text(it))));
        for (name, field) in entries(&schema["properties"]) {
            self.add_schema(&format!("{place}.{name}"), field, direction);
        }
        for (keyword, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
            if schema[keyword].is_object() {
                self.add_schema(&format!("{place}{suffix}"), &schema[keyword], direction);
            }
        }
        let required: BTreeSet<&str> = items(&schema["required"]).map(text).collect();
        if direction == Direction::Response {
            self.names.extend(required.iter().map(|it| format!("{place}.{it} is always present")));
        } else if kind == "object" {
            self.names.insert(format!("{place}{REQUIRES}{}", json!(required)));
        }
    }
}

fn required_inputs(name: &str) -> Option<(&str, BTreeSet<String>)> {
    let (place, list) = name.split_once(REQUIRES)?;
    Some((place, serde_json::from_str(list).expect("a list of names")))
}

/// The released lists of required inputs that are still enough. A required input may become optional.
fn still_sufficient<'a>(
    released: impl Iterator<Item = &'a str>,
    current: &BTreeSet<String>,
) -> BTreeSet<String> {
    let current: Vec<_> = current.iter().filter_map(|it| required_inputs(it)).collect();
    let is_sufficient = |name: &&str| {
        required_inputs(name)
            .is_some_and(|(place, old)| current.iter().any(|(it, new)| *it == place && new.is_subset(&old)))
    };
    released.filter(is_sufficient).map(str::to_owned).collect()
}

/// Another test keeps this file equal to what the managers serve.
fn openapi() -> Value {
    serde_json::from_str(&read("../docs/reference/openapi.json")).expect("JSON")
}

#[test]
fn every_released_route_and_schema_is_unchanged() {
    let current = ApiNames::collect(&openapi());
    let golden = read(&format!("golden/{GOLDEN}"));
    let released = golden.lines().filter_map(|line| Some(line.split_once(' ')?.1));
    check_golden(GOLDEN, &current, &still_sufficient(released, &current));
}

#[test]
fn only_a_change_that_breaks_clients_removes_a_name() {
    let original = openapi();
    let released = ApiNames::collect(&original);
    let route = "/paths/~1v1~1variables~1{key}/put";
    let body = format!("{route}/requestBody/content/application~1json/schema");
    let fields = format!("{body}/properties");
    for (pointer, key, value, breaks_clients) in [
        (fields.as_str(), "added", json!({"type": "string"}), false),
        (fields.as_str(), "value", json!({"type": "integer"}), true),
        (body.as_str(), "required", json!([]), false),
        (body.as_str(), "required", json!(["value", "added"]), true),
        ("/components/parameters/IdempotencyKey", "required", json!(true), true),
        ("/components/schemas/Group", "required", json!([]), true),
        ("/paths", "/v1/variables/{key}", json!({}), true),
    ] {
        let mut changed = original.clone();
        changed.pointer_mut(pointer).expect(pointer)[key] = value;
        let current = ApiNames::collect(&changed);
        let aliases = still_sufficient(released.iter().map(String::as_str), &current);
        let lost: Vec<_> = released.difference(&current).filter(|it| !aliases.contains(*it)).collect();
        assert_eq!(!lost.is_empty(), breaks_clients, "{pointer}/{key}: {lost:?}");
    }
}
