//! Instances that hold data.

use super::*;

const VOLUME: &str =
    "kind: resource\nmetadata: {name: base}\nproperties: {volume: {plugin: simulator/disk}}\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_volume_stalls_its_users_until_its_loss_is_confirmed() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &format!("{}---\n{VOLUME}", group("db", 1, r#""@depend('base/volume/ID')@""#)));
    let volume = instances(&cluster, "disk").await.remove(0);
    let confirm = format!("instance confirm-loss {} --yes", volume.id);
    assert_refused(&cluster, 5, &confirm, "", "not known to be a missing");
    assert_refused(&cluster, 6, &format!("instance replace {}", volume.id), "", "holds data");
    assert_refused(
        &cluster,
        6,
        &format!("instance destroy {} --keep-size --yes", volume.id),
        "",
        "holds data",
    );

    lose(&cluster, "disk", &volume).await;
    until_shown(&cluster, "resource/base", "no longer lists it").await;
    for name in ["resource/base", "group/db"] {
        until("it stalls", async || {
            run(&cluster, 0, &format!("get {name}"), "").contains("Stalled").then_some(())
        })
        .await;
    }
    assert!(run(&cluster, 0, "events resource/base", "").contains("`volume` holds data and is missing"));
    run(&cluster, 0, "group scale db 2", "");
    until("the group waits", async || {
        describe(&cluster, "group/db").to_string().contains("ResourceMissing").then_some(())
    })
    .await;
    assert_eq!((instances(&cluster, "disk").await.len(), instances(&cluster, "compute").await.len()), (0, 1));

    run(&cluster, 0, &confirm, "");
    run(&cluster, 0, "group scale db 2 --wait", "");
    let empty = instances(&cluster, "disk").await.remove(0);
    assert_eq!(
        instances(&cluster, "compute").await.iter().filter(|it| has(it, empty.id.as_str())).count(),
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_of_disks_changes_after_a_confirmation() {
    let cluster = Cluster::of(1).await;
    let pool =
        |rest| format!("kind: pool\nmetadata: {{name: d}}\nproperties: {{plugin: simulator/disk, {rest}}}\n");
    apply(&cluster, &pool("count: 3"));
    run(&cluster, 0, "apply - --allow-data-loss --wait --timeout 120s", &pool("count: 2, tags: {team: b}"));
    assert_eq!(
        Vec::from_iter(instances(&cluster, "disk").await.iter().map(|it| &it.tags["team"])),
        ["b", "b"]
    );
    assert_refused(&cluster, 6, "apply -", &pool("count: 1, tags: {team: b}"), "--allow-data-loss");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_a_declared_data_type_changes_after_a_confirmation() {
    let cluster = Cluster::of(1).await;
    let _store = serve_store(&cluster);
    let spec = |image| group("stores", 2, image).replace("simulator/compute", "store");
    apply(&cluster, &spec("v1"));
    assert!(run(&cluster, 0, "plan -", &spec("v2")).contains("destroys the data of 2 of its instances"));
    run(&cluster, 0, "apply - --allow-data-loss --wait --timeout 120s", &spec("v2"));
    assert_refused(&cluster, 6, "rollout undo stores", "", "destroys the data");
    let disks = instances(&cluster, "disk").await;
    assert!(disks.len() == 2 && disks.iter().all(|it| has(it, "v2")), "{disks:?}");
    run(&cluster, 0, &format!("instance destroy {} --shrink --yes", disks[0].id), "");
    until("the named one is gone", async || (ids(&cluster).await == [disks[1].id.clone()]).then_some(()))
        .await;
    run(&cluster, 0, "group destroy stores --yes --wait", "");
    assert_eq!(ids(&cluster).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_with_data_outlives_its_member_until_its_loss_is_confirmed() {
    let cluster = Cluster::of(1).await;
    let _store = serve_store(&cluster);
    let spec = object("enrollment", "homes", "{List: web, Instance: {Plugin: store, Properties: {}}}");
    apply(&cluster, &format!("{}---\n{spec}", group("web", 2, "v1")));
    run(&cluster, 0, "group scale web 1 --wait", "");
    until_shown(&cluster, "enrollment/homes", "its member is gone, but it holds data").await;
    assert_eq!(instances(&cluster, "disk").await.len(), 2);
    run(&cluster, 0, "apply - --allow-data-loss --wait --timeout 120s", &spec);
    assert_eq!(instances(&cluster, "disk").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_confirmation_covers_only_the_volumes_that_its_plan_shows() {
    let cluster = Cluster::of(1).await;
    let spec = |version: u32, rest: &str| {
        let a = format!("a: {{plugin: simulator/disk, properties: {{version: v{version}}}}}");
        let b = r#"b: {plugin: simulator/disk, properties: {network: "@depend('lan/ID')@"}}"#;
        object("resource", "base", &format!("{{{a}, {b}, lan: {{plugin: simulator/net}}, {rest}}}"))
    };
    let disk_with =
        async |text| instances(&cluster, "disk").await.into_iter().find(|it| has(it, text)).map(|it| it.id);
    apply(&cluster, &spec(1, ""));
    let b = disk_with("network").await;
    // This resource keeps the object from converging, and so the confirmation from ending.
    let changed = spec(2, "x: {plugin: simulator/compute, properties: {simulator_cap: 0}}");
    run(&cluster, 0, "apply - --allow-data-loss", &changed);
    until("a is replaced", async || disk_with("v2").await).await;
    lose(&cluster, "net", &instances(&cluster, "net").await[0]).await;
    until_shown(&cluster, "resource/base", "it holds data, so it is not destroyed").await;
    assert_eq!(disk_with("network").await, b);
    run(&cluster, 0, "apply - --allow-data-loss", &changed);
    until("b is replaced", async || disk_with("network").await.filter(|it| Some(it) != b.as_ref())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn orphaning_an_object_ends_its_deletion() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, VOLUME);
    cluster.fault("destroy", "refuse");
    run(&cluster, 0, "delete resource/base --yes", "");
    let has_events = |text| run(&cluster, 0, "events", "").contains(text).then_some(());
    until("the deletion has begun", async || has_events("destroying 1 instance")).await;
    run(&cluster, 0, "delete resource/base --orphan --yes", "");
    until("its group is released", async || has_events("1 instance left running")).await;
    assert_eq!(instances(&cluster, "disk").await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn orphaning_spares_the_members_whose_destruction_waits_for_an_ingress() {
    let cluster = Cluster::of(1).await;
    let pool = object("pool", "web", "{plugin: simulator/disk, count: 2}");
    apply(
        &cluster,
        &format!("{pool}---\n{}", ingress::spec("web", "lb1", 80).replace("group/web", "pool/web")),
    );
    run(&cluster, 0, "pause ingress/web", "");
    run(&cluster, 0, "delete pool/web ingress/web --yes", "");
    until_shown(&cluster, "pool/web", "ingress/web").await;
    run(&cluster, 0, "delete pool/web ingress/web --orphan --yes", "");
    until("its group is released", async || {
        run(&cluster, 0, "events", "").contains("instances left running").then_some(())
    })
    .await;
    assert_eq!(instances(&cluster, "disk").await.len(), 2);
}
