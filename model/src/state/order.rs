//! An operator's word on single members: what is done to them, and what is not.

use std::sync::Arc;

use super::State;
use super::bounds::Bounds;
use super::context::Context;
use super::group::{GroupState, Lifecycle, TemplateRecord};
use super::slot::{Occupied, Verdict};
use crate::answer::{Answer, ObjectRefusal, Refusal};
use crate::command::{MemberOrder, Order, Verb};
use crate::event::{Kind, Sentence};
use crate::group::intent::Reason;
use crate::group::remediation::{Asked, Breaker, Mark};
use crate::group::spec::{Allocation, GroupSpec};
use crate::ids::{GroupId, InstanceRef, LogIndex, ObjectKey, Revision, Slot};
use crate::limits::GIVEN_UP_FOR;

impl State {
    pub(super) fn order(&mut self, context: &mut Context<'_>, it: &MemberOrder) -> Answer {
        let (id, instance) = (&it.group, &it.instance);
        if it.order == Order::Reboot
            && let Err(refusal) = self.check_reboot(id, instance)
        {
            return Answer::Refused(refusal);
        }
        let is_kept = self.protects(id, instance);
        let is_scaled_away =
            self.group(id).is_some_and(|it| it.care.mark(instance).asked == Some(Asked::Shrink))
                && self.size_controller(id).is_some();
        let Some(group) = self.groups.get_mut(id) else {
            return Answer::Refused(Refusal::NotFound { group: id.clone() });
        };
        if group.lifecycle != Lifecycle::Managed {
            return Answer::Refused(Refusal::NotActedOn { group: id.clone() });
        }
        let acts = match it.order {
            Order::Replace
            | Order::Restart
            | Order::Reboot
            | Order::Destroy
            | Order::Shrink
            | Order::Drain
            | Order::Interrupt => true,
            Order::Protect
            | Order::Unprotect
            | Order::Ignore
            | Order::Heed
            | Order::Preserve
            | Order::ConfirmLoss
            | Order::Activate => false,
        };
        if acts && group.paused.is_some() {
            return Answer::Refused(Refusal::NotActedOn { group: id.clone() });
        }
        let slot = group.roster.slot_of(instance).cloned();
        let known = |it: &TemplateRecord| it.template.instance.plugin == instance.plugin;
        if it.order == Order::Destroy && group.care.preserved.contains_key(instance) {
            // Nobody lists it, or could destroy it, by a plugin that the group does not have any more.
            if !group.templates.values().any(|it| known(it)) {
                return Answer::Refused(Refusal::NotAStray {
                    group: id.clone(),
                    instance: instance.id.clone(),
                });
            }
            if let Err(refusal) = group.check_keeps_volumes([instance]) {
                return Answer::Refused(refusal);
            }
            let group = Arc::make_mut(group);
            group.care.preserved.remove(instance);
            group.volumes.set_aside.remove(instance);
            group.given_up.insert(instance.clone(), context.at);
            let what = format!("{instance} is no longer preserved and will be destroyed");
            context.emit(Some(id), Kind::MemberOrdered, Sentence::about(what, None, Some(&instance.id)));
            return Answer::Done;
        }
        let Some(slot) = slot.filter(|_| group.occupied(instance).is_some_and(|it| it.terminating.is_none()))
        else {
            return Answer::Refused(Refusal::NotAMember { group: id.clone(), instance: instance.id.clone() });
        };
        let ends = matches!(it.order, Order::Replace | Order::Destroy | Order::Shrink | Order::Interrupt);
        // An order to shrink names the instance that is to go for good, so its loss is no side effect.
        if ends && it.order != Order::Shrink && group.has_data_on(instance) {
            return Answer::Refused(
                ObjectRefusal::DataLoss.because(format!("`{}` of group `{id}` holds data", instance.id)),
            );
        }
        if ends && is_kept {
            return Answer::Refused(Refusal::Stays { group: id.clone(), instance: instance.id.clone() });
        }
        if let Err(refusal) = group.check_keeps_volumes(group.destroyed_by(it.order, instance)) {
            return Answer::Refused(refusal);
        }
        let is_spared = group.care.mark(instance).drained.is_some() || group.can_spare(instance);
        if it.order == Order::Drain && !is_spared {
            return Answer::Refused(Refusal::NotSpared { group: id.clone(), instance: instance.id.clone() });
        }
        if let Some(refusal) = group.refuse_shrink(it.order, &slot) {
            return Answer::Refused(refusal);
        }
        // If the order to shrink were overwritten, the group would choose another member, whatever runs on it.
        if is_scaled_away
            && matches!(it.order, Order::Replace | Order::Restart | Order::Destroy | Order::Drain)
        {
            return Answer::Refused(Refusal::NotAMember { group: id.clone(), instance: instance.id.clone() });
        }
        let restored = (is_scaled_away && it.order == Order::Protect).then(|| group.desired() as u32 + 1);
        if let Some(refusal) = restored.and_then(|it| group.refuse_size(it)) {
            return Answer::Refused(refusal);
        }
        let group = Arc::make_mut(group);
        restored.into_iter().for_each(|size| group.resize(context, size));
        // The slot goes, and with it whoever is to take it over.
        let holder = group.roster.get(&slot).and_then(|it| it.occupied()).map(|it| it.instance.clone());
        let holder = holder.filter(|_| it.order == Order::Shrink);
        let instance = holder.as_ref().unwrap_or(instance);
        let before = group.care.mark(instance);
        let mark = |group: &mut GroupState, change: fn(&mut Mark)| group.care.update(instance, change);
        match it.order {
            Order::Replace => mark(group, |it| it.asked = Some(Asked::Replace)),
            Order::Restart | Order::Reboot if before.asked == Some(Asked::Restart) => {}
            Order::Restart | Order::Reboot => group.care.update(instance, |it| {
                it.asked = Some(Asked::Restart);
                it.restart_ordered = (context.level >= 5).then_some(context.at);
            }),
            Order::Destroy => mark(group, |it| it.asked = Some(Asked::Destroy)),
            // Said twice, it is one member less.
            Order::Shrink if before.asked == Some(Asked::Shrink) => {}
            Order::Shrink => {
                group.shrink(context, &slot);
                mark(group, |it| it.asked = Some(Asked::Shrink));
                self.revisions.insert(ObjectKey::group(id), group.revision);
            }
            // Whoever protects it takes back what was to end it.
            Order::Protect => mark(group, |it| (it.protected, it.asked) = (true, None)),
            Order::Unprotect => mark(group, |it| it.protected = false),
            Order::Ignore => mark(group, |it| it.ignored = true),
            Order::Heed => mark(group, |it| it.ignored = false),
            Order::Drain if before.drained.is_some() && before.asked != Some(Asked::Activate) => {}
            Order::Drain => mark(group, |it| it.asked = Some(Asked::Drain)),
            // Some of its work may have moved already.
            Order::Activate if before.drained.is_some() || before.asked == Some(Asked::Drain) => {
                mark(group, |it| it.asked = Some(Asked::Activate));
            }
            Order::Activate if before.needs_activation && before.asked == Some(Asked::Restart) => {
                mark(group, |it| it.asked = None);
            }
            Order::Activate => {}
            Order::Interrupt => group.interrupt(context, &slot, instance),
            Order::ConfirmLoss => {
                group.lose(context, id, &slot, instance);
                group.forget_marks();
            }
            Order::Preserve => {
                group.care.preserve(instance, context.at);
                group.changed = context.log.index;
                group.roster.vacate(instance);
                group.forget_marks();
            }
        }
        group.end_spent_consents();
        if group.roster.slot_of(instance).is_none() || group.care.mark(instance) != before {
            let what = format!("{instance} in slot {slot}: {}", it.order.describe());
            let what = Sentence::about(what, Some(&slot), Some(&instance.id));
            let kind =
                if it.order == Order::Interrupt { Kind::InstanceInterrupted } else { Kind::MemberOrdered };
            context.emit(Some(id), kind, what);
        }
        // The owner declares the group again with the imported substitute, so no empty instance must be created.
        let owner = self.owners.get(id).and_then(|it| self.objects.get(it));
        if it.order == Order::ConfirmLoss && owner.is_some_and(|it| it.imports.contains_key(id)) {
            self.steer_group(context, &ObjectKey::group(id), Verb::Destroy);
        }
        Answer::Done
    }

