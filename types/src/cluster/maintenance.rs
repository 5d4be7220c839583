//! When a cluster's machines get security updates and reboot.

use crate::field::Field;
use crate::versions::numbers;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Maintenance {
    /// As written, such as `Sun 03:00-06:00`.
    pub windows: Vec<String>,
    /// Whether an only manager, or a node with data, may reboot.
    pub allows_downtime: bool,
    /// Whether the cluster moves to each new patch release of its Kubernetes version.
    pub follows_patch_releases: bool,
}

impl Maintenance {
    pub(super) fn read(field: Field<'_>, kubernetes_version: Option<&str>) -> Option<Self> {
        let field = field.with_only(&["Windows", "AllowDowntime", "KubernetesPatches"]);
        let patches = field.get("KubernetesPatches");
        let follows_patch_releases = patches.flag().unwrap_or(false);
        match kubernetes_version {
            _ if !follows_patch_releases => {}
            None => patches.wrong("this cluster is a Swarm", "remove the field"),
            Some(version) if numbers(version).len() > 2 => patches.wrong(
                "Kubernetes.Version names one patch release",
                "write the version with two numbers, or remove this field",
            ),
            Some(_) => {}
        }
        (!field.is_absent()).then(|| Self {
            windows: field.get("Windows").texts(),
            allows_downtime: field.get("AllowDowntime").flag().unwrap_or(false),
            follows_patch_releases,
        })
    }
}
