use kube::ResourceExt;
use serde::de::DeserializeOwned;
use spi::workloads::{Snapshot, Workload};

use super::*;
use crate::machine::NODE_TAG;
use crate::quantity::amount;
use crate::workloads::{NodeSummary, Objects, PodSummary, VolumeSummary};

const HOSTNAME: &str = "kubernetes.io/hostname";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

fn parse<T: DeserializeOwned>(object: &Value) -> T {
    serde_json::from_str(&object.to_string()).unwrap()
}

/// Replaces fields in the sections `metadata`, `spec` and `status`.
fn changed(mut object: Value, changes: Value) -> Value {
    for (section, fields) in changes.as_object().unwrap() {
        object[section].as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    }
    object
}

fn node(name: &str, changes: Value) -> Value {
    let status = json!({"conditions": [{"type": "Ready", "status": "True"}], "allocatable": {"cpu": "1900m", "memory": "1Ki"}});
    changed(json!({"kind": "Node", "metadata": {"name": name}, "spec": {}, "status": status}), changes)
}

fn owner(kind: &str) -> Value {
    json!([{"apiVersion": "apps/v1", "kind": kind, "name": "a", "uid": "1", "controller": true}])
}

fn refused(reason: &str, message: &str) -> Value {
    json!([{"type": "PodScheduled", "status": "False", "reason": reason, "message": message}])
}

/// An unschedulable pod of a ReplicaSet.
fn pod(changes: Value) -> Value {
    let metadata = json!({"namespace": "ns", "name": "web", "labels": {"app": "web"}, "ownerReferences": owner("ReplicaSet")});
    let status = json!({"conditions": refused("Unschedulable", "1 Insufficient cpu")});
    changed(
        json!({"kind": "Pod", "metadata": metadata, "spec": {"containers": []}, "status": status}),
        changes,
    )
}

/// The member of the Node `NAME` has the ID `i-NAME`.
fn snapshot(changes: Value, members: &[&str], all: &[Value]) -> Snapshot {
    let mut objects = Objects::default();
    for (number, object) in all.iter().enumerate() {
        if object["kind"] == "Node" {
            let node: k8s_openapi::api::core::v1::Node = parse(object);
            objects.nodes.insert(node.name_any(), NodeSummary::of(&node).unwrap().into());
        } else if object["kind"] == "Pod" {
            objects.pods.insert(number.to_string(), PodSummary::of(&parse(object)).unwrap().into());
        } else {
            objects.volumes.insert(number.to_string(), VolumeSummary::of(&parse(object)).into());
        }
    }
    let member = |name: &&str| types::Description {
        id: format!("i-{name}").into(),
        logical_id: None,
        tags: Tags::from([(NODE_TAG.into(), (*name).into())]),
        properties: None,
        state: None,
    };
    let members: Vec<_> = members.iter().map(member).collect();
    objects.snapshot(Role::Worker, "workers", &Properties::read(&properties(changes)).unwrap(), &members)
}

fn running(changes: Value) -> Workload {
    let pod = changed(pod(changes), json!({"spec": {"nodeName": "a"}}));
    snapshot(json!({}), &[], &[node("a", json!({})), pod]).nodes.remove(0).workloads.remove(0)
}

fn selectors(workload: &Workload) -> Vec<String> {
    let show =
        |it: &spi::workloads::Requirement| format!("{} {} {}", it.key, it.operator, it.values.join("|"));
    workload.selectors.iter().map(|term| term.iter().map(show).collect::<Vec<_>>().join(", ")).collect()
}

fn anti_affinity(topology: &str, app: &str) -> Value {
    let term = json!({"topologyKey": topology, "labelSelector": {"matchLabels": {"app": app}}});
    json!({"podAntiAffinity": {REQUIRED: [term]}})
}

