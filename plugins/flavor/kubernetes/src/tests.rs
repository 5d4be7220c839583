//! Tests that need no cluster. `cluster-tests/machines` has those with real kubeadm.

mod add_ons;
mod api_server;
mod assigned;
mod boot_script;
mod certificates;
mod drains;
mod following;
mod founding;
mod gpus;
mod hardening;
mod installation;
mod inventory;
mod keys;
mod membership;
mod nodes;
mod readiness;
mod rotation;
mod serving_certificates;
mod updates;
mod validation;
mod volumes;
mod workloads;

use std::sync::Arc;

use serde_json::{Value, json};
use spi::{Context, Error, Flavors, Index, InstanceSpec, Peer, Scope, SecretValues};
use types::tags::{self, Tags};
use types::{Allocation, Opaque};

use crate::flavor::Flavor;
use crate::properties::{Properties, Role};
use crate::record::Record;

const ADDRESSES: [&str; 3] = ["127.0.0.11", "127.0.0.12", "127.0.0.13"];

fn ids(addresses: &[&str]) -> Allocation {
    Allocation::LogicalIds(addresses.iter().map(|it| (*it).into()).collect())
}

/// Valid properties with these changes. Nothing listens on the port.
fn properties(changes: Value) -> Opaque {
    let mut all = json!({"KubeClusterID": "prod", "Version": "1.34.3", "KubeBindPort": 1});
    all.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    Opaque::from_json(all.to_string())
}

fn scope(role: Role, version: &str) -> Scope {
    crate::topology::scope(role, &Properties::read(&properties(json!({"Version": version}))).unwrap())
}

fn group_of(role: Role) -> (&'static str, Allocation) {
    if role == Role::Worker { ("workers", Allocation::Size(2)) } else { ("control", ids(&ADDRESSES)) }
}

fn peer(role: Role, target: &str, running: &[&str]) -> Peer {
    let (name, allocation) = group_of(role);
    let mut peer = Peer::new(name, allocation, vec![scope(role, target)]);
    peer.running = running.iter().map(|it| scope(role, it)).collect();
    peer
}

/// The managers' side of the calls. Each call goes to a new plugin, as it may after a leader change.
struct Managers {
    secrets: SecretValues,
    peers: Vec<Peer>,
}

impl Managers {
    fn new() -> Self {
        let peers = vec![peer(Role::ControlPlane, "1.34.3", &[]), peer(Role::Worker, "1.34.3", &[])];
        Self { secrets: SecretValues::new(), peers }
    }

    fn flavor(&self, role: Role) -> (Flavor, Arc<Context>) {
        let context =
            Arc::new(Context::new(group_of(role).0, self.secrets.clone(), self.peers.clone(), false));
        (Flavor { role, shared: Arc::default(), context: Some(context.clone()) }, context)
    }

    async fn validate(&self, role: Role, changes: Value) -> Result<(), Error> {
        self.flavor(role).0.validate(&properties(changes), &group_of(role).1).await
    }

    async fn prepare(
        &mut self,
        role: Role,
        slot: &str,
        intent: &str,
        changes: Value,
    ) -> Result<InstanceSpec, Error> {
        let tags: Tags = [(tags::SLOT, slot), (tags::INTENT, intent)]
            .map(|(key, value)| (key.into(), value.into()))
            .into();
        let logical_id = (role == Role::ControlPlane).then(|| slot.into());
        let spec = InstanceSpec {
            properties: Opaque::null(),
            tags,
            init: String::new(),
            logical_id,
            attachments: Vec::new(),
        };
        let ((flavor, context), (group, allocation)) = (self.flavor(role), group_of(role));
        let prepared = flavor
            .prepare(&properties(changes), spec, &allocation, &Index { group: group.into(), sequence: 3 })
            .await?;
        self.secrets.extend(context.to_store());
        Ok(prepared)
    }

    /// Records that the first machine has completed `kubeadm init`.
    async fn established(mut self) -> Self {
        self.prepare(Role::ControlPlane, ADDRESSES[0], "first", json!({})).await.unwrap();
        let record = self.secrets.get_mut("kubernetes.prod.state").unwrap();
        let (voters, old) = (vec![ADDRESSES[0].parse().unwrap()], Record::decode(record).unwrap());
        *record = Record { established: true, voters, ..old }.encode();
        self
    }
}
