//! Keeps instances that hold data from being destroyed, or replaced by empty ones, as a side effect. Since feature level 4.
//!
//! An object marks each of its groups that holds data. A member of such a group goes only with the object's deletion, or while an
//! operator's confirmation lasts. A member that disappears keeps its slot until it returns or an operator confirms the loss.

use std::sync::Arc;

use super::State;
use super::group::{GroupState, Lifecycle};
use super::object_state::ObjectState;
use super::slot::Occupied;
use crate::answer::{ObjectRefusal, Refusal};
use crate::bounds::Bounds;
use crate::failpoints::{Protection, is_left_out};
use crate::ids::{GroupId, InstanceRef, ObjectKey};
use crate::objects::change::ReportedChanges;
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
        !bounds.allows_data_loss && self.has_data_on(member)
    }

    /// An adopted instance can have data although it has not been ready here.
    fn has_data(&self) -> bool {
        self.holds_data && self.lifecycle != Lifecycle::Destroying && self.running() > 0
    }
}

impl State {
    /// The parts of an object whose data its deletion would destroy.
    pub fn data_of(&self, key: &ObjectKey) -> Vec<String> {
        let parts = self.objects.get(key).into_iter().flat_map(|it| &it.spec.relations.provides);
        let names = parts.map(|it| (it.as_str(), it.as_str())).chain([("", "its instances")]);
        let has_data = |part| self.group(&owned::group_id(key, part)).is_some_and(|it| it.has_data());
        names.filter(|(part, _)| has_data(part)).map(|(_, name)| name.to_owned()).collect()
    }

    /// Whether an operator has confirmed a loss of data for the group's owner. Deletion protection overrides that.
    pub fn allows_data_loss_in(&self, group: &GroupId) -> bool {
        self.owners
            .get(group)
            .filter(|it| !self.protected.contains(*it))
            .and_then(|it| self.objects.get(it))
            .is_some_and(|it| it.allows_data_loss)
    }

    /// A missing resource that the group's spec refers to.
    pub fn missing_resource_of(&self, group: &GroupId) -> Option<Target> {
        let group = self.group(group).filter(|_| !self.missing_data.is_empty())?;
        reference::targets_of(&group.spec.template).into_iter().find(|it| self.missing_data.contains(it))
    }

    pub(super) fn check_may_destroy(&self, owner: &ObjectState, group: &GroupId) -> Result<(), Refusal> {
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
