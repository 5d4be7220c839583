//! The empty Node on which cluster-autoscaler tries pending pods.

use std::collections::HashMap;

use api::external_grpc::proto as pb;
use model::GroupId;
use spi::workloads::{CPU, MEMORY, Node, PODS};

/// The kubelet's default. No pod fits on a Node that does not offer this resource.
const DEFAULT_PODS: u64 = 110;

/// `None` if the CPU or the memory of a member is not known.
pub(super) fn node(group: &GroupId, template: Node) -> Option<pb::Node> {
    let Node { mut labels, taints, mut capacity, .. } = template;
    if !capacity.contains_key(CPU) || !capacity.contains_key(MEMORY) {
        return None;
    }
    capacity.entry(PODS.into()).or_insert(DEFAULT_PODS);
    let quantity = |(name, amount): (String, u64)| {
        let text = if name == CPU { format!("{amount}m") } else { amount.to_string() };
        (name, pb::Quantity { text })
    };
    let capacity: HashMap<_, _> = capacity.into_iter().map(quantity).collect();
    let name = format!("{group}-template");
    labels.insert("kubernetes.io/hostname".into(), name.clone());
    labels.entry("kubernetes.io/os".into()).or_insert_with(|| "linux".into());
    let taints = taints.into_iter().map(|it| pb::Taint { key: it.key, value: it.value, effect: it.effect });
    Some(pb::Node {
        metadata: Some(pb::ObjectMeta { name, labels: labels.into_iter().collect() }),
        spec: Some(pb::NodeSpec { taints: taints.collect() }),
        status: Some(pb::NodeStatus {
            allocatable: capacity.clone(),
            capacity,
            conditions: vec![pb::NodeCondition { r#type: "Ready".into(), status: "True".into() }],
        }),
    })
}
