//! Keeps instances that hold data from being destroyed, or replaced by empty ones, as a side effect. Since feature level 4.
//!
//! An object marks each of its groups that holds data, and any other group is marked if its plugin declares that. A member of such a
//! group goes only with an explicit deletion, or while an operator's confirmation lasts. A member that disappears keeps its slot until it
//! returns or an operator confirms the loss.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::State;
use super::bounds::Bounds;
use super::group::{GroupState, Lifecycle};
use super::object_state::ObjectState;
use super::slot::Occupied;
use crate::answer::{Answer, ObjectRefusal, Refusal};
use crate::failpoints::{Protection, is_left_out};
use crate::group::remediation::Asked;
use crate::group::spec::GroupSpec;
use crate::ids::{GroupId, InstanceRef, ObjectKey, PluginName};
use crate::objects::change::{ObjectDeclaration, ReportedChanges};
use crate::objects::{Target, owned, reference};

impl GroupState {
    /// Whether the member's data is guarded. One that has never been ready may be replaced, or a failed creation would stay for ever.
    pub fn has_data_on(&self, member: &InstanceRef) -> bool {
        self.holds_data
            && self.lifecycle != Lifecycle::Destroying
            && self.occupied(member).is_some_and(|it: &Occupied| it.health.is_settled())
            && !is_left_out(Protection::DataGuard)
    }

    /// Whether no rollout, scale-in or healing may destroy the member, because of its data.
    pub(crate) fn keeps_data_on(&self, member: &InstanceRef, bounds: &Bounds) -> bool {
        !bounds.allows_data_loss
            && self.has_data_on(member)
            && self.care.mark(member).asked != Some(Asked::Shrink)
    }

    /// How many members with data the spec would replace or remove.
    pub fn data_lost_by(&self, spec: &GroupSpec) -> usize {
        if !self.holds_data {
            return 0;
        }
        let target = self.target_for(spec);
        let names = spec.allocation.logical_ids().map(BTreeSet::from_iter);
        let (mut all, mut kept) = (0, 0);
        for (slot, member) in self.roster.taken(None) {
            let is_wanted =
                names.as_ref().zip(slot.logical_id()).is_none_or(|(names, it)| names.contains(it));
            for it in member.instances().filter(|it| self.has_data_on(&it.instance)) {
                all += 1;
                kept += usize::from(is_wanted && Some(it.template) == target);
            }
        }
        all - kept.min(spec.allocation.count())
    }

    /// An adopted instance can have data although it has not been ready here.
    fn has_data(&self) -> bool {
        self.holds_data && self.lifecycle != Lifecycle::Destroying && self.running() > 0
    }
}

impl State {
    /// The parts of a group or another object whose data its deletion would destroy.
    pub fn data_of(&self, key: &ObjectKey) -> Vec<String> {
        let parts = self
            .objects
            .get(key)
            .filter(|it| !it.owned.is_empty())
            .into_iter()
            .flat_map(|it| it.records.keys());
        let whole = key.as_group().unwrap_or_else(|| owned::group_id(key, ""));
        let groups =
            parts.map(|it| (owned::group_id(key, it), it.as_str())).chain([(whole, "its instances")]);
        groups
            .filter(|(id, _)| self.group(id).is_some_and(|it| it.has_data()))
            .map(|(_, name)| name.to_owned())
            .chain(self.volumes_of(key))
            .collect()
    }

