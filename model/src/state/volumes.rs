//! Keeps the data on members' own disks from being destroyed without a user's consent. Since feature level 5.
//!
//! * A volume stays on record until a report releases it, a user gives it up, or its instance is destroyed.
//! * A member that has served, or was adopted, is presumed to hold data until its flavor reports on it.
//! * Admission denies the destroy of an instance with a volume, unless a consent names that volume. A consent ends with the change
//!   that it was given for, so that it cannot cover a later change or failure.
//! * Healing takes such an instance out of its slot, and preserves it.
//!
//! Unlike the instances in `data.rs`, a member with volumes is replaced when its provider has lost it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::State;
use super::context::{Context, accepted};
use super::group::{GroupState, Lifecycle};
use super::slot::{Incarnation, Occupied, Verdict};
use crate::answer::{Answer, ObjectRefusal, Refusal};
use crate::command::Change;
use crate::event::{Kind, Sentence};
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::Reason;
use crate::group::remediation::Asked;
use crate::group::spec::{Allocation, GroupSpec};
use crate::group::volumes::{Consent, GroupVolumes, SetAside, UNREPORTED, VolumeRef, VolumeReport};
use crate::ids::{GroupId, InstanceRef, ObjectKey, Revision, Slot};

/// The most lost instances whose volumes a group remembers.
const MAX_LOST_HOLDERS: usize = 100;

/// Why an instance with volumes is due to be destroyed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Danger {
    /// It has this template, which is not the target. Its flavor may be able to update it in place.
    Outdated(Revision),
    /// The group no longer needs it, or an operator has ordered its destruction.
    Removed,
}

impl GroupState {
    /// Whether the instance has a volume whose loss no user has accepted.
    pub fn keeps_volumes_on(&self, instance: &InstanceRef) -> bool {
        let covers_all =
            is_left_out(Protection::NamedConsent) && self.volumes.expendable.contains_key(instance);
        let is_expendable = |name: &str| covers_all || self.volumes.is_expendable(instance, name);
        self.volumes.on(instance).any(|(name, _)| !is_expendable(name))
            && !self.spec.discards_data
            && self.lifecycle != Lifecycle::Destroying
    }

    /// Whether the instance's volumes forbid a destroy intent with this reason.
    pub fn volumes_forbid(&self, instance: &InstanceRef, reason: Reason) -> bool {
        if !self.keeps_volumes_on(instance) || is_left_out(Protection::VolumeGuard) {
            return false;
        }
        let is_unready = self.occupied(instance).is_some_and(|it| !it.is_ready());
        let loses_nothing = match reason {
            Reason::SetAside | Reason::Evict => true,
            Reason::Remediation => self.volumes.holders.get(instance).is_some_and(|it| it.survives_destroy),
            Reason::Terminate | Reason::RollingUpdate => false,
        };
        !(is_unready && loses_nothing)
    }

    /// The instances with volumes that the stored spec, or an operator's order, would destroy.
    pub fn endangered(&self) -> BTreeMap<&InstanceRef, Danger> {
        self.endangered_with(&self.spec.allocation, Some(self.target))
    }

    /// The same, after `spec` is committed.
    pub fn endangered_by(&self, spec: &GroupSpec) -> BTreeMap<&InstanceRef, Danger> {
        self.endangered_with(&spec.committed_over(Some(&self.spec)).allocation, self.target_for(spec))
    }

    fn endangered_with(
        &self,
        allocation: &Allocation,
        target: Option<Revision>,
    ) -> BTreeMap<&InstanceRef, Danger> {
        let surplus = self.surplus_holders(allocation);
        let danger = |instance: &InstanceRef| {
            let mark = self.care.mark(instance);
            let Some(member) = self.occupied(instance) else {
                return self.given_up.contains_key(instance).then_some(Danger::Removed);
            };
            if mark.protected {
                None
            } else if surplus.contains(instance) || mark.asked.is_some_and(Asked::ends_it) {
                Some(Danger::Removed)
            } else {
                (Some(member.template) != target).then_some(Danger::Outdated(member.template))
            }
        };
        self.volumes.instances().filter_map(|it| Some((it, danger(it)?))).collect()
    }

