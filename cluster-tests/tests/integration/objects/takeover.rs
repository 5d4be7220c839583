//! Renames and imports.

use model::tags;

use super::*;

async fn create_by_hand(cluster: &Cluster, subtype: &str) -> model::InstanceId {
    let spec = spi::InstanceSpec {
        properties: model::Opaque::from_json("{}"),
        tags: Default::default(),
        init: String::new(),
        logical_id: None,
        attachments: Vec::new(),
    };
    simulator(cluster).instances(subtype).provision(&spec, &Default::default()).await.expect("an instance")
}

async fn until_tagged(cluster: &Cluster, subtype: &str, group: &str) {
    let is_tagged = |it: &Description| it.tags.get(tags::GROUP).is_some_and(|it| it == group);
    until("the provider has the new tags", async || {
        instances(cluster, subtype).await.iter().all(is_tagged).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stack_is_renamed_by_a_saved_plan_without_a_new_instance() {
    let cluster = Cluster::of(1).await;
    let old = [
        object("resource", "base", "{net: {plugin: simulator/net}, disk: {plugin: simulator/disk}}"),
        group("web", 2, r#""@depend('base/net/ID')@ @depend('base/disk/ID')@""#),
        ingress::spec("web", "lb1", 80),
    ];
    run(&cluster, 0, "apply - --applyset prod --wait", &old.join("---\n"));
    run(&cluster, 0, "protect group/web", "");
    let new = [
        object("resource", "core, renamedFrom: base", "{lan: {plugin: simulator/net, RenamedFrom: net}}"),
        object("resource", "data", "{main: {plugin: simulator/disk, RenamedFrom: base/disk}}"),
        group("shop, renamedFrom: web", 2, r#""@depend('core/lan/ID')@ @depend('data/main/ID')@""#),
        ingress::spec("web", "lb1", 80).replace("web", "shop"),
    ];
    let (before, text) = (ids(&cluster).await, new.join("---\n"));
    for (incomplete, reason) in [
        (new[..2].join("---\n"), "group/web uses a name that is being renamed"),
        (new[..3].join("---\n"), "ingress/web uses a name that is being renamed"),
        (new[1].clone(), "which is still declared"),
    ] {
        assert_refused(&cluster, 65, "apply -", &incomplete, reason);
    }
    let plan = run(&cluster, 2, "plan - --applyset prod --prune --detailed-exitcode", &text);
    assert!(plan.contains("resource/data/main: rename from resource/core/disk"), "{plan}");
    assert!(["create ", "replace", "destroy"].iter().all(|it| !plan.contains(it)), "{plan}");
    run(
        &cluster,
        0,
        "apply --plan - --wait",
        &run(&cluster, 0, "plan - --applyset prod --prune --out -", &text),
    );
    until_tagged(&cluster, "compute", "shop").await;
    until_tagged(&cluster, "disk", "resource.data.main").await;
    run(&cluster, 0, "plan - --applyset prod --prune --detailed-exitcode", &text);
    assert_refused(&cluster, 6, "group destroy shop --yes", "", "deletion protection");
    assert_eq!(ids(&cluster).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_name_can_be_used_again_before_the_tags_have_changed() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &group("web", 1, "v1"));
    // A paused group changes no tags.
    run(&cluster, 0, "pause group/web", "");
    run(&cluster, 0, "apply -", &group("shop, renamedFrom: web", 1, "v1"));
    apply(&cluster, &group("web", 1, "v2"));
    let all = instances(&cluster, "compute").await;
    assert!(all.len() == 2 && all[0].tags[tags::GENERATION] != all[1].tags[tags::GENERATION], "{all:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_instances_are_kept_and_then_managed() {
    let cluster = Cluster::of(1).await;
    let (machine, disk) = (create_by_hand(&cluster, "compute").await, create_by_hand(&cluster, "disk").await);
    let web = |name: &str, size, image| group(&format!("{name}, import: ['{machine}']"), size, image);
    let volume = |name, id: &str| {
        object("resource", name, &format!("{{v: {{plugin: simulator/disk, Import: '{id}'}}}}"))
    };
    assert_refused(&cluster, 4, "apply -", &volume("base", "typo"), "does not list it");
    assert_refused(&cluster, 5, "apply -", &web("web", 0, "v1"), "raise Allocation.Size");
    let (text, before) =
        (format!("{}---\n{}", web("web", 1, "v1"), volume("base", disk.as_str())), ids(&cluster).await);
    let plan = run(&cluster, 0, "plan -", &text);
    assert!(plan.contains(&format!("group/web: import {machine}")) && !plan.contains("create"), "{plan}");
    apply(&cluster, &text);
    until_tagged(&cluster, "compute", "web").await;
    run(&cluster, 0, "plan - --detailed-exitcode", &text);
    assert_eq!(ids(&cluster).await, before);
    assert_refused(&cluster, 5, "apply -", &web("other", 1, "v1"), "it belongs to group/web");
    assert_refused(&cluster, 5, "apply -", &volume("other", disk.as_str()), "it belongs to resource/base");
    assert_refused(
        &cluster,
        6,
        "apply -",
        &object("resource", "base", "{net: {plugin: simulator/net}}"),
        "destroys the data",
    );

    apply(&cluster, &web("web", 1, "v2"));
    run(&cluster, 0, "plan - --detailed-exitcode", &web("web", 1, "v2"));
    run(&cluster, 0, "delete group/web resource/base --yes --wait", "");
    assert_eq!(ids(&cluster).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_takes_the_place_of_a_lost_volume() {
    let mut cluster = Cluster::of(1).await;
    let spec = |more: &str| object("resource", "base", &format!("{{v: {{plugin: simulator/disk{more}}}}}"));
    apply(&cluster, &spec(""));
    let (lost, copy) = (instances(&cluster, "disk").await.remove(0), create_by_hand(&cluster, "disk").await);
    let text = spec(&format!(", Import: '{copy}'"));
    assert_refused(&cluster, 5, "apply -", &text, "resource already has");
    lose(&cluster, "disk", &lost).await;
    until_shown(&cluster, "resource/base", "no longer lists it").await;
    run(&cluster, 0, "apply -", &text);
    // A new leader has no listing at first, and must not conclude that the volume is back.
    cluster.kill(0);
    cluster.start(0);
    cluster.leader().await;
    until_shown(&cluster, "resource/base", "no longer lists it").await;
    run(&cluster, 0, &format!("instance confirm-loss {} --yes", lost.id), "");
    until_tagged(&cluster, "disk", "resource.base.v").await;
    assert_eq!(ids(&cluster).await, [copy]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_former_name_gets_a_warning() {
    let cluster = Cluster::of(1).await;
    let disk = "{v: {plugin: simulator/disk}}";
    apply(&cluster, &format!("{}---\n{}", group("web", 0, "v1"), object("resource", "base", disk)));
    for (text, former) in [
        (group("shop, renamedFrom: wbe", 0, "v1"), "group/wbe"),
        (object("resource", "core, renamedFrom: bsae", disk), "resource/bsae"),
        (object("resource", "more", "{v: {plugin: simulator/disk, RenamedFrom: base/w}}"), "resource/base/w"),
    ] {
        assert!(apply(&cluster, &text).contains(&format!("{former} does not exist")), "{text}");
        assert!(!apply(&cluster, &text).contains("warning"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_that_still_waits_survives_renames() {
    let cluster = Cluster::of(1).await;
    let disk = create_by_hand(&cluster, "disk").await;
    let spec = |name, part, more| {
        object("resource", name, &format!("{{{part}: {{plugin: simulator/disk, Import: '{disk}'{more}}}}}"))
    };
    apply(&cluster, &object("resource", "base", "{net: {plugin: simulator/net}}"));
    run(&cluster, 0, "pause resource/base", "");
    for text in [
        spec("base", "v", ""),
        spec("core, renamedFrom: base", "v", ""),
        spec("core", "w", ", RenamedFrom: v"),
    ] {
        assert!(run(&cluster, 0, "apply -", &text).contains(&format!("import {disk}")), "{text}");
    }
    run(&cluster, 0, "resume resource/core", "");
    run(&cluster, 0, "rollout status resource/core --wait", "");
    assert_eq!(ids(&cluster).await, [disk]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_whose_instances_depend_on_its_name_is_replaced_by_a_rename() {
    let cluster = Cluster::of(1).await;
    let pool =
        |name| object("pool", name, "{plugin: simulator/disk, count: 1, properties: {name: '{{ .Key }}'}}");
    apply(&cluster, &pool("a"));
    assert_refused(&cluster, 6, "apply -", &pool("b, renamedFrom: a"), "destroys the data");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_enrollment_takes_its_entries_back_after_a_deletion() {
    let cluster = Cluster::of(1).await;
    let spec = |name| object("enrollment", name, "{List: [{ID: a}], Instance: {Plugin: simulator/net}}");
    apply(&cluster, &spec("old"));
    let before = ids(&cluster).await;
    apply(&cluster, &spec("new, renamedFrom: old"));
    let is_tagged = async || {
        (instances(&cluster, "net").await[0].tags["infrakit.enrollment.name"] == "new").then_some(())
    };
    until("the entry has the new name", is_tagged).await;
    run(&cluster, 0, "delete enrollment/new --yes --wait", "");
    apply(&cluster, &spec("new"));
    assert_eq!(ids(&cluster).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_resource_is_found_by_its_former_name() {
    let cluster = Cluster::of(1).await;
    let spec = |name| object("resource", name, "{v: {plugin: simulator/disk}}");
    apply(&cluster, &spec("base"));
    let before = ids(&cluster).await;
    run(&cluster, 0, "delete resource/base --orphan --yes", "");
    apply(&cluster, &spec("store, renamedFrom: base"));
    assert_eq!(ids(&cluster).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_name_takes_nothing_from_another_apply_set() {
    let cluster = Cluster::of(1).await;
    let net = |name, rest| object("resource", name, &format!("{{lan: {{plugin: simulator/net, {rest}}}}}"));
    run(
        &cluster,
        0,
        "apply - --applyset b --wait",
        &format!("{}---\n{}", group("db", 1, "v1"), net("base", "")),
    );
    for text in [
        group("orders, renamedFrom: db", 1, "v1"),
        net("core, renamedFrom: base", ""),
        net("core", "RenamedFrom: base/lan"),
    ] {
        assert_refused(&cluster, 5, "apply - --applyset a", &text, "belongs to the apply set `b`");
    }
    run(&cluster, 0, "apply - --applyset b", &group("orders, renamedFrom: db", 1, "v1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn swapped_names_get_a_warning() {
    let cluster = Cluster::of(1).await;
    let resources =
        "{p: {plugin: simulator/net, RenamedFrom: q}, q: {plugin: simulator/net, RenamedFrom: p}}";
    let specs = [
        object("resource", "it", resources),
        group("a, renamedFrom: b", 0, "v1"),
        group("b, renamedFrom: a", 0, "v1"),
    ];
    apply(&cluster, &specs.join("---\n"));
    assert_eq!(run(&cluster, 0, "plan -", &specs.join("---\n")).matches("to swap names").count(), 4);
}