#[test]
fn quantities_are_exact_and_round_up() {
    for (text, expected) in
        [("4", 4000), ("0.1", 100), ("250m", 250), ("1500u", 2), ("1n", 1), ("0", 0), (".5", 500)]
    {
        assert_eq!(amount("cpu", text), Some(expected), "{text}");
    }
    let most = i64::MAX as u64;
    for (text, expected) in [
        ("1.5Gi", 3 << 29),
        ("2G", 2_000_000_000),
        ("12e3", 12_000),
        ("1E", 10u64.pow(18)),
        ("100m", 1),
        ("9Ei", most),
        ("1e999", most),
    ] {
        assert_eq!(amount("memory", text), Some(expected), "{text}");
    }
    for text in ["", ".", "Gi", "-1", "1.2.3", "1GB", "1e", "1 "] {
        assert_eq!(amount("memory", text), None, "{text}");
    }
}

#[test]
fn a_pod_requests_what_the_scheduler_reserves() {
    let container = |cpu: &str, memory: &str| json!({"name": "c", "resources": {"requests": {"cpu": cpu, "memory": memory, "unused": "0"}}});
    let mut sidecar = container("100m", "10");
    sidecar["restartPolicy"] = "Always".into();
    let mut spec = json!({"initContainers": [container("1", "1"), sidecar, container("950m", "1")],
        "containers": [container("200m", "20"), container("300m", "30")], "overhead": {"cpu": "5m"}});
    assert_eq!(json!(running(json!({"spec": spec})).requests), json!({"cpu": 1055, "memory": 60, "pods": 1}));
    spec["resources"] = json!({"requests": {"cpu": "2"}});
    assert_eq!(json!(running(json!({"spec": spec})).requests), json!({"cpu": 2005, "memory": 60, "pods": 1}));
    let shrinking = json!({"spec": {"containers": [container("1", "9")]}, "status": {"containerStatuses": [{"name": "c", "allocatedResources": {"cpu": "3"}}]}});
    assert_eq!(json!(running(shrinking).requests), json!({"cpu": 3000, "memory": 9, "pods": 1}));
}

#[test]
fn only_a_pod_that_a_new_node_could_help_is_pending() {
    for (changes, count) in [
        (json!({}), 1),
        (json!({"status": {"conditions": []}}), 0),
        (json!({"status": {"conditions": refused("SchedulingGated", "")}}), 0),
        (
            json!({"status": {"conditions": refused("Unschedulable", "pod has unbound immediate PersistentVolumeClaims")}}),
            0,
        ),
        (
            json!({"status": {"conditions": refused("Unschedulable", "persistentvolumeclaim \"a\" not found")}}),
            0,
        ),
        (json!({"status": {"nominatedNodeName": "a"}}), 0),
        (json!({"metadata": {"ownerReferences": owner("DaemonSet")}}), 0),
        (json!({"metadata": {"deletionTimestamp": "2030-01-01T00:00:00Z"}}), 0),
        (json!({"spec": {"nodeName": "deleted"}}), 0),
    ] {
        assert_eq!(snapshot(json!({}), &[], &[pod(changes.clone())]).pending.len(), count, "{changes}");
    }
}