    /// Whether no autoscaler may remove this member: it is protected, holds data, or hosts a manager. The managers of a group that makes them
    /// leave the cluster first.
    pub fn keeps(&self, id: &GroupId, instance: &InstanceRef) -> bool {
        let has_data = |it: &Arc<GroupState>| it.has_data_on(instance) || it.keeps_volumes_on(instance);
        self.protects(id, instance) || self.group(id).is_some_and(has_data)
    }

    fn protects(&self, id: &GroupId, instance: &InstanceRef) -> bool {
        let hosts = self.bounds(LogIndex(0), id).hosts.has(instance);
        self.group(id).is_some_and(|group| {
            group.care.mark(instance).protected || hosts && !group.template().template.makes_managers()
        })
    }

    /// Says when the probes of one flavor begin to fail in all its groups, and when that is over: once, in the group whose
    /// report has decided it.
    pub(super) fn after_probes(&self, context: &mut Context<'_>, id: &GroupId, were_failing: bool) {
        match self.flavor_failing_elsewhere(id) {
            Some(flavor) if !were_failing => {
                let what = format!("healing is suspended: {}", Breaker::ProbesFail { flavor });
                context.emit(Some(id), Kind::BreakerOpened, what);
            }
            None if were_failing && self.groups.get(id).is_some_and(|it| it.roster.ready() > 0) => {
                context.emit(
                    Some(id),
                    Kind::BreakerClosed,
                    "healing resumed: the flavor's health checks are passing again",
                );
            }
            _ => {}
        }
    }
}

