use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::api_server::FakeApi;
use super::*;
use crate::cordon::{DRAINED, DRAINING, MAINTAINED, undo_drain};
use crate::drain::{detaching_volume, has_returned, must_leave};
use crate::machine::{
    CONTROL_PLANE_LABEL, GROUP_LABEL, SLOT_LABEL, node_name, proxy_hash, proxy_knows, short_hash,
};
use crate::membership::{Member, Membership};
use crate::stale_nodes::{RecentMembers, delete_unless_kept, stale_nodes};

fn node(name: &str, slot: &str, year: u32, ready: &str, annotations: Value) -> Node {
    let metadata = json!({"name": name, "creationTimestamp": format!("{year}-01-01T00:00:00Z"),
        "labels": {GROUP_LABEL: "workers", SLOT_LABEL: slot}, "annotations": annotations});
    serde_json::from_value(
        json!({"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": ready}]}}),
    )
    .unwrap()
}

/// The managers have asked about these Nodes every ten seconds, for so many seconds.
async fn asked_about(nodes: &[&str], seconds: u64) -> RecentMembers {
    let members = RecentMembers::default();
    members.note(nodes);
    for _ in 0..seconds / 10 {
        tokio::time::advance(Duration::from_secs(10)).await;
        members.note(nodes);
    }
    members
}

fn stale_names(nodes: &[Node], etcd: Vec<Member>, members: &RecentMembers) -> Vec<String> {
    stale_nodes(nodes, &Membership(etcd), members).iter().map(|it| it.name_any()).collect()
}

#[tokio::test(start_paused = true)]
async fn the_node_of_a_member_stays_beside_its_successor() {
    let nodes = [node("old", "0", 2020, "Unknown", json!({})), node("new", "0", 2021, "True", json!({}))];
    for (asked, seconds, is_stale) in
        [(&["old", "new"][..], 600, false), (&["new"], 30, false), (&[], 600, false), (&["new"], 60, true)]
    {
        let stale = stale_names(&nodes, Vec::new(), &asked_about(asked, seconds).await);
        assert_eq!(!stale.is_empty(), is_stale, "{asked:?} for {seconds} s");
    }
}

