//! No spec stops a manager.

use serde_json::json;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn an_object_beyond_its_budget_stalls_alone_and_can_be_deleted() {
    let cluster = Cluster::of(1).await;
    let instance = "Plugin: simulator/disk, Properties: {a: '{{ repeat 9000000 `x` }}'}";
    assert_refused(&cluster, 65, "apply -", &object("pool", "big", &format!("{{{instance}}}")), "MiB");
    apply(&cluster, &group("web", 1, "v1"));
    run(
        &cluster,
        0,
        "apply -",
        &object("enrollment", "big", &format!("{{List: group/web, Instance: {{{instance}}}}}")),
    );
    until_shown(&cluster, "enrollment/big", "MiB").await;
    apply(&cluster, &group("web", 2, "v1"));
    run(&cluster, 0, "delete enrollment/big --yes --wait", "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_with_paused_controllers_takes_changes_and_leaves_them_to_the_next() {
    let options =
        cluster_tests::Options { manager: vec!["--pause-controllers".to_owned()], ..Default::default() };
    let mut cluster = Cluster::with(1, options).await;
    let pool = object("pool", "bad", "{plugin: simulator/disk, count: 1}");
    run(&cluster, 0, "apply -", &format!("{pool}---\n{}", group("web", 1, "v1")));
    assert_eq!(run(&cluster, 0, "get", "").matches("--pause-controllers").count(), 2);
    assert!(String::from_utf8_lossy(&cluster.run(&["status"], b"").stdout).contains("--pause-controllers"));
    run(&cluster, 0, "pause pool/bad", "");
    assert_eq!(ids(&cluster).await, []);
    cluster.kill(0);
    cluster.set_manager_arguments(&[]);
    cluster.start(0);
    cluster.settles("web", 1).await;
    assert_eq!(ids(&cluster).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_of_too_many_names_is_refused() {
    let cluster = Cluster::of(1).await;
    let names = (0..=20_000).map(|n| format!("pool/p{n}")).collect();
    let request = api::proto::DeleteObjectsRequest { names, ..Default::default() };
    let result = cluster.client().call(async |c| c.objects().delete(request.clone()).await).await;
    assert!(result.expect_err("it is too large").to_string().contains("limit of 20000 names"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deep_spec_is_refused_or_read_whole() {
    let cluster = Cluster::of(1).await;
    for depth in 120..130 {
        let properties = format!(
            r#"{{"plugin": "simulator/disk", "count": 2, "properties": {}1{}}}"#,
            r#"{"a":"#.repeat(depth),
            "}".repeat(depth)
        );
        let spec = api::proto::ObjectSpec { name: "pool/deep".to_owned(), properties, ..Default::default() };
        let request = api::proto::ApplyObjectsRequest { objects: vec![spec], ..Default::default() };
        match cluster.client().call(async |c| c.objects().plan(request.clone()).await).await {
            Ok(plan) => assert_eq!(plan.objects[0].actions, ["create 2 instances"]),
            Err(error) => assert!(depth > 120 && error.code == api::Code::Invalid, "{depth}: {error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_whose_template_fails_do_not_starve_the_others() {
    let cluster = Cluster::of(1).await;
    let spec = "{List: [{ID: z}, {ID: a}, {ID: b}, {ID: c}], Instance: {Plugin: simulator/disk, \
                Properties: {a: '{{ if ne .ID `z` }}{{ repeat 2000000 `x` }}{{ end }}'}}}";
    run(&cluster, 0, "apply -", &object("enrollment", "it", spec));
    until("the last member is enrolled", async || instances(&cluster, "disk").await.pop()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inventory_that_is_too_large_stalls() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &group("web", 200, "v1"));
    let categories = String::from_iter((0..1000).map(|n| format!("c{n}: [{{plugin: simulator/compute}}],")));
    run(&cluster, 0, "apply -", &object("inventory", "it", &format!("{{{categories}}}")));
    until_shown(&cluster, "inventory/it", "exceed the limit").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_requests_through_one_follower_do_not_block_each_other() {
    let cluster = Cluster::of(3).await;
    let client = Cluster::client_of(&cluster.address((cluster.leader().await + 1) % 3));
    let request = api::proto::SetSecretRequest { value: vec![0; 5 << 20], ..Default::default() };
    let calls = (0..6).map(|_| client.call(async |c| c.secrets().set(request.clone()).await));
    for result in futures_util::future::join_all(calls).await {
        assert_eq!(result.expect_err("it is too large").code, api::Code::Invalid);
    }
}

/// Specs within the size limit in which one long part is combined with each of many others, as `properties` and `options`.
fn products(kind: &str) -> Vec<(Value, Value)> {
    let long = "x".repeat(200_000);
    let tags = Value::from_iter((0..15_000).map(|n| (format!("t{n}"), "")));
    let templates = json!({"k": vec!["{{ repeat 15000000 `x` }}"; 300]});
    let resources = Value::from_iter((0..500).map(|n| (format!("r{n}"), json!({}))));
    let route =
        |n| json!({"LoadBalancerPort": n, "LoadBalancerProtocol": "tcp", "Port": 1, "Protocol": "tcp"});
    let routes = Vec::from_iter((1..=2500).map(route));
    let entry =
        |instances| json!([{"L4Plugin": "lb", "Routes": routes, "Backends": {"Instances": instances}}]);
    let observers = vec![json!({}); 50_000];
    match kind {
        "enrollment" => vec![(
            json!({"List": [{"ID": "a"}], "Instance": {"Plugin": "p", "Properties": templates}}),
            Value::Null,
        )],
        "ingress" => vec![
            (entry(Vec::from_iter((0..12_000).map(|n| format!("i-{n:017}")))), Value::Null),
            (entry(vec![long]), Value::Null),
        ],
        "inventory" => vec![
            (json!({"all": observers}), json!({"plugin": "p", "Select": tags})),
            (json!({"all": observers}), json!({"plugin": "p", "KeySelector": long})),
            (json!({long: observers}), json!({"plugin": "p"})),
        ],
        "pool" => vec![(json!({"plugin": "p", "count": 100_000, "properties": templates}), Value::Null)],
        "resource" => vec![
            (json!({"a": {"plugin": "p", "properties": templates}}), Value::Null),
            (resources, json!({"plugin": "p", "Select": tags})),
        ],
        // Each of their lists has a small limit.
        "autoscaler" | "cluster" | "gc" => Vec::new(),
        other => panic!("add the specs of the kind `{other}` that are the most expensive to plan"),
    }
}

fn peak_memory_in_mib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:")).expect("its peak");
    line.trim().trim_end_matches(" kB").parse::<u64>().expect("a number") >> 10
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_cannot_plan_a_small_spec_of_any_kind_that_needs_much_memory() {
    let cluster = Cluster::of(1).await;
    let addresses = api::Addresses::parse(&cluster.address(0)).expect("an address");
    let credentials = cluster.log_in(model::Role::Viewer, "vera").await;
    let viewer = api::Client::as_user(&addresses, &credentials).expect("a client");
    let before = peak_memory_in_mib(cluster.manager(0).pid());
    for kind in model::objects::KINDS.iter().map(|it| it.name) {
        for (at, (properties, options)) in products(kind).into_iter().enumerate() {
            let spec = api::proto::ObjectSpec {
                name: format!("{kind}/it"),
                properties: properties.to_string(),
                options: options.to_string(),
            };
            let request = api::proto::ApplyObjectsRequest { objects: vec![spec], ..Default::default() };
            if let Err(error) = viewer.call(async |c| c.objects().plan(request.clone()).await).await {
                let text = error.to_string();
                assert!(text.contains("the limit of") || text.contains(" MiB "), "{kind} {at}: {text}");
                assert!(!text.contains("the spec has"), "{kind} {at} is too large to be read: {text}");
            }
            let growth = peak_memory_in_mib(cluster.manager(0).pid()) - before;
            assert!(growth < 200, "{kind} {at} needs {growth} MiB");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_kind_creates_an_instance_beyond_the_limits_of_a_group() {
    let cluster = Cluster::of(1).await;
    let large = "{a: '{{ repeat 600000 `x` }}'}";
    for (fields, reason) in [
        (format!("LogicalID: {}", "x".repeat(256)), "limit of 255"),
        ("LogicalID: '{{ repeat 256 `x` }}'".to_owned(), "limit of 255"),
        (format!("properties: {large}"), "limit of 524288"),
    ] {
        let spec = object("resource", "it", &format!("{{a: {{plugin: simulator/net, {fields}}}}}"));
        assert_refused(&cluster, 65, "apply -", &spec, reason);
    }
    // These values are known only later. The other resources and entries are not delayed.
    let late = format!("\"{}@depend('a/ID')@\"", "x".repeat(255));
    let resources = format!(
        "{{a: {{plugin: simulator/net}}, b: {{plugin: simulator/net, LogicalID: {late}}}, \
         c: {{plugin: simulator/net, init: \"@depend('a/ID')@\"}}}}"
    );
    let entries = "{List: [{ID: a}, {ID: b}], Instance: {Plugin: simulator/compute, \
                   Properties: {a: '{{ if eq .ID `a` }}{{ repeat 600000 `x` }}{{ end }}'}}}";
    run(&cluster, 0, "apply -", &object("resource", "it", &resources));
    run(&cluster, 0, "apply -", &object("enrollment", "it", entries));
    until_shown(&cluster, "resource/it", "limit of 255").await;
    until_shown(&cluster, "enrollment/it", "limit of 524288").await;
    until("the others exist", async || (ids(&cluster).await.len() == 3).then_some(())).await;
}
