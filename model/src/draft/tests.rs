mod conform;
mod limits;
mod saved;
mod schema;
mod yaml;

use super::*;
use crate::group::spec::{Allocation, Amount, Canary, Healing, HealthGate, OnFailure, Updating, Windows};
use crate::time::Millis;

const WEB: &str = "\
kind: group
metadata:
  name: web
properties:
  Allocation:
    Size: 3
  Instance:
    Plugin: simulator/compute
    Properties:
      image: v1
  Flavor:
    Plugin: vanilla
    Properties:
      Init: [echo hi]
";

fn specs(text: &str) -> Vec<GroupSpec> {
    match read("f", text.as_bytes(), Yaml::Unsaid) {
        Ok(draft) => draft.specs,
        Err(problems) => panic!("{problems}"),
    }
}

#[test]
fn a_plugin_finds_the_same_templates_in_every_form_of_a_group() {
    let body = "{Allocation: {Size: 1}, instance: {plugin: terraform@1, Properties: {b: 1.50, a: [x]}}, Flavor: {Plugin: vanilla}}";
    for text in [
        WEB.to_owned(),
        format!("{WEB}---\n{{kind: group, metadata: {{name: group/db}}, properties: {body}}}"),
        format!("{{ID: web, Properties: {body}}}"),
        format!("[{{Plugin: group, Properties: {{ID: web, Properties: {body}}}}}]"),
    ] {
        let expected = Vec::from_iter(specs(&text).into_iter().map(|spec| (spec.id, spec.template)));
        assert_eq!(crate::Template::read_groups("f", text.as_bytes()), Ok(expected), "{text}");
    }
}

fn problems(text: &str) -> String {
    read("web.yaml", text.as_bytes(), Yaml::Unsaid).expect_err("this should be refused").to_string()
}

fn body(allocation: &str) -> String {
    format!(
        r#"{{"Allocation":{allocation},"Instance":{{"Plugin":"file","Properties":{{"a":1}}}},"Flavor":{{"Plugin":"vanilla","Properties":{{}}}}}}"#
    )
}

