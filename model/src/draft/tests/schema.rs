//! The schema of files with groups says what the reader does with values that have their exact types.

use std::collections::BTreeSet;

use boon::{Compiler, SchemaIndex, Schemas};
use serde_json::{Value, json};

use super::*;

/// Everything that a group may have.
const WHOLE: &str = r#"{
    "$schema": "group.schema.json", "kind": "group", "version": 1, "options": {},
    "metadata": {"name": "group/web", "tags": {"a": "b"}},
    "properties": {
        "Allocation": {"Size": 5},
        "Instance": {"Plugin": "simulator/compute@1", "Properties": {"a": 1}, "Options": {}},
        "Flavor": {"Plugin": "vanilla", "Properties": null},
        "Updating": {
            "Count": 3, "Duration": "0s", "SkipBeforeInstanceDestroy": "drain", "MaxSurge": 2, "MaxUnavailable": "25%",
            "HealthyDeadline": "1m30s", "ProgressDeadline": "10m", "MaxFailureRatio": 0.1, "Monitor": "1.5s",
            "OnFailure": "Rollback", "Canary": {"Count": 1, "Bake": "5m", "Promote": "Manual"}, "BatchSize": 2,
            "Windows": ["Mon-Fri 22:00-04:00"]
        },
        "Healing": {
            "AbsentFor": "30s", "Start": true, "BootDeadline": "15m", "UnhealthyFor": "5m", "Replace": false,
            "MaxUnhealthy": "40%", "CheckEvery": "10s"
        }
    }
}"#;

struct Judge {
    schemas: Schemas,
    group: SchemaIndex,
}

impl Judge {
    fn new() -> Self {
        let (mut schemas, mut compiler) = (Schemas::new(), Compiler::new());
        let schema = serde_json::from_str(SCHEMA).expect("it is JSON");
        compiler.add_resource("group.json", schema).expect("it has a name");
        let group = compiler.compile("group.json", &mut schemas).unwrap_or_else(|error| panic!("{error}"));
        Self { schemas, group }
    }

    /// Whether the schema takes it; the reader must agree.
    fn takes(&self, file: &Value) -> bool {
        let judged = self.schemas.validate(file, self.group);
        let read = read("f", file.to_string().as_bytes(), Yaml::Unsaid);
        assert_eq!(
            judged.is_ok(),
            read.is_ok(),
            "{file:#}\nschema: {:?}\nreader: {:?}",
            judged.err().map(|it| it.to_string()),
            read.err().map(|it| it.to_string())
        );
        judged.is_ok()
    }
}

fn whole() -> Value {
    serde_json::from_str(WHOLE).expect("it is JSON")
}

/// The whole group with another value at this path; without the field, if there is none.
fn with(path: &str, value: Option<Value>) -> Value {
    let (mut file, (above, field)) = (whole(), path.rsplit_once('/').expect("a path"));
    let above = file.pointer_mut(above).and_then(Value::as_object_mut).unwrap_or_else(|| panic!("{path}"));
    match value {
        Some(value) => drop(above.insert(field.to_owned(), value)),
        None => drop(above.remove(field)),
    }
    file
}

