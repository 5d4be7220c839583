//! The labels that a kubelet cannot set by itself: the zone, the control-plane role, and the slot of an adopted machine.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::machine::{
    BOOT_LABEL, CONTROL_PLANE_LABEL, GROUP_LABEL, Machine, NO_LOAD_BALANCERS_LABEL, SLOT_LABEL, ZONE_LABEL,
    group_label, short_hash,
};
use crate::properties::{Properties, is_label};

/// Bounds the duration of a review. The next health checks report the other Nodes again.
const MAX_LABELLED_PER_REVIEW: usize = 50;

/// The control-plane taint, if the properties ask for it and the Node lacks it. Other taints may be meant to be removed, as a CNI
/// plugin removes its own when it has started.
pub(crate) fn missing_taint(node: &Node, properties: &Properties) -> Option<Value> {
    let has_it =
        node.spec.iter().flat_map(|it| it.taints.iter().flatten()).any(|it| it.key == CONTROL_PLANE_LABEL);
    properties.control_plane_taints().into_iter().find(|it| !has_it && it["key"] == CONTROL_PLANE_LABEL)
}

/// The patch for a control-plane Node that was deleted, and has registered again without its role.
pub(crate) fn restore_role(node: &Node, properties: &Properties) -> Option<Value> {
    let boot = node.labels().get(BOOT_LABEL);
    if node.labels().contains_key(CONTROL_PLANE_LABEL) || boot.is_some_and(|it| it != "finished") {
        return None;
    }
    let labels = json!({CONTROL_PLANE_LABEL: "", NO_LOAD_BALANCERS_LABEL: ""});
    // The patch replaces the list of taints, so it must fail if the Node has changed.
    let mut patch = json!({"metadata": {"labels": labels, "resourceVersion": node.resource_version()}});
    if let Some(taint) = missing_taint(node, properties) {
        let others = node.spec.iter().flat_map(|it| it.taints.iter().flatten()).map(|it| json!(it));
        patch["spec"] = json!({"taints": others.chain([taint]).collect::<Vec<_>>()});
    }
    Some(patch)
}

impl Cluster<'_> {
    /// A health check knows the machine, but may change nothing.
    pub(crate) fn note_missing_labels(&self, machine: &Machine, node: &Node) {
        let mut labels = BTreeMap::new();
        // A cloud controller has its own names for the zones.
        let has_own_zone = self.properties.fields.cloud_provider.is_none() && !machine.zone.is_empty();
        if has_own_zone && is_label(ZONE_LABEL, &machine.zone) {
            labels.insert(ZONE_LABEL, machine.zone.clone());
        }
        if let Some(slot) = machine.adopted_slot.as_ref().filter(|it| !it.is_empty()) {
            labels.extend([
                (GROUP_LABEL, group_label(&self.context.group).to_owned()),
                (SLOT_LABEL, short_hash(slot)),
            ]);
        }
        labels.retain(|name, _| !node.labels().contains_key(*name));
        if !labels.is_empty() {
            let mut all = self.shared.missing_labels.lock();
            all.entry(self.properties.cluster.clone()).or_default().insert(machine.node.clone(), labels);
        }
    }

    pub(crate) async fn add_missing_labels(&self) -> Result<(), String> {
        let missing = self.shared.missing_labels.lock().remove(&self.properties.cluster);
        for (node, labels) in missing.into_iter().flatten().take(MAX_LABELLED_PER_REVIEW) {
            self.api().await?.patch_node(&node, json!({"metadata": {"labels": labels}})).await?;
        }
        Ok(())
    }
}
