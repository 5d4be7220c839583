//! `Workloads/0.1.0`: an orchestrator's nodes and workloads, in a form that is the same for Swarm and Kubernetes.
//!
//! A flavor translates the placement rules that it can, and leaves out the others. Leaving out a rule of a pending workload is safe:
//! the workload then seems to fit on a free node, and causes no growth. A running workload with such a rule must be `pinned`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::finding::Finding;

/// Amounts by the name of the resource. Any other name than those below is a count, such as `nvidia.com/gpu`.
pub type Amounts = BTreeMap<String, u64>;
/// The labels of a node.
pub type Labels = BTreeMap<String, String>;

/// In thousandths of a core.
pub const CPU: &str = "cpu";
/// In bytes.
pub const MEMORY: &str = "memory";
/// In bytes.
pub const STORAGE: &str = "ephemeral-storage";
/// The number of workloads, where the orchestrator limits it. Each workload then requests 1.
pub const PODS: &str = "pods";

/// The result of `Flavor.Workloads`. The first three fields are required, so that an empty reply is not read as an idle cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Snapshot {
    /// A new member as the flavor's properties declare it. The capacity and labels of measured members take precedence.
    pub template: Node,
    /// All nodes of the orchestrator, including those of other groups.
    pub nodes: Vec<Node>,
    /// The workloads that wait for a node.
    pub pending: Vec<Workload>,
    /// Everything that is meant to keep running. `None` if the flavor does not report services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub services: Option<Vec<Service>>,
    /// The orchestrator's certificates that expire soon.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expiring: Vec<Finding>,
}

/// A Swarm service, or a Deployment, StatefulSet or DaemonSet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Service {
    /// As the orchestrator's users write it.
    pub name: String,
    /// Such as `replicated` or `Deployment`.
    pub kind: String,
    /// Without the copies of a daemon that belong to nodes which are down.
    pub desired: u32,
    /// The replicas that run, and are ready.
    pub running: u32,
    /// Those of `running` that started within [`MIN_UPTIME`].
    pub starting: u32,
    /// The image of its first container.
    pub image: String,
    /// The orchestrator's reason why a replica does not run, if it has one.
    pub problem: String,
    /// The orchestrator's command that shows more.
    pub command: String,
    /// In milliseconds since the Unix epoch.
    pub created_ms: u64,
}

/// How long a replica must have run, so that a program that crashes at its start is noticed.
pub const MIN_UPTIME: std::time::Duration = std::time::Duration::from_secs(3);

impl Service {
    /// Whether a replica is missing now.
    pub fn is_short(&self) -> bool {
        self.running < self.desired
    }

    /// Whether all replicas run, and none has only just started.
    pub fn is_steady(&self) -> bool {
        self.running.saturating_sub(self.starting) >= self.desired
    }
}

/// What people want to know about a node. It does not affect placement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NodeFacts {
    /// The name that the orchestrator's commands show.
    pub name: String,
    /// The address at which the other nodes reach it.
    pub address: String,
    /// `Ready`, `Down` or `Unknown`.
    pub state: String,
    /// `Active`, or the orchestrator's word for a node that takes no workloads.
    pub availability: String,
    /// Whether it leads the orchestrator's managers.
    pub is_leader: bool,
    /// The version of Docker or of the kubelet.
    pub version: String,
    /// The labels that users have set, as they wrote them.
    pub labels: Labels,
}

/// A node of an orchestrator.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Node {
    /// Unique in the snapshot.
    pub name: String,
    /// The ID of its instance, if that is one of the members in the request.
    pub instance: String,
    /// It takes new workloads now, and offers everything that its group declares.
    pub schedulable: bool,
    /// It runs the orchestrator's control plane, so it is never removed.
    pub manager: bool,
    /// The labels that other members of its group would have too.
    pub labels: Labels,
    /// The labels that only this node has, such as its host name.
    pub own_labels: Labels,
    /// A workload needs a toleration for each.
    pub taints: Vec<Taint>,
    /// What it offers to all its workloads together.
    pub capacity: Amounts,
    /// The workloads that are assigned to it and have not ended.
    pub workloads: Vec<Workload>,
    /// `None` in a template.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub facts: Option<NodeFacts>,
}

/// A Swarm task or a Kubernetes pod.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Workload {
    /// For messages.
    pub name: String,
    /// What it reserves.
    pub requests: Amounts,
    /// A node must meet all requirements of at least one entry. Without entries, every node qualifies.
    pub selectors: Vec<Vec<Requirement>>,
    /// The taints that it accepts.
    pub tolerations: Vec<Toleration>,
    /// For each key, how many workloads with that key one node may have. A host port is a key with the limit 1.
    pub limits: BTreeMap<String, u32>,
    /// Every node has its own copy, as with a global service or a DaemonSet, so it needs no other node when its node goes.
    pub daemon: bool,
    /// Why it must not be moved to another node. Empty if it may.
    pub pinned: String,
    /// The name of its [`Service`], if it has one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub service: String,
    /// The disruption budget that forbids its eviction now, if any.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub blocked_by: String,
}

/// A condition on one label of a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Requirement {
    /// The name of the label.
    pub key: String,
    /// `In`, `NotIn`, `Exists`, `DoesNotExist`, `Gt` or `Lt`, as in Kubernetes. No node meets another operator.
    pub operator: String,
    /// What the label is compared with.
    #[serde(default)]
    pub values: Vec<String>,
}

/// A taint that keeps workloads off a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Taint {
    /// Its key.
    pub key: String,
    /// Its value, which may be empty.
    pub value: String,
    /// `NoSchedule` or `NoExecute`.
    pub effect: String,
}

/// Accepts the taints that equal it in all fields that it has.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Toleration {
    /// The key of the taint.
    pub key: Option<String>,
    /// Its value.
    pub value: Option<String>,
    /// Its effect.
    pub effect: Option<String>,
}
