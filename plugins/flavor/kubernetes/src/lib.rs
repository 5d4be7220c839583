//! The Kubernetes flavors: `kubernetes/manager` for the control plane and `kubernetes/worker` for worker nodes.
//!
//! Machines are set up by kubeadm, with etcd on the control-plane machines. All groups with the same `KubeClusterID` form one
//! cluster, which is one [scope](spi::Scope). The managers store the cluster's keys and its [`record`] as secrets of that scope, and
//! pass them with every call. The plugin itself stores nothing.

mod add_on_review;
mod add_ons;
mod adoption;
mod api;
mod caches;
mod certificates;
mod cloud_controller;
mod cluster;
mod cluster_settings;
mod connect;
mod cordon;
mod core_dns;
mod declared;
mod downloads;
mod drain;
mod encryption;
mod etcd;
mod flavor;
mod gpus;
mod grants;
mod hardened_settings;
mod hardening;
mod health;
mod host_pod;
mod inheritance;
mod install;
mod inventory;
mod keys;
mod kubeadm;
mod kubeconfig;
mod load_balancers;
mod machine;
mod membership;
mod node_labels;
mod node_updates;
mod prepare;
mod properties;
mod proxies;
mod quantity;
mod record;
mod recovery;
mod registries;
mod removed_apis;
mod review;
mod roster;
mod rotation;
mod script;
mod serving_certificates;
mod snapshot;
mod stale_nodes;
#[cfg(test)]
mod tests;
mod topology;
mod update;
mod version;
mod volumes;
mod watch;
mod webhooks;
mod workloads;

use std::sync::Arc;

use spi::{Kind, Plugin, Schema};

pub use adoption::adopted_secrets;
use flavor::Flavor;
use properties::{Properties, Role};
pub use rotation::new_keys;
pub use snapshot::etcd_snapshot;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "kubernetes",
    summary: "runs a Kubernetes cluster with kubeadm: joins, checks, drains and upgrades its nodes",
    options: &[],
    schema: Schema::of::<properties::Fields>("1.0.0").with_check(|it, _| {
        let read = Properties::read(it)?;
        properties::refuse(add_ons::inline_problems(&read.fields.add_ons))?;
        read.lint()
    }),
    make: |_| Box::pin(async { Ok(plugin()) }),
};

/// The plugin.
pub fn plugin() -> Plugin {
    let shared = Arc::default();
    let of = |role| Arc::new(Flavor { role, shared: Arc::clone(&shared), context: None });
    Plugin::default()
        .with_flavor("manager", of(Role::ControlPlane))
        .with_flavor("worker", of(Role::Worker))
        .with_scopes()
        .handling_lost_instances()
        .maintaining()
        .updating()
        .with_workloads()
        .with_volumes()
        .with_steps()
        .with_dry_runs()
}
