use serde_json::json;

use super::*;
use crate::draft::{self, Yaml};
use crate::text;

fn problems(text: &str) -> String {
    draft::read("f", text.as_bytes(), Yaml::Unsaid).expect_err(text).to_string()
}

fn resources(body: &str) -> String {
    format!("kind: resource\nmetadata: {{name: base}}\nproperties:\n{body}")
}

#[test]
fn problems_name_their_line_and_path() {
    let text = "kind: ingress\nmetadata: {name: web}\nproperties:\n  - L4Plugin: lb\n    Backend: {}\n    Routes:\n      \
                - {LoadBalancerPort: 70000, LoadBalancerProtocol: HTTPS, Port: 1, Protocol: gopher}\n";
    assert_eq!(
        Vec::from_iter(problems(text).lines()),
        [
            "f:5:5: properties[0].Backend: unknown field `Backend`; did you mean `Backends`?",
            "f:7:10: properties[0].Routes[0].LoadBalancerPort: expected a whole number from 1 to 65535, found `70000`",
            "f:7:35: properties[0].Routes[0].LoadBalancerProtocol: HTTPS needs a certificate; add `Certificate`, or use TCP to pass the connection through",
            "f:7:73: properties[0].Routes[0].Protocol: expected one of HTTP, HTTPS, TCP, SSL, UDP, found `\"gopher\"`",
        ]
    );
}

#[test]
fn cycles_and_unknown_or_malformed_references_are_refused() {
    let resource =
        |name: &str, text: &str| format!("  {name}: {{plugin: p, properties: {{x: \"{text}\"}}}}\n");
    for (body, reason) in [
        (
            resource("a", "@depend('b/ID')@") + &resource("b", "@depend('a/ID')@"),
            "form a cycle, so these resources can never be created: a, b",
        ),
        (resource("a", "@depend('a/ID')@"), "form a cycle"),
        (resource("a", "@depend('c/ID')@"), "this object has no resource named `c`"),
        (resource("a", "@depend('a/id')@"), "is not a valid reference"),
        (resource("a", "@depend('a/ID"), "is not a valid reference"),
        (resource("a", "@depend('base/a/ID')@"), "names its own object"),
    ] {
        let found = problems(&resources(&body));
        assert!(found.contains(reason), "{body}: {found}");
    }
}

#[test]
fn keys_are_read_in_any_case_and_the_tuning_of_dockers_infrakit_is_accepted() {
    let text = "kind: Resource\nmetadata: {name: resource/base}\noptions: {WaitBeforeProvision: 5, plugin: p/disk, Colour: red}\n\
                properties:\n  a: {Select: {team: x}, PROPERTIES: {n: 1}, ObserveInterval: 1s}\n";
    let draft =
        draft::read("f", text.replace("{n: 1}", "{size: 1}").as_bytes(), Yaml::Unsaid).expect("it is valid");
    assert_eq!(
        draft.warnings.to_string(),
        "f:3:51: options.Colour: the unknown field `Colour` is ignored; remove it"
    );
    let read = &draft.objects[0].read(resource::Resources::read).0["a"];
    assert_eq!(
        (&read.instance["Properties"], &read.instance["Tags"], read.holds_data),
        (&json!({"size": 1}), &json!({"team": "x"}), Some(true))
    );
}

#[test]
fn a_whole_reference_keeps_its_type_and_others_become_text() {
    let output = json!({"ID": "a\"secret://x", "Tags": {"a/b": "c"}, "Properties": {"Sizes": [7, 8]}});
    let spec = json!({
        "whole": "@depend('n/Properties/Sizes')@",
        "quoted": "\"@depend('n/Properties/Sizes/[1]')@",
        "@depend('n/Tags/a/b')@": "@depend('n/ID')@@depend('n/Properties/Sizes/0')@",
    });
    let value = |it: &text::Placeholder| match it {
        text::Placeholder::Resource(it) => it.select(&output).map(Some),
        _ => Ok(None),
    };
    let filled = text::resolve(&spec.to_string(), text::Origin::Author, text::Form::Stored, value)
        .expect("all have values");
    assert_eq!(
        serde_json::from_str::<Value>(&filled).expect(&filled),
        json!({"whole": [7, 8], "quoted": "\"8", "c": "a\"secret://x7"})
    );
    assert!(crate::access::secret::named_in(&Opaque::from_json(filled)).is_empty());
}

#[test]
fn owned_groups_have_valid_and_distinct_names() {
    let long = "x".repeat(63);
    let pairs =
        [("a", "b.c"), ("a.b", "c"), ("a", "b c"), ("a", "bc"), (&long, "1"), (&long, "2"), ("a", "é")];
    let names = pairs
        .map(|(object, part)| owned::group_id(&key(&format!("resource/{object}")).expect("a key"), part));
    assert!(names.iter().all(|it| GroupId::check(it.as_str()).is_ok()), "{names:?}");
    assert_eq!(std::collections::BTreeSet::from_iter(&names).len(), names.len());
}

#[test]
fn entries_inherit_a_limited_amount_but_a_stored_spec_is_read_whole() {
    let key = key("resource/base").expect("a key");
    let properties = Value::from_iter((0..100).map(|n| (format!("r{n}"), json!({}))));
    let options = |bytes: usize| json!({"plugin": "p", "Select": {"a": "x".repeat(bytes)}});
    assert!(check(key.clone(), properties.clone(), options(5000)).is_ok());
    let problems = check(key.clone(), properties.clone(), options(6000)).expect_err("it is too much");
    assert_eq!(Vec::from_iter(problems.iter().map(|it| it.path.as_str())), ["options.Select"]);
    let document = json!({"properties": properties, "options": options(6000)});
    let stored = ObjectSpec {
        key,
        document: Opaque::from_json(document.to_string()),
        relations: Relations::default(),
    };
    assert!(stored.read(resource::Resources::read).0.values().all(|it| it.instance["Tags"]["a"].is_string()));
}
