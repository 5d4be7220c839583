//! The commands and spellings that users of kubectl expect.

use super::*;

fn stack() -> String {
    let web = group("web", 2, "v1, net: \"@depend('base/net/ID')@\", simulator_delay: 300ms");
    [object("resource", "base", "{net: {plugin: simulator/net}}"), web, ingress::spec("web", "lb1", 80)]
        .join("---\n")
}

#[track_caller]
fn check(cluster: &Cluster, lines: &[(i32, &str, &str)]) {
    lines.iter().for_each(|(code, line, expected)| assert_refused(cluster, *code, line, "", expected));
}

fn members(cluster: &Cluster) -> Vec<(String, String)> {
    let slots = describe(cluster, "web")["slots"].as_array().unwrap().clone();
    slots.iter().map(|it| (it["instance"].to_string(), it["state"].as_str().unwrap().to_owned())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successful_run_shows_no_alarm_and_no_internal_name() {
    let cluster = Cluster::of(1).await;
    let mut printed = run(&cluster, 0, "apply - --dry-run=server", &stack());
    assert!(ids(&cluster).await.is_empty());
    printed += &apply(&cluster, &stack());
    printed += &run(&cluster, 0, "plan -", &stack());
    for line in [
        "scale web 1 --wait",
        "instance restart web/0 --wait",
        "rollout restart web --wait",
        "status",
        "get all",
    ] {
        printed += &run(&cluster, 0, line, "");
    }
    printed += &run(&cluster, 0, "delete -f - --yes --wait", &stack());
    let events = run(&cluster, 0, "events resource/base", "");
    assert!(events.contains("resource/base/net created sim-") && !events.contains("slot"), "{events}");
    printed += &events;
    for word in
        ["warning", "fail", "unavailable", "unhealthy", "not healthy", "Noop", "1 instances", "resource.base"]
    {
        assert!(!printed.contains(word), "{word}: {printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_are_named_as_in_kubectl_and_a_group_keeps_its_name() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &stack());
    for (words, names) in [
        ("all", "group/web\ningress/web\nresource/base\n"),
        ("ingresses,groups", "ingress/web\ngroup/web\n"),
        ("group web", "group/web\n"),
        ("groups/web resources/base", "group/web\nresource/base\n"),
        ("inventories", ""),
    ] {
        assert_eq!(run(&cluster, 0, &format!("get {words} -o name"), ""), names);
    }
    check(
        &cluster,
        &[
            (0, "describe ingress web", "1 route"),
            (0, "rollout status group web", "Succeeded"),
            (0, "why resource base", "Converged"),
            (0, "events ingress web", "routed port 80"),
            (64, "wait ingress --for=delete", "needs --all"),
            (0, "wait ingresses --all", "ingress/web: converged"),
            (0, "logs group web", "log of web/0"),
            (0, "manager ls", "Leader"),
            (0, "help --all", "operator raft"),
            (4, "get secrets", "secret ls"),
            (64, "describe web api", "`web` is not a kind"),
            (6, "delete group web --dry-run", "used by ingress/web"),
            (0, "delete group api --ignore-not-found", "nothing to delete"),
        ],
    );
    let file = "{Swarm: {}, Provider: {Plugin: docker}, ControlPlane: {Size: 1}, Access: {SSHKey: key.pub}}";
    assert_refused(
        &cluster,
        6,
        "delete -f - --yes",
        &object("cluster", "prod", file),
        "infrakit cluster delete",
    );
    let report = run(&cluster, 0, "get group web -o yaml", "");
    assert!(report.contains("image: v1"), "{report}");
    assert_refused(&cluster, 65, "apply -", &report, "--spec");

    apply(&cluster, &[group("all", 0, "v1"), group("ingress", 0, "v1")].join("---\n"));
    assert_eq!(run(&cluster, 0, "get all -o name", ""), "group/all\n");
    check(
        &cluster,
        &[
            (64, "delete ingress web --yes", "both a kind and the name of a group"),
            (0, "delete ingress all --yes --wait", "group/ingress, group/all: deleted"),
            (0, "delete ingress web --yes --wait", "ingress/web: deleted"),
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_is_applied_or_kept_and_never_undoes_another_change() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &group("web", 1, "v1"));
    let resize = format!("{} scale web 2; sed -i s/v2/v3/", cluster_tests::program().display());
    for (editor, code, expected, kept) in [
        ("true", 0, "cancelled", None),
        ("truncate -s 0", 0, "cancelled", None),
        ("false", 1, "the editor `false` failed", None),
        ("sed -i 's/$/\\r/'", 0, "cancelled", None),
        ("sed -i s/v1/v2/", 0, "applied revision 2", None),
        ("sed -i s/Size/Sise/", 65, "Sise", Some("Sise")),
        ("sed -i s/web/api/", 65, "must declare group/web", Some("api")),
        (&resize, 5, "was changed while you edited it", Some("v3")),
    ] {
        let directory = tempfile::Builder::new().prefix("a b'$(x)").tempdir().unwrap();
        let environment = [("VISUAL", editor), ("TMPDIR", directory.path().to_str().unwrap())];
        let output = cluster.run_in(&environment, &["edit", "group", "web", "--wait"], b"");
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(code) && printed.contains(expected), "{editor}: {printed}");
        let file = directory
            .path()
            .read_dir()
            .unwrap()
            .next()
            .map(|it| std::fs::read_to_string(it.unwrap().path()).unwrap());
        assert_eq!(file.map(|it| it.contains(kept.unwrap_or("\0"))), kept.map(|_| true), "{editor}");
    }
    check(
        &cluster,
        &[(0, "get web --spec", "Size: 2"), (0, "rollout history web", r#"image: "v1" -> "v2""#)],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_ends_only_when_the_change_is_complete() {
    let cluster = Cluster::of(1).await;
    let web = |image: &str| {
        group("web", 2, &format!("{image}, simulator_delay: 500ms"))
            + "  Updating: {Canary: {Count: 1, Promote: Manual}}\n"
    };
    apply(&cluster, &web("v1"));
    for lines in [
        &["instance replace web/0 --wait"][..],
        &["instance destroy web/0 --keep-size --yes --wait"],
        &["instance replace web/0", "wait web"],
        &["instance replace web/0", "pause web", "resume web --wait"],
    ] {
        let before = members(&cluster);
        lines.iter().for_each(|it| drop(run(&cluster, 0, it, "")));
        let after = members(&cluster);
        assert!(
            after.len() == 2 && after.iter().all(|it| it.1 == "Ready" && *it != before[0]),
            "{lines:?}: {after:?}"
        );
    }
    for (image, verb) in [("v2", "promote"), ("v3", "abort")] {
        run(&cluster, 0, "apply -", &web(image));
        until("the canary waits", async || {
            describe(&cluster, "web").to_string().contains("rollout promote").then_some(())
        })
        .await;
        check(
            &cluster,
            &[
                (3, "wait web --timeout 0", "has not converged"),
                (64, &format!("rollout {verb} web --timeout soon"), "soon"),
            ],
        );
        run(&cluster, 0, &format!("rollout {verb} web --wait"), "");
        assert_eq!(
            Vec::from_iter(instances(&cluster, "compute").await.iter().map(|it| has(it, "v2"))),
            [true; 2]
        );
    }
    check(
        &cluster,
        &[
            (4, "wait api", "not found"),
            (3, "wait api --for=create --timeout 0", "does not exist"),
            (0, "wait api --for=delete", "deleted"),
            (64, "wait web --for=condition=Staled=false", "Stalled"),
            (0, "ca rotate --wait", "no rotation is in progress"),
            (0, "delete web --yes", "being deleted"),
            (0, "wait web --for=delete", "deleted"),
        ],
    );
    assert!(ids(&cluster).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_reports_what_the_user_would_not_expect() {
    let cluster = Cluster::of(1).await;
    let (web, ingress) = (group("web", 2, "v1"), ingress::spec("web", "lb1", 80));
    let others = [
        object("autoscaler", "web", "{Groups: [web], Min: 2, Max: 2}"),
        object("pool", "nets", "{plugin: simulator/net, Count: 1}"),
    ];
    apply(&cluster, &[&*web, &ingress, &others[0], &others[1]].join("---\n"));
    assert_refused(
        &cluster,
        2,
        "plan - --detailed-exitcode",
        &(web + "  Healing: {UnhealthyFor: 1m}\n"),
        "no member changes",
    );
    assert_refused(
        &cluster,
        65,
        "apply -",
        &ingress.replace("Routes", "Listeners"),
        "replaces `properties[0].Routes`",
    );
    assert_refused(
        &cluster,
        0,
        "plan -",
        &(ingress.replace("Routes", "routes") + "    Colour: red\n"),
        "is ignored",
    );
    check(
        &cluster,
        &[
            (0, "scale group web --replicas=1 --dry-run", "autoscaler/web controls the size"),
            (0, "get web", "2/2 ready"),
            (0, "scale web 3", "autoscaler/web controls the size"),
            (5, "scale ingress/web 3", "has no size"),
            (64, "scale web", "new size"),
            (0, "scale pool/nets 2 --wait", "converged"),
        ],
    );
    assert_eq!(instances(&cluster, "net").await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_that_begins_after_an_automatic_rollback_fails_too() {
    let cluster = Cluster::of(1).await;
    apply(&cluster, &group("web", 1, "v1"));
    let broken = group("web", 1, "v2, simulator_state: failed")
        + "  Updating: {OnFailure: Rollback, HealthyDeadline: 2s}\n";
    let printed = run(&cluster, 1, "apply - --wait", &broken);
    assert!(!printed.split_once("was rolled back").unwrap().1.contains("will be replaced"), "{printed}");
    check(
        &cluster,
        &[(0, "wait web --for=condition=Converged", "condition met"), (1, "wait web", "was rolled back")],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_and_the_command_line_read_a_value_as_it_was_typed() {
    let cluster = Cluster::of(1).await;
    let exact = [
        group("web", 1, "v1, simulator_cap: 3").replace("Init:", "Tags: {v: '1.10'}, Init:"),
        object("pool", "nets", "{plugin: simulator/net, count: 1, tags: {v: '2.0'}}"),
    ]
    .join("---\n");
    let text = exact.replace('\'', "").replace("cap: 3", "cap: '3'").replace("count", "Count");
    let file = api::proto::ApplySpecFileRequest { text: text.clone(), ..Default::default() };
    cluster.client().call(async |c| c.spec_files().apply(file.clone()).await).await.unwrap();
    apply(&cluster, &exact);
    apply(&cluster, &text);
    for (name, value) in [("group/web", "\"1.10\""), ("pool/nets", "\"2.0\"")] {
        assert!(run(&cluster, 0, &format!("get {name} --spec"), "").contains(value), "{name}");
        assert!(run(&cluster, 0, &format!("rollout status {name}"), "").contains("evision 1"), "{name}");
    }
}
