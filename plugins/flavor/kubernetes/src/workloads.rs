//! Translates Nodes and pods into the snapshot that an autoscaler reads.

mod pod;
mod selectors;

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;
use kube::ResourceExt;
use serde_json::Value;
use spi::workloads::{Labels, Node, PODS, Snapshot, Taint, Workload};
use types::Description;

use crate::gpus;
use crate::machine::{
    BOOT_LABEL, CONTROL_PLANE_LABEL, GROUP_LABEL, HOSTNAME_LABEL, NODE_TAG, PROXY_LABEL, SLOT_LABEL,
    group_label, readiness,
};
use crate::properties::{Properties, Role};
use crate::quantity::amounts;
use pod::Placement;
pub(crate) use pod::PodSummary;
use selectors::{NAME_FIELD, Selectors};

const OS_LABEL: &str = "kubernetes.io/os";
const SCALE_DOWN_DISABLED: &str = "cluster-autoscaler.kubernetes.io/scale-down-disabled";
/// The kubelet's default for `maxPods`.
const DEFAULT_MAX_PODS: u64 = 110;
/// Taints that repeat what the Node's `Ready` condition and its cordon say, a moment later.
const READINESS_TAINTS: [&str; 3] =
    ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable", "node.kubernetes.io/unschedulable"];
/// Taints that mark a fault of one Node. A new member would not have them.
const FAULT_TAINTS: [&str; 6] = [
    crate::cloud_controller::UNINITIALIZED_TAINT,
    "node.kubernetes.io/memory-pressure",
    "node.kubernetes.io/disk-pressure",
    "node.kubernetes.io/pid-pressure",
    "node.kubernetes.io/network-unavailable",
    "node.kubernetes.io/out-of-service",
];

/// The objects of a cluster, each by its name or by `NAMESPACE/NAME`.
#[derive(Default)]
pub(crate) struct Objects {
    pub(crate) nodes: BTreeMap<String, Arc<NodeSummary>>,
    pub(crate) pods: BTreeMap<String, Arc<PodSummary>>,
    pub(crate) volumes: BTreeMap<String, Arc<VolumeSummary>>,
}

/// A Node without its instance and its pods.
pub(crate) struct NodeSummary(Node);

pub(crate) struct VolumeSummary {
    /// The claim that it is bound to, as `NAMESPACE/NAME`.
    claim: Option<String>,
    /// The Nodes that can reach it.
    selectors: Selectors,
}

/// `None` for a taint that is only a preference.
fn hard_taint(key: &str, value: &str, effect: &str) -> Option<Taint> {
    (effect != "PreferNoSchedule").then(|| Taint {
        key: key.into(),
        value: value.into(),
        effect: effect.into(),
    })
}

impl NodeSummary {
    pub(crate) fn of(node: &core::Node) -> Result<Self, String> {
        let name = node.name_any();
        let (mut own_labels, labels): (Labels, Labels) =
            (node.labels().clone().into_iter()).partition(|(key, _)| {
                [HOSTNAME_LABEL, SLOT_LABEL, PROXY_LABEL, BOOT_LABEL].contains(&key.as_str())
            });
        own_labels.insert(NAME_FIELD.into(), name.clone());
        let (faults, taints): (Vec<_>, Vec<_>) = (node.spec.iter().flat_map(|it| it.taints.iter().flatten()))
            .filter(|it| !READINESS_TAINTS.contains(&it.key.as_str()))
            .filter_map(|it| hard_taint(&it.key, it.value.as_deref().unwrap_or_default(), &it.effect))
            .partition(|it| FAULT_TAINTS.contains(&it.key.as_str()));
        let is_cordoned = node.spec.as_ref().and_then(|it| it.unschedulable) == Some(true);
        let has_gpus =
            labels.get(gpus::COUNT_LABEL).is_none_or(|it| it.parse().ok() == gpus::allocatable(node));
        // Only a workload can keep its node in a snapshot, so the annotation becomes a workload that requests nothing.
        let keeper =
            node.annotations().get(SCALE_DOWN_DISABLED).filter(|it| *it == "true").map(|_| Workload {
                name: format!("node/{name}"),
                pinned: format!("it has the annotation {SCALE_DOWN_DISABLED}"),
                ..Workload::default()
            });
        Ok(Self(Node {
            name,
            instance: String::new(),
            schedulable: readiness(node).0 == "True" && !is_cordoned && faults.is_empty() && has_gpus,
            manager: labels.contains_key(CONTROL_PLANE_LABEL),
            labels,
            own_labels,
            taints,
            capacity: amounts(node.status.as_ref().and_then(|it| it.allocatable.as_ref()))?,
            workloads: keeper.into_iter().collect(),
        }))
    }
}

