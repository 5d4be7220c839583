//! Holds keep members from being destroyed while requests can reach them.

use std::sync::Arc;

use super::State;
use super::context::Context;
use crate::failpoints::{Protection, is_left_out};
use crate::ids::{GroupId, InstanceId, InstanceRef, ObjectKey};
use crate::objects::holds_members;

impl State {
    /// Holds those of `instances` that this log entry has adopted. A load balancer may serve them without a record, such as after a
    /// restore, and the group could destroy them before its ingresses have looked.
    pub(super) fn hold_adopted<'a>(
        &mut self,
        context: &Context<'_>,
        id: &GroupId,
        instances: impl Iterator<Item = &'a InstanceId>,
    ) {
        let is_enabled = self.level >= 4 && !is_left_out(Protection::AdoptedHold);
        let Some(group) = self.group(id).filter(|_| is_enabled) else { return };
        let is_new =
            |it: &&InstanceRef| group.occupied(it).is_some_and(|it| it.recorded == context.log.index);
        let adopted =
            Vec::from_iter(instances.flat_map(|it| group.roster.with_id(it)).filter(is_new).cloned());
        self.hold_for_users(id, &adopted);
    }

    /// Holds strays that are about to be destroyed, for the same reason. Since feature level 5.
    pub(super) fn hold_given_up(&mut self, id: &GroupId, strays: &[InstanceRef]) {
        if self.level >= 5 {
            self.hold_for_users(id, strays);
        }
    }

    fn hold_for_users(&mut self, id: &GroupId, instances: &[InstanceRef]) {
        if instances.is_empty() {
            return;
        }
        let target = self.owners.get(id).cloned().unwrap_or_else(|| ObjectKey::group(id)).into();
        for key in Vec::from_iter(self.declared_users(&target).filter(holds_members)) {
            Arc::make_mut(&mut self.objects[&key]).holds.extend(instances.iter().cloned());
        }
    }
}
