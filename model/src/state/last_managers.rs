//! Refuses commands that would have to destroy the machines of all voting managers, and so could never finish.

use super::State;
use super::group::{GroupState, Lifecycle};
use crate::answer::Refusal;
use crate::command::{Change, Order, Steer, Verb};
use crate::ids::{GroupId, InstanceRef, NodeId, ObjectKey};
use crate::spec::Spec;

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
        let has_no_successor = |it: &GroupState| {
            it.desired() == 1
                && (it.stop_first || it.spec.updating.disruption(&it.spec.allocation).surge == 0)
        };
        match change {
            Change::Object { key, verb: Verb::Destroy } => Vec::from_iter(key.as_group()),
            Change::DeleteObjects { keys, orphan: false } => {
                keys.iter().filter_map(ObjectKey::as_group).collect()
            }
            Change::Object { key, verb: Verb::Rollout(Steer::Restart) } => {
                Vec::from_iter(key.as_group().and_then(|id| if_group(&id, &has_no_successor)))
            }
            Change::Resize { group, size: 0, .. } => Vec::from_iter(if_group(group, &|_| true)),
            Change::Member(it) => Vec::from_iter(if_group(&it.group, &|group| {
                let stops_first = matches!(it.order, Order::Destroy | Order::Shrink) && group.desired() == 1
                    || it.order == Order::Replace && has_no_successor(group);
                stops_first && self.voters().all(|node| self.machine_in(group, node) == Some(&it.instance))
            })),
            Change::Declare { items } | Change::DeclareObjects { groups: items, .. } => {
                let emptied = |Spec::Group(spec): &Spec| {
                    if_group(&spec.id, &|it| {
                        it.desired() > 0 && spec.committed_over(Some(&it.spec)).allocation.count() == 0
                    })
                };
                items.iter().map(|it| &it.spec).filter_map(emptied).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The member of the group on which the manager runs.
    fn machine_in<'a>(&'a self, group: &'a GroupState, node: NodeId) -> Option<&'a InstanceRef> {
        let machine = self.managers.get(&node)?.instance.as_ref()?;
        group.roster.with_id(&machine.id).find(|it| machine.may_be(it))
    }
}
