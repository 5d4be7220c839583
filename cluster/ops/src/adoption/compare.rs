//! Compares a file with the cluster that it is meant to describe.
//!
//! An adopted machine counts as a machine of its pool's template. What the file declares and the machine lacks would never be installed.

use blueprint::{Cluster, NodePool, Orchestrator};
use cluster_expand::release::release_of;
use model::versions::numbers;
use serde_json::Value;

use super::facts::{Facts, Node};

/// A node, with what its host tells and the pool that the file gives the host.
pub(super) struct Placed<'a> {
    pub(super) node: &'a Node,
    pub(super) facts: &'a Facts,
    pub(super) pool: &'a str,
}

/// Each difference begins with the path of a field. `control_plane` are the facts of a control-plane host.
pub(super) fn differences(cluster: &Cluster, control_plane: &Facts, placed: &[Placed<'_>]) -> Vec<String> {
    if cluster.is_kubernetes() != control_plane.is_kubernetes() {
        let field = if cluster.is_kubernetes() { "Kubernetes" } else { "Swarm" };
        return vec![format!("{field}: the hosts run the other orchestrator")];
    }
    let mut all = network_differences(cluster, control_plane);
    for node in control_plane.nodes() {
        match placed.iter().filter(|it| it.node.id == node.id).count() {
            0 => all.push(format!("Provider: no host or machine of the file is the node `{}`", node.name)),
            1 => {}
            _ => all.push(format!("Provider: the file has the node `{}` twice", node.name)),
        }
    }
    for it in placed.iter().filter(|it| {
        !cluster
            .pools()
            .any(|pool| pool.name == it.pool && pool.is_control_plane() == it.node.is_control_plane)
    }) {
        let wanted = if it.node.is_control_plane { "`control-plane`" } else { "a name in Workers" };
        all.push(format!("Provider: the pool of the node `{}` must be {wanted}", it.node.name));
    }
    for pool in cluster.pools() {
        let members = Vec::from_iter(placed.iter().filter(|it| it.pool == pool.name));
        if !(pool.size.min()..=pool.size.max()).contains(&(members.len() as u32)) {
            all.push(format!("{}: the number of the pool's nodes is {}", pool.path("Size"), members.len()));
        }
        let later = ["Packages", "Kubelet"]
            .into_iter()
            .filter(|field| pool.node.iter().any(|it| !it[field].is_null()));
        all.extend(later.map(|it| format!("Node.{it}: add this field after the adoption")));
        all.extend(members.iter().flat_map(|it| node_differences(cluster, pool, it)));
    }
    all.dedup();
    all
}

fn network_differences(cluster: &Cluster, facts: &Facts) -> Vec<String> {
    let config = facts.kubeadm_configuration();
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let fields = match &cluster.orchestrator {
        Orchestrator::Swarm { address_pool, .. } => vec![(
            "Swarm.AddressPool",
            address_pool.to_string(),
            text(&facts.json("swarm")["Cluster"]["DefaultAddrPool"][0]),
        )],
        Orchestrator::Kubernetes { pod_subnet, service_subnet, .. } => vec![
            ("Kubernetes.PodSubnet", pod_subnet.to_string(), text(&config["networking"]["podSubnet"])),
            (
                "Kubernetes.ServiceSubnet",
                service_subnet.to_string(),
                text(&config["networking"]["serviceSubnet"]),
            ),
            (
                "ControlPlane.Flavor.Endpoint",
                text(&cluster.control_plane.flavor["Endpoint"]).unwrap_or_default(),
                Some(facts.kubernetes_endpoint()),
            ),
        ],
    };
    let differs = |(field, declared, actual): (&str, String, Option<String>)| {
        Some(format!("{field}: the cluster has {}", actual.filter(|it| *it != declared)?))
    };
    fields.into_iter().filter_map(differs).collect()
}

fn node_differences(
    cluster: &Cluster,
    pool: &NodePool,
    Placed { node, facts, .. }: &Placed<'_>,
) -> Vec<String> {
    let name = &node.name;
    let running = numbers(&node.version);
    let wrong_version = match &cluster.orchestrator {
        // The nodes of a Swarm may be ahead of the oldest one.
        Orchestrator::Swarm { version, .. } => {
            version.as_ref().filter(|it| numbers(it) > running).map(|_| "Swarm.Version")
        }
        Orchestrator::Kubernetes { .. } => pool.flavor["Version"]
            .as_str()
            .or(release_of(cluster))
            .filter(|it| numbers(it) != running)
            .map(|_| "Kubernetes.Version"),
    };
    let mut all = Vec::from_iter(
        wrong_version.map(|field| format!("{field}: the node `{name}` runs {}", node.version)),
    );
    let labels = pool.labels.iter().filter(|(label, value)| node.labels.get(*label) != Some(value));
    all.extend(
        labels.map(|(label, value)| {
            format!("{}: the node `{name}` lacks {label}={value}", pool.path("Labels"))
        }),
    );
    let taints = pool.taints.iter().flatten().filter(|it| !node.taints.contains(it));
    all.extend(taints.map(|it| format!("{}: the node `{name}` lacks {it}", pool.path("Taints"))));
    let docker = facts.json("docker-config");
    let settings = pool
        .node
        .iter()
        .filter_map(|it| it["Docker"].as_object())
        .flatten()
        .filter(|(key, value)| docker[key] != **value && !value.to_string().contains("secret://"));
    all.extend(settings.map(|(key, _)| format!("Node.Docker.{key}: the node `{name}` has another value")));
    all
}
