//! The annotations that declare local data disposable.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

/// Marks a PersistentVolume, a claim, or the `hostPath` and `emptyDir` volumes of a pod.
const CACHE: &str = "infrakit.io/cache";
pub(crate) const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
/// The names of a pod's volumes, separated by commas.
const SAFE_TO_EVICT_VOLUMES: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes";

pub(crate) fn is_cache(object: &impl ResourceExt) -> bool {
    object.annotations().get(CACHE).is_some_and(|value| value == "true")
}

/// Whether a `hostPath` or `emptyDir` volume of the pod may be lost. cluster-autoscaler's annotations say the same as [`CACHE`].
pub(crate) fn is_cache_volume(pod: &Pod, volume: &str) -> bool {
    let annotation = |key: &str| pod.annotations().get(key).map_or("", String::as_str);
    is_cache(pod)
        || annotation(SAFE_TO_EVICT) == "true"
        || annotation(SAFE_TO_EVICT_VOLUMES).split(',').any(|name| name == volume)
}
