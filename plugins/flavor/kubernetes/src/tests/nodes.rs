use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;

use super::*;
use crate::cordon::{DRAINED, DRAINING, MAINTAINED, undo_drain};
use crate::drain::{detaching_volume, has_returned, must_leave};
use crate::machine::{GROUP_LABEL, SLOT_LABEL, node_name, proxy_hash, proxy_knows, short_hash};
use crate::membership::{Member, Membership};
use crate::review::stale_nodes;

fn node(name: &str, slot: &str, year: u32, ready: &str, annotations: Value) -> Node {
    let metadata = json!({"name": name, "creationTimestamp": format!("{year}-01-01T00:00:00Z"),
        "labels": {GROUP_LABEL: "workers", SLOT_LABEL: slot}, "annotations": annotations});
    serde_json::from_value(
        json!({"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": ready}]}}),
    )
    .unwrap()
}

fn stale_names(nodes: &[Node], members: Vec<Member>) -> Vec<String> {
    stale_nodes(nodes, &Membership(members)).iter().map(|it| it.name_any()).collect()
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
    assert_eq!(stale_names(&nodes, members), ["gone"]);
}

#[test]
fn a_silent_node_is_stale_only_if_it_was_drained_or_has_a_working_successor() {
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
    assert_eq!(stale_names(&nodes, Vec::new()), ["replaced", "destroyed"]);
}

#[test]
fn a_node_in_a_warm_pool_stays_when_its_slot_is_taken_until_it_is_destroyed() {
    let nodes = [
        node("stopped", "0", 2020, "Unknown", json!({MAINTAINED: "true"})),
        node("discarded", "0", 2020, "Unknown", json!({MAINTAINED: "true", DRAINED: "true"})),
        node("new", "0", 2021, "True", json!({})),
    ];
    assert_eq!(stale_names(&nodes, Vec::new()), ["discarded"]);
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
