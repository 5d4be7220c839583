//! The entries of a cluster's `Resolved` that do not belong to a provider or to a Kubernetes release.
//!
//! An entry is decided once and then stored, so that neither a later file nor a later release replaces the machines by accident.

use model::objects::cluster::Cluster;
use spi::blueprint::Features;

/// The authorized SSH keys, one on each line.
pub const SSH_KEY: &str = Cluster::SSH_KEY;
/// Present if the provider's plugin cannot start a stopped machine.
pub const CANNOT_START: &str = "CannotStartMachines";
/// The names of the plugin's environment variables that were set at the creation, separated by spaces.
pub(crate) const VARIABLES: &str = "Variables";
/// `true` if the cluster was created without workers.
pub(crate) const RUNS_PODS: &str = "ControlPlaneRunsPods";

/// The layout of InfraKit 0.5.0.
const FIRST_LAYOUT: &str = "1";
/// The templates have the pinned container runtime and checksums.
const PINNED_LAYOUT: &str = "2";
const KNOWN_LAYOUTS: [&str; 3] = [FIRST_LAYOUT, PINNED_LAYOUT, Cluster::HARDENED_LAYOUT];

/// Whether the cluster has never been resolved.
pub fn is_new(cluster: &Cluster) -> bool {
    !cluster.resolved.contains_key(Cluster::LAYOUT)
}

/// Adds the entries that every expansion needs, and keeps those that exist.
///
/// `variables` are the names of the plugin's environment variables that are set.
pub fn add_defaults(cluster: &mut Cluster, authorized_keys: String, variables: &[String]) {
    let defaults = [
        (Cluster::LAYOUT, FIRST_LAYOUT.to_owned()),
        (SSH_KEY, authorized_keys),
        (VARIABLES, variables.join(" ")),
        (RUNS_PODS, cluster.workers.is_empty().to_string()),
    ];
    for (key, value) in defaults {
        cluster.resolved.entry(key.to_owned()).or_insert(value);
    }
}

/// Whether the cluster has the entries of [`add_defaults`].
pub fn is_complete(cluster: &Cluster) -> bool {
    [Cluster::LAYOUT, SSH_KEY, VARIABLES, RUNS_PODS].iter().all(|key| cluster.resolved.contains_key(*key))
}

/// Gives a new version of a cluster the values that were resolved for the stored one.
pub fn inherit(new: &mut Cluster, old: &Cluster, features: Features) {
    new.resolved.clone_from(&old.resolved);
    // An unknown layout stays, and is refused later.
    if new.asks_for_hardening && has_known_layout(old) {
        harden(new, features);
    }
    // InfraKit 0.5.0 recorded no release, and its machines use the distribution's containerd. With this entry, a return to the old
    // version gives those machines again.
    if let Some(version) = old.kubernetes_version()
        && Some(version) != new.kubernetes_version()
    {
        new.resolved.entry(format!("{}{version}", Cluster::RELEASE)).or_insert_with(|| version.to_owned());
    }
}

/// False if a later release has resolved the cluster. The templates of this release would then replace its machines.
pub fn has_known_layout(cluster: &Cluster) -> bool {
    cluster.resolved.get(Cluster::LAYOUT).is_some_and(|layout| KNOWN_LAYOUTS.contains(&layout.as_str()))
}

/// Raises the layout version as far as the file asks for. Call it after the Kubernetes release has been resolved.
///
/// `is_new` is the result of [`is_new`] before [`add_defaults`].
pub fn select_layout(cluster: &mut Cluster, features: Features, is_new: bool) {
    if is_new && features.hosts && cluster.wants_mesh() {
        cluster.resolved.insert(Cluster::MESH.to_owned(), true.to_string());
    }
    if is_new && cluster.adopted.is_none() || cluster.asks_for_hardening || cluster.is_hardened() {
        harden(cluster, features);
    } else if cluster.pinned_release().is_some() {
        cluster.resolved.insert(Cluster::LAYOUT.to_owned(), PINNED_LAYOUT.to_owned());
    }
}

/// Selects the hardened layout, with a firewall on each machine if the provider has none.
fn harden(cluster: &mut Cluster, features: Features) {
    cluster.resolved.insert(Cluster::LAYOUT.to_owned(), Cluster::HARDENED_LAYOUT.to_owned());
    if features.needs_host_firewall() {
        cluster.resolved.insert(Cluster::HOST_FIREWALL.to_owned(), true.to_string());
    }
}
