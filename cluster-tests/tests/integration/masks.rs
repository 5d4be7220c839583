//! Credentials that are written into specs.

use api::proto as pb;
use cluster_tests::{Cluster, group, until};
use model::Role;
use model::draft::{Yaml, all_to_json};
use serde_json::json;

use crate::objects::run;

/// The masks need the cluster's feature level and its key.
async fn start() -> Cluster {
    let cluster = Cluster::of(1).await;
    let client = cluster.client();
    let request = pb::BackupKeyRequest { exported: false };
    let has_key = async || client.call(async |c| c.cluster().backup_key(request).await).await.ok();
    until("the cluster has its key", has_key).await;
    cluster
}

/// The keys are sorted, as `get` prints them.
fn with_password(version: &str) -> String {
    let properties = format!(
        r#"{{Env: ["DB_PASSWORD=planted \"{version}\"\n", 'proxy=http://ci:planted-{version}@proxy.test'], image: v1, pin-password: 4711471}}"#
    );
    group("web", 1, "v1").replace("{image: v1}", &properties).replace("echo hi", "login TOKEN=planted-token")
}

/// Saves the context `viewer`.
fn log_in_as_viewer(cluster: &Cluster) {
    let token = run(cluster, 0, "token create --role viewer -o name", "");
    let token = token.lines().find(|it| it.starts_with("IKTKN")).expect("a token");
    let login = format!("login {} --token-file - --as viewer --name ann", cluster.address(0));
    run(cluster, 0, &login, token);
}

