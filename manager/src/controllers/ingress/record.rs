//! What an ingress owns on each load balancer.
//!
//! The name of a record is the JSON list `[BALANCER, PORT, null]` for a route, `[BALANCER, PORT, ID]` for a backend,
//! `[BALANCER, PORT]` for the ports of a route's templates, and `[BALANCER, PORT, null, null]` for a route's ownership.

use std::collections::{BTreeMap, BTreeSet};

use model::objects::change::ReportedChanges;
use model::state::ObjectState;
use model::{GroupId, InstanceRef, PluginName};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::ports::TemplatePorts;

/// The port of a backend's route, or 0 if all routes share their backends, and the backend's ID.
pub(super) type BackendKey = (u32, String);
pub(super) type Member = (GroupId, InstanceRef);

#[derive(Debug, Clone, Default)]
pub(super) struct Records {
    /// By port, with the configuration that the load balancer has accepted last.
    pub(super) routes: BTreeMap<u32, String>,
    /// `None` for a backend that the spec lists by ID.
    pub(super) backends: BTreeMap<BackendKey, Option<Member>>,
    /// By the port of the route. Only a route whose `Port` has changed has an entry.
    pub(super) ports: BTreeMap<u32, TemplatePorts>,
    /// By the port of the route. A route without an entry was created by this object, and may have the backends of others.
    pub(super) ownership: BTreeMap<u32, Ownership>,
}

/// This is a stored format, since feature level 4.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Ownership {
    /// The route existed before, so it is never removed.
    Adopted,
    /// This object created the route, and in this lineage of the cluster all its backends were recorded.
    Exclusive(u32),
}

pub(super) fn record_name(balancer: &PluginName, port: u32, backend: Option<&str>) -> String {
    json!([balancer.as_str(), port, backend]).to_string()
}

impl Records {
    pub(super) fn all(object: &ObjectState) -> BTreeMap<PluginName, Self> {
        let mut all = BTreeMap::<PluginName, Self>::new();
        for (name, value) in &object.records {
            if let Ok((balancer, port)) = serde_json::from_str::<(String, u32)>(name) {
                let ports =
                    serde_json::from_str::<TemplatePorts>(value).unwrap_or_default().with_names_of(object);
                all.entry(balancer.into()).or_default().ports.insert(port, ports);
            }
            if let Ok((balancer, port, (), ())) = serde_json::from_str::<(String, u32, (), ())>(name) {
                let ownership = serde_json::from_str(value).unwrap_or(Ownership::Adopted);
                all.entry(balancer.into()).or_default().ownership.insert(port, ownership);
            }
            let Ok((balancer, port, backend)) = serde_json::from_str::<(String, u32, Option<String>)>(name)
            else {
                continue;
            };
            let records = all.entry(balancer.into()).or_default();
            let member = |[group, plugin, id]: [String; 3]| {
                (object.group_name(&group), InstanceRef { plugin: plugin.into(), id: id.into() })
            };
            match backend {
                Some(id) => {
                    drop(records.backends.insert((port, id), serde_json::from_str(value).ok().map(member)))
                }
                None => drop(records.routes.insert(port, value.to_string())),
            }
        }
        all
    }

    pub(super) fn forget_route(&mut self, port: u32) {
        self.routes.remove(&port);
        self.ports.remove(&port);
        self.ownership.remove(&port);
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.backends.values().flatten()
    }

    /// The report that turns `before` into these records, and holds their new members.
    pub(super) fn changes_since(&self, before: &Self, balancer: &PluginName) -> ReportedChanges {
        let mut changes = ReportedChanges::default();
        for port in BTreeSet::from_iter(self.routes.keys().chain(before.routes.keys())) {
            if self.routes.get(port) != before.routes.get(port) {
                changes.records.push((record_name(balancer, *port, None), self.routes.get(port).cloned()));
            }
        }
        for (port, value) in changed(&self.ports, &before.ports) {
            changes.records.push((json!([balancer.as_str(), port]).to_string(), value));
        }
        for (port, value) in changed(&self.ownership, &before.ownership) {
            changes.records.push((json!([balancer.as_str(), port, null, null]).to_string(), value));
        }
        let (mut added, mut removed) = (BTreeSet::new(), BTreeSet::new());
        for key in BTreeSet::from_iter(self.backends.keys().chain(before.backends.keys())) {
            let now = self.backends.get(key);
            if now != before.backends.get(key) {
                let encode = |it: &Option<Member>| {
                    json!(it.as_ref().map(|(group, it)| [group.as_str(), it.plugin.as_str(), it.id.as_str()]))
                };
                changes
                    .records
                    .push((record_name(balancer, key.0, Some(&key.1)), now.map(|it| encode(it).to_string())));
                changes.hold.extend(now.cloned().flatten());
                if now.is_some() { &mut added } else { &mut removed }.insert(key.1.as_str());
            }
        }
        for (what, ids) in [("registering with", added), ("drained from", removed)]
            .into_iter()
            .filter(|(_, ids)| !ids.is_empty())
        {
            changes.events.push(format!(
                "{what} {balancer}: {}",
                model::problem::excerpt(&Vec::from_iter(ids).join(", "))
            ));
        }
        changes
    }
}

/// The ports whose value differs, each with its new value as JSON.
fn changed<T: PartialEq + Serialize>(
    now: &BTreeMap<u32, T>,
    before: &BTreeMap<u32, T>,
) -> Vec<(u32, Option<String>)> {
    let ports = BTreeSet::from_iter(now.keys().chain(before.keys()))
        .into_iter()
        .filter(|it| now.get(it) != before.get(it));
    ports.map(|port| (*port, now.get(port).map(|it| json!(it).to_string()))).collect()
}
