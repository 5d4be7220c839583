//! The labels that a kubelet cannot set by itself: the zone, and the control-plane role.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::machine::{BOOT_LABEL, CONTROL_PLANE_LABEL, Machine, NO_LOAD_BALANCERS_LABEL, ZONE_LABEL};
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
    pub(crate) fn note_zone(&self, machine: &Machine, node: &Node) {
        if !machine.zone.is_empty()
            && is_label(ZONE_LABEL, &machine.zone)
            && !node.labels().contains_key(ZONE_LABEL)
        {
            let mut all = self.shared.missing_zones.lock();
            all.entry(self.properties.cluster.clone())
                .or_default()
                .insert(machine.node.clone(), machine.zone.clone());
        }
    }

    pub(crate) async fn label_zones(&self) -> Result<(), String> {
        let missing = self.shared.missing_zones.lock().remove(&self.properties.cluster);
        for (node, zone) in missing.into_iter().flatten().take(MAX_LABELLED_PER_REVIEW) {
            self.api().await?.patch_node(&node, json!({"metadata": {"labels": {ZONE_LABEL: zone}}})).await?;
        }
        Ok(())
    }
}
