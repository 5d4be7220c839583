//! `kind: cluster`: a whole Kubernetes cluster or Swarm. It is expanded into groups and other objects, and applied together with
//! them. The stored object keeps the values that were resolved for it. Plugins read the spec too, so its types are in `types`.

mod change;

use super::spec::{Kind, Relations};
use crate::group::spec::{Allocation, GroupSpec};
use crate::ids::ObjectKey;

pub use change::{ConfirmedBy, FixedField, Requirement, check_change, check_flavor_change};
pub use types::cluster::*;

pub const KIND: Kind = Kind {
    name: "cluster",
    plugins: |_| Vec::new(),
    check: |root| Relations {
        uses: Cluster::read(root).groups.iter().map(|it| ObjectKey::group(it).into()).collect(),
        ..Relations::default()
    },
};

pub fn is_cluster(key: &ObjectKey) -> bool {
    key.kind.as_str() == KIND.name
}

/// The most machines that a group of this size can have: its autoscaler's maximum, and the surge of a rollout.
pub fn peak_machines(spec: &GroupSpec, size: usize) -> u64 {
    let largest = spec.size_limits.max.unwrap_or(size as u32);
    let surge = if largest == 0 { 0 } else { spec.updating.disruption(&Allocation::Size(largest)).surge };
    u64::from(largest) + surge as u64
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::objects::{check, key};

    fn cluster(provider: Value, from: &[&str]) -> Cluster {
        let properties =
            json!({"Swarm": {}, "Provider": provider, "Access": {"SSHKey": "key.pub", "From": from}});
        let options = json!({"Resolved": {Cluster::HOST_FIREWALL: "true"}});
        check(key("cluster/prod").unwrap(), properties, options).unwrap().0.read(Cluster::read)
    }

    #[test]
    fn a_hardened_cluster_needs_every_manager_at_level_5() {
        for (layout, level) in [("1", 4), (Cluster::HARDENED_LAYOUT, 5)] {
            let properties =
                json!({"Swarm": {}, "Provider": {"Plugin": "google"}, "Access": {"SSHKey": "key.pub"}});
            let options = json!({"Resolved": {Cluster::LAYOUT: layout}});
            let (spec, _) = check(key("cluster/prod").unwrap(), properties, options).unwrap();
            let objects = vec![crate::objects::change::ObjectDeclaration {
                spec,
                if_revision: None,
                confirmed: Default::default(),
                allow_data_loss: false,
                lost_parts: Vec::new(),
                repair: false,
                imports: Vec::new(),
            }];
            let change = crate::Change::DeclareObjects {
                objects,
                groups: Vec::new(),
                origin: Default::default(),
                prune: None,
                renames: Default::default(),
            };
            assert_eq!(change.level(), level);
        }
    }

    #[test]
    fn new_sources_need_a_client_that_updates_the_machines() {
        let old = cluster(json!({"Plugin": "google"}), &["203.0.113.7"]);
        assert_eq!(check_change(&old, &old), Ok([].into()));
        for new in [
            cluster(json!({"Plugin": "google"}), &[]),
            cluster(json!({"Plugin": "google", "Network": "198.51.100.0/24"}), &["203.0.113.7"]),
        ] {
            assert_eq!(check_change(&old, &new), Ok([Requirement::FirewallUpdated].into()));
        }
    }
}