#[tokio::test]
async fn the_node_of_a_machine_that_may_be_kept_stays_while_it_has_volumes() {
    let volume = json!({"kind": "PersistentVolume", "metadata": {"name": "db"}, "spec": {"local": {"path": "/srv"},
        "claimRef": {"namespace": "ns", "name": "db"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": SLOT_LABEL, "operator": "In", "values": ["0"]}]}]}}}});
    for (slot, is_control_plane, annotations, stays) in [
        ("0", false, json!({}), true),
        ("0", true, json!({DRAINED: "true"}), true),
        ("0", true, json!({}), false),
        ("1", false, json!({DRAINED: "true"}), false),
    ] {
        let mut node = node("a", slot, 2020, "Unknown", annotations);
        node.labels_mut().extend(is_control_plane.then(|| (CONTROL_PLANE_LABEL.into(), String::new())));
        let api = FakeApi::with(&[json!(node), volume.clone()]);
        delete_unless_kept(&api.server(), &[&node]).await.unwrap();
        assert_eq!(api.server().node("a").await.unwrap().is_some(), stays, "{:?}", node.metadata);
        assert!(api.objects.lock().unwrap().contains(&volume));
    }
}

#[test]
fn a_drained_node_stays_while_its_etcd_member_works() {
    let nodes = ["running", "gone"].map(|it| node(it, it, 2020, "Unknown", json!({DRAINED: "true"})));
    let member = |name: &str, trouble| Member {
        id: 1,
        name: name.into(),
        address: None,
        is_learner: false,
        is_leader: false,
        trouble,
    };
    let members = vec![member("running", None), member("gone", Some("unreachable".into()))];
    assert_eq!(stale_names(&nodes, members, &RecentMembers::default()), ["gone"]);
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_is_stale_only_if_it_was_drained_or_has_a_working_successor() {
    let nodes = [
        node("replaced", "0", 2020, "Unknown", json!({})),
        node("successor", "0", 2021, "True", json!({})),
        node("silent-successor", "0", 2022, "Unknown", json!({})),
        node("partitioned", "1", 2020, "Unknown", json!({})),
        node("booting", "1", 2021, "False", json!({})),
        node("destroyed", "2", 2020, "Unknown", json!({DRAINED: "x"})),
        node("blocked", "4", 2020, "Unknown", json!({DRAINING: "x"})),
        node("draining", "3", 2020, "True", json!({DRAINING: "x"})),
    ];
    let members = asked_about(&["successor", "silent-successor", "booting"], 60).await;
    assert_eq!(stale_names(&nodes, Vec::new(), &members), ["replaced", "destroyed"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_in_a_warm_pool_stays_when_its_slot_is_taken_until_it_is_destroyed() {
    let nodes = [
        node("stopped", "0", 2020, "Unknown", json!({MAINTAINED: "true"})),
        node("discarded", "0", 2020, "Unknown", json!({MAINTAINED: "true", DRAINED: "true"})),
        node("new", "0", 2021, "True", json!({})),
    ];
    assert_eq!(stale_names(&nodes, Vec::new(), &asked_about(&["new"], 60).await), ["discarded"]);
}

#[test]
fn an_abandoned_drain_undoes_only_its_own_cordon() {
    let undone = |annotations| undo_drain(&node("a", "0", 2020, "True", annotations)).get("spec").is_some();
    assert!(
        undone(json!({DRAINING: "x", "infrakit.io/cordoned": "true"})) && !undone(json!({DRAINING: "x"}))
    );
}

#[test]
fn a_drain_waits_for_the_pods_that_can_move() {
    let now: Timestamp = "2030-01-01T01:00:00Z".parse().unwrap();
    let owner = |kind| json!({"ownerReferences": [{"apiVersion": "apps/v1", "kind": kind, "name": "a", "uid": "1", "controller": true}]});
    for (metadata, phase, leaves) in [
        (json!({}), "Running", true),
        (owner("ReplicaSet"), "Pending", true),
        (json!({"deletionTimestamp": "2030-01-01T00:59:00Z"}), "Running", true),
        (json!({"deletionTimestamp": "2030-01-01T00:00:00Z"}), "Running", false),
        (owner("DaemonSet"), "Running", false),
        (json!({"annotations": {"kubernetes.io/config.mirror": "1"}}), "Running", false),
        (json!({}), "Succeeded", false),
    ] {
        let pod: Pod =
            serde_json::from_value(json!({"metadata": metadata, "status": {"phase": phase}})).unwrap();
        assert_eq!(must_leave(&pod, now), leaves, "{metadata} {phase}");
    }
}

#[test]
fn every_group_and_slot_gives_a_valid_node_name() {
    for (group, slot) in [("Web_1.a-", "0"), (&*"g".repeat(63), "fd00::1"), ("a", "ä ${x} ")] {
        let name = node_name(group, &Tags::from([(tags::SLOT.into(), slot.into())]), "salt");
        assert!(name.len() <= 63 && !name.starts_with('-'), "{name}");
        assert!(name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'), "{name}");
    }
}

fn object<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

#[test]
fn a_pod_that_ignores_the_cordon_is_evicted_once() {
    for (year, toleration, expected) in [
        (2031, json!({"operator": "Exists"}), true),
        (2029, json!({"operator": "Exists"}), false),
        (2031, json!({"operator": "Exists", "effect": "NoExecute"}), false),
        (2031, json!({"key": "gpu"}), false),
    ] {
        let metadata = json!({"creationTimestamp": format!("{year}-01-01T00:00:00Z")});
        let pod = object(json!({"metadata": metadata, "spec": {"tolerations": [toleration]}}));
        assert_eq!(
            has_returned(&pod, "2030-01-01T00:00:00Z".parse().unwrap()),
            expected,
            "{year} {toleration}"
        );
    }
}

#[test]
fn a_drain_waits_for_all_volumes_but_those_of_the_remaining_pods() {
    let name = "kubernetes.io/csi/ebs^vol-1";
    let node: Node = object(json!({"status": {"volumesAttached": [{"name": name}]}}));
    let spec = json!({"claimRef": {"namespace": "ns", "name": "data"}, "csi": {"driver": "ebs", "volumeHandle": "vol-1"}});
    for (claim, phase, expected) in
        [("data", "Running", None), ("other", "Running", Some(name)), ("data", "Succeeded", Some(name))]
    {
        let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]);
        let pod = object(
            json!({"metadata": {"namespace": "ns"}, "spec": {"volumes": volumes}, "status": {"phase": phase}}),
        );
        assert_eq!(detaching_volume(&node, &[pod], &[object(json!({"spec": spec}))]), expected);
    }
}

#[test]
fn a_proxy_is_outdated_only_if_it_lacks_an_address() {
    let all = ADDRESSES.map(|it| it.parse().unwrap());
    assert!(proxy_knows(&proxy_hash(&all), &all[1..2]) && !proxy_knows(&proxy_hash(&all[..1]), &all));
    assert!(proxy_knows(&short_hash("[127.0.0.11, 127.0.0.12, 127.0.0.13]"), &all), "the label of 0.4.0");
    assert!(proxy_hash(&[all[0]; 7]).len() <= 63);
}