#[test]
fn all_forms_of_one_group_say_the_same() {
    let yaml = specs(WEB);
    let v1 = r#"{"kind":"group","metadata":{"name":"group/web","tags":null},"properties":@}"#;
    let legacy = r#"{"ID":"web","Properties":@}"#;
    let listed = r#"[{"Plugin":"group","Properties":{"ID":"web","Properties":@}}]"#;
    let properties = r#"{"Allocation":{"Size":3,"LogicalIDs":null},"Instance":{"Plugin":"simulator/compute","Properties":{"image":"v1"}},"Flavor":{"Plugin":"vanilla","Properties":{"Init":["echo hi"]}},"Updating":{"Duration":"0s","Count":0,"SkipBeforeInstanceDestroy":null}}"#;
    let with_plugin = r#"{"ID":"web","Plugin":"group","Properties":@}"#;
    let capitalized = v1.replace(r#""group","#, r#""Group","#);
    for form in [v1, legacy, listed, with_plugin, &format!("[{with_plugin}]"), &capitalized] {
        assert_eq!(specs(&form.replace('@', properties)), yaml, "{form}");
    }
}

#[test]
fn what_is_to_be_filled_in_has_to_mean_something() {
    let told = problems(&WEB.replace("echo hi", "manager start --join infrakit://manager"));
    assert!(told.contains("web.yaml:14:14: properties.Flavor.Properties.Init[0]"), "{told}");
    assert!(
        told.contains("`infrakit://manager` is not a known placeholder")
            && told.contains("write infrakit://managers"),
        "{told}"
    );
    specs(&WEB.replace("echo hi", "manager start --join infrakit://managers"));
}

#[test]
fn several_documents_stand_in_one_file() {
    let two = format!("{WEB}---\n{}\n---\n", WEB.replace("name: web", "name: api"));
    let ids: Vec<_> = specs(&two).into_iter().map(|spec| spec.id.to_string()).collect();
    assert_eq!(ids, ["web", "api"]);
    assert!(problems(&format!("{WEB}---\n{WEB}")).contains("the group `web` is declared twice"));
    let draft = read("f", two.as_bytes(), Yaml::Unsaid).expect("it is valid");
    let told: Vec<_> =
        draft.parts.iter().flatten().map(|spot| (spot.place.line, spot.path.as_str())).collect();
    assert_eq!(told.len(), 4, "an instance and a flavor each");
    assert!(
        told.iter().zip(["Instance", "Flavor"].iter().cycle()).all(|((_, path), end)| path.ends_with(end)),
        "{told:?}"
    );
    assert!(told.is_sorted(), "{told:?}");
}

#[test]
fn every_problem_is_told_with_its_place_and_remedy() {
    let text = "\
kind: group
metadata:
  name: web
properties:
  Allocaton:
    Size: 3
  Instance:
    Plugin: simulator/compute
    Propertys: {}
  Flavor:
    Plugin: [7]
  Updating:
    Duration: 10
";
    assert_eq!(
        problems(text),
        "\
web.yaml:5:3: properties.Allocaton: unknown field `Allocaton`; did you mean `Allocation`?
web.yaml:5:3: properties: `Allocation` is missing; add `Allocation`
web.yaml:9:5: properties.Instance.Propertys: unknown field `Propertys`; did you mean `Properties`?
web.yaml:11:13: properties.Flavor.Plugin: expected a string, found a list
web.yaml:13:15: properties.Updating.Duration: `10` is not a duration: write a number with a unit, such as `300ms`, `10s`, `1m30s`, `2h` or `7d`"
    );
}

#[test]
fn an_allocation_is_a_size_or_names_and_never_both_or_neither() {
    let of = |allocation: &str| {
        read("f", format!(r#"{{"ID":"g","Properties":{}}}"#, body(allocation)).as_bytes(), Yaml::Unsaid)
    };
    let said = |allocation: &str| of(allocation).expect_err(allocation).to_string();
    let got = |allocation: &str| of(allocation).expect(allocation).specs.remove(0).allocation;
    assert_eq!(got(r#"{"Size":0}"#), Allocation::Size(0));
    assert_eq!(got(r#"{"Size":0,"LogicalIDs":["a"]}"#), Allocation::LogicalIds(vec!["a".into()]));
    assert_eq!(got(r#"{"Size":2,"LogicalIDs":null}"#), Allocation::Size(2));
    assert!(said(r#"{"Size":2,"LogicalIDs":["a"]}"#).contains("both Size and LogicalIDs"));
    assert!(said("{}").contains("neither Size nor LogicalIDs"));
    assert!(said(r#"{"LogicalIDs":[]}"#).contains("neither Size nor LogicalIDs"));
    assert!(said(r#"{"LogicalIDs":["a","b","a"]}"#).contains("`a` is repeated"));
    assert!(said(r#"{"LogicalIDs":["a",""]}"#).contains("is empty"));
    assert!(said(r#"{"Size":-1}"#).contains("`-1` is not a whole number"));
    assert!(said(r#"{"Size":1.5}"#).contains("`1.5` is not a whole number"));
    assert!(said(r#"{"Size":"three"}"#).contains("expected a whole number, found a string"));
    assert!(said(r#"{"Size":4000000}"#).contains("at most 100000"));
}

#[test]
fn healing_is_read_and_what_cannot_be_meant_is_refused() {
    let healing = |text: &str| specs(&format!("{WEB}  Healing: {text}\n"))[0].healing;
    assert_eq!(healing("{}"), Healing::default());
    let all = healing(
        "{AbsentFor: 1m30s, Start: true, BootDeadline: 10m, UnhealthyFor: 1m, Replace: false, MaxUnhealthy: 40%, \
         CheckEvery: 5s}",
    );
    let seconds = |n| Some(Millis::seconds(n));
    let said = Healing {
        absent_for: seconds(90),
        start: true,
        boot_deadline: seconds(600),
        unhealthy_for: seconds(60),
        replace: Some(false),
        max_unhealthy: Some(Amount::Percent(40)),
        check_every: seconds(5),
    };
    assert_eq!(all, said);
    for (text, said) in [
        ("{AbsentFor: 25h}", "properties.Healing.AbsentFor: 25h0m0s is not between 0s and 24h0m0s"),
        ("{BootDeadline: 0s}", "properties.Healing.BootDeadline: 0s is not between 1s and 24h0m0s"),
        ("{UnhealthyFor: 1ms}", "properties.Healing.UnhealthyFor: 1ms is not between 1s and 24h0m0s"),
        ("{MaxUnhealthy: 0}", "properties.Healing.MaxUnhealthy: a limit of 0 would prevent"),
        ("{MaxUnhealthy: 200%}", "properties.Healing.MaxUnhealthy: 200% exceeds the maximum of 100%"),
        ("{Start: sometimes}", "properties.Healing.Start: expected `true` or `false`, found a string"),
        ("{Absentfor: 1s, Strat: true}", "did you mean `Start`?"),
    ] {
        let told = problems(&format!("{WEB}  Healing: {text}\n"));
        assert!(told.contains(said), "{told}");
    }
}

#[test]
fn names_are_read_in_any_case() {
    let draft =
        read("f", WEB.replace("Size: 3", "size: 3").as_bytes(), Yaml::Unsaid).expect("it is accepted");
    assert_eq!(draft.specs[0].allocation, Allocation::Size(3));
    assert_eq!(draft.warnings.to_string(), "");
    let options = WEB.replace("    Plugin: vanilla\n", "    Plugin: vanilla\n    Options: {a: 1}\n");
    assert_eq!(read("f", options.as_bytes(), Yaml::Unsaid).expect("accepted").warnings.list.len(), 1);
}

#[test]
fn the_gate_is_a_count_or_a_duration() {
    let gate = |updating: &str| specs(&format!("{WEB}  Updating: {updating}\n"))[0].updating.gate;
    assert_eq!(gate("{}"), HealthGate::Once);
    assert_eq!(gate("{Count: 2}"), HealthGate::Count(2));
    assert_eq!(gate("{Duration: 1m30s}"), HealthGate::Duration(Millis(90_000)));
    assert!(
        specs(&format!("{WEB}  Updating: {{SkipBeforeInstanceDestroy: drain}}\n"))[0].updating.skip_drain
    );
    assert!(
        problems(&format!("{WEB}  Updating: {{Count: 1, Duration: 1s}}\n"))
            .contains("both Count and Duration")
    );
    assert!(
        problems(&format!("{WEB}  Updating: {{SkipBeforeInstanceDestroy: bogus}}\n"))
            .contains("unknown value `bogus`")
    );
}

#[test]
fn how_a_group_is_updated_is_read_and_what_contradicts_itself_is_told_with_its_place() {
    let of = |updating: &str| specs(&format!("{WEB}  Updating: {updating}\n"))[0].updating;
    assert_eq!(of("{}"), Updating::default());
    let whole = of("{MaxSurge: 2, MaxUnavailable: 10%, HealthyDeadline: 30s, ProgressDeadline: 2m, \
                    MaxFailureRatio: 0.1, Monitor: 5s, OnFailure: rollback, \
                    Canary: {Count: 2, Bake: 1m, Promote: Manual}, BatchSize: 50%, \
                    Windows: [Mon-Fri 22:00-04:00, 'Sat,Sun 00:00-24:00']}");
    let windows = ["Mon-Fri 22:00-04:00", "Sat-Sun 00:00-24:00"].map(|it| it.parse().expect("a window"));
    let expected = Updating {
        max_surge: Some(Amount::Members(2)),
        max_unavailable: Some(Amount::Percent(10)),
        healthy_deadline: Some(Millis::seconds(30)),
        progress_deadline: Some(Millis::seconds(120)),
        max_failures: Some(100),
        monitor: Millis::seconds(5),
        on_failure: OnFailure::Rollback,
        canary: Some(Canary { count: 2, bake: Millis::seconds(60), manual: true }),
        batch: Some(Amount::Percent(50)),
        windows: Windows::new(&windows).expect("two"),
        ..Updating::default()
    };
    assert_eq!(whole, expected);
    assert_eq!(of("{MaxFailureRatio: 12.5%}").max_failures, Some(125));
    for (updating, said) in [
        (
            "{MaxSurge: 0, MaxUnavailable: 0}",
            "properties.Updating.MaxUnavailable: MaxSurge and MaxUnavailable",
        ),
        ("{MaxSurge: 110%}", "properties.Updating.MaxSurge: 110% exceeds the maximum of 100%"),
        ("{MaxSurge: -1}", "properties.Updating.MaxSurge: `-1` is not a number of members"),
        ("{MaxSurge: [1]}", "properties.Updating.MaxSurge: expected a number of members"),
        ("{MaxFailureRatio: 2}", "properties.Updating.MaxFailureRatio: `2` is not a ratio"),
        ("{MaxFailureRatio: 0.0001}", "is not a ratio from 0 to 1 with at most three decimals"),
        ("{OnFailure: explode}", "unknown value `explode`; write one of `Pause`, `Continue`, `Rollback`"),
        (
            "{Canary: {Count: 9}}",
            "properties.Updating.Canary.Count: a canary count of 9 is not valid for a group of size 3",
        ),
        ("{Canary: {Bak: 1m}}", "did you mean `Bake`?"),
        (
            "{BatchSize: 9}",
            "properties.Updating.BatchSize: a batch size of 9 is not valid for a group of size 3",
        ),
        (
            "{BatchSize: 0}",
            "properties.Updating.BatchSize: a batch size of 0 is not valid for a group of size 3",
        ),
        (
            "{Windows: [22:00-22:00]}",
            "Updating.Windows[0]: the window starts and ends at 22:00, so it would never open; for example, write `Windows: [\"Mon-Fri \
             22:00-04:00\"]` (times are UTC)",
        ),
        (
            "{Windows: [22:00-23:00, Mon 22:00-25:00]}",
            "Windows[1]: `25:00` is not a time from 00:00 to 24:00",
        ),
        ("{Windows: [Fun 22:00-23:00]}", "Windows[0]: `Fun` is not a day of the week"),
        ("{Windows: [3]}", "Windows[0]: `3` is not a time range"),
        ("{Windows: {Mon: 22:00-23:00}}", "Windows: expected a list of time ranges such as"),
        (
            "{Windows: []}",
            "Windows: the list of windows is empty; remove `Windows` to allow updates at any time",
        ),
        ("{HealthyDeadline: 2m, ProgressDeadline: 1m}", "is longer than the ProgressDeadline of 1m"),
        ("{HealthyDeadline: 10ms}", "10ms is not between 1s and"),
    ] {
        let told = problems(&format!("{WEB}  Updating: {updating}\n"));
        assert!(told.contains(said), "{updating}: {told}");
        assert!(told.contains("web.yaml:"), "it has a place: {told}");
    }
}

#[test]
fn what_is_no_spec_gets_one_clear_sentence() {
    for (text, said) in [
        ("", "web.yaml: the file has no group; declare one with `kind: group`"),
        ("{\"a\":", "web.yaml:1:6: not valid JSON"),
        ("a: [1", "not valid YAML"),
        ("a: b: c", "not valid YAML"),
        ("42", "web.yaml:1:1: expected a group, found a number"),
        ("kind: widget\nmetadata: {name: x}\n", "unknown kind `widget`"),
        ("Allocation: {Size: 1}\n", "the group has no name"),
        ("foo: bar\n", "it has neither `kind` nor `ID`"),
        ("? [a]\n: b\n", "a key is not a string"),
        (
            "{{/* a group */}}\n",
            "web.yaml:1:1: the file is a template (`{{ … }}`) that was not rendered; pass `--var NAME=VALUE` or `--template`",
        ),
        ("\n {{ $x := 1 }}{\"ID\": \"web\"}", "that was not rendered"),
    ] {
        let told = problems(text);
        assert!(told.contains(said), "{text:?} gave {told}");
    }
    let rubbish = read("f", &[0x7f, b'E', b'L', b'F', 0xff, 0xfe], Yaml::Unsaid).expect_err("rubbish");
    assert_eq!(
        rubbish.to_string(),
        "f:1:5: not valid UTF-8: the file is binary, or uses another encoding such as Windows-1252; save the file as UTF-8"
    );
    let large = read("f", &vec![b'x'; 10 << 20], Yaml::Unsaid).expect_err("too large");
    assert!(large.to_string().contains("larger than the limit of 4194304 bytes"), "{large}");
    for deep in ["[".repeat(100_000), "- ".repeat(50_000), "{\"a\":".repeat(50_000)] {
        assert!(read("f", deep.as_bytes(), Yaml::Unsaid).is_err());
    }
    let script = "x".repeat(GroupSpec::LARGEST);
    assert!(problems(&WEB.replace("echo hi", &script)).contains("more than the limit of 524288"));
}

#[test]
fn to_json_serves_the_verbs_that_hand_a_file_on() {
    assert_eq!(to_json("f", b"a: [1, x]\n", Yaml::Unsaid).expect("yaml").json, r#"{"a":[1,"x"]}"#);
    assert_eq!(to_json("f", b"{ \"a\": 1 }", Yaml::Unsaid).expect("json").json, r#"{"a":1}"#);
    assert!(to_json("f", b"a: 1\n---\nb: 2\n", Yaml::Unsaid).is_err());
}

#[test]
fn a_map_for_a_plugin_has_the_known_fields_and_no_other() {
    let known = ["Properties", "Tags"];
    let read = |text: &str| {
        map_to_json("box.yaml", text.as_bytes(), Yaml::Unsaid, &known).map(|converted| converted.json)
    };
    assert_eq!(
        read("tags: {a: b}\nProperties: {x: 1}").unwrap(),
        r#"{"Tags":{"a":"b"},"Properties":{"x":1}}"#
    );
    assert_eq!(
        read("Tags: {}\nPropertis: {}").unwrap_err().to_string(),
        "box.yaml:2:1: Propertis: unknown field `Propertis`; did you mean `Properties`?"
    );
    assert_eq!(read("[]").unwrap_err().to_string(), "box.yaml:1:1: expected a map, found a list");
}