impl VolumeSummary {
    pub(crate) fn of(volume: &core::PersistentVolume) -> Self {
        let spec = volume.spec.as_ref();
        // A released volume still names its former claim, whose name may be in use again.
        let is_bound = volume.status.as_ref().and_then(|it| it.phase.as_deref()) == Some("Bound");
        let claim = spec.and_then(|it| it.claim_ref.as_ref()).filter(|_| is_bound);
        Self {
            claim: claim.and_then(|it| Some(format!("{}/{}", it.namespace.as_ref()?, it.name.as_ref()?))),
            selectors: selectors::of_affinity(
                spec.and_then(|it| it.node_affinity.as_ref()?.required.as_ref()),
            ),
        }
    }
}

/// A new member of the group.
fn template(role: Role, group: &str, properties: &Properties) -> Node {
    let mut labels = properties.labels.clone();
    labels.extend([(OS_LABEL.into(), "linux".into()), (GROUP_LABEL.into(), group_label(group).into())]);
    let text = |taint: &Value, field: &str| taint[field].as_str().unwrap_or_default().to_owned();
    let declared = |it: &Value| hard_taint(&text(it, "key"), &text(it, "value"), &text(it, "effect"));
    let manager = role == Role::ControlPlane;
    let taints = match &properties.taints {
        Some(all) => all.iter().filter_map(declared).collect(),
        None => hard_taint(CONTROL_PLANE_LABEL, "", "NoSchedule").into_iter().filter(|_| manager).collect(),
    };
    let max_pods = properties.fields.kubeadm.kubelet_configuration.get("maxPods").and_then(Value::as_u64);
    let mut capacity = properties.capacity.clone();
    capacity.insert(PODS.into(), max_pods.unwrap_or(DEFAULT_MAX_PODS));
    capacity.extend(properties.gpu_count().map(|it| (gpus::RESOURCE.to_owned(), it)));
    Node { schedulable: true, manager, labels, taints, capacity, ..Node::default() }
}

impl Objects {
    pub(crate) fn snapshot(
        &self,
        role: Role,
        group: &str,
        properties: &Properties,
        members: &[Description],
    ) -> Snapshot {
        let mut nodes: BTreeMap<&str, Node> =
            self.nodes.iter().map(|(name, it)| (name.as_str(), it.0.clone())).collect();
        // The provider ID is made from this name, but a spec can override the provider ID.
        for member in members {
            if let Some(node) = member.tags.get(NODE_TAG).and_then(|it| nodes.get_mut(it.as_str())) {
                node.instance = member.id.to_string();
            }
        }
        let by_claim: BTreeMap<&str, &Selectors> =
            self.volumes.values().filter_map(|it| Some((it.claim.as_deref()?, &it.selectors))).collect();
        let mut pending = Vec::new();
        for pod in self.pods.values() {
            let list = match &pod.placement {
                Placement::On(node) => nodes.get_mut(node.as_str()).map(|it| &mut it.workloads),
                Placement::Unschedulable => Some(&mut pending),
                Placement::Waiting => None,
            };
            if let Some(list) = list {
                list.push(pod.with_volumes(&by_claim));
            }
        }
        Snapshot {
            template: template(role, group, properties),
            nodes: nodes.into_values().collect(),
            pending,
        }
    }
}
