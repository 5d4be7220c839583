//! Admission: the rules by which every replica grants or denies a claim. A faulty leader cannot bypass them.
//!
//! * A slot has one running or pending instance, plus one successor during a start-first replacement. Groups
//!   with logical IDs have no successors.
//! * A group gets no more members than its size. A successor is admitted only while the group has fewer than
//!   its size plus `MaxSurge` instances, including those that are being destroyed.
//! * A member that has a successor is destroyed for a replacement only when the successor is ready. Without a
//!   successor, the destroy must respect `MaxUnavailable`, unless an operator ordered it.
//! * Healing requires that the member is not ready, that the circuit breaker is closed, and that the slot has
//!   not been replaced too often.
//! * An unproven target template gets only as many members as its trial allows, and none before its plugins accept it.
//! * The machine of a manager is destroyed only after the manager's removal from the Raft membership is committed.
//! * A member with data is destroyed only with an operator's confirmation. While a resource with data is missing, no member
//!   that uses it is created or replaced.
//! * An instance with volumes is destroyed only with a consent that names them. It gets a successor only while it is not ready.
//! * Open intents, the cluster's instances and the creation rate stay within the bounds in `limits.rs`.
//!
//! The planner applies the same limits beforehand, so that it reports a wait reason instead of being denied.

use std::sync::Arc;

use super::bounds::Bounds;
use super::context::Context;
use super::group::{GroupState, Lifecycle, TemplateRecord};
use super::slot::{Incarnation, Member, Occupied};
use crate::answer::Denial;
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::{Intent, Placement, Reason, Task};
use crate::group::remediation::Asked;
use crate::group::report::{Claim, Creation};
use crate::group::spec::Allocation;
use crate::ids::{Generation, InstanceId, InstanceRef, IntentId, Revision, Slot};
use crate::limits::MOST_OPEN;

/// The end of an instance, as it is claimed.
struct End<'a> {
    instance: &'a InstanceId,
    slot: Option<&'a Slot>,
    template: Revision,
    reason: Reason,
}

impl GroupState {
    /// Opens an intent: at most one living or pending instance a slot, and one that takes it over; never more
    /// members than wanted or than the cluster may have, not too many in a short time, a destroy only of a named
    /// and not yet terminating instance, and never of one that a manager runs on.
    pub(super) fn admit(
        &mut self,
        context: &Context<'_>,
        id: IntentId,
        claim: &Claim,
        bounds: &mut Bounds,
    ) -> Result<(), Denial> {
        // One plugin that hangs may hold all that the cluster may open: any group may still open one.
        let reserved = bounds.level >= 2 && self.intents.is_empty();
        if self.intents.len() >= MOST_OPEN || bounds.open == 0 && !reserved {
            return Err(Denial::TooManyOpen);
        }
        if self.paused.is_some() {
            return Err(Denial::Paused);
        }
        let needs_resources = match claim {
            Claim::Provision { .. } | Claim::Replace { .. } => true,
            Claim::Destroy { reason, .. } => reason.replaces(),
            Claim::Label { .. } => false,
        };
        if needs_resources && bounds.missing_resource.is_some() {
            return Err(Denial::GroupNotManaged);
        }
        let task = match claim {
            Claim::Provision { slot, creation } => {
                self.admit_provision(context, id, slot, *creation, bounds)?
            }
            Claim::Replace { slot, creation } => self.admit_replace(context, id, slot, *creation, bounds)?,
            Claim::Destroy { instance, slot, template, reason } => {
                let end = End { instance, slot: slot.as_ref(), template: *template, reason: *reason };
                self.admit_destroy(context, id, &end, bounds)?
            }
            Claim::Label { instance } => self.admit_label(instance, bounds)?,
        };
        bounds.open = bounds.open.saturating_sub(1);
        let placement = match claim {
            Claim::Provision { slot, creation } | Claim::Replace { slot, creation } if context.level >= 3 => {
                Placement { detour: creation.detour, position: self.roster.position(slot) }
            }
            _ => Placement::default(),
        };
        let intent = Intent {
            id,
            task,
            attempt: 1,
            admitted: context.log.index,
            term: context.log.term,
            since: context.at,
            placement,
        };
        self.intents.insert(id, intent);
        Ok(())
    }

    fn admit_provision(
        &mut self,
        context: &Context<'_>,
        id: IntentId,
        slot: &Slot,
        creation: Creation,
        bounds: &mut Bounds,
    ) -> Result<Task, Denial> {
        if self.lifecycle != Lifecycle::Managed {
            return Err(Denial::GroupNotManaged);
        }
        let guarded = !is_left_out(Protection::Admission);
        let taken = self.roster.get(slot).is_some_and(|member| !member.is_free());
        if taken && guarded {
            return Err(Denial::SlotTaken);
        }
        let has_enough = self.has_enough() && (context.level < 3 || self.staying() >= self.desired());
        if (has_enough || !self.wants(slot)) && guarded {
            return Err(Denial::EnoughMembers);
        }
        let template = self.admit_template(creation, bounds)?;
        self.pay_for_one(context, bounds)?;
        if template == self.target {
            self.rollout.growth = self.rollout.growth.saturating_sub(1);
        }
        Ok(self.make(id, slot, template, |member, pending| member.current = Some(pending)))
    }

