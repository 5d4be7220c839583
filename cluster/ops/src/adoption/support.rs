//! What InfraKit cannot adopt, and what the owner should know about a cluster that it can.

use std::collections::BTreeSet;

use blueprint::KUBERNETES_PORT;
use model::versions::numbers;
use serde_json::Value;

use super::facts::{Facts, Node};
use crate::exit;
use crate::failure::Failure;

const OLDEST_KUBERNETES: [u32; 2] = [1, 31];

fn refuse(reasons: impl IntoIterator<Item = String>) -> Result<(), Failure> {
    let reasons = Vec::from_iter(BTreeSet::from_iter(reasons.into_iter().map(|it| kit::escape::line(&it))));
    if reasons.is_empty() {
        return Ok(());
    }
    Err(Failure::new("InfraKit cannot adopt this cluster")
        .cause(reasons.join("\n"))
        .remedy("nothing was changed")
        .exit(exit::REFUSED))
}

/// Checks what one control-plane host knows, before any other host is asked.
pub(super) fn check_cluster(host: &str, facts: &Facts) -> Result<(), Failure> {
    let nodes = facts.nodes();
    if facts.has("distribution") {
        return refuse([format!(
            "{host} runs {}; only a Docker Swarm and a cluster from kubeadm are supported",
            facts.get("distribution")
        )]);
    }
    if nodes.is_empty() {
        let is_worker = facts.is_kubernetes() || facts.json("swarm")["LocalNodeState"] == "active";
        return refuse([match is_worker {
            true => format!("{host} is a worker; name a control-plane host"),
            false => format!("{host} is not a working node of a Swarm or of a cluster from kubeadm"),
        }]);
    }
    let mut reasons = Vec::new();
    let size = nodes.iter().filter(|it| it.is_control_plane).count();
    if ![1, 3, 5].contains(&size) {
        reasons.push(format!(
            "its control plane has {size} nodes; add or remove some, so that it has 1, 3 or 5"
        ));
    }
    if let Some(node) = nodes.iter().find(|it| it.address.parse::<std::net::Ipv4Addr>().is_err()) {
        reasons.push(format!("the node `{}` has no IPv4 address in the cluster", node.name));
    }
    if facts.is_kubernetes() {
        reasons.extend(kubeadm_reasons(facts, &nodes));
    }
    refuse(reasons)
}

fn kubeadm_reasons(facts: &Facts, nodes: &[Node]) -> Vec<String> {
    let config = facts.kubeadm_configuration();
    if config.is_null() {
        return vec![
            "it has no ConfigMap kubeadm-config; only a cluster from kubeadm is supported".to_owned(),
        ];
    }
    let versions = BTreeSet::from_iter(nodes.iter().filter(|it| it.is_control_plane).map(|it| &it.version));
    let is_dual_stack = ["podSubnet", "serviceSubnet"]
        .iter()
        .any(|it| config["networking"][it].as_str().is_some_and(|it| it.contains(':')));
    let checks = [
        (
            nodes.iter().any(|it| numbers(&it.version)[..] < OLDEST_KUBERNETES[..]),
            "a node runs a Kubernetes before 1.31; upgrade it first",
        ),
        (versions.len() > 1, "its control-plane nodes have different versions; finish the upgrade first"),
        (
            !config["etcd"]["external"].is_null(),
            "it has an external etcd; only etcd on the control-plane nodes is supported",
        ),
        (is_dual_stack, "it has IPv6 ranges; only IPv4 is supported"),
        (
            config["certificatesDir"]
                .as_str()
                .is_some_and(|it| it.trim_end_matches('/') != "/etc/kubernetes/pki"),
            "its certificates are not in /etc/kubernetes/pki",
        ),
    ];
    checks.into_iter().filter(|(applies, _)| *applies).map(|(_, reason)| reason.to_owned()).collect()
}

