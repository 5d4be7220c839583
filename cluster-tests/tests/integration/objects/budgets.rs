//! No spec stops a manager.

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