#[test]
fn the_node_selector_applies_to_every_term_of_the_affinity() {
    assert!(running(json!({})).selectors.is_empty());
    assert_eq!(selectors(&running(json!({"spec": {"nodeSelector": {"a": "1"}}}))), ["a In 1"]);
    let terms = json!([{"matchExpressions": [{"key": "b", "operator": "NotIn", "values": ["2", "3"]}]},
        {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n"]}]}, {}]);
    let spec = json!({"nodeSelector": {"a": "1"}, "affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}});
    assert_eq!(
        selectors(&running(json!({"spec": spec}))),
        ["b NotIn 2|3, a In 1", "field:metadata.name In n, a In 1", "field:metadata.name In , a In 1"]
    );
}

#[test]
fn a_pod_needs_a_node_that_reaches_its_bound_volumes() {
    let volume = |zone: &str, phase: &str| {
        let terms = json!([{"matchExpressions": [{"key": "zone", "operator": "In", "values": [zone]}]}]);
        let spec = json!({"claimRef": {"namespace": "ns", "name": "data"}, "nodeAffinity": {"required": {"nodeSelectorTerms": terms}}});
        json!({"metadata": {}, "spec": spec, "status": {"phase": phase}})
    };
    let spec = json!({"nodeSelector": {"a": "1"}, "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]});
    let all = [volume("x", "Bound"), volume("y", "Released"), pod(json!({"spec": spec}))];
    assert_eq!(selectors(&snapshot(json!({}), &[], &all).pending[0]), ["a In 1, zone In x"]);
}

#[test]
fn a_toleration_leaves_open_what_kubernetes_leaves_open() {
    let tolerations = json!([{"operator": "Exists"}, {"key": "a"}, {"key": "b", "operator": "Exists", "effect": "NoExecute"}]);
    assert_eq!(
        json!(running(json!({"spec": {"tolerations": tolerations}})).tolerations),
        json!([{"Key": null, "Value": null, "Effect": null}, {"Key": "a", "Value": "", "Effect": null}, {"Key": "b", "Value": null, "Effect": "NoExecute"}])
    );
}

#[test]
fn host_ports_and_anti_affinity_to_replicas_are_limits() {
    let ports = json!([{"containerPort": 1}, {"containerPort": 2, "hostPort": 53, "protocol": "UDP"}]);
    let spec =
        json!({"containers": [{"name": "c", "ports": ports}], "affinity": anti_affinity(HOSTNAME, "web")});
    let workload = running(json!({"spec": spec}));
    assert_eq!(json!(workload.limits), json!({"host port 53/UDP": 1, "anti-affinity app=web in ns": 1}));
    assert_eq!(workload.pinned, "");
}

#[test]
fn a_pod_is_pinned_unless_it_is_known_to_start_elsewhere() {
    let spread = |when: &str| json!({"topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": when}]});
    for (changes, daemon, why) in [
        (json!({"spec": {"schedulerName": "default-scheduler"}}), false, ""),
        (json!({"metadata": {"ownerReferences": []}}), false, "no controller"),
        (json!({"metadata": {"ownerReferences": [], "annotations": {SAFE_TO_EVICT: "true"}}}), false, ""),
        (
            json!({"metadata": {"ownerReferences": [], "deletionTimestamp": "2030-01-01T00:00:00Z"}}),
            false,
            "",
        ),
        (json!({"metadata": {"annotations": {SAFE_TO_EVICT: "false"}}}), false, "safe-to-evict"),
        (
            json!({"metadata": {"ownerReferences": owner("DaemonSet")}, "spec": spread("DoNotSchedule")}),
            true,
            "",
        ),
        (
            json!({"metadata": {"ownerReferences": [], "annotations": {"kubernetes.io/config.mirror": "1"}}}),
            true,
            "",
        ),
        (json!({"spec": {"affinity": anti_affinity("zone", "web")}}), false, "anti-affinity"),
        (json!({"spec": {"affinity": anti_affinity(HOSTNAME, "db")}}), false, "anti-affinity"),
        (
            json!({"spec": {"affinity": {"podAffinity": {REQUIRED: [{"topologyKey": "zone"}]}}}}),
            false,
            "pod affinity",
        ),
        (json!({"spec": spread("DoNotSchedule")}), false, "spread"),
        (json!({"spec": spread("ScheduleAnyway")}), false, ""),
        (json!({"spec": {"resourceClaims": [{"name": "a"}]}}), false, "resource claim"),
        (json!({"spec": {"schedulerName": "batch"}}), false, "scheduler"),
    ] {
        let it = running(changes.clone());
        assert!(
            it.daemon == daemon && it.pinned.contains(why) && it.pinned.is_empty() == why.is_empty(),
            "{changes}: {it:?}"
        );
    }
}

#[test]
fn a_pod_with_local_storage_is_pinned_unless_that_is_a_cache() {
    let listed = format!("{SAFE_TO_EVICT}-local-volumes");
    let scratch = json!({"name": "scratch", "emptyDir": {}});
    let path = json!({"name": "path", "hostPath": {"path": "/var/log"}});
    for (volumes, metadata, is_pinned) in [
        (json!([scratch]), json!({}), true),
        (json!([path]), json!({}), true),
        (json!([{"name": "shm", "emptyDir": {"medium": "Memory"}}]), json!({}), false),
        (json!([scratch, path]), json!({"annotations": {&listed: "scratch"}}), true),
        (json!([scratch, path]), json!({"annotations": {&listed: "path,scratch"}}), false),
        (json!([scratch, path]), json!({"annotations": {SAFE_TO_EVICT: "true"}}), false),
        (json!([scratch, path]), json!({"annotations": {"infrakit.io/cache": "true"}}), false),
        (json!([scratch, path]), json!({"ownerReferences": owner("DaemonSet")}), false),
    ] {
        let workload = running(json!({"metadata": metadata, "spec": {"volumes": volumes}}));
        assert_eq!(!workload.pinned.is_empty(), is_pinned, "{volumes} {metadata}");
    }
}

#[test]
fn a_node_is_schedulable_when_it_is_ready_and_complete() {
    let taint = |key: &str, effect: &str| json!({"spec": {"taints": [{"key": key, "effect": effect}]}});
    let gpus = |count: &str| json!({"metadata": {"labels": {"infrakit.io/gpus": "2"}}, "status": {"allocatable": {"nvidia.com/gpu": count}}});
    for (changes, schedulable, taints) in [
        (json!({}), true, 0),
        (json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}), false, 0),
        (json!({"spec": {"unschedulable": true}}), false, 0),
        (taint("node.kubernetes.io/not-ready", "NoSchedule"), true, 0),
        (taint("node.kubernetes.io/disk-pressure", "NoSchedule"), false, 0),
        (taint("team", "NoSchedule"), true, 1),
        (taint("team", "PreferNoSchedule"), true, 0),
        (json!({"metadata": {"labels": {"infrakit.io/gpus": "2"}}}), false, 0),
        (gpus("1"), false, 0),
        (gpus("2"), true, 0),
    ] {
        let it = snapshot(json!({}), &[], &[node("a", changes.clone())]).nodes.remove(0);
        assert_eq!((it.schedulable, it.taints.len()), (schedulable, taints), "{changes}");
    }
}

#[test]
fn all_nodes_are_reported_with_their_instances() {
    let kept = json!({"cluster-autoscaler.kubernetes.io/scale-down-disabled": "true"});
    let all = [
        node("a", json!({"metadata": {"labels": {HOSTNAME: "a", "tier": "web"}}})),
        node("b", json!({"metadata": {"labels": {HOSTNAME: "b", "tier": "web"}, "annotations": kept}})),
        node("c", json!({"metadata": {"labels": {"node-role.kubernetes.io/control-plane": ""}}})),
    ];
    let nodes = snapshot(json!({}), &["a", "b", "booting"], &all).nodes;
    let roles: Vec<_> = nodes.iter().map(|it| (it.instance.as_str(), it.manager)).collect();
    assert_eq!(roles, [("i-a", false), ("i-b", false), ("", true)]);
    assert_eq!(json!(nodes[0].labels), json!({"tier": "web"}));
    assert_eq!(json!(nodes[0].own_labels), json!({HOSTNAME: "a", "field:metadata.name": "a"}));
    assert_eq!(json!(nodes[0].capacity), json!({"cpu": 1900, "memory": 1024}));
    assert!(nodes[0].workloads.is_empty() && nodes[1].workloads[0].pinned.contains("scale-down-disabled"));
}

#[test]
fn the_template_has_what_the_properties_declare() {
    let declared = json!({"GPUs": {"Count": 2, "Model": "a100"},
        "Capacity": {"CPU": 3.5, "Memory": "16Gi", "EphemeralStorage": "2Ki"},
        "Labels": {"kubernetes.io/arch": "arm64"}, "Kubeadm": {"KubeletConfiguration": {"maxPods": 50}}});
    let template = snapshot(declared, &[], &[node("other", json!({}))]).template;
    assert_eq!(
        json!(template.capacity),
        json!({"cpu": 3500, "memory": 16u64 << 30, "ephemeral-storage": 2048, "nvidia.com/gpu": 2, "pods": 50})
    );
    assert_eq!(
        json!(template.taints),
        json!([{"Key": "nvidia.com/gpu", "Value": "present", "Effect": "NoSchedule"}])
    );
    assert_eq!(
        json!(template.labels),
        json!({"kubernetes.io/os": "linux", "kubernetes.io/arch": "arm64", "infrakit.io/group": "workers",
            "infrakit.io/gpus": "2", "nvidia.com/gpu.product": "a100"})
    );
    assert_eq!(json!(snapshot(json!({}), &[], &[]).template.capacity), json!({"pods": 110}));
}
