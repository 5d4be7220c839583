//! In-place updates: the flavor applies a new template to a running member, which is not replaced.
//!
//! This is possible when the templates differ only in the flavor's properties, or in `FallbackTypes`. The member counts as
//! having the new template from the entry with `Fact::Updating`, and the flavor is called until the update succeeds.
//! An in-place update has no intent. One that needs a drain follows the rules in [`super::disruption`].

use super::context::Context;
use super::group::{GroupState, Lifecycle};
use super::slot::Member;
use crate::event::{Kind, Sentence};
use crate::group::remediation::InPlace;
use crate::ids::{GroupId, InstanceRef, Revision, Slot};

impl GroupState {
    /// Whether nothing but the flavor's own properties tells this template from the target's: only then may its flavor
    /// bring one to the other.
    pub fn differs_by_flavor(&self, template: Revision) -> bool {
        self.differs_by_flavor_from(template, &self.template().template)
    }

    /// The same for another template than the target.
    pub fn differs_by_flavor_from(&self, template: Revision, new: &crate::Template) -> bool {
        // What was made of nobody knows what is like nothing.
        if template == Revision(0) {
            return false;
        }
        let Some(old) = self.templates.get(&template).map(|it| &it.template) else { return false };
        old != new && old.flavor.plugin == new.flavor.plugin && old.has_instance_of(new)
    }

    /// How many may be brought to another template at once: as many as may be replaced.
    pub fn updated_at_once(&self) -> usize {
        let may = self.spec.updating.disruption(&self.spec.allocation);
        may.surge + may.unavailable
    }

    /// How many are being brought to another template. Whoever has failed keeps no other waiting.
    pub fn updating_now(&self) -> usize {
        self.care.marks.keys().filter(|it| self.is_updating(it)).count()
    }

    /// Whether it is being brought to another template, and has not failed.
    pub fn is_updating(&self, instance: &InstanceRef) -> bool {
        self.care.mark(instance).is_updating()
            && self
                .roster
                .slot_of(instance)
                .zip(self.occupied(instance))
                .is_some_and(|(slot, it)| !self.rollout.has_failed(slot, it.generation))
    }

    /// Whether this member may get the target's template while it runs: it holds its slot alone, and there is a place for
    /// it. One that is on its way to another template goes on in its own place, whatever the limits are now.
    pub fn may_update(&self, slot: &Slot, instance: &InstanceRef) -> bool {
        let holder = self.roster.get(slot).filter(|it| it.incoming.is_none()).and_then(Member::occupied);
        let is_it = holder.is_some_and(|it| {
            it.instance == *instance
                && it.terminating.is_none()
                && it.template != self.target
                && self.differs_by_flavor(it.template)
        });
        is_it
            && self.care.mark(instance).disruptive_update().is_none()
            && (self.is_updating(instance) || self.updating_now() < self.updated_at_once())
    }

    /// A member has the target's template from now on, and its flavor has still to bring it there: whatever it has of
    /// either, it is told apart from who has all of the old one.
    pub(super) fn begin_update(&mut self, context: &Context<'_>, slot: &Slot, instance: &InstanceRef) {
        let acts = self.lifecycle == Lifecycle::Managed && self.paused.is_none();
        if !acts || !self.may_update(slot, instance) {
            return;
        }
        let target = self.target;
        self.roster.update_instance(instance, |it| it.template = target);
        let begun = InPlace { since: context.at, done: false, from: None };
        self.care.update(instance, |it| it.updated = Some(begun));
    }

    /// A late word about another template changes nothing.
    pub(super) fn updated(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        instance: &InstanceRef,
        template: Revision,
    ) {
        let has_it = self.occupied(instance).is_some_and(|it| it.template == template);
        let mark = self.care.mark(instance);
        let Some(begun) = mark.updated.filter(|it| has_it && !it.done) else { return };
        self.care.update(instance, |it| it.updated = Some(InPlace { done: true, from: None, ..begun }));
        if template == self.target {
            self.progress(context, instance);
        }
        let what = format!("{instance} was updated in place to the template of revision {template}");
        let what = Sentence::about(what, self.roster.slot_of(instance), Some(&instance.id));
        context.emit(Some(id), Kind::InstanceUpdated, what);
    }

    /// The rollout is over: how its members got their template says nothing any more.
    pub(super) fn forget_updates(&mut self) {
        let done = self.care.marks.iter().filter(|(_, mark)| mark.updated.is_some_and(|it| it.done));
        let done: Vec<InstanceRef> = done.map(|(it, _)| it.clone()).collect();
        for instance in done {
            self.care.update(&instance, |it| it.updated = None);
        }
    }
}
