//! The Kubernetes release of a cluster, with its checksums and its container runtime, as `Resolved` records them.

use std::collections::BTreeMap;

use model::objects::cluster::{Cluster, NodePool};
use serde_json::{Value, json};

use crate::input::Input;

/// The start of a key in `Resolved`, followed by a release.
pub const RUNC: &str = "Kubernetes.Runc.";
/// The start of a key in `Resolved`, followed by a key of `Install.Checksums`.
pub const CHECKSUM: &str = "Kubernetes.Checksum.";

/// A field of a flavor's properties, in any letter case.
pub(crate) fn field_of<'a>(properties: &'a Value, name: &str) -> Option<&'a Value> {
    properties.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

/// A field of the flavor's `Install`, if the file sets it for this pool or for the whole cluster.
pub fn written_install<'a>(cluster: &'a Cluster, pool: &'a NodePool, field: &str) -> Option<&'a Value> {
    [&pool.flavor, &cluster.flavor]
        .into_iter()
        .find_map(|flavor| field_of(field_of(flavor, "Install")?, field))
}

/// The Kubernetes release of the machines.
pub fn release_of(cluster: &Cluster) -> Option<&str> {
    let written = cluster.kubernetes_version()?;
    Some(cluster.resolved.get(&format!("{}{written}", Cluster::RELEASE)).map_or(written, String::as_str))
}

impl Input<'_> {
    /// The flavor's `Install` for a pool, or null. It leaves out the fields that the file sets.
    ///
    /// A pool that overrides `Version` keeps the pins of that release, so that a new version of the cluster does not replace its machines.
    pub(crate) fn pinned_install(&self, pool: &NodePool) -> Value {
        let resolved = &self.cluster.resolved;
        let pool_version = field_of(&pool.flavor, "Version").and_then(Value::as_str);
        let pool_release = pool_version.map(|version| version.trim_start_matches('v'));
        let Some(release) = pool_release.or(self.cluster.pinned_release()) else { return Value::Null };
        let pinned = |prefix: &str| resolved.get(&format!("{prefix}{release}"));
        let Some(containerd) = pinned(Cluster::CONTAINERD) else { return Value::Null };
        let runtime = json!({"Containerd": containerd, "Runc": pinned(RUNC)});
        let all = resolved.iter().filter_map(|(key, checksum)| Some((key.strip_prefix(CHECKSUM)?, checksum)));
        let checksums = BTreeMap::from_iter(all.filter(|(key, _)| key.split('/').next() == Some(release)));
        let is_unset = |field: &str| written_install(self.cluster, pool, field).is_none();
        json!({
            "Runtime": is_unset("ContainerdVersion").then_some(runtime),
            "Checksums": (is_unset("Checksums") && !checksums.is_empty()).then_some(checksums),
        })
    }
}
