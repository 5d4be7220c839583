//! A value with several possible meanings is not converted. The command line's tests have those with one meaning.

use std::sync::LazyLock;

use serde_json::json;

use super::*;

static LAMPS: LazyLock<serde_json::Value> = LazyLock::new(|| {
    json!({"type": "object", "properties": {
        "Name": {"type": "string"},
        "Watts": {"type": "integer"},
        "Rooms": {"type": "array", "items": {"type": "string"}},
        "Either": {"type": ["integer", "string", "null"]},
        "Colour": {"enum": ["Red", "Green"]},
        "Any": {},
    }})
});

fn lamps(properties: &str) -> String {
    let text = format!(
        r#"{{"ID":"g","Properties":{{"Allocation":{{"Size":1}},"Flavor":{{"Plugin":"f"}},"Instance":{{"Plugin":"lamps@1","Properties":{properties}}}}}}}"#
    );
    let draft = read_with("f", text.as_bytes(), Yaml::Unsaid, |it| (it.as_str() == "lamps").then(|| &*LAMPS));
    draft.expect(properties).specs[0].template.instance.properties.as_json().to_owned()
}

#[test]
fn a_plugin_gets_other_properties_only_if_it_would_refuse_them() {
    for same in [
        r#"{"name":"a \u003c b","WATTS":40,"Either":"7","Any":"7","Unknown":1.0e2}"#,
        r#"{"Either":7,"Rooms":null,"Watts":"many"}"#,
        r#"{"Rooms":"hall kitchen"}"#,
        r#"{"Rooms":"hall,kitchen"}"#,
        r#"{"Rooms":"{{.Rooms}}"}"#,
        r#"{"Rooms":{"hall":1}}"#,
    ] {
        assert_eq!(lamps(same), same);
    }
    assert_eq!(
        lamps(r#"{"name":1.10,"Watts":40.0,"Rooms":7,"Colour":"RED","Any":"\u003c"}"#),
        r#"{"name":"1.10","Watts":40,"Rooms":["7"],"Colour":"Red","Any":"\u003c"}"#
    );
    assert_eq!(lamps("{Name: , Either: }"), r#"{"Either":null}"#);
}

#[test]
fn what_is_ambiguous_in_an_object_is_refused() {
    let pool =
        |fields: &str| format!("kind: pool\nmetadata: {{name: p}}\nproperties: {{plugin: a, {fields}}}\n");
    for (fields, expected) in [
        ("count: 010", "3:32: properties.count: `010` is 8 in YAML 1.1 and 10 in YAML 1.2"),
        ("count: 1, count: 2", "3:35: properties.count: `count` is repeated"),
        ("count: 1, Count: 2", "3:35: properties.count: `count` is repeated"),
        ("tags: {a: b, a: c}", "properties.tags.a: `a` is repeated"),
        ("init: !Ref script", "the tag `!Ref` is not supported"),
        ("count: '1.5'", "expected a whole number"),
    ] {
        let found = problems(&pool(fields));
        assert!(found.contains(expected) && found.lines().count() == 1, "{found}");
    }
}

#[test]
fn an_object_from_the_api_is_read_like_a_file() {
    let key = crate::objects::key("pool/p").unwrap();
    let spec =
        object_from_json(&key, r#"{"Plugin":"a","Count":"2","Tags":{"v":1.10}}"#, "", |_| None).unwrap();
    let expected = r#"{"options":null,"properties":{"count":2,"plugin":"a","tags":{"v":"1.10"}}}"#;
    assert_eq!(spec.document.as_json(), expected);
    assert!(object_from_json(&key, r#"{"plugin":"a"},"options":{}"#, "", |_| None).is_err());
}

#[test]
fn a_patch_replaces_a_field_in_any_case_but_no_key_of_a_map() {
    let schema = json!({"properties": {"image": {}, "labels": {"additionalProperties": {"type": "string"}}}});
    let base = json!({"image": "a", "labels": {"team": "a"}});
    let aligned = Shape::of(&schema).aligned(&json!({"Image": "b", "LABELS": {"Team": "b"}}), &base);
    assert_eq!(aligned, json!({"image": "b", "labels": {"Team": "b"}}));
}
