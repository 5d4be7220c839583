//! What an ingress owns on each load balancer.
//!
//! The name of a record is the JSON list `[BALANCER, PORT, null]` for a route, and `[BALANCER, PORT, ID]` for a backend.

use std::collections::{BTreeMap, BTreeSet};

use model::objects::change::ReportedChanges;
use model::state::ObjectState;
use model::{GroupId, InstanceRef, PluginName};
use serde_json::json;

/// The port of a backend's route, or 0 if all routes share their backends, and the backend's ID.
pub(super) type BackendKey = (u32, String);
pub(super) type Member = (GroupId, InstanceRef);

#[derive(Debug, Clone, Default)]
pub(super) struct Records {
    /// By port, with the configuration that the load balancer has accepted last.
    pub(super) routes: BTreeMap<u32, String>,
    /// `None` for a backend that the spec lists by ID.
    pub(super) backends: BTreeMap<BackendKey, Option<Member>>,
}

pub(super) fn record_name(balancer: &PluginName, port: u32, backend: Option<&str>) -> String {
    json!([balancer.as_str(), port, backend]).to_string()
}

impl Records {
    pub(super) fn all(object: &ObjectState) -> BTreeMap<PluginName, Self> {
        let mut all = BTreeMap::<PluginName, Self>::new();
        for (name, value) in &object.records {
            let Ok((balancer, port, backend)) = serde_json::from_str::<(String, u32, Option<String>)>(name)
            else {
                continue;
            };
            let records = all.entry(balancer.into()).or_default();
            let member = |[group, plugin, id]: [String; 3]| {
                (group.into(), InstanceRef { plugin: plugin.into(), id: id.into() })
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

    pub(super) fn members(&self) -> impl Iterator<Item = &InstanceRef> {
        self.backends.values().flatten().map(|(_, member)| member)
    }

    /// The report that turns `before` into these records, and holds their new members.
    pub(super) fn changes_since(&self, before: &Self, balancer: &PluginName) -> ReportedChanges {
        let mut changes = ReportedChanges::default();
        for port in BTreeSet::from_iter(self.routes.keys().chain(before.routes.keys())) {
            if self.routes.get(port) != before.routes.get(port) {
                changes.records.push((record_name(balancer, *port, None), self.routes.get(port).cloned()));
            }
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
