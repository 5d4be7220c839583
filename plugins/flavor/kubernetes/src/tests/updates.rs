//! Changes in place. The trial `kubernetes-in-place` runs the scripts for real.

use std::process::Command;

use spi::steps::{Content, components_digest};

use super::api_server::FakeApi;
use super::*;
use crate::recovery::{self, WORKLOADS_BEFORE};

fn steps(role: Role, properties: &Properties) -> Vec<spi::steps::Step> {
    crate::update::steps(role, properties, Default::default())
}

/// Properties with `BootService`, `Install.Runtime`, and this merge patch.
fn installed(patch: &Value) -> Opaque {
    let mut checksums = json!({"1.9.0/amd64/runc": "0".repeat(64)});
    for release in ["2.9.0", "2.8.0", "2.10.0"] {
        checksums[format!("{release}/amd64/containerd")] = "0".repeat(64).into();
    }
    let runtime = json!({"Containerd": "2.9.0", "Runc": "1.9.0", "Checksums": checksums});
    let mut all = json!({"BootService": {}, "Install": {"Runtime": runtime}});
    json_patch::merge(&mut all, patch);
    properties(all)
}

#[tokio::test]
async fn only_what_the_steps_carry_out_changes_in_place() {
    let flavor = Managers::new().flavor(Role::Worker).0;
    let digest = |it: &Opaque| components_digest(&steps(Role::Worker, &Properties::read(it).unwrap()));
    let before = installed(&json!({}));
    for (patch, is_in_place, changes_component) in [
        (json!({"Version": "1.34.4"}), true, true),
        (json!({"Version": "1.34.2"}), false, true),
        (json!({"Kubeadm": {"KubeletConfiguration": {"maxPods": 50}}}), true, true),
        (json!({"Kubeadm": {"KubeletConfiguration": {"failSwapOn": false}}}), false, true),
        (json!({"Install": {"Runtime": {"Containerd": "2.10.0"}}}), true, true),
        (json!({"Install": {"Runtime": {"Containerd": "2.8.0"}}}), false, true),
        (json!({"Install": {"Runtime": null}}), false, true),
        (json!({"Install": {"Mirror": "https://mirror.test"}}), true, false),
        (json!({"Install": {"RegistryMirrors": {"a.test": "https://b.test"}}}), true, false),
        (json!({"Version": "1.34.4", "Hardened": true}), false, true),
    ] {
        let after = installed(&patch);
        assert_eq!(flavor.can_update(&before, &after).await, Ok(is_in_place), "{patch}");
        assert_eq!(digest(&before) != digest(&after), changes_component, "{patch}");
    }
    let packaged = installed(&json!({"Install": null}));
    let pinned = installed(&json!({"Install": {"Runtime": null, "ContainerdVersion": "1.7"}}));
    assert_eq!(flavor.can_update(&packaged, &before).await, Ok(true));
    assert_eq!(flavor.can_update(&packaged, &pinned).await, Ok(false));
}

#[tokio::test]
async fn without_boot_service_a_new_version_replaces_the_machines() {
    let flavor = Managers::new().flavor(Role::Worker).0;
    let newer = properties(json!({"Version": "1.34.4"}));
    assert_eq!(flavor.can_update(&properties(json!({})), &newer).await, Ok(false));
    assert!(flavor.steps(&newer).await.unwrap().is_empty());
}

#[test]
fn the_components_are_always_the_same_and_their_scripts_parse() {
    for patch in [json!({}), json!({"Install": null})] {
        let all = steps(Role::ControlPlane, &Properties::read(&installed(&patch)).unwrap());
        assert_eq!(
            Vec::from_iter(all.iter().map(|it| it.name.as_str())),
            ["containerd", "Kubernetes", "the keys"]
        );
        for step in all {
            let Content::Component(component) = step.content else { panic!("{}", step.name) };
            for script in [component.prepare, component.install] {
                assert!(Command::new("sh").args(["-nc", &script]).status().unwrap().success());
            }
        }
    }
}

#[tokio::test]
async fn the_settings_of_kube_proxy_cannot_change_in_a_running_cluster() {
    let changes = json!({"Kubeadm": {"KubeProxyConfiguration": {"mode": "nftables"}}});
    let mut managers = Managers::new().established().await;
    managers.peers[0].running = vec![scope(Role::ControlPlane, "1.34.3")];
    let error = managers.validate(Role::ControlPlane, changes.clone()).await.unwrap_err();
    assert!(error.message.contains("has no effect"), "{error}");

    let same = Properties::read(&properties(changes.clone())).unwrap();
    managers.peers[0].running = vec![crate::topology::scope(Role::ControlPlane, &same)];
    managers.validate(Role::ControlPlane, changes).await.unwrap();
}

fn pod(kind: &str, name: &str, node: &str, is_ready: bool) -> Value {
    let controller = name.split('-').next();
    let owner = json!({"apiVersion": "v1", "kind": kind, "name": controller, "uid": "1", "controller": true});
    json!({
        "kind": "Pod",
        "metadata": {"namespace": "shop", "name": name, "ownerReferences": [owner]},
        "spec": {"nodeName": node, "containers": []},
        "status": {"conditions": [{"type": "Ready", "status": if is_ready { "True" } else { "False" }}]},
    })
}

#[tokio::test]
async fn only_a_workload_of_the_node_that_has_become_worse_fails_the_check() {
    let before = [
        pod("ReplicaSet", "web-1", "a", true),
        pod("ReplicaSet", "broken-1", "a", false),
        pod("DaemonSet", "logs-1", "a", true),
        pod("Job", "report-1", "a", true),
        pod("ReplicaSet", "elsewhere-1", "b", true),
    ];
    let baseline = recovery::baseline(&FakeApi::with(&before).server(), "a").await.unwrap();
    let node =
        json!({"kind": "Node", "metadata": {"name": "a", "annotations": {WORKLOADS_BEFORE: baseline}}});
    for (after, fails) in [
        (pod("ReplicaSet", "web-2", "b", true), false),
        (pod("ReplicaSet", "web-2", "b", false), true),
        (pod("ReplicaSet", "broken-2", "b", false), false),
        (pod("DaemonSet", "logs-1", "a", false), true),
        (pod("DaemonSet", "logs-2", "b", false), false),
        (pod("Job", "report-2", "a", false), false),
        (pod("ReplicaSet", "elsewhere-1", "b", false), false),
    ] {
        let result = recovery::check(&FakeApi::with(&[node.clone(), after.clone()]).server(), "a").await;
        let workload = format!("shop/{}", after["metadata"]["ownerReferences"][0]["name"].as_str().unwrap());
        assert_eq!(result.err().map(|it| it.contains(&workload)), fails.then_some(true), "{after}");
    }
}