    /// The part of [`State::data_of`] that is on the members' own disks.
    pub(super) fn volumes_of(&self, key: &ObjectKey) -> impl Iterator<Item = String> + use<'_> {
        key.as_group().and_then(|it| self.group(&it)).into_iter().flat_map(|it| it.volumes_lost_by_deletion())
    }

    /// Whether instances of this type hold data. What a spec says overrides the plugin's declaration.
    pub fn holds_data(&self, plugin: &PluginName, by_spec: Option<bool>) -> bool {
        by_spec.unwrap_or_else(|| self.data_types.contains(plugin))
    }

    /// Whether an operator has confirmed a loss of data for the group or its owner. Deletion protection overrides that.
    pub fn allows_data_loss_in(&self, group: &GroupId) -> bool {
        match self.owners.get(group) {
            Some(key) => {
                // A pool's confirmation covers all its instances.
                let covers = |object: &ObjectState| {
                    self.level < 4
                        || *group == owned::group_id(key, "")
                        || self
                            .group(group)
                            .is_some_and(|it| it.members().all(|it| object.expendable.contains(it)))
                };
                self.objects.get(key).is_some_and(|it| it.allows_data_loss && covers(it))
                    && !self.protected.contains(key)
            }
            None => {
                self.group(group).is_some_and(|it| it.allows_data_loss)
                    && !self.protected.contains(&ObjectKey::group(group))
            }
        }
    }

    /// Ties a confirmation to the instances that exist now. It lasts until its object converges, and must cover neither another resource
    /// nor the successor of this one.
    pub(super) fn confirm_loss_of(&mut self, item: &ObjectDeclaration) {
        let (key, parts) = (&item.spec.key, BTreeSet::from_iter(item.lost_parts.iter().map(String::as_str)));
        let Some(object) = self.objects.get_mut(key).filter(|_| !parts.is_empty()).map(Arc::make_mut) else {
            return;
        };
        // The predecessors of a resource are named `NAME/1` and so on.
        let is_lost = |it: &&String| {
            parts.contains(it.as_str()) || it.rsplit_once('/').is_some_and(|it| parts.contains(it.0))
        };
        let groups =
            object.records.keys().filter(is_lost).filter_map(|it| self.groups.get(&owned::group_id(key, it)));
        object.expendable.extend(groups.flat_map(|it| it.members().cloned()));
    }

    pub(super) fn add_data_type(&mut self, plugin: &PluginName) -> Answer {
        self.data_types.insert(plugin.clone());
        for id in Vec::from_iter(self.groups.keys().cloned()) {
            self.guard_data(&id, false, true);
        }
        Answer::Done
    }

    /// Marks a group without an owner by its plugins. A pipeline that applies the same spec again must not cancel a confirmation.
    pub(super) fn guard_data(&mut self, id: &GroupId, is_confirmed: bool, is_unchanged: bool) {
        let Some(group) =
            self.group(id).filter(|it| it.spec.template.flavor.plugin.as_str() != owned::NO_FLAVOR)
        else {
            return;
        };
        let holds_data =
            group.templates.values().any(|it| self.data_types.contains(&it.template.instance.plugin));
        let marks = (holds_data, is_confirmed || is_unchanged && group.allows_data_loss);
        if marks != (group.holds_data, group.allows_data_loss)
            && let Some(group) = self.groups.get_mut(id).map(Arc::make_mut)
        {
            (group.holds_data, group.allows_data_loss) = marks;
        }
    }

    /// The group would keep its data anyway. Refusing the spec spares the operator a stalled rollout.
    pub(super) fn check_keeps_data(
        &self,
        stored: &GroupState,
        spec: &GroupSpec,
        is_confirmed: bool,
    ) -> Result<(), Refusal> {
        if !stored.holds_data || self.owners.contains_key(&spec.id) {
            return Ok(());
        }
        let spec = spec.committed_over(Some(&stored.spec));
        match stored.data_lost_by(&spec) {
            lost if lost == 0 || spec == *stored.spec => Ok(()),
            _ if is_confirmed => self.check_unprotected(&ObjectKey::group(&spec.id)),
            lost => Err(ObjectRefusal::DataLoss.because(format!(
                "the change to group/{} destroys the data of {lost} of its instances",
                spec.id
            ))),
        }
    }

    /// A missing resource that the group's spec refers to.
    pub fn missing_resource_of(&self, group: &GroupId) -> Option<Target> {
        let group = self.group(group).filter(|_| !self.missing_data.is_empty())?;
        reference::targets_of(&group.spec.template).into_iter().find(|it| self.missing_data.contains(it))
    }

    /// Whether an object may destroy one of its groups.
    pub fn check_may_destroy(&self, owner: &ObjectState, group: &GroupId) -> Result<(), Refusal> {
        if owner.deleting
            || self.allows_data_loss_in(group)
            || self.group(group).is_none_or(|it| !it.has_data())
        {
            return Ok(());
        }
        Err(ObjectRefusal::DataLoss.because(format!("destroying group `{group}` would destroy its data")))
    }

    pub(super) fn record_data(&mut self, owner: &ObjectState, changes: &ReportedChanges) {
        for (id, holds_data) in changes.holds_data.iter().filter(|(id, _)| owner.owned.contains(id)) {
            if let Some(group) = self.groups.get_mut(id) {
                Arc::make_mut(group).holds_data = *holds_data;
            }
        }
        for (part, is_missing) in &changes.missing {
            let target = Target { key: owner.spec.key.clone(), part: Some(part.clone()) };
            match is_missing {
                true => self.missing_data.insert(target),
                false => self.missing_data.remove(&target),
            };
        }
    }
}