    /// The members with volumes that do not fit this allocation, even if all members without volumes go first.
    pub fn surplus_holders(&self, allocation: &Allocation) -> BTreeSet<&InstanceRef> {
        let mut by_slot: BTreeMap<&Slot, Vec<&InstanceRef>> = BTreeMap::new();
        for instance in self.volumes.instances() {
            if let Some(slot) = self.roster.slot_of(instance) {
                by_slot.entry(slot).or_default().push(instance);
            }
        }
        let mut slots = Vec::from_iter(by_slot);
        match allocation {
            Allocation::LogicalIds(ids) => {
                let wanted = BTreeSet::from_iter(ids);
                slots.retain(|(slot, _)| slot.logical_id().is_none_or(|it| !wanted.contains(it)));
            }
            Allocation::Size(size) => {
                slots.sort_by_key(|(slot, holders)| {
                    let is_protected = holders.iter().any(|it| self.care.mark(it).protected);
                    let has_consent = holders.iter().any(|it| self.volumes.expendable.contains_key(*it));
                    let is_ready = self.roster.get(slot).is_some_and(|it| it.is_ready());
                    (is_protected, !has_consent, is_ready, Reverse(*slot))
                });
                slots.truncate(slots.len().saturating_sub(*size as usize));
            }
        }
        slots.into_iter().flat_map(|(_, holders)| holders).collect()
    }

