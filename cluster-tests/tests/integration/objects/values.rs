//! Secrets and providers' text reach plugins unchanged, and viewers never.

use serde_json::json;

use super::*;

const VALUE: &str = "a b {{ add 1 2 }} secret://pw infrakit://join-token";

async fn cluster_with_secret(value: &str) -> Cluster {
    let cluster = Cluster::of(1).await;
    run(&cluster, 0, "secret set pw", value);
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn an_action_gets_the_value_of_a_secret_in_every_kind() {
    let cluster = cluster_with_secret(VALUE).await;
    let instance =
        json!({"Plugin": "simulator/disk", "Properties": {"pw": "{{ shellquote \"secret://pw\" }}"}});
    let mut pool = instance.clone();
    pool["Count"] = 1.into();
    let enrollment = json!({"List": [{"ID": "a"}], "Instance": instance});
    for (kind, properties) in
        [("pool", pool), ("resource", json!({"a": instance})), ("enrollment", enrollment)]
    {
        apply(&cluster, &object(kind, "it", &properties.to_string()));
    }
    let all = instances(&cluster, "disk").await;
    assert_eq!(all.iter().filter(|it| has(it, &format!("'{VALUE}'"))).count(), 3, "{all:?}");
    assert!(!run(&cluster, 0, "token ls", "").contains("manager"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_providers_tag_stays_text_and_is_redacted_as_a_key() {
    let cluster = cluster_with_secret(VALUE).await;
    apply(
        &cluster,
        &group("web", 1, "v1")
            .replace("Init: [echo hi]", "Init: ['secret://pw'], Tags: {note: 'secret://pw'}"),
    );
    let entries = object("enrollment", "it", "{List: group/web, Instance: {Plugin: simulator/disk}}");
    apply(&cluster, &(entries + "options: {SourceKeySelector: '{{ .Tags.note }}'}"));
    apply(
        &cluster,
        &object("inventory", "it", "{all: [{plugin: simulator/compute, KeySelector: '{{ .Tags.note }}'}]}"),
    );
    assert!(has(&instances(&cluster, "disk").await[0], VALUE));
    assert!(!run(&cluster, 0, "token ls", "").contains("manager"));
    for line in ["events", "group ls", "describe enrollment/it -o json", "describe inventory/it -o json"] {
        let printed = run(&cluster, 0, line, "");
        assert!(!printed.contains("join-token"), "{line}: {printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_does_not_show_whether_a_guess_matches_a_secret() {
    let cluster = cluster_with_secret("correct-guess").await;
    apply(&cluster, &group("web", 0, "v1"));
    let spec = "{Groups: [web], Max: 1, Schedules: [{Start: '0 8 * * *', End: '0 9 * * *', TimeZone: correct-guess, Min: 1}]}";
    assert_refused(&cluster, 65, "plan -", &object("autoscaler", "it", spec), "`correct-guess`");
}

#[tokio::test(flavor = "multi_thread")]
async fn braces_for_another_program_get_a_warning_or_stay() {
    let cluster = Cluster::of(1).await;
    let with = |key| {
        group("web", 1, "v1").replace("Init: [echo hi]", &format!("{key}: 'str://inspect -f {{{{.Id}}}}'"))
    };
    assert!(run(&cluster, 0, "plan -", &with("InitScriptTemplateURL")).contains("line 1 of the boot script"));
    let pool = object("pool", "it", "{plugin: simulator/disk, init: '{{.Id}}'}");
    assert!(run(&cluster, 0, "plan -", &pool).contains("<no value>"));
    apply(&cluster, &with("InitScriptURL"));
    assert!(run(&cluster, 0, "instance logs web/0", "").contains("inspect -f {{.Id}}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_action_decodes_from_a_reference_stays_text() {
    let cluster = cluster_with_secret(VALUE).await;
    let resources = json!({
        "a": {"plugin": "simulator/net", "tags": {"x": "c2VjcmV0Oi8vcHcg"}},
        "b": {"plugin": "simulator/disk", "properties": {"x": "{{ b64dec \"@depend('a/Tags/x')@\" }}"}},
    });
    apply(&cluster, &object("resource", "it", &resources.to_string()));
    assert!(has(&instances(&cluster, "disk").await[0], "\"secret://pw \""));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_flavors_template_decodes_from_a_reference_gets_no_join_token() {
    let cluster = Cluster::of(1).await;
    let resources = json!({"a": {"plugin": "simulator/net", "tags": {"x": "aW5mcmFraXQ6Ly9qb2luLXRva2Vu"}}});
    apply(&cluster, &object("resource", "it", &resources.to_string()));
    let url = json!("str://echo {{ b64dec \"@depend('it/a/Tags/x')@\" }} infrakit://managers");
    apply(
        &cluster,
        &group("web", 1, "v1").replace("Init: [echo hi]", &format!("InitScriptTemplateURL: {url}")),
    );
    let script = format!("echo infrakit://join-token {}", cluster.address(0));
    assert!(has(&instances(&cluster, "compute").await[0], &script));
    assert!(!run(&cluster, 0, "token ls", "").contains("manager"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_file_that_is_passed_through_gets_no_join_token() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("boot.sh");
    std::fs::write(&file, VALUE).expect("it is written");
    let simulator = vec![format!("--set=scripts={}", dir.path().display())];
    let cluster = Cluster::with(1, cluster_tests::Options { simulator, ..Default::default() }).await;
    apply(
        &cluster,
        &group("web", 1, "v1").replace("Init: [echo hi]", &format!("InitScriptURL: {}", file.display())),
    );
    assert!(run(&cluster, 0, "instance logs web/0", "").contains(VALUE));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_reference_gets_one_warning() {
    let cluster = Cluster::of(1).await;
    for spec in [
        group("web", 1, "'secrets://a'"),
        object("pool", "it", "{plugin: simulator/disk, init: 'secrets://a'}"),
    ] {
        assert_eq!(run(&cluster, 0, "plan -", &spec).matches("looks like a reference").count(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_takes_effect_if_only_the_value_of_a_secret_changes_the_result() {
    let cluster = cluster_with_secret("on").await;
    for mode in ["slow", r#"{{ if eq "secret://pw" "on" }}fast{{ else }}slow{{ end }}"#] {
        let resources = json!({"a": {"plugin": "simulator/net", "properties": {"mode": mode}}});
        apply(&cluster, &object("resource", "it", &resources.to_string()));
    }
    let all = instances(&cluster, "net").await;
    assert!(all.len() == 1 && has(&all[0], "fast"), "{all:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_could_choose_any_secret_gets_a_warning() {
    let cluster = cluster_with_secret(VALUE).await;
    apply(&cluster, &group("web", 0, "v1"));
    for (name, warns) in [("{{ .Tags.x }}", true), (r"\{\{ .Tags.x \}\}", true), ("pw-{{ .Tags.x }}", false)]
    {
        let instance = json!({"Plugin": "simulator/disk", "Properties": {"pw": format!("secret://{name}")}});
        let spec =
            object("enrollment", "it", &json!({"List": "group/web", "Instance": instance}).to_string());
        assert_eq!(run(&cluster, 0, "plan -", &spec).contains("may choose any secret"), warns, "{name}");
    }
}
