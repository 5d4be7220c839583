//! Translates Nodes, pods and their controllers into a snapshot.

mod controllers;
mod pod;
mod selectors;

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::core::SelectorExt;
use serde_json::Value;
use spi::workloads::{Labels, MIN_UPTIME, Node, NodeFacts, PODS, Service, Snapshot, Taint, Workload};
use types::Description;

use crate::gpus;
use crate::machine::{
    BOOT_LABEL, CONTROL_PLANE_LABEL, GROUP_LABEL, HOSTNAME_LABEL, NODE_TAG, PROXY_LABEL, SLOT_LABEL,
    group_label, readiness,
};
use crate::properties::{Properties, Role};
use crate::quantity::amounts;
use controllers::DAEMON_SET;
pub(crate) use controllers::{BudgetSummary, ControllerSummary};
pub(crate) use pod::PodSummary;
use pod::{Placement, Readiness};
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
    pub(crate) controllers: Vec<Arc<ControllerSummary>>,
    pub(crate) budgets: BTreeMap<String, Arc<BudgetSummary>>,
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
            facts: Some(facts(node, is_cordoned)),
        }))
    }

    fn is_ready(&self) -> bool {
        self.0.facts.as_ref().is_some_and(|it| it.state == "Ready")
    }
}

fn facts(node: &core::Node, is_cordoned: bool) -> NodeFacts {
    let status = node.status.as_ref();
    let address = status.and_then(|it| it.addresses.as_ref()?.iter().find(|it| it.type_ == "InternalIP"));
    let version =
        status.and_then(|it| it.node_info.as_ref()).map(|it| it.kubelet_version.trim_start_matches('v'));
    let is_automatic = |name: &str| {
        let domain = name.split_once('/').map_or("", |it| it.0);
        ["kubernetes.io", "beta.kubernetes.io", "node.kubernetes.io", "infrakit.io"].contains(&domain)
            || name == CONTROL_PLANE_LABEL
    };
    NodeFacts {
        name: node.name_any(),
        address: address.map(|it| it.address.clone()).unwrap_or_default(),
        state: if readiness(node).0 == "True" { "Ready" } else { "Down" }.to_owned(),
        availability: if is_cordoned { "Cordoned" } else { "Active" }.to_owned(),
        is_leader: false,
        version: version.unwrap_or_default().to_owned(),
        labels: node.labels().clone().into_iter().filter(|(name, _)| !is_automatic(name)).collect(),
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
        let blocked = self.blocked_pods();
        let mut pending = Vec::new();
        for (name, pod) in &self.pods {
            let list = match &pod.placement {
                Placement::On(node) => nodes.get_mut(node.as_str()).map(|it| &mut it.workloads),
                Placement::Unschedulable => Some(&mut pending),
                Placement::Waiting => None,
            };
            if let Some(list) = list {
                let blocked_by = blocked
                    .get(name.as_str())
                    .map(|it| format!("the PodDisruptionBudget {it}"))
                    .unwrap_or_default();
                list.push(Workload { blocked_by, ..pod.with_volumes(&by_claim) });
            }
        }
        Snapshot {
            template: template(role, group, properties),
            nodes: nodes.into_values().collect(),
            pending,
            services: Some(self.services(Timestamp::now())),
            expiring: Vec::new(),
        }
    }

    /// The budget that forbids the eviction of each pod.
    fn blocked_pods(&self) -> BTreeMap<&str, &str> {
        let mut blocked = BTreeMap::new();
        for (name, budget) in &self.budgets {
            let Some(selector) = &budget.0 else { continue };
            let prefix = format!("{}/", name.split('/').next().unwrap_or_default());
            let in_namespace =
                self.pods.range(prefix.clone()..).take_while(|(pod, _)| pod.starts_with(&prefix));
            let selected = in_namespace.filter(|(_, pod)| selector.matches(&pod.labels));
            blocked.extend(selected.map(|(pod, _)| (pod.as_str(), name.as_str())));
        }
        blocked
    }

    pub(crate) fn services(&self, now: Timestamp) -> Vec<Service> {
        let mut services = BTreeMap::from_iter(
            self.controllers.iter().map(|it| ((it.0.name.as_str(), it.0.kind.as_str()), it.0.clone())),
        );
        for pod in self.pods.values() {
            let Some(service) = services.get_mut(&(pod.service(), pod.owner_kind.as_str())) else { continue };
            // The pods of a Node that is down stay for five minutes, and those of a DaemonSet for ever.
            if let Placement::On(node) = &pod.placement
                && self.nodes.get(node).is_none_or(|it| !it.is_ready())
            {
                if service.kind == DAEMON_SET {
                    service.desired = service.desired.saturating_sub(1);
                } else {
                    service.problem = format!("the Node {node} is not Ready");
                }
                continue;
            }
            match &pod.readiness {
                Readiness::Since(at) => {
                    service.running += 1;
                    service.starting += u32::from(now.duration_since(*at).unsigned_abs() < MIN_UPTIME);
                }
                Readiness::Unready(why) if !why.is_empty() => service.problem.clone_from(why),
                Readiness::Unready(_) | Readiness::Terminating => {}
            }
        }
        services.values_mut().filter(|it| !it.is_short()).for_each(|it| it.problem.clear());
        services.into_values().collect()
    }
}
