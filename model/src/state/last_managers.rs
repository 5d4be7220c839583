//! Refuses commands that would have to destroy the machines of all voting managers, and so could never finish.

use serde_json::Value;

use super::group::{GroupState, Lifecycle};
use super::{Occupied, State};
use crate::answer::Refusal;
use crate::command::{Change, Order, Steer, Verb};
use crate::group::spec::{GroupSpec, Spec, Template};
use crate::ids::{GroupId, InstanceRef, NodeId, ObjectKey, Slot};
use crate::part::Opaque;

impl State {
    pub(super) fn check_keeps_a_manager(&self, change: &Change) -> Result<(), Refusal> {
        let emptied = self.groups_emptied_by(change);
        if self.level < 4 || emptied.is_empty() {
            return Ok(());
        }
        let hosts = |group: &GroupState, node| self.machine_in(group, node).is_some();
        let is_lost = |node| {
            let mut hosting = self.groups.values().filter(|it| hosts(it, node));
            hosting.any(|it| {
                it.lifecycle == Lifecycle::Destroying || it.desired() == 0 || emptied.contains(&it.spec.id)
            })
        };
        let hosts_a_voter =
            |id: &&GroupId| self.group(id).is_some_and(|it| self.voters().any(|node| hosts(it, node)));
        match emptied.iter().find(hosts_a_voter) {
            Some(group) if self.voters().all(is_lost) => Err(Refusal::LastManagers { group: group.clone() }),
            _ => Ok(()),
        }
    }

    /// The groups that the change leaves without a machine, at least until a replacement exists. Only a group that creates managers
    /// counts as emptied by a smaller size; any other group keeps the managers' machines, and stays usable.
    fn groups_emptied_by(&self, change: &Change) -> Vec<GroupId> {
        let if_group = |id: &GroupId, holds: &dyn Fn(&GroupState) -> bool| {
            self.group(id).filter(|it| holds(it) && it.spec.template.makes_managers()).map(|_| id.clone())
        };
        match change {
            Change::Object { key, verb: Verb::Destroy } => Vec::from_iter(key.as_group()),
            Change::DeleteObjects { keys, orphan: false } => {
                keys.iter().filter_map(ObjectKey::as_group).collect()
            }
            Change::Object { key, verb: Verb::Rollout(Steer::Restart) } => {
                Vec::from_iter(key.as_group().and_then(|id| if_group(&id, &GroupState::has_no_successor)))
            }
            Change::Resize { group, size: 0, .. } => Vec::from_iter(if_group(group, &|_| true)),
            Change::Member(it) => Vec::from_iter(if_group(&it.group, &|group| {
                let stops_first = matches!(it.order, Order::Destroy | Order::Shrink) && group.desired() == 1
                    || it.order == Order::Replace && group.has_no_successor();
                stops_first && self.voters().all(|node| self.machine_in(group, node) == Some(&it.instance))
            })),
            Change::Declare { items } | Change::DeclareObjects { groups: items, .. } => {
                let emptied = |Spec::Group(spec): &Spec| {
                    if_group(&spec.id, &|it| {
                        let spec = spec.committed_over(Some(&it.spec));
                        it.desired() > 0 && spec.allocation.count() == 0
                            || has_no_successor(it, &spec) && self.replaces_a_voter(it, &spec)
                    })
                };
                items.iter().map(|it| &it.spec).filter_map(emptied).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Whether the spec starts a rollout that has to replace a voter's machine in its own slot. A machine that has never been
    /// ready does not count, because `infrakit bootstrap` may run again on it with a corrected spec.
    fn replaces_a_voter(&self, group: &GroupState, spec: &GroupSpec) -> bool {
        let hash = spec.template.fingerprint();
        let keeps_slot = |machine| match (spec.allocation.logical_ids(), group.roster.slot_of(machine)) {
            (Some(ids), Some(Slot::Logical(id))) => ids.contains(id),
            (None, Some(Slot::Ordinal(_))) => true,
            _ => false,
        };
        let wanted = fixed_part(&spec.template, self.level);
        let is_outdated = |it: &Occupied| {
            group
                .templates
                .get(&it.template)
                .is_none_or(|it| it.hash != hash && fixed_part(&it.template, self.level) != wanted)
        };
        let machines = self.voters().filter_map(|node| self.machine_in(group, node));
        let mut staying = machines.filter(|it| keeps_slot(it)).filter_map(|it| group.occupied(it));
        hash != group.template().hash && staying.any(|it| it.health.is_settled() && is_outdated(it))
    }

    /// The member of the group on which the manager runs.
    fn machine_in<'a>(&'a self, group: &'a GroupState, node: NodeId) -> Option<&'a InstanceRef> {
        let machine = self.managers.get(&node)?.instance.as_ref()?;
        group.roster.with_id(&machine.id).find(|it| machine.may_be(it))
    }
}

impl GroupState {
    /// Whether the group can have only one machine at a time.
    pub fn has_no_successor(&self) -> bool {
        has_no_successor(self, &self.spec)
    }
}

/// The flavor properties that usually change in place. If the flavor needs a new machine after all, admission holds the rollout.
const LIVE_PROPERTIES: [&str; 7] =
    ["Labels", "Taints", "NodeLabels", "EngineLabels", "AuthorizedKeys", "Sysctls", "Files"];
/// The same for the software that a `BootService` installs.
const COMPONENT_PROPERTIES: [&str; 5] = ["Packages", "Engine", "Version", "Install", "KubeletConfiguration"];

/// The template without the flavor properties that need no new machine, also inside a `combo`. The managers apply `AddOns` themselves.
fn fixed_part(template: &Template, level: u32) -> Template {
    fn strip(value: &mut Value, live: &[&str]) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| strip(item, live)),
            Value::Object(fields) => fields.retain(|key, value| {
                let is = |name: &&str| key.eq_ignore_ascii_case(name);
                // The `Files` of `BootService.Manager` are written only at boot.
                strip(value, if is(&"Manager") { &[] } else { live });
                let is_empty = value.as_object().is_some_and(serde_json::Map::is_empty);
                let is_live = live.iter().any(is) || !live.is_empty() && is_empty && is(&"Kubeadm");
                !(is(&"AddOns") || is_live)
            }),
            _ => {}
        }
    }
    let mut live = Vec::new();
    if level >= 5 {
        live.extend(LIVE_PROPERTIES);
        if !crate::boot::settings_in(&template.flavor.properties).is_empty() {
            live.extend(COMPONENT_PROPERTIES);
        }
    }
    let mut template = template.clone();
    if let Ok(mut properties) = serde_json::from_str(template.flavor.properties.as_json()) {
        strip(&mut properties, &live);
        template.flavor.properties = Opaque::from_json(properties.to_string());
    }
    template
}

/// Whether the spec allows the group only one machine at a time.
fn has_no_successor(group: &GroupState, spec: &GroupSpec) -> bool {
    spec.allocation.count() == 1
        && (group.stop_first || spec.updating.disruption(&spec.allocation).surge == 0)
}
