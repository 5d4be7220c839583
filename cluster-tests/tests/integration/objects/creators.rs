//! The kinds that create instances: `resource`, `pool` and `enrollment`.

use super::*;

const BASE: &str = r#"kind: resource
metadata: {name: base}
properties:
  net:
    plugin: simulator/net
    properties: {cidr: 10.0.0.0/24}
  disk:
    plugin: simulator/disk
    tags: {key: '\{\{.Key\}\}'}
    properties: {network: "in-@depend('net/ID')@-text"}
"#;

fn changes(cluster: &Cluster, call: &str) -> Vec<String> {
    // A predecessor may have got the tag of its own group before it was destroyed.
    let resource = |group: String| group.split("1-").next().unwrap_or_default().to_owned();
    cluster.history().0.into_iter().filter(|it| it.call == call).map(|it| resource(it.group)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn resources_are_created_in_order_used_by_a_group_and_destroyed_in_reverse() {
    let cluster = Cluster::of(1).await;
    let stack = format!("{}---\n{BASE}", group("web", 1, r#""@depend('base/disk/ID')@""#));
    assert!(
        run(&cluster, 0, "plan -", &stack)
            .contains("create net (simulator/net)\n  create disk (simulator/disk)")
    );
    cluster.fault("provision", "lose x 1");
    apply(&cluster, &stack);
    let ([net], [disk], [web]) = (
        &instances(&cluster, "net").await[..],
        &instances(&cluster, "disk").await[..],
        &instances(&cluster, "compute").await[..],
    ) else {
        panic!("not one of each");
    };
    assert!(
        has(disk, &format!("in-{}-text", net.id)) && disk.tags["key"] == "disk" && has(web, disk.id.as_str()),
        "{disk:?} {web:?}"
    );

    assert_refused(&cluster, 6, "delete resource/base --yes", "", "resource/base is used by group/web");
    assert_refused(&cluster, 6, "group destroy resource.base.net --yes", "", "belongs to resource/base");
    assert_refused(
        &cluster,
        65,
        "plan -",
        &BASE.replace("/24", "/16"),
        "disk: the change would replace it, but group/web uses it",
    );
    assert_refused(
        &cluster,
        6,
        "apply -",
        &BASE.replace("  disk:", "  other:"),
        "`disk` of resource/base is used by group/web",
    );
    assert_refused(
        &cluster,
        5,
        "plan -",
        &group("api", 1, r#""@depend('base/dsik/ID')@""#),
        "`dsik` of resource/base, which does not exist",
    );
    run(&cluster, 0, "delete -f - --yes --wait", &stack);
    assert_eq!(changes(&cluster, "destroy"), ["web", "resource.base.disk", "resource.base.net"]);
    assert_eq!(run(&cluster, 0, "group ls -o name", ""), "");
    assert!(run(&cluster, 0, "delete -f - --yes", &stack).contains("nothing to delete"));
}

#[tokio::test(flavor = "multi_thread")]
async fn data_is_destroyed_only_after_a_confirmation() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, BASE);
    let (wider, first) = (BASE.replace("/24", "/16"), instances(&cluster, "disk").await);
    assert!(run(&cluster, 0, "plan -", &wider).contains("This destroys the data of disk"));
    assert_refused(&cluster, 6, "apply - --yes", &wider, "--allow-data-loss");
    run(&cluster, 0, "apply - --allow-data-loss --wait", &wider);
    assert_eq!(changes(&cluster, "destroy"), ["resource.base.disk", "resource.base.net"]);
    let second = instances(&cluster, "disk").await;
    assert!(second.len() == 1 && second[0].id != first[0].id);

    // The network is created again with another ID. The earlier confirmation does not cover the disk that refers to it.
    lose(&cluster, "net", &instances(&cluster, "net").await[0]).await;
    until_shown(&cluster, "resource/base", "it holds data").await;
    assert_eq!(instances(&cluster, "disk").await, second);
    run(&cluster, 0, "apply - --allow-data-loss", &wider);
    let net = instances(&cluster, "net").await.remove(0);
    until("the disk follows", async || {
        instances(&cluster, "disk").await.iter().any(|it| has(it, net.id.as_str())).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_detour_destroys_data() {
    let cluster = Cluster::of(1).await;
    run(&cluster, 0, "apply - --applyset prod --wait", BASE);
    for other in [
        BASE.replace("simulator/disk", "simulator/net"),
        BASE.replace("-text\"}", "\"}\n    HoldsData: false"),
    ] {
        assert_refused(&cluster, 6, "apply - --yes", &other, "--allow-data-loss");
    }
    let renamed = BASE.replace("name: base", "name: other");
    assert_refused(
        &cluster,
        6,
        "apply - --applyset prod --prune --yes",
        &renamed,
        "destroys the data of disk",
    );
    assert_refused(
        &cluster,
        6,
        "instance destroy resource.base.disk/0 --shrink --yes",
        "",
        "belongs to resource/base",
    );
    // The values that a resource gets from listings are not for viewers.
    assert!(!run(&cluster, 0, "group inspect resource.base.disk", "").contains("-text"));

    run(&cluster, 0, "delete resource/base --orphan --yes --wait", "");
    until("its groups are released", async || {
        run(&cluster, 0, "group ls -o name", "").is_empty().then_some(())
    })
    .await;
    apply(&cluster, &BASE.replace("-text", "-changed"));
    assert_eq!((instances(&cluster, "net").await.len(), instances(&cluster, "disk").await.len()), (1, 2));
    assert_eq!(changes(&cluster, "destroy"), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resource_stays_until_its_former_user_has_moved() {
    let cluster = Cluster::of(1).await;
    let stack = |net: &str| {
        format!(
            "kind: resource\nmetadata: {{name: base}}\nproperties: {{{net}: {{plugin: simulator/net}}}}\n---\n\
             kind: resource\nmetadata: {{name: top}}\nproperties: {{sub: {{plugin: simulator/net, properties: {{in: \"@depend('base/{net}/ID')@\"}}}}}}\n"
        )
    };
    apply(&cluster, &stack("old"));
    apply(&cluster, &stack("new"));
    assert_eq!(changes(&cluster, "destroy"), ["resource.top.sub", "resource.base.old"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_numbers_its_instances_and_shrinks_from_the_end() {
    let cluster = Cluster::of(1).await;
    let pool = |count: u32| {
        format!(
            "kind: pool\nmetadata: {{name: workers}}\nproperties:\n  plugin: simulator/compute\n  count: {count}\n  parallelism: 2\n  \
             tags:\n    index: \\{{\\{{.Ordinal\\}}\\}}\n  properties: {{host: '\\{{\\{{.Key\\}}\\}}'}}\n"
        )
    };
    for count in [5, 2] {
        apply(&cluster, &pool(count));
        let mut all = instances(&cluster, "compute").await;
        all.sort_by_key(|it| it.tags["index"].clone());
        assert_eq!(all.len(), count as usize);
        assert!(all.iter().enumerate().all(|(at, it)| has(it, &format!("workers_000{at}"))), "{all:?}");
    }
    let stored = run(&cluster, 0, "get pool/workers --spec", "");
    assert!(run(&cluster, 0, "apply -", &stored).contains("pool/workers: unchanged"));
    cluster.expect(0, "doctor");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_gets_the_values_of_a_successor_with_the_same_key_unless_it_holds_data() {
    let cluster = Cluster::of(1).await;
    let enrollment = |subtype: &str, member: &str| {
        format!(
            "---\nkind: enrollment\nmetadata: {{name: {subtype}}}\noptions: {{SourceKeySelector: db}}\nproperties:\n  \
             List: [{{ID: {member}}}]\n  Instance: {{Plugin: simulator/{subtype}, Properties: {{host: '\\{{\\{{.ID\\}}\\}}'}}}}\n"
        )
    };
    for member in ["first-host", "second-host"] {
        apply(&cluster, &(enrollment("net", member) + &enrollment("disk", member)));
    }
    for (subtype, member) in [("net", "second-host"), ("disk", "first-host")] {
        let entries = instances(&cluster, subtype).await;
        assert!(entries.len() == 1 && has(&entries[0], member), "{entries:?}");
    }
    until_shown(&cluster, "enrollment/disk", "it may hold data").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_enrollment_follows_the_members_and_leaves_other_entries_alone() {
    let cluster = Cluster::of(1).await;
    let enrollment = |name: &str, destroys: bool| {
        format!(
            "kind: enrollment\nmetadata: {{name: {name}}}\noptions: {{DestroyOnTerminate: {destroys}}}\nproperties:\n  List: group/web\n  \
             Instance:\n    Plugin: simulator/disk\n    Labels: {{team: a}}\n    Properties:\n      host: \\{{\\{{.ID\\}}\\}}\n"
        )
    };
    for image in ["v1", "v2"] {
        apply(
            &cluster,
            &[group("web", 2, image), enrollment("shares", true), enrollment("kept", false)].join("---\n"),
        );
        let members = instances(&cluster, "compute").await;
        until("each member has two entries", async || {
            let entries = instances(&cluster, "disk").await;
            let has_two =
                |member: &Description| entries.iter().filter(|it| has(it, member.id.as_str())).count() == 2;
            (entries.len() == 4 && members.iter().all(has_two)).then_some(())
        })
        .await;
    }
    run(&cluster, 0, "delete enrollment/shares enrollment/kept --yes --wait", "");
    let left = instances(&cluster, "disk").await;
    assert!(
        left.len() == 2 && left.iter().all(|it| it.tags["infrakit.enrollment.name"] == "kept"),
        "{left:?}"
    );
    cluster.history().shows_nothing_twice();
}
