//! The ports of backends. When a route's `Port` changes, only the current template of each group moves to the new port. Members of
//! other templates keep the port on which they serve, also after a rollback.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use model::state::ObjectState;
use model::{GroupId, InstanceRef, State};
use serde::{Deserialize, Serialize};

/// The templates of one route that do not use its port. This is a stored format.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct TemplatePorts {
    /// The route's port when this was last updated.
    route: u32,
    /// By group and fingerprint.
    templates: BTreeMap<String, BTreeMap<String, u32>>,
}

impl TemplatePorts {
    pub(super) fn with_names_of(self, object: &ObjectState) -> Self {
        let templates =
            self.templates.into_iter().map(|(group, it)| (object.group_name(&group).to_string(), it));
        Self { templates: templates.collect(), ..self }
    }

    /// Takes in a change of the route's port. A repetition changes nothing, because a group may have been rolled back meanwhile.
    pub(super) fn change(&mut self, from: u32, to: u32, groups: &BTreeSet<GroupId>, state: &State) {
        if self.route == to {
            return;
        }
        let before = std::mem::replace(self, Self { route: to, ..Self::default() }).templates;
        for group in groups.iter().filter_map(|it| state.group(it)) {
            let (id, target) = (group.spec.id.to_string(), &group.template().hash);
            let known = |hash: &String| before.get(&id).and_then(|it| it.get(hash)).copied();
            // `rollout undo` can return to any template in the history.
            let earlier = group.revisions.values().map(|it| it.spec.template.fingerprint());
            let hashes = group.templates.values().map(|it| it.hash.clone()).chain(earlier);
            let ports = hashes.filter(|it| it != target).map(|hash| (known(&hash).unwrap_or(from), hash));
            self.templates
                .insert(id.clone(), ports.filter(|it| it.0 != to).map(|(port, hash)| (hash, port)).collect());
        }
    }

    /// Takes in that the route leads to this port and is to stay there. A change that never took effect may have been recorded.
    pub(super) fn settle(&mut self, port: u32) {
        self.route = port;
        self.templates.values_mut().for_each(|all| all.retain(|_, it| *it != port));
    }

    /// The port of a member, unless it is the route's.
    pub(super) fn of(&self, (group, member): &(GroupId, InstanceRef), state: &State) -> Option<u32> {
        let (ports, group) = (self.templates.get(group.as_str())?, state.group(group)?);
        ports.get(&group.templates.get(&group.occupied(member)?.template)?.hash).copied()
    }
}

/// The address with this port. `None` if it is no IP address, or has a port already.
pub(super) fn with_port(address: &str, port: u32) -> Option<String> {
    Some(SocketAddr::new(address.parse::<IpAddr>().ok()?, port.try_into().ok()?).to_string())
}