impl Order {
    fn describe(self) -> &'static str {
        match self {
            Order::Replace => "replacement requested",
            Order::Restart => "restart requested",
            Order::Reboot => "rebooting to complete its security updates",
            Order::Destroy => "will be destroyed, and its slot refilled",
            Order::Shrink => "will be destroyed, and the group size reduced by one",
            Order::Protect => "protected from rollouts, scale-in and healing",
            Order::Unprotect => "no longer protected",
            Order::Ignore => "health checks are ignored",
            Order::Heed => "health checks are no longer ignored",
            Order::Preserve => "removed from its slot and preserved",
            Order::ConfirmLoss => "confirmed as lost; an empty instance will replace it",
            Order::Drain => "drain requested",
            Order::Activate => "activation requested",
            Order::Interrupt => "the provider is about to reclaim it; draining and replacing it",
        }
    }
}

impl GroupState {
    /// The instances that an order for this instance destroys.
    pub fn destroyed_by<'a>(&'a self, order: Order, instance: &'a InstanceRef) -> Vec<&'a InstanceRef> {
        let slot = self.roster.slot_of(instance).and_then(|it| self.roster.get(it));
        match (order, slot) {
            (Order::Shrink, Some(slot)) => slot.instances().map(|it| &it.instance).collect(),
            (Order::Replace | Order::Destroy | Order::Interrupt, _) => vec![instance],
            _ => Vec::new(),
        }
    }

    /// Frees the slot of an interrupted member, so that its replacement is created while it drains. A member that cannot coexist
    /// with its replacement, or whose manager must first leave the cluster, is destroyed in its slot instead.
    fn interrupt(&mut self, context: &Context<'_>, slot: &Slot, instance: &InstanceRef) {
        if self.care.mark(instance).asked == Some(Asked::Shrink) {
            return;
        }
        let hosts_manager =
            self.occupied(instance).is_some_and(|it| self.template_of(it.template).template.makes_managers());
        if slot.logical_id().is_some() || self.stop_first || hosts_manager {
            return self.care.update(instance, |it| it.asked = Some(Asked::Interrupted));
        }
        // An instance that disappears before it is destroyed leaves its entry behind.
        let recent = self.given_up.clone().into_iter().filter(|(_, at)| context.at.since(*at) < GIVEN_UP_FOR);
        self.given_up = recent.chain([(instance.clone(), context.at)]).collect();
        self.changed = context.log.index;
        self.roster.vacate(instance);
        self.forget_marks();
    }