    /// Refuses a command that would destroy one of these instances with its volumes.
    pub(super) fn check_keeps_volumes<'a>(
        &self,
        instances: impl IntoIterator<Item = &'a InstanceRef>,
    ) -> Result<(), Refusal> {
        let Some(holder) = instances.into_iter().find(|it| self.keeps_volumes_on(it)) else { return Ok(()) };
        let volumes = self.volumes.describe(holder);
        Err(ObjectRefusal::DataLoss
            .because(format!("`{}` of group `{}` holds {volumes}", holder.id, self.spec.id)))
    }

    pub(super) fn end_spent_consents(&mut self) {
        if self.volumes.expendable.is_empty() || is_left_out(Protection::ConsentEnds) {
            return;
        }
        let endangered = self.endangered();
        let still_holds = |(instance, consent): &(InstanceRef, Consent)| match consent.rollout_to {
            Some(target) => target == self.target && endangered.contains_key(instance),
            None => endangered.get(instance) == Some(&Danger::Removed),
        };
        self.volumes.expendable = self.volumes.expendable.clone().into_iter().filter(still_holds).collect();
    }

    /// Ties the consents for these volumes to the change. A surplus member that is also outdated may stop being surplus while the
    /// others are replaced, so a change that covers the rollout covers that member's replacement too.
    fn bind_consents(&mut self, volumes: &[VolumeRef], change: &Change) {
        let covers_rollout = !matches!(change, Change::Resize { .. } | Change::Member(_));
        for VolumeRef { instance, .. } in volumes {
            let is_outdated = self.occupied(instance).is_some_and(|it| it.template != self.target);
            if let Some(consent) = self.volumes.expendable.get_mut(instance) {
                consent.rollout_to = (covers_rollout && is_outdated).then_some(self.target);
            }
        }
        self.end_spent_consents();
    }

    /// Workloads may have written to the member since its last report.
    pub fn presume_volumes_on(&mut self, instance: &InstanceRef) {
        if !self.volumes.reporting.is_empty() && !is_left_out(Protection::PresumedVolumes) {
            self.volumes.presumed.insert(instance.clone());
        }
    }

    /// Whether the report would change the state.
    pub fn is_news(&self, report: &VolumeReport) -> bool {
        let instance = &report.instance;
        let mut merged = self.volumes.clone();
        let has_released = report.released.iter().any(|name| merged.release(instance, name));
        merged.add(instance, &report.holding);
        has_released
            || merged.holders.get(instance) != self.volumes.holders.get(instance)
            || self.is_in_maintenance(report) != self.care.mark(instance).maintenance.is_some()
    }

    /// A flavor cannot always tell a user's drain from one of the managers.
    fn is_in_maintenance(&self, report: &VolumeReport) -> bool {
        let mark = self.care.mark(&report.instance);
        let is_in_service = |it: &Occupied| it.health.is_settled() && it.terminating.is_none();
        report.in_maintenance
            && mark.order().is_none()
            && mark.drained.is_none()
            && self.occupied(&report.instance).is_some_and(is_in_service)
    }

    fn record_volumes(&mut self, context: &mut Context<'_>, report: &VolumeReport) {
        let instance = &report.instance;
        // The report may have been under way while its instance was destroyed.
        let is_known = self.manages(instance) || self.terminating_strays.contains(instance);
        if !is_known {
            return;
        }
        for name in &report.released {
            self.volumes.release(instance, name);
        }
        self.volumes.add(instance, &report.holding);
        let is_in_maintenance = self.is_in_maintenance(report);
        if is_in_maintenance != self.care.mark(instance).maintenance.is_some() {
            self.care.update(instance, |it| it.maintenance = is_in_maintenance.then_some(context.at));
            // After its maintenance, the member gets the whole of `UnhealthyFor` to recover.
            self.roster.update_instance(instance, |it| {
                if let Verdict::Unhealthy { since } = &mut it.health {
                    *since = context.at;
                }
            });
        }
        self.cancel_order_for_volumes(context, instance);
        self.give_up_if_empty(context, instance);
    }

    /// An order was accepted for what the member held at that time. A smaller size is undone with it, or the group would remove
    /// another member.
    fn cancel_order_for_volumes(&mut self, context: &mut Context<'_>, instance: &InstanceRef) {
        let asked = self.care.mark(instance).asked;
        let is_order = matches!(asked, Some(Asked::Replace | Asked::Destroy | Asked::Shrink));
        if !is_order || !self.keeps_volumes_on(instance) {
            return;
        }
        self.care.update(instance, |it| it.asked = None);
        let former_size = self.desired() as u32 + 1;
        if asked == Some(Asked::Shrink) && self.refuse_size(former_size).is_none() {
            self.resize(context, former_size);
        }
        let what =
            format!("{instance} is not destroyed, because it holds {}", self.volumes.describe(instance));
        let what = Sentence::about(what, self.roster.slot_of(instance), Some(&instance.id));
        context.emit(Some(&self.spec.id), Kind::MemberOrdered, what);
    }

    /// Healing has preserved the instance only for its volumes.
    fn give_up_if_empty(&mut self, context: &Context<'_>, instance: &InstanceRef) {
        if !self.volumes.exist_on(instance) && self.volumes.set_aside.remove(instance).is_some() {
            self.care.preserved.remove(instance);
            self.given_up.insert(instance.clone(), context.at);
        }
    }

    /// Ends an intent that takes a member out of its slot without destroying it.
    pub(super) fn set_aside(&mut self, context: &mut Context<'_>, instance: &InstanceRef, reason: Reason) {
        let Some(slot) = self.roster.slot_of(instance).cloned() else { return };
        let Some(&Occupied { generation, template, .. }) = self.occupied(instance) else { return };
        let what =
            format!("{instance} left slot {slot}, and is preserved with {}", self.volumes.describe(instance));
        context.emit(
            Some(&self.spec.id),
            Kind::InstancePreserved,
            Sentence::about(what, Some(&slot), Some(&instance.id)),
        );
        let may_return = reason == Reason::SetAside;
        self.volumes.set_aside.insert(instance.clone(), SetAside { slot, generation, template, may_return });
        self.care.preserved.insert(instance.clone(), context.at);
        self.roster.vacate(instance);
        self.give_up_if_empty(context, instance);
    }

    /// Makes an instance that was set aside a member again, in its own slot. Healing then destroys a successor without volumes. A
    /// successor with volumes moves to a free slot, so that scale-in asks for the loss of its data and not of the original.
    pub(super) fn take_back(&mut self, context: &mut Context<'_>, instance: &InstanceRef) {
        let Some(former) = self.volumes.set_aside.get(instance).filter(|it| it.may_return) else { return };
        let own_slot = former.slot.clone();
        if self.lifecycle != Lifecycle::Managed || self.paused.is_some() || !self.wants(&own_slot) {
            return;
        }
        let member = self.roster.get(&own_slot).filter(|it| !it.is_free());
        let successor = member.filter(|it| it.incoming.is_none()).and_then(|it| it.occupied());
        let successor = successor.filter(|it| it.terminating.is_none()).cloned();
        let Some(free_slot) = self.roster.free().next() else { return };
        let slot = if member.is_none() || successor.is_some() { own_slot } else { free_slot.clone() };
        if let Some(successor) = successor.filter(|it| self.volumes.exist_on(&it.instance)) {
            self.roster.vacate(&successor.instance);
            self.seat(&free_slot, successor);
        }
        let Some(template) = self.reinstate(context, instance, &slot) else { return };
        self.note_outdated(context, template);
        let what = format!("{instance} has recovered, and is back in slot {slot} with its volumes");
        context.emit(
            Some(&self.spec.id),
            Kind::InstanceReturned,
            Sentence::about(what, Some(&slot), Some(&instance.id)),
        );
    }

    /// Makes the instances that were set aside members again, so that they are destroyed with their group.
    pub(super) fn reinstate_all(&mut self, context: &Context<'_>) {
        for instance in Vec::from_iter(self.volumes.set_aside.keys().cloned()) {
            let Some(slot) = self.roster.free().next() else { return };
            self.reinstate(context, &instance, &slot);
        }
    }

    /// Returns the instance's template.
    fn reinstate(&mut self, context: &Context<'_>, instance: &InstanceRef, slot: &Slot) -> Option<Revision> {
        let SetAside { generation, template, .. } = self.volumes.set_aside.remove(instance)?;
        self.care.preserved.remove(instance);
        self.changed = context.log.index;
        let member = Occupied {
            instance: instance.clone(),
            generation,
            template,
            since: context.at,
            recorded: context.log.index,
            health: Verdict::Ready,
            terminating: None,
        };
        self.seat(slot, member);
        Some(template)
    }

    /// Gives the slot to this member. A present member becomes its successor.
    fn seat(&mut self, slot: &Slot, seated: Occupied) {
        self.vacated.remove(slot);
        self.roster.update(slot, |member| {
            member.generation = member.generation.max(seated.generation);
            member.incoming = member.current.replace(Incarnation::Occupied(seated)).map(Box::new);
        });
    }

    /// Bounds the record of lost instances.
    pub(super) fn forget_lost_holders(&mut self) {
        let is_lost = |it: &&InstanceRef| !self.manages(it) && !self.terminating_strays.contains(*it);
        let lost = Vec::from_iter(self.volumes.instances().filter(is_lost).skip(MAX_LOST_HOLDERS).cloned());
        lost.iter().for_each(|it| self.volumes.forget(it));
    }

    /// The volumes that the group's deletion destroys, in words that do not change with their users.
    pub(super) fn volumes_lost_by_deletion(&self) -> impl Iterator<Item = String> {
        let is_guarded = !self.spec.discards_data && self.lifecycle != Lifecycle::Destroying;
        let holders = self.volumes.instances().filter(move |it| is_guarded && self.manages(it));
        holders.flat_map(|it| self.volumes.refs_on(it)).map(|it| match it.name.as_str() {
            UNREPORTED => format!("unreported data on instance {}", it.instance.id),
            name => format!("{name} on instance {}", it.instance.id),
        })
    }
}

