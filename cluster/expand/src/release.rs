//! The Kubernetes release of a cluster, with its checksums and its container runtime, as `Resolved` records them.

use std::collections::BTreeMap;

use blueprint::{Cluster, NodePool};
use serde_json::{Value, json};

use crate::input::Input;

/// The start of a key in `Resolved`, followed by a release.
pub const RUNC: &str = "Kubernetes.Runc.";
/// The start of a key in `Resolved`, followed by a key of `Install.Checksums`.
pub const CHECKSUM: &str = "Kubernetes.Checksum.";

/// Keys match in any case.
fn get<'a>(map: &'a Value, name: &str) -> Option<&'a Value> {
    map.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
}

/// A field of the flavor's `Install`, as the file overrides it for a pool.
pub fn written_install<'a>(cluster: &'a Cluster, pool: &'a NodePool, field: &str) -> Option<&'a Value> {
    [&pool.flavor, &cluster.flavor].into_iter().find_map(|it| get(get(it, "Install")?, field))
}

/// Records the version of a cluster from InfraKit 0.5.0 when it first changes. That version keeps the distribution's containerd.
pub fn note_change(old: &Cluster, new: &mut Cluster) {
    if let Some(version) = old.kubernetes_version().filter(|it| Some(*it) != new.kubernetes_version()) {
        new.resolved.entry(format!("{}{version}", Cluster::RELEASE)).or_insert_with(|| version.to_owned());
    }
}

/// The Kubernetes release of the machines.
pub fn release_of(cluster: &Cluster) -> Option<&str> {
    let written = cluster.kubernetes_version()?;
    Some(cluster.resolved.get(&format!("{}{written}", Cluster::RELEASE)).map_or(written, String::as_str))
}

impl Input<'_> {
    /// The flavor's `Install` for a pool, or null. It leaves out what the file has chosen itself. A pool that overrides `Version` keeps
    /// the pins of that release, so that a new version of the cluster does not replace its machines.
    pub(crate) fn pinned_install(&self, pool: &NodePool) -> Value {
        let resolved = &self.cluster.resolved;
        let own = get(&pool.flavor, "Version").and_then(Value::as_str).map(|it| it.trim_start_matches('v'));
        let has_pins = |it: &&str| resolved.contains_key(&format!("{}{it}", Cluster::CONTAINERD));
        let Some(release) = own.or(self.cluster.pinned_release()).filter(has_pins) else {
            return Value::Null;
        };
        let is_open = |field: &str| written_install(self.cluster, pool, field).is_none();
        let pinned = |start: &str| resolved.get(&format!("{start}{release}"));
        let runtime = json!({"Containerd": pinned(Cluster::CONTAINERD), "Runc": pinned(RUNC)});
        let sums = resolved.iter().filter_map(|(key, sum)| Some((key.strip_prefix(CHECKSUM)?, sum)));
        let sums = BTreeMap::from_iter(sums.filter(|(key, _)| key.split('/').next() == Some(release)));
        json!({
            "Runtime": is_open("ContainerdVersion").then_some(runtime),
            "Checksums": (is_open("Checksums") && !sums.is_empty()).then_some(sums),
        })
    }
}