/// `cluster` is the name under which an interrupted adoption may have begun.
pub(super) fn check_hosts<'a>(
    cluster: &str,
    hosts: impl Iterator<Item = (&'a Node, &'a Facts)>,
) -> Result<(), Failure> {
    let mut reasons = Vec::new();
    for (node, facts) in hosts {
        let is_api_server = facts.is_kubernetes() && node.is_control_plane;
        let port =
            facts.api_server_flag("secure-port").and_then(|it| it.parse().ok()).unwrap_or(KUBERNETES_PORT);
        let is_managed = facts.has("infrakit") || facts.has("adopted-by");
        let checks = [
            (
                is_managed && facts.get("adopted-by") != cluster,
                "already belongs to a cluster of InfraKit; run `infrakit cluster login` or `release` with that cluster's file",
            ),
            (
                facts.has("foreign-account") && node.is_control_plane,
                "has an account named `infrakit`, which the manager needs for itself",
            ),
            (
                is_api_server && facts.api_server_flag("advertise-address") != Some(&node.address),
                "has another InternalIP than its API server's address, as with a floating address; set the kubelet's --node-ip",
            ),
            (is_api_server && !facts.has("etcd-data"), "does not have etcd's data in /var/lib/etcd"),
            (!facts.has("systemd"), "does not run systemd"),
            (!facts.has("host-key"), "has no SSH host key in /etc/ssh"),
            (
                is_api_server && !facts.has("ca-keys"),
                "lacks the private keys of the CAs; an external CA is not supported",
            ),
            (
                is_api_server && facts.get("etcd-name") != node.name,
                "runs no etcd member with the name of its Node",
            ),
            (is_api_server && port != KUBERNETES_PORT, "has its API server on another port than 6443"),
            (
                facts.api_server_flag("encryption-provider-config").is_some(),
                "encrypts Secrets with a key that neither a backup nor a new machine would have",
            ),
        ];
        reasons.extend(
            checks
                .into_iter()
                .filter(|(applies, _)| *applies)
                .map(|(_, it)| format!("the node `{}` {it}", node.name)),
        );
    }
    refuse(reasons)
}

/// What works less well than in a cluster that InfraKit has created.
pub(super) fn warnings<'a>(
    control_plane: &Facts,
    hosts: impl Iterator<Item = (&'a Node, &'a Facts)>,
) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    let endpoint = control_plane.kubernetes_endpoint();
    for (node, facts) in hosts {
        if control_plane.is_kubernetes()
            && endpoint.rsplit_once(':').is_some_and(|(host, _)| host == node.address)
        {
            all.insert(format!("the nodes reach the API only at `{}`, so the cluster does not survive the loss of that machine, and InfraKit does not replace it", node.name));
        }
        if facts.has("edited-flags") {
            let flags = Vec::from_iter(facts.get("edited-flags").lines()).join(", ");
            all.insert(format!("the static pods have flags that the ConfigMap kubeadm-config lacks ({flags}); a new machine gets them only from ControlPlane.Flavor.Kubeadm"));
        }
        if has_secret(&facts.json("docker-config")) {
            all.insert("the settings with credentials in /etc/docker/daemon.json are not in the file; for new machines, add them to Node.Docker with `secret://NAME`".to_owned());
        }
        if facts.is_kubernetes() && !node.runtime.starts_with("containerd") {
            all.insert("some nodes do not run containerd; they cannot be upgraded in place, and a new machine gets containerd".to_owned());
        }
        if !facts.has("apt") || !facts.is_kubernetes() && !facts.has("docker-package") {
            all.insert(
                "some nodes did not get their software from apt, so they cannot be updated in place"
                    .to_owned(),
            );
        }
    }
    let config = control_plane.kubeadm_configuration();
    if ["apiServer", "controllerManager", "scheduler"].iter().any(|it| config[it]["extraVolumes"].is_array())
    {
        all.insert("the control plane has extraVolumes; a new machine needs their files, so add those to ControlPlane.Node.Files".to_owned());
    }
    if control_plane.json("swarm")["Cluster"]["Spec"]["EncryptionConfig"]["AutoLockManagers"] == true {
        all.insert("the Swarm has autolock, so a manager needs `docker swarm unlock` after each restart, and a restore needs the unlock key".to_owned());
    }
    all
}

/// Whether a setting has a URL with a password, or a field that is named like a credential.
pub(super) fn has_secret(setting: &Value) -> bool {
    let is_credential =
        |name: &str| ["token", "password", "secret"].iter().any(|it| name.to_ascii_lowercase().contains(it));
    match setting {
        Value::Object(fields) => fields.iter().any(|(name, it)| is_credential(name) || has_secret(it)),
        Value::Array(items) => items.iter().any(has_secret),
        other => {
            other.as_str().and_then(|it| it.split_once("://")).is_some_and(|(_, rest)| rest.contains('@'))
        }
    }
}