    /// The template of a new instance. An unproven target gets no more members than its trial allows.
    fn admit_template(&self, creation: Creation, bounds: &Bounds) -> Result<Revision, Denial> {
        if creation.stable {
            return Ok(self.fallback().unwrap_or(self.target));
        }
        if self.rollout.unvalidated {
            return Err(Denial::GroupNotManaged);
        }
        let is_full = || {
            self.instances_on_trial().count() + self.pending_of_target()
                >= self.trial_limit(self.disruption(bounds))
        };
        if self.is_on_trial() && is_full() && !is_left_out(Protection::Admission) {
            return Err(Denial::TrialFull);
        }
        Ok(self.target)
    }

    /// The one that holds the slot stays until the other is ready.
    fn admit_replace(
        &mut self,
        context: &Context<'_>,
        id: IntentId,
        slot: &Slot,
        creation: Creation,
        bounds: &mut Bounds,
    ) -> Result<Task, Denial> {
        if self.lifecycle != Lifecycle::Managed {
            return Err(Denial::GroupNotManaged);
        }
        // Two of one name would be one too many at any time.
        if matches!(self.spec.allocation, Allocation::LogicalIds(_)) || !self.wants(slot) {
            return Err(Denial::EnoughMembers);
        }
        let Some(member) = self.roster.get(slot) else { return Err(Denial::NotThere) };
        let Some(held) = member.occupied().filter(|it| it.terminating.is_none()) else {
            return Err(Denial::NotThere);
        };
        let is_outdated = held.template != self.target;
        if self.care.mark(&held.instance).protected
            || self.keeps_data_on(&held.instance, bounds)
            || self.volumes_forbid(&held.instance, Reason::SetAside)
        {
            return Err(Denial::Protected);
        }
        // It could not be destroyed afterwards, and both would stay. Where another manager comes, this one leaves.
        let is_succeeded = self.template().template.makes_managers();
        if !is_succeeded && member.occupied().is_some_and(|it| bounds.hosts.has(&it.instance)) {
            return Err(Denial::HostsManager);
        }
        if member.incoming.is_some() {
            return Err(Denial::SlotTaken);
        }
        // Of the slots that have two, and of all that is there: also whoever is still going.
        let surge = self.disruption(bounds).surge;
        let is_full = self.roster.pairs() >= surge || self.roster.existing() >= self.desired() + surge;
        if is_full && !is_left_out(Protection::Admission) {
            return Err(Denial::EnoughMembers);
        }
        let template = self.admit_template(creation, bounds)?;
        let counts = (creation.stable || !is_outdated) && self.is_remedy(context, slot, held, bounds)?;
        self.pay_for_one(context, bounds)?;
        if counts {
            self.care.count_remedy(slot, context.at);
        }
        Ok(self.make(id, slot, template, |member, pending| member.incoming = Some(Box::new(pending))))
    }

    /// Whether a member of the right template is replaced because it is of no use: that is counted. An operator's word is
    /// not.
    ///
    /// # Errors
    ///
    /// It is well, one of many that are not, or was replaced too often.
    fn is_remedy(
        &self,
        context: &Context<'_>,
        slot: &Slot,
        held: &Occupied,
        bounds: &Bounds,
    ) -> Result<bool, Denial> {
        let mark = self.care.mark(&held.instance);
        if mark.asked.is_some_and(Asked::ends_it) {
            return Ok(false);
        }
        // Before its boot deadline, a leader replaces a new member only if it crashed at start. Such a member has never served.
        let is_new = !held.health.is_settled() && context.at < held.since + self.spec.healing.boots_within();
        let has_breaker = bounds.level < 3 || !is_new;
        let is_halted =
            held.is_ready() || mark.is_left_alone() || has_breaker && self.breaker_now(bounds).is_some();
        if is_halted || context.at < self.care.remedy_from(slot) {
            return Err(Denial::NoRemedy);
        }
        Ok(true)
    }

