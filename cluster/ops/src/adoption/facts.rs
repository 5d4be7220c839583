//! What a host tells about itself, and a control-plane host about its cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use data_encoding::BASE64;
use model::draft::{self, Yaml};
use model::tags::Tags;
use serde_json::Value;

pub(super) const SCRIPT: &str = include_str!("facts.sh");

/// The output of [`SCRIPT`].
#[derive(Debug, Clone, Default)]
pub(super) struct Facts(pub(super) BTreeMap<String, String>);

/// A node, as its orchestrator lists it.
#[derive(Debug, Clone, Default)]
pub(super) struct Node {
    /// Its ID in a Swarm, and its name in Kubernetes.
    pub(super) id: String,
    pub(super) name: String,
    /// Where the other nodes reach it.
    pub(super) address: String,
    pub(super) is_control_plane: bool,
    /// Of Docker or of the kubelet, with only numbers and dots.
    pub(super) version: String,
    /// Without those of the orchestrator and of InfraKit.
    pub(super) labels: Tags,
    /// As a cluster's file has them.
    pub(super) taints: Vec<String>,
    /// Kubernetes' `containerRuntimeVersion` and `providerID`.
    pub(super) runtime: String,
    pub(super) provider_id: String,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn plain_version(value: &Value) -> String {
    text(value)
        .trim_start_matches('v')
        .split(|it: char| !it.is_ascii_digit() && it != '.')
        .next()
        .unwrap_or_default()
        .to_owned()
}

fn labels(map: &Value, is_own: impl Fn(&str) -> bool) -> Tags {
    let all = map.as_object().into_iter().flatten();
    all.filter(|(name, _)| is_own(name)).map(|(name, value)| (name.clone(), text(value))).collect()
}

impl Node {
    fn of_swarm(node: &Value) -> Self {
        // The leader's own status has 0.0.0.0.
        let of_manager =
            text(&node["ManagerStatus"]["Addr"]).parse().ok().map(|it: SocketAddr| it.ip().to_string());
        Self {
            id: text(&node["ID"]),
            name: text(&node["Description"]["Hostname"]),
            address: of_manager.unwrap_or_else(|| text(&node["Status"]["Addr"])),
            is_control_plane: node["Spec"]["Role"] == "manager",
            version: plain_version(&node["Description"]["Engine"]["EngineVersion"]),
            labels: labels(&node["Spec"]["Labels"], |name| !name.starts_with("infrakit")),
            ..Self::default()
        }
    }

    fn of_kubernetes(node: &Value) -> Self {
        let is_own = |name: &str| {
            let domain = name.split_once('/').map_or("", |(domain, _)| domain);
            !["kubernetes.io", "k8s.io", "infrakit.io"]
                .iter()
                .any(|it| domain == *it || domain.ends_with(&format!(".{it}")))
        };
        let taint = |it: &Value| match text(&it["value"]).as_str() {
            "" => format!("{}:{}", text(&it["key"]), text(&it["effect"])),
            value => format!("{}={value}:{}", text(&it["key"]), text(&it["effect"])),
        };
        let is_condition = |taint: &String| {
            ["node.kubernetes.io/", "node.cloudprovider."].iter().any(|it| taint.starts_with(it))
        };
        let status = &node["status"];
        let address = items(&status["addresses"]).find(|it| it["type"] == "InternalIP");
        Self {
            id: text(&node["metadata"]["name"]),
            name: text(&node["metadata"]["name"]),
            address: address.map(|it| text(&it["address"])).unwrap_or_default(),
            is_control_plane: !node["metadata"]["labels"]["node-role.kubernetes.io/control-plane"].is_null(),
            version: plain_version(&status["nodeInfo"]["kubeletVersion"]),
            labels: labels(&node["metadata"]["labels"], is_own),
            taints: items(&node["spec"]["taints"]).map(taint).filter(|it| !is_condition(it)).collect(),
            runtime: text(&status["nodeInfo"]["containerRuntimeVersion"]),
            provider_id: text(&node["spec"]["providerID"]),
        }
    }
}

impl Facts {
    /// Other lines are the output of the login shell.
    pub(super) fn parse(output: &str) -> Self {
        let decode = |(name, value): (&str, &str)| {
            let bytes = BASE64.decode(value.as_bytes()).ok()?;
            Some((name.to_owned(), String::from_utf8_lossy(&bytes).trim().to_owned()))
        };
        Self(output.lines().filter_map(|it| it.split_once(' ')).filter_map(decode).collect())
    }

    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        !self.get(name).is_empty()
    }

    pub(super) fn json(&self, name: &str) -> Value {
        serde_json::from_str(self.get(name)).unwrap_or_default()
    }

    pub(super) fn is_kubernetes(&self) -> bool {
        self.has("kubernetes-ca")
    }

    /// The control plane first. Empty unless the host belongs to it.
    pub(super) fn nodes(&self) -> Vec<Node> {
        let mut nodes = Vec::from_iter(items(&self.json("swarm-nodes")).map(Node::of_swarm));
        nodes.extend(items(&self.json("kubernetes-nodes")["items"]).map(Node::of_kubernetes));
        nodes.sort_by_cached_key(|it| (!it.is_control_plane, it.name.clone()));
        nodes
    }

    /// Whether this host is that node of the cluster that `control_plane` belongs to.
    pub(super) fn is_node(&self, node: &Node, control_plane: &Self) -> bool {
        match control_plane.is_kubernetes() {
            true => {
                self.get("kubernetes-ca") == control_plane.get("kubernetes-ca")
                    && self.addresses().any(|it| it == node.address)
            }
            false => self.json("swarm")["NodeID"] == node.id.as_str(),
        }
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.get("addresses").split_whitespace()
    }

    /// Without its comment.
    pub(super) fn host_key(&self) -> String {
        Vec::from_iter(self.get("host-key").split_whitespace().take(2)).join(" ")
    }

    /// kubeadm's `ClusterConfiguration`, or null.
    pub(super) fn kubeadm_configuration(&self) -> Value {
        let document = draft::to_json("kubeadm-config", self.get("kubeadm-config").as_bytes(), Yaml::V1_1);
        document.ok().and_then(|it| serde_json::from_str(&it.json).ok()).unwrap_or_default()
    }

    /// The value of a flag of this host's API server.
    pub(super) fn api_server_flag(&self, name: &str) -> Option<&str> {
        self.get("api-server")
            .lines()
            .find_map(|it| it.trim().strip_prefix("- --")?.strip_prefix(name)?.strip_prefix('='))
    }

    /// Where the nodes reach the API, as `HOST:PORT`.
    pub(super) fn kubernetes_endpoint(&self) -> String {
        let written = text(&self.kubeadm_configuration()["controlPlaneEndpoint"]);
        let endpoint = if written.is_empty() {
            self.api_server_flag("advertise-address").unwrap_or_default()
        } else {
            &written
        };
        if endpoint.contains(':') {
            endpoint.to_owned()
        } else {
            format!("{endpoint}:{}", blueprint::KUBERNETES_PORT)
        }
    }
}