    /// `Allocation.Min` also holds for `instance destroy --shrink`. Repeating the order for a slot changes nothing.
    fn refuse_shrink(&self, order: Order, slot: &Slot) -> Option<Refusal> {
        let (Order::Shrink, Allocation::Size(size)) = (order, &self.spec.allocation) else { return None };
        let holder = self.roster.get(slot)?.occupied()?;
        let is_repeated = self.care.mark(&holder.instance).asked == Some(Asked::Shrink);
        self.refuse_size(size.saturating_sub(1)).filter(|_| !is_repeated)
    }

    /// Removes the slot from the group: by a resize where that is possible, otherwise by a new revision.
    fn shrink(&mut self, context: &mut Context<'_>, slot: &Slot) {
        let allocation = match (&self.spec.allocation, slot) {
            (Allocation::Size(size), _) if context.level >= 3 => {
                return self.resize(context, size.saturating_sub(1));
            }
            (Allocation::Size(size), _) => Allocation::Size(size.saturating_sub(1)),
            (Allocation::LogicalIds(ids), Slot::Logical(gone)) => {
                let left: Vec<_> = ids.iter().filter(|id| *id != gone).cloned().collect();
                // Nobody can declare a group of no names.
                if left.is_empty() { Allocation::Size(0) } else { Allocation::LogicalIds(left) }
            }
            (Allocation::LogicalIds(_), Slot::Ordinal(_)) => return,
        };
        let spec = GroupSpec { allocation, ..(*self.spec).clone() };
        let revision = Revision(self.revision.0 + 1);
        let unvalidated = self.rollout.unvalidated;
        *self = GroupState::committed(Some(self), &spec, false, revision, context);
        self.rollout.unvalidated = unvalidated;
        self.keep_revision(context);
    }

    /// A successor that an operator asked for is gone, and the member that it was for is still there: it did not become
    /// ready, and another would not either.
    pub(super) fn give_up_replacing(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        slot: Option<&Slot>,
        reason: Reason,
    ) {
        let holder = slot.and_then(|slot| self.roster.get(slot)).and_then(|it| it.occupied());
        let Some(holder) = holder.filter(|_| reason == Reason::Remediation).map(|it| it.instance.clone())
        else {
            return;
        };
        if self.care.mark(&holder).asked == Some(Asked::Replace) {
            self.care.update(&holder, |it| it.asked = None);
            self.end_spent_consents();
            let what = format!("{holder} was not replaced, because its replacement did not become ready");
            context.emit(Some(id), Kind::MemberOrdered, Sentence::about(what, slot, Some(&holder.id)));
        }
    }

    /// The instance that an operator keeps from this: a protected member from the end of its group, and one that is
    /// preserved also from being forgotten by it.
    pub(super) fn kept_from(&self, verb: Verb) -> Option<&InstanceRef> {
        let protected = || self.care.marks.iter().find(|(_, mark)| mark.protected).map(|(it, _)| it);
        match verb {
            Verb::Destroy => protected()
                .or_else(|| self.care.preserved.keys().find(|it| !self.volumes.set_aside.contains_key(*it))),
            Verb::Release => self.care.preserved.keys().next(),
            Verb::Accept(_) | Verb::Pause | Verb::Resume | Verb::Rollout(_) => None,
        }
    }

    /// What was said of members that left counts no more.
    pub(super) fn forget_marks(&mut self) {
        let has_left = |instance: &&InstanceRef| self.roster.slot_of(instance).is_none();
        let gone: Vec<InstanceRef> = self.care.marks.keys().filter(has_left).cloned().collect();
        for instance in gone {
            self.care.marks.remove(&instance);
        }
    }

    pub(super) fn restarted(&mut self, context: &mut Context<'_>, id: &GroupId, instance: &InstanceRef) {
        if self.roster.slot_of(instance).is_none() {
            return;
        }
        self.care.update(instance, |it| {
            it.restarted = Some(context.at);
            it.restart_ordered = None;
            it.asked = it.asked.filter(|asked| *asked != Asked::Restart);
        });
        if self.occupied(instance).is_some_and(Occupied::is_ready) {
            self.excuse(context, instance);
        }
        // It has as long to get well as it had to fall ill.
        self.roster.update_instance(instance, |it| {
            if let Verdict::Unhealthy { since } = &mut it.health {
                *since = context.at;
            }
        });
        let what = format!("{instance} was restarted");
        let what = Sentence::about(what, self.roster.slot_of(instance), Some(&instance.id));
        context.emit(Some(id), Kind::InstanceRestarted, what);
    }