#[test]
fn schema_and_reader_take_the_same() {
    let judge = Judge::new();
    assert!(judge.takes(&whole()));
    let properties = whole()["properties"].clone();
    let legacy = json!({"ID": "web", "Properties": properties});
    assert!(judge.takes(&legacy));
    assert!(judge.takes(&json!({"ID": "web", "Plugin": "group", "Properties": properties})));
    assert!(!judge.takes(&json!({"ID": "web", "Plugin": "other", "Properties": properties})));
    assert!(judge.takes(&with("/kind", Some(json!("Group")))));
    assert!(judge.takes(&with("/properties/Updating/Monitor", Some(json!("1d12h")))));
    assert!(judge.takes(&json!([{"Plugin": "group", "Properties": legacy}])));
    assert!(judge.takes(&with("/metadata", Some(json!({"id": "web"})))));
    let names = |ids: Value| {
        with(
            "/properties",
            Some({
                let mut properties = whole()["properties"].clone();
                properties["Allocation"] = ids;
                properties["Updating"] = json!({});
                properties
            }),
        )
    };
    assert!(judge.takes(&names(json!({"LogicalIDs": ["a", "10.0.0.1"]}))));
    assert!(judge.takes(&names(json!({"LogicalIDs": ["a"], "Size": 0}))));
    for wrong in [
        json!({}),
        json!({"Size": 1, "LogicalIDs": ["a"]}),
        json!({"LogicalIDs": []}),
        json!({"LogicalIDs": ["a", "a"]}),
        json!({"LogicalIDs": [" "]}),
        json!({"Size": 100_001}),
        json!({"Size": -1}),
        json!({"Size": 1.5}),
    ] {
        assert!(!judge.takes(&names(wrong)));
    }
    for (path, wrong) in [
        ("/kind", json!("stack")),
        ("/metadata/name", json!("a b")),
        ("/properties/Instance/Plugin", json!("simulator@x")),
        ("/properties/Instance/Plugin", json!("a b")),
        ("/properties/Flavor/Plugin", json!("")),
        ("/properties/Flavor", json!("vanilla")),
        ("/properties/Updating/Duration", json!(10)),
        ("/properties/Updating/Duration", json!("10")),
        ("/properties/Updating/MaxSurge", json!("101%")),
        ("/properties/Updating/MaxSurge", json!("a few")),
        ("/properties/Updating/MaxFailureRatio", json!(1.5)),
        ("/properties/Updating/MaxFailureRatio", json!("most")),
        ("/properties/Updating/OnFailure", json!("Explode")),
        ("/properties/Updating/SkipBeforeInstanceDestroy", json!("all")),
        ("/properties/Updating/Canary/Count", json!(0)),
        ("/properties/Updating/Canary/Promote", json!("Later")),
        ("/properties/Updating/Windows", json!([])),
        ("/properties/Healing/Start", json!("perhaps")),
        ("/properties/Healing/CheckEvery", json!(true)),
    ] {
        assert!(!judge.takes(&with(path, Some(wrong))), "{path}");
    }
    for missing in [
        "/kind",
        "/metadata",
        "/metadata/name",
        "/properties",
        "/properties/Allocation",
        "/properties/Instance",
        "/properties/Flavor",
        "/properties/Flavor/Plugin",
    ] {
        assert!(!judge.takes(&with(missing, None)), "{missing}");
    }
}

/// Every map of the schema has exactly the fields that the reader names when it meets one that it does not know.
#[test]
fn the_schema_has_every_field_that_the_reader_knows() {
    let judge = Judge::new();
    let schema: Value = serde_json::from_str(SCHEMA).expect("it is JSON");
    let defs = |name: &str| schema["$defs"][name].clone();
    let maps = [
        ("", defs("group")),
        ("/metadata", defs("group")["properties"]["metadata"].clone()),
        ("/properties", defs("properties")),
        ("/properties/Allocation", defs("properties")["properties"]["Allocation"].clone()),
        ("/properties/Instance", defs("plugin")),
        ("/properties/Flavor", defs("plugin")),
        ("/properties/Updating", defs("updating")),
        ("/properties/Updating/Canary", defs("updating")["properties"]["Canary"].clone()),
        ("/properties/Healing", defs("healing")),
    ];
    for (path, map) in maps {
        let file = with(&format!("{path}/zzzzzzzzzzzz"), Some(json!(1)));
        assert!(!judge.takes(&file));
        let told =
            read("f", file.to_string().as_bytes(), Yaml::Unsaid).expect_err("nobody knows it").to_string();
        let known = told.split_once("known fields: ").unwrap_or_else(|| panic!("{told}")).1;
        let known: BTreeSet<&str> = known.lines().next().unwrap_or_default().split(", ").collect();
        let fields = map["properties"].as_object().unwrap_or_else(|| panic!("{path} is a map"));
        // They are known to be refused.
        let refused = BTreeSet::from(["template", "depends"]);
        let fields: BTreeSet<&str> = fields.keys().map(String::as_str).collect();
        assert_eq!(fields, known.difference(&refused).copied().collect(), "{path}");
    }
}

