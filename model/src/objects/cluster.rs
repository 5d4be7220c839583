//! `kind: cluster`: a whole Kubernetes cluster or Swarm. It is expanded into groups and other objects, and applied together with
//! them. The stored object keeps the values that were resolved for it. Plugins read the spec too, so its types are in `types`.

mod change;

use types::field::Field;

use super::spec::{Kind, Relations};
use crate::group::spec::{Allocation, GroupSpec, Window, Windows};
use crate::ids::ObjectKey;

pub use change::{ConfirmedBy, FixedField, Requirement, check_change, check_flavor_change, key_stage_of};
pub use types::cluster::*;

pub const KIND: Kind = Kind {
    name: "cluster",
    plugins: |_| Vec::new(),
    check: |root| {
        check_maintenance(&root.get("properties").get("Maintenance"));
        Relations {
            uses: Cluster::read(root).groups.iter().map(|it| ObjectKey::group(it).into()).collect(),
            ..Relations::default()
        }
    },
};

fn check_maintenance(maintenance: &Field<'_>) {
    const REMEDY: &str = r#"write it like `Windows: ["Sun 03:00-06:00"]`, in UTC"#;
    let windows = maintenance.get("Windows").items();
    if !maintenance.is_absent() && !(1..=Windows::MOST).contains(&windows.len()) {
        maintenance.wrong(format!("Maintenance needs 1 to {} windows", Windows::MOST), REMEDY);
    }
    for window in windows {
        if let Some(Err(error)) = window.required().text().map(|it| it.parse::<Window>()) {
            maintenance.get("Windows").wrong(error.to_string(), REMEDY);
        }
    }
}

/// `Maintenance.Windows`, or `None` if the cluster has no `Maintenance`.
pub fn maintenance_windows(cluster: &Cluster) -> Option<Windows> {
    let written = &cluster.maintenance.as_ref()?.windows;
    let windows = Vec::from_iter(written.iter().filter_map(|it| it.parse().ok()));
    // An empty list would always be open.
    Windows::new(&windows).filter(|_| !windows.is_empty())
}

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
    fn new_sources_need_no_confirmation() {
        let old = cluster(json!({"Plugin": "google"}), &["203.0.113.7"]);
        assert_eq!(check_change(&old, &old), Ok([].into()));
        for new in [
            cluster(json!({"Plugin": "google"}), &[]),
            cluster(json!({"Plugin": "google", "Network": "198.51.100.0/24"}), &["203.0.113.7"]),
        ] {
            assert_eq!(check_change(&old, &new), Ok([].into()));
        }
    }

    #[test]
    fn the_mesh_cannot_be_added_later() {
        let provider = |mesh| json!({"Plugin": "ssh", "Hosts": [{"address": "192.0.2.1"}], "Mesh": mesh});
        let old = cluster(provider(None), &[]);
        assert_eq!(check_change(&old, &cluster(provider(Some(false)), &[])), Ok([].into()));
        assert_eq!(
            check_change(&old, &cluster(provider(Some(true)), &[])).unwrap_err().field,
            "Provider.Mesh"
        );
    }

    #[test]
    fn only_a_minor_version_of_kubernetes_follows_patch_releases() {
        for (orchestrator, settings, is_valid) in [
            ("Kubernetes", json!({"Version": "1.34"}), true),
            ("Kubernetes", json!({"Version": "1.34.3"}), false),
            ("Swarm", json!({}), false),
        ] {
            let properties = json!({
                orchestrator: settings,
                "Provider": {"Plugin": "google"},
                "Access": {"SSHKey": "key.pub"},
                "Maintenance": {"Windows": ["Sun 03:00-06:00"], "KubernetesPatches": true},
            });
            let checked = check(key("cluster/prod").unwrap(), properties, Value::Null);
            assert_eq!(checked.is_ok(), is_valid, "{settings}");
        }
    }

    #[test]
    fn maintenance_needs_valid_windows() {
        for (windows, is_valid) in [(&["Sun 03:00-06:00"][..], true), (&[], false), (&["at night"], false)] {
            let properties = json!({
                "Swarm": {},
                "Provider": {"Plugin": "google"},
                "Access": {"SSHKey": "key.pub"},
                "Maintenance": {"Windows": windows},
            });
            let spec = check(key("cluster/prod").unwrap(), properties, Value::Null).ok();
            let read = spec.map(|(spec, _)| maintenance_windows(&spec.read(Cluster::read)).is_some());
            assert_eq!(read, is_valid.then_some(true), "{windows:?}");
        }
    }
}
