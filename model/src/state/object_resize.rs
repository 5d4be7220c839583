//! Resizes a group for the object that controls its size. Since feature level 3.

use std::sync::Arc;

use super::State;
use super::context::{Context, accepted};
use super::group::GroupState;
use crate::answer::{ObjectRefusal, Refusal};
use crate::command::{MemberOrder, Order};
use crate::group::remediation::Asked;
use crate::group::report::Adoption;
use crate::group::spec::Allocation;
use crate::ids::{GroupId, InstanceRef, ObjectKey};
use crate::limits::MOST_PRESERVED;
use crate::objects::change::GroupResize;

impl State {
    /// The object that controls the size of a group, if any.
    pub fn size_controller(&self, group: &GroupId) -> Option<&ObjectKey> {
        let claim = GroupResize::claim(group);
        self.objects.iter().find(|(_, it)| it.spec.relations.claims.contains(&claim)).map(|(key, _)| key)
    }

    /// Whether one apply has set the group's `Size`, and is about to prune the object that controls that size. A resize by the object
    /// would outlast the object, and leave the group at a size that no spec has.
    pub fn is_size_taken_back(&self, id: &GroupId) -> bool {
        let Some(controller) = self.size_controller(id) else { return false };
        let group = ObjectKey::group(id);
        self.group(id).is_some_and(|it| !it.spec.size_limits.keeps_size)
            && self
                .prunes
                .values()
                .any(|it| it.keys.contains(controller) && it.successors.contains_key(&group))
    }

    pub(super) fn resize_for_object(
        &mut self,
        context: &mut Context<'_>,
        resize: &GroupResize,
    ) -> Result<(), Refusal> {
        let id = &resize.group;
        let conflict = |what: &str| ObjectRefusal::Conflict.because(format!("group `{id}` {what}"));
        let group = self.groups.get(id).ok_or_else(|| Refusal::NotFound { group: id.clone() })?;
        if group.spec.allocation != Allocation::Size(resize.from) {
            return Err(conflict("was resized meanwhile"));
        }
        if self.level >= 5 && resize.to != resize.from && self.is_size_taken_back(id) {
            return Err(conflict("has a fixed size now"));
        }
        if !resize.park.is_empty() && group.care.preserved.len() + resize.park.len() > MOST_PRESERVED {
            return Err(conflict("has too many preserved instances"));
        }
        let with_data = || resize.remove.iter().find(|it| group.has_data_on(it));
        if let Some(kept) = resize.park.iter().find(|it| self.keeps(id, it)).or_else(with_data) {
            return Err(Refusal::Stays { group: id.clone(), instance: kept.id.clone() });
        }
        for (instances, order) in [
            (&resize.discard, Order::Destroy),
            (&resize.remove, Order::Shrink),
            (&resize.park, Order::Preserve),
        ] {
            for instance in instances {
                accepted(
                    self.order(
                        context,
                        &MemberOrder { group: id.clone(), instance: instance.clone(), order },
                    ),
                )?;
            }
        }
        accepted(self.resize(context, id, resize.to, None))?;
        let Some(group) = self.groups.get_mut(id).map(Arc::make_mut) else { return Ok(()) };
        if !resize.unpark.iter().all(|it| group.unpark(context, it)) {
            return Err(conflict("cannot take the preserved instance back"));
        }
        if resize.to < resize.from && group.staying() > resize.to as usize {
            return Err(conflict("has got more members meanwhile"));
        }
        Ok(())
    }
}

impl GroupState {
    /// How many slots have or are getting a member, without those that a smaller size has already removed.
    pub fn staying(&self) -> usize {
        let is_counted =
            |it| self.roster.slot_of(it).and_then(|it| self.roster.get(it)).is_some_and(|it| it.counts());
        let removed =
            self.care.marks.iter().filter(|(it, mark)| mark.asked == Some(Asked::Shrink) && is_counted(it));
        self.present().saturating_sub(removed.count())
    }

    fn unpark(&mut self, context: &mut Context<'_>, instance: &InstanceRef) -> bool {
        let (id, template) = (self.spec.id.clone(), self.target);
        let Some(slot) = self.roster.free().next() else { return false };
        self.care.preserved.remove(instance).is_some()
            && *self.plugin_of(template) == instance.plugin
            && self.staying() < self.desired()
            && self.adopt(context, &id, &Adoption { slot, instance: instance.id.clone(), template }, false)
    }
}