/// A field of the schema.
struct Field<'a> {
    /// Its JSON pointer in a spec.
    path: String,
    is_required: bool,
    /// Its own schema, then the schema that this refers to.
    schemas: Vec<&'a Value>,
}

impl Field<'_> {
    fn keyword(&self, name: &str) -> Option<&Value> {
        self.schemas.iter().find_map(|schema| schema.get(name))
    }
}

/// Every field below `map`, at any depth.
fn fields_of<'a>(root: &'a Value, map: &'a Value, path: &str) -> Vec<Field<'a>> {
    let mut all = Vec::new();
    for (name, own) in map["properties"].as_object().into_iter().flatten() {
        let target = own["$ref"].as_str().and_then(|pointer| root.pointer(&pointer[1..]));
        let path = format!("{path}/{name}");
        all.extend(fields_of(root, target.unwrap_or(own), &path));
        let is_required = map["required"].as_array().is_some_and(|it| it.contains(&json!(name)));
        all.push(Field { path, is_required, schemas: std::iter::once(own).chain(target).collect() });
    }
    all
}

#[test]
fn every_field_is_described_and_every_optional_field_states_its_default_once() {
    let schema: Value = serde_json::from_str(SCHEMA).expect("it is JSON");
    for form in ["group", "legacy", "listed"] {
        for field in fields_of(&schema, &schema["$defs"][form], "") {
            let description = field.keyword("description").and_then(Value::as_str).expect(&field.path);
            let defaults =
                usize::from(field.keyword("default").is_some()) + description.matches("Default: ").count();
            let is_required = field.is_required || description.contains("Required unless");
            assert_eq!(defaults, usize::from(!is_required), "{}", field.path);
        }
    }
}

/// The spec with the values that the managers use for omitted fields, in a cluster of `groups` groups.
fn effective(file: &Value, groups: usize) -> GroupSpec {
    let mut spec = specs(&file.to_string()).remove(0);
    let (updating, healing, allocation) = (spec.updating, spec.healing, &spec.allocation);
    spec.updating.healthy_deadline = Some(updating.healthy_within());
    spec.updating.progress_deadline = Some(updating.progress_within());
    spec.healing.absent_for = Some(healing.absence(allocation.logical_ids().is_some()));
    spec.healing.boot_deadline = Some(healing.boots_within());
    spec.healing.unhealthy_for = Some(healing.patience());
    spec.healing.replace = Some(healing.replaces(allocation));
    spec.healing.check_every = Some(healing.asked_every(groups));
    spec
}

#[test]
fn a_spec_that_spells_out_the_defaults_means_the_same_as_one_that_omits_them() {
    let (judge, schema) = (Judge::new(), serde_json::from_str::<Value>(SCHEMA).expect("it is JSON"));
    for allocation in [json!({"Size": 50}), json!({"LogicalIDs": ["a", "b"]})] {
        let properties = json!({
            "Allocation": allocation, "Instance": {"Plugin": "docker"}, "Flavor": {"Plugin": "vanilla"},
            "Updating": {"Canary": {}}, "Healing": {},
        });
        for (form, omitted) in [
            ("group", json!({"kind": "group", "metadata": {"name": "web"}, "properties": properties})),
            ("legacy", json!({"ID": "web", "Properties": properties})),
        ] {
            let mut spelled_out = omitted.clone();
            for field in fields_of(&schema, &schema["$defs"][form], "") {
                let Some(default) = field.keyword("default") else { continue };
                let (parent, name) = field.path.rsplit_once('/').expect("a path");
                spelled_out.pointer_mut(parent).expect(parent)[name] = default.clone();
                assert!(judge.takes(&spelled_out), "{}", field.path);
                for groups in [1, 10_000] {
                    assert_eq!(
                        effective(&spelled_out, groups),
                        effective(&omitted, groups),
                        "{}",
                        field.path
                    );
                }
            }
            assert_ne!(spelled_out, omitted);
        }
    }
}
