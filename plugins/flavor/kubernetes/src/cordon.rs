//! The marks that a drain leaves on a Node. They tell the managers' changes from those of a user, so that only the former are undone.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::machine::NO_LOAD_BALANCERS_LABEL;

/// The annotation with the time of the latest call that drained a Node in order to destroy it.
pub(crate) const DRAINING: &str = "infrakit.io/draining";
/// The annotation of a Node whose drain has completed, so that its machine is about to be destroyed.
pub(crate) const DRAINED: &str = "infrakit.io/drained";
/// The annotation of a Node that such a drain has cordoned. An abandoned drain does not undo somebody else's cordon.
pub(crate) const CORDONED: &str = "infrakit.io/cordoned";
/// The annotation of a worker that has been in maintenance. It may be stopped in a warm pool while another machine has its slot,
/// and it may return in any slot. The annotation therefore stays for good.
pub(crate) const MAINTAINED: &str = "infrakit.io/maintained";

/// The annotation of a Node in maintenance. It is `true` if the Node was cordoned before, and then stays so afterwards.
const WAS_CORDONED: &str = "infrakit.io/was-cordoned";

/// The annotation of a Node that a drain has taken out of its load balancers, with the time until which the drain waits for them.
pub(crate) const EXCLUDED_UNTIL: &str = "infrakit.io/excluded-until";
/// The annotation with the time of the first eviction.
pub(crate) const EVICTING_SINCE: &str = "infrakit.io/evicting-since";
/// The annotation with the time from which a drain has waited only for VolumeAttachments.
pub(crate) const DETACHING_SINCE: &str = "infrakit.io/detaching-since";

/// Whether the Node has a cordon that none of the managers' drains has made.
pub(crate) fn is_cordoned_by_user(node: &Node) -> bool {
    let annotations = node.annotations();
    let is_own =
        annotations.contains_key(CORDONED) || annotations.get(WAS_CORDONED).is_some_and(|it| it == "false");
    !is_own && node.spec.as_ref().and_then(|spec| spec.unschedulable) == Some(true)
}

/// The patch that undoes the drain of a Node that stays after all.
pub(crate) fn undo_drain(node: &Node) -> Value {
    let mut patch = json!({"metadata": {"annotations": {DRAINING: null, DRAINED: null, CORDONED: null, EVICTING_SINCE: null, DETACHING_SINCE: null}}});
    if node.annotations().contains_key(CORDONED) {
        patch["spec"] = json!({"unschedulable": null});
    }
    if !node.annotations().contains_key(WAS_CORDONED) {
        undo_exclusion(node, &mut patch);
    }
    patch
}

fn undo_exclusion(node: &Node, patch: &mut Value) {
    if node.annotations().contains_key(EXCLUDED_UNTIL) {
        patch["metadata"]["annotations"][EXCLUDED_UNTIL] = Value::Null;
        patch["metadata"]["labels"] = json!({NO_LOAD_BALANCERS_LABEL: null});
    }
}

pub(crate) fn is_in_maintenance(node: &Node) -> bool {
    node.annotations().contains_key(WAS_CORDONED)
}

/// A repeated call keeps what the first one has recorded.
pub(crate) fn enter_maintenance(node: &Node) -> Value {
    let is_cordoned = node.spec.as_ref().and_then(|it| it.unschedulable) == Some(true);
    let is_foreign =
        is_cordoned && ![CORDONED, EVICTING_SINCE].iter().any(|it| node.annotations().contains_key(*it));
    let was_cordoned =
        node.annotations().get(WAS_CORDONED).cloned().unwrap_or_else(|| is_foreign.to_string());
    json!({"spec": {"unschedulable": true}, "metadata": {"annotations": {WAS_CORDONED: was_cordoned}}})
}

pub(crate) fn leave_maintenance(node: &Node) -> Value {
    let mut patch = json!({"metadata": {"annotations": {EVICTING_SINCE: null, DETACHING_SINCE: null, WAS_CORDONED: null}}});
    if node.annotations().get(WAS_CORDONED).is_none_or(|it| it != "true") {
        patch["spec"] = json!({"unschedulable": null});
    }
    undo_exclusion(node, &mut patch);
    patch
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maintenance_leaves_a_cordon_that_it_did_not_make() {
        let node = |json: Value| serde_json::from_value::<Node>(json).expect("a Node");
        for is_cordoned in [false, true] {
            let entered =
                enter_maintenance(&node(json!({"metadata": {}, "spec": {"unschedulable": is_cordoned}})));
            assert_eq!(enter_maintenance(&node(entered.clone())), entered);
            assert_eq!(leave_maintenance(&node(entered)).get("spec").is_none(), is_cordoned);
        }
    }
}
