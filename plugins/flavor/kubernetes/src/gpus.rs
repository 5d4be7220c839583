//! GPUs, as NVIDIA's device plugin offers them to a kubelet.

use k8s_openapi::api::core::v1::Node;

use crate::quantity;

/// The name of the resource, and the key of the taint that keeps other pods away.
pub(crate) const RESOURCE: &str = "nvidia.com/gpu";
pub(crate) const MODEL_LABEL: &str = "nvidia.com/gpu.product";
/// The number of GPUs that the Node was declared with. During a rollout, that may differ from its group's latest spec.
pub(crate) const COUNT_LABEL: &str = "infrakit.io/gpus";

/// The number of healthy GPUs. `None` until a device plugin has registered.
pub(crate) fn allocatable(node: &Node) -> Option<u64> {
    quantity::amount(RESOURCE, &node.status.as_ref()?.allocatable.as_ref()?.get(RESOURCE)?.0)
}