    fn admit_destroy(
        &mut self,
        context: &Context<'_>,
        id: IntentId,
        end: &End<'_>,
        bounds: &Bounds,
    ) -> Result<Task, Denial> {
        let End { instance, slot, template, reason } = *end;
        if self.rollout.unvalidated && reason == Reason::RollingUpdate {
            return Err(Denial::GroupNotManaged);
        }
        let of_template = InstanceRef::new(self.plugin_of(template), instance);
        if bounds.hosts.has(&of_template) {
            return Err(Denial::HostsManager);
        }
        if self.volumes_forbid(&of_template, reason) || reason.preserves() && slot.is_none() {
            return Err(Denial::Protected);
        }
        let instance = match slot {
            Some(slot) => {
                let member = self.roster.get(slot).ok_or(Denial::NotThere)?;
                let is_it = |it: &&Occupied| {
                    it.instance == of_template || bounds.level < 2 && it.instance.id == of_template.id
                };
                let held = member.instances().find(is_it).cloned().ok_or(Denial::NotThere)?;
                if held.terminating.is_some() {
                    return Err(Denial::NotThere);
                }
                let holds = member.occupied() == Some(&held);
                let taken_over = holds && member.incoming.is_some();
                let ready = member.incoming_occupied().is_some_and(Occupied::is_ready);
                let guarded = !is_left_out(Protection::Admission);
                if taken_over && reason.replaces() && !ready && guarded {
                    return Err(Denial::NotReady);
                }
                let mark = self.care.mark(&held.instance);
                if mark.protected && self.lifecycle == Lifecycle::Managed && self.wants(slot)
                    || self.keeps_data_on(&held.instance, bounds)
                {
                    return Err(Denial::Protected);
                }
                // Whoever is not ready, or leaves a ready one in its place, costs nothing.
                let stays = member
                    .instances()
                    .any(|it| it.instance != held.instance && it.is_ready() && it.terminating.is_none());
                let is_ordered = mark.asked.is_some_and(Asked::ends);
                let serves = held.is_ready() && !self.is_leaving(&held.instance);
                let costs = serves && !stays && reason.replaces() && !is_ordered;
                let least = self.desired().saturating_sub(self.disruption(bounds).unavailable);
                if bounds.level >= 2 && costs && self.serving() <= least && guarded {
                    return Err(Denial::NotReady);
                }
                if reason.is_remedy() && holds && !taken_over {
                    let counts = self.is_remedy(context, slot, &held, bounds)?;
                    if counts {
                        self.care.count_remedy(slot, context.at);
                    }
                }
                self.roster.update_instance(&held.instance, |it| it.terminating = Some(id));
                held.instance
            }
            None => {
                if self.is_terminating_stray(&of_template, bounds.level)
                    || self.holds(&of_template, bounds.level)
                {
                    return Err(Denial::NotThere);
                }
                if bounds.level >= 2 {
                    self.keep_plugin_of(template);
                }
                self.terminating_strays.insert(of_template.clone());
                of_template
            }
        };
        Ok(Task::Destroy { instance, slot: slot.cloned(), template, reason })
    }

    /// Whether one more would be one too many. Pets have their names.
    pub(super) fn has_enough(&self) -> bool {
        match &self.spec.allocation {
            Allocation::Size(size) => self.roster.present() >= *size as usize,
            Allocation::LogicalIds(_) => false,
        }
    }

    /// Records the plugin of an unknown template as that of the target: what is destroyed by it now is destroyed by it
    /// also when the group has changed its plugin.
    pub(super) fn keep_plugin_of(&mut self, template: Revision) {
        if template == Revision(0) && !self.templates.contains_key(&template) {
            let known = TemplateRecord { template: self.template().template.clone(), hash: String::new() };
            self.templates.insert(template, Arc::new(known));
        }
    }

    fn admit_label(&self, instance: &InstanceId, bounds: &Bounds) -> Result<Task, Denial> {
        if self.lifecycle != Lifecycle::Managed {
            return Err(Denial::GroupNotManaged);
        }
        let of_target = InstanceRef::new(self.plugin_of(self.target), instance);
        if self.is_terminating_stray(&of_target, bounds.level)
            || self.holds(&of_target, bounds.level)
            || self.is_being_labelled(instance)
        {
            return Err(Denial::NotThere);
        }
        Ok(Task::Label { instance: instance.clone(), template: self.target })
    }

    fn pay_for_one(&mut self, context: &Context<'_>, bounds: &mut Bounds) -> Result<(), Denial> {
        if bounds.instances == 0 {
            return Err(Denial::Ceiling);
        }
        if !self.pay(context.said) {
            return Err(Denial::TooFast);
        }
        bounds.instances -= 1;
        Ok(())
    }

    /// Marks the place in a slot as being filled under this intent.
    fn make(
        &mut self,
        id: IntentId,
        slot: &Slot,
        template: Revision,
        place: impl FnOnce(&mut Member, Incarnation),
    ) -> Task {
        let generation = self.roster.next_generation(slot).max(Generation(self.reserved_generations.0 + 1));
        self.roster.update(slot, |member| {
            member.generation = generation;
            place(member, Incarnation::Pending(id));
        });
        Task::Provision { slot: slot.clone(), generation, template }
    }
}
