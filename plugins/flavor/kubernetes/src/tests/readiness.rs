use k8s_openapi::api::core::v1::{Node, Pod};
use types::Health;

use super::*;
use crate::health::{control_plane_fault, unfinished_boot};
use crate::machine::{BOOT_LABEL, CONTROL_PLANE_LABEL as ROLE};
use crate::membership::{Member, Membership};
use crate::node_labels::restore_role;

fn node(labels: Value, taint: &str) -> Node {
    let spec = json!({"taints": [{"key": taint, "effect": "NoSchedule"}]});
    serde_json::from_value(json!({"metadata": {"name": "n", "labels": labels}, "spec": spec})).unwrap()
}

fn pod(name: &str, ready: bool) -> Pod {
    let status = json!({"containerStatuses": [{"name": name, "ready": ready, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]});
    serde_json::from_value(json!({"metadata": {"name": format!("{name}-n")}, "status": status})).unwrap()
}

fn read(changes: Value) -> Properties {
    Properties::read(&properties(changes)).unwrap()
}

#[test]
fn only_a_finished_boot_script_or_a_node_of_an_earlier_release_passes() {
    let health = |labels| unfinished_boot(&node(labels, "")).map(|it| it.health);
    assert_eq!(
        ["running", "failed", "finished"].map(|it| health(json!({BOOT_LABEL: it}))),
        [Some(Health::Unknown), Some(Health::Unhealthy), None]
    );
    assert_eq!(health(json!({})), None);
}

#[test]
fn a_control_plane_node_needs_its_components_role_and_taint() {
    let (whole, untainted) = (node(json!({ROLE: ""}), ROLE), node(json!({ROLE: ""}), "other"));
    let pods =
        [pod("kube-scheduler", true), pod("kube-controller-manager", true), pod("kube-scheduler", false)];
    let fault =
        |node: &Node, pods: &[Pod]| control_plane_fault(node, pods, &read(json!({}))).unwrap_or_default();
    assert_eq!(fault(&whole, &pods[..2]), "");
    assert_eq!(fault(&whole, &pods[1..]), "kube-scheduler on the Node n is not ready (CrashLoopBackOff)");
    assert!(fault(&whole, &pods[..1]).starts_with("kube-controller-manager"));
    assert!(fault(&node(json!({}), ROLE), &pods[..2]).contains("lacks the label"));
    assert!(fault(&untainted, &pods[..2]).contains("lacks the taint"));
    assert_eq!(control_plane_fault(&untainted, &pods[..2], &read(json!({"Taints": []}))), None);
}

#[test]
fn a_node_that_registered_again_gets_its_role_and_taint_back() {
    let patch = |labels| restore_role(&node(labels, "other"), &read(json!({})));
    let restored = patch(json!({})).unwrap();
    assert_eq!(restored["metadata"]["labels"][ROLE], "");
    assert_eq!([0, 1].map(|at| restored["spec"]["taints"][at]["key"].clone()), ["other", ROLE]);
    assert_eq!([patch(json!({ROLE: ""})), patch(json!({BOOT_LABEL: "running"}))], [None, None]);
}

#[test]
fn a_full_etcd_is_one_finding_that_advises_defragmenting() {
    let trouble = Some("memberID:1 alarm:NOSPACE".to_owned());
    let member =
        Member { id: 1, name: "n".into(), address: None, is_learner: false, is_leader: false, trouble };
    let findings = crate::review::etcd_findings(&Membership(vec![member; 3]));
    assert!(matches!(&findings[..], [one] if one.remedy.contains("defrag")), "{findings:?}");
}