    pub(super) fn draining_for_restart(&mut self, instance: &InstanceRef) {
        self.care.update(instance, |it| it.needs_activation |= it.asked == Some(Asked::Restart));
    }

    /// Whether the member counts as ready, although an operator's order or an update takes its work away.
    pub fn is_leaving(&self, instance: &InstanceRef) -> bool {
        let mark = self.care.mark(instance);
        let is_asked =
            mark.asked == Some(Asked::Drain) || mark.needs_activation || mark.disruptive_update().is_some();
        is_asked && self.occupied(instance).is_some_and(|it| it.is_ready() && it.terminating.is_none())
    }

    /// How many slots have a member that serves, and is not about to leave.
    pub fn serving(&self) -> usize {
        self.roster.ready().saturating_sub(self.care.marks.keys().filter(|it| self.is_leaving(it)).count())
    }

    /// Whether its work may move away: what it serves is missed no more than by any other disruption, and one may always
    /// be away by an operator's word.
    pub(super) fn can_spare(&self, instance: &InstanceRef) -> bool {
        let serves = self.occupied(instance).is_some_and(Occupied::is_ready);
        !serves || self.is_leaving(instance) || self.serving() + self.away_at_once() > self.desired()
    }

    /// How many may be without work at once by an operator's word.
    pub fn away_at_once(&self) -> usize {
        self.spec.updating.disruption(&self.spec.allocation).unavailable.max(1)
    }

    /// It has no work any more, whatever its flavor calls it, until an operator gives it some.
    pub(super) fn drained(&mut self, context: &mut Context<'_>, id: &GroupId, instance: &InstanceRef) {
        if self.care.mark(instance).asked != Some(Asked::Drain) {
            return;
        }
        self.care.update(instance, |it| {
            (it.asked, it.drained, it.needs_activation) = (None, Some(context.at), false)
        });
        self.roster.update_instance(instance, |it| it.health = Verdict::Unhealthy { since: context.at });
        let what = format!("{instance} was drained and stays out of service until it is activated");
        let what = Sentence::about(what, self.roster.slot_of(instance), Some(&instance.id));
        context.emit(Some(id), Kind::InstanceDrained, what);
    }

    /// It has as long to serve again as an ill member has to get well.
    pub(super) fn activated(&mut self, context: &mut Context<'_>, id: &GroupId, instance: &InstanceRef) {
        let mark = self.care.mark(instance);
        if mark.order() != Some(Asked::Activate) {
            return;
        }
        self.care.update(instance, |it| (it.asked, it.drained, it.needs_activation) = (None, None, false));
        if mark.drained.is_some() {
            self.excuse(context, instance);
        }
        let what = format!("{instance} was returned to service");
        let what = Sentence::about(what, self.roster.slot_of(instance), Some(&instance.id));
        context.emit(Some(id), Kind::InstanceActivated, what);
    }

    /// Says when so many fall ill that nobody is replaced for it any more, and when that is over. `before` is whether that
    /// was so, and whether too few served.
    pub(super) fn after_breaker(&mut self, context: &mut Context<'_>, id: &GroupId, before: [bool; 2]) {
        if context.level < 2 {
            return;
        }
        let [was_open, were_few] = before;
        if were_few && self.breaker_now(&Bounds::at_level(context.level)).is_none() {
            self.care.calm_since = context.at;
        }
        match self.breaker(&Bounds::at_level(context.level)) {
            Some(breaker) if !was_open => {
                let what = format!("healing is suspended: {breaker}");
                context.emit(Some(id), Kind::BreakerOpened, what);
            }
            None if was_open => {
                context.emit(Some(id), Kind::BreakerClosed, "healing resumed");
            }
            _ => {}
        }
    }
}
