//! Nodes that an external cloud controller initializes.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;

use crate::machine::readiness;
use crate::properties::CloudProvider;

/// The tag of an instance whose Node has a cloud's own provider ID. The managers derive that ID for cluster-autoscaler.
pub(crate) const CLOUD_TAG: &str = "infrakit.kubernetes.cloud";
pub(crate) const UNINITIALIZED_TAINT: &str = "node.cloudprovider.kubernetes.io/uninitialized";

impl CloudProvider {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Aws => "aws",
            Self::Hetzner => "hetzner",
        }
    }
}

pub(crate) fn check_initialized(node: &Node) -> Result<(), String> {
    if node.spec.iter().flat_map(|it| it.taints.iter().flatten()).any(|it| it.key == UNINITIALIZED_TAINT) {
        return Err(format!("waiting for the cloud controller to initialize the Node {}", node.name_any()));
    }
    Ok(())
}

/// Refuses a successor for a working machine that only the cloud controller holds up. The successor would miss its boot deadline too,
/// and so would the next one.
pub(crate) fn check_successor_helps(in_slot: &[Node], successor: &str) -> Result<(), String> {
    let mut working = in_slot.iter().filter(|it| it.name_any() != successor && readiness(it).0 == "True");
    working.try_for_each(check_initialized).map_err(|why| {
        format!("{why}; a new machine would wait too, so none is created; check the cloud controller's log")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_working_uninitialized_predecessor_holds_up_a_new_machine() {
        for (name, taint, ready, is_admitted) in [
            ("old", UNINITIALIZED_TAINT, "True", false),
            ("old", UNINITIALIZED_TAINT, "Unknown", true),
            ("old", "gpu", "True", true),
            ("new", UNINITIALIZED_TAINT, "True", true),
        ] {
            let node = json!({
                "metadata": {"name": name},
                "spec": {"taints": [{"key": taint, "effect": "NoSchedule"}]},
                "status": {"conditions": [{"type": "Ready", "status": ready}]},
            });
            let result = check_successor_helps(&[serde_json::from_value(node).expect("a Node")], "new");
            assert_eq!(result.is_ok(), is_admitted, "{name} {taint} {ready}");
        }
    }
}