async fn viewers_client(cluster: &Cluster) -> api::Client {
    let addresses = api::Addresses::parse(&cluster.address(0)).expect("an address");
    api::Client::as_user(&addresses, &cluster.log_in(Role::Viewer, "vera").await).expect("a client")
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_prints_a_literal_password_and_a_diff_shows_whether_it_has_changed() {
    let cluster = start().await;
    run(&cluster, 0, "apply - --wait", &with_password("a"));
    assert_eq!(run(&cluster, 0, "diff -f - --detailed-exitcode", &with_password("a")), "");
    let mut printed = run(&cluster, 2, "diff -f - --detailed-exitcode", &with_password("b"));
    printed += &run(&cluster, 0, "diff -f -", &with_password("b").replace("name: web", "name: new"));
    for line in ["plan -", "plan - -o json", "apply - --wait"] {
        printed += &run(&cluster, 0, line, &with_password("b"));
    }
    for line in [
        "get web --spec",
        "get web -o json",
        "diff web",
        "rollout history web",
        "rollout history web --revision 1",
        "events",
        "instance logs web/0",
    ] {
        printed += &run(&cluster, 0, line, "");
    }
    let request = pb::PlanSpecFileRequest { text: with_password("c"), ..Default::default() };
    let plan = cluster.client().call(async |c| c.spec_files().plan(request.clone()).await).await;
    printed += &plan.expect("a plan").diffs[0].diff;
    assert!(printed.contains("DB_PASSWORD=HIDDEN-") && printed.contains("TOKEN=[hidden]"), "{printed}");
    assert!(!printed.contains("planted") && !printed.contains("4711471"), "{printed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_masked_spec_can_be_applied_and_never_stores_its_masks() {
    let cluster = start().await;
    run(&cluster, 0, "apply - --wait", &with_password("a"));
    let masked = run(&cluster, 0, "get web --spec", "");
    assert!(run(&cluster, 0, "apply -", &masked).contains("unchanged"));
    run(&cluster, 0, "apply - --wait", &masked.replace("image: v1", "image: v2"));
    let expected = with_password("a").replace("image: v1", "image: v2");
    assert!(run(&cluster, 0, "apply -", &expected).contains("unchanged"));

    let mask = api::literals::masks_in(&masked).next().expect("a mask");
    let refusal = run(&cluster, 65, "apply -", &masked.replace(mask, "HIDDEN-0123456789abcdef"));
    assert!(refusal.contains("this cluster does not have"), "{refusal}");

    // A viewer's plan must not print the values of masks that were moved to other fields.
    log_in_as_viewer(&cluster);
    let current = run(&cluster, 0, "get web --spec", "");
    run(&cluster, 0, "-H viewer plan - --detailed-exitcode", &current);
    let moved = current.replace("DB_PASSWORD", "A").replace("TOKEN", "B");
    let printed = run(&cluster, 0, "-H viewer plan -", &moved)
        + &run(&cluster, 0, "-H viewer plan - --out -", &current);
    assert!(printed.contains("A=HIDDEN-") && !printed.contains("planted"), "{printed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_gets_the_same_reply_to_a_right_and_a_wrong_guess() {
    let cluster = start().await;
    run(&cluster, 0, "apply - --wait", &with_password("a"));
    let masked = run(&cluster, 0, "get web --spec", "");
    let viewer = viewers_client(&cluster).await;
    let plan = async |text: String| {
        let request = pb::PlanSpecFileRequest { text, ..Default::default() };
        viewer.call(async |c| c.spec_files().plan(request.clone()).await).await.expect("a reply")
    };
    let right = plan(with_password("a")).await;
    assert_eq!(right, plan(with_password("b")).await);
    assert!(right.problems[0].remedy.contains("secret://NAME"), "{right:?}");

    // The text diff covers the fields beside the plugins' properties too.
    let in_another_field = "ID: other\nProperties: {Allocation: {LogicalIDs: ['TOKEN=planted-token']}, \
                            Instance: {Plugin: simulator/compute}, Flavor: {Plugin: vanilla}}";
    let reply = plan(in_another_field.to_owned()).await;
    assert!(!reply.diffs[0].diff.contains("HIDDEN-"), "{reply:?}");

    log_in_as_viewer(&cluster);
    for line in ["-H viewer plan -", "-H viewer plan - --out -", "-H viewer diff -f -"] {
        let right = run(&cluster, 7, line, &with_password("a"));
        assert_eq!(right, run(&cluster, 7, line, &with_password("b")), "{line}");
        assert!(right.contains("secret://NAME"), "{line}: {right}");
    }
    assert_eq!(run(&cluster, 0, "-H viewer diff -f - --detailed-exitcode", &masked), "");
    run(&cluster, 2, "-H viewer diff -f - --detailed-exitcode", &group("web", 1, "v2"));
    run(&cluster, 2, "-H viewer plan - --detailed-exitcode", &group("web", 1, "v2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_viewer_gets_no_hash_against_which_a_guess_can_be_tested() {
    let cluster = start().await;
    run(&cluster, 0, "apply - --wait", &with_password("a"));
    let hash = cluster.settles("web", 1).await.config_hash;
    let viewer = viewers_client(&cluster).await;
    let request = pb::GroupRequest { group: "web".into(), ..Default::default() };
    let mut groups = viewer.call(async |c| c.groups().watch(request.clone()).await).await.expect("a stream");
    let shown = groups.message().await.expect("it continues").expect("a status").config_hash;
    assert_ne!(shown, hash);
    let request = pb::GroupOverviewRequest { group: "web".into(), ..Default::default() };
    let mut overviews =
        viewer.call(async |c| c.overviews().watch_group(request.clone()).await).await.expect("a stream");
    let overview = overviews.message().await.expect("it continues").expect("an overview");
    assert_eq!(overview.group.expect("a group").config_hash, shown);

    log_in_as_viewer(&cluster);
    for line in [
        "status",
        "group ls",
        "group describe web",
        "rollout history web",
        "instance ls",
        "instance describe web/0",
    ] {
        let printed = run(&cluster, 0, &format!("-H viewer {line} -o json"), "");
        assert!(printed.contains(&shown) && !printed.contains(&hash), "{line}: {printed}");
    }
    let with_tag = |value: &str| {
        run(&cluster, 0, &format!("-H viewer instance ls --tag infrakit.config.hash={value} -o name"), "")
    };
    assert_eq!(with_tag(&hash), "");
    assert_ne!(with_tag(&shown), "");
}

/// A viewer could not plan the file of such a cluster.
#[test]
fn the_built_in_add_ons_of_a_cluster_have_no_literal() {
    for text in [
        include_str!("../../providers/aws-kubernetes.golden.yaml"),
        include_str!("../../providers/aws-kubernetes-hardened.golden.yaml"),
        include_str!("../../providers/golden/hetzner-kubernetes.yaml"),
        include_str!("../../providers/golden/hetzner-kubernetes-hardened.yaml"),
    ] {
        for json in all_to_json("golden", text.as_bytes(), Yaml::Unsaid).expect("it is YAML") {
            let mut spec = serde_json::from_str(&json).expect("it is JSON");
            api::literals::replace(&mut spec, &mut |literal| panic!("{literal:?}"));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hardened_cluster_stores_its_webhooks_and_the_data_of_its_secrets_as_secrets() {
    let cluster = start().await;
    let client = cluster.client();
    let apply = async |layout: &str, version: &str, location: &str| {
        let secret = json!({"kind": "Secret", "stringData": {"a": format!("planted-long-value-{version}"), "b": "planted"}});
        let properties = json!({
            "Kubernetes": {"Version": "1.34.3", "AddOns": {"shop": {"Manifest": [secret]}}},
            "Provider": {"Plugin": "simulator", "Location": location},
            "Access": {"SSHKey": "key.pub"},
            "Notifications": {"ops": {"URL": "http://127.0.0.1:1/planted", "After": "24h"}},
        });
        let options = json!({"Groups": ["web"], "Resolved": {"Layout": layout}});
        let object = json!({"kind": "cluster", "metadata": {"name": "prod"}, "properties": properties, "options": options});
        let text = format!("{}---\n{object}\n", group("web", 0, "v1"));
        let request = pb::ApplySpecFileRequest { text, ..Default::default() };
        client.call(async |c| c.spec_files().apply(request.clone()).await).await
    };
    let count = || run(&cluster, 0, "secret ls", "").matches(api::literals::SECRET_PREFIX).count();

    apply("2", "a", "here").await.expect("it is accepted");
    assert_eq!(count(), 0);
    assert!(!run(&cluster, 0, "get cluster/prod --spec", "").contains("planted"));
    apply("3", "a", "here").await.expect("it is accepted");
    assert!(apply("3", "a", "here").await.expect("it is accepted").objects[0].unchanged);
    assert_eq!(count(), 2);
    assert!(!apply("3", "b", "here").await.expect("it is accepted").objects[0].unchanged);
    assert_eq!(count(), 3, "the history refers to the earlier value");
    apply("3", "c", "there").await.expect_err("the location cannot change");
    assert_eq!(count(), 3);
    let printed = String::from_iter(
        ["get cluster/prod --spec", "describe cluster/prod -o json", "diff cluster/prod 1 3", "events"]
            .map(|it| run(&cluster, 0, it, "")),
    );
    assert!(printed.contains("secret://cluster.literal.") && !printed.contains("planted"), "{printed}");
}