impl State {
    pub(super) fn report_volumes(&mut self, context: &mut Context<'_>, news: &GroupVolumes) -> Answer {
        let Some(group) = self.groups.get_mut(&news.group).map(Arc::make_mut) else {
            return Answer::Refused(Refusal::NotFound { group: news.group.clone() });
        };
        for template in &news.reporting {
            if group.templates.contains_key(template) && group.volumes.reporting.insert(*template).is_none() {
                // A slot can have members of two templates.
                let members = group.roster.with_template(*template).flat_map(|(_, it)| it.instances());
                let served = members.filter(|it| it.template == *template && it.health.is_settled());
                let members = Vec::from_iter(served.map(|it| it.instance.clone()));
                members.iter().for_each(|it| group.presume_volumes_on(it));
            }
        }
        for report in &news.reports {
            group.record_volumes(context, report);
        }
        group.end_spent_consents();
        Answer::Done
    }

    /// Removes volumes from the record for a user. A flavor that still sees one reports it again.
    pub(super) fn forget_volumes(
        &mut self,
        context: &mut Context<'_>,
        volumes: &[VolumeRef],
    ) -> Result<Answer, Refusal> {
        for VolumeRef { instance, name } in volumes {
            for id in self.groups_holding(instance) {
                self.check_unprotected(&ObjectKey::group(&id))?;
                let Some(group) = self.groups.get_mut(&id).map(Arc::make_mut) else { continue };
                if group.volumes.release(instance, name) {
                    let what = format!("{name} on {instance} was given up");
                    let what = Sentence::about(what, group.roster.slot_of(instance), Some(&instance.id));
                    context.emit(Some(&id), Kind::MemberOrdered, what);
                    group.give_up_if_empty(context, instance);
                }
            }
        }
        Ok(Answer::Done)
    }

    /// Makes the change, and keeps the consent for those of the volumes that are then due to be destroyed.
    pub(super) fn allow_data_loss(
        &mut self,
        context: &mut Context<'_>,
        volumes: &[VolumeRef],
        change: &Change,
    ) -> Result<Answer, Refusal> {
        // The change's own checks need the consent, and its steps may end the consent before the last of them needs it.
        self.record_consent(volumes)?;
        let answer = accepted(self.change(context, change))?;
        for id in self.record_consent(volumes)? {
            if let Some(group) = self.groups.get_mut(&id) {
                Arc::make_mut(group).bind_consents(volumes, change);
            }
        }
        Ok(answer)
    }

    /// Returns the groups that have these volumes. Deletion protection overrides a consent.
    fn record_consent(&mut self, volumes: &[VolumeRef]) -> Result<BTreeSet<GroupId>, Refusal> {
        let mut groups = BTreeSet::new();
        for volume @ VolumeRef { instance, name } in volumes {
            for id in self.groups_holding(instance) {
                self.check_unprotected(&ObjectKey::group(&id))?;
                if let Some(group) = self.groups.get_mut(&id).map(Arc::make_mut) {
                    if name == UNREPORTED {
                        group.presume_volumes_on(instance);
                    }
                    group.volumes.accept_loss(volume);
                }
                groups.insert(id);
            }
        }
        Ok(groups)
    }

    fn groups_holding(&self, instance: &InstanceRef) -> Vec<GroupId> {
        let has_it = |it: &GroupState| it.manages(instance) || it.volumes.exist_on(instance);
        self.groups.iter().filter(|(_, it)| has_it(it)).map(|(id, _)| id.clone()).collect()
    }
}
