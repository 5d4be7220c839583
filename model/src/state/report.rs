//! Applies the report of a reconciler: facts first, then claims.
//!
//! A report from another Raft term is ignored. A report also names the revision and the size for which it was
//! planned, and its claims are denied if either has changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::State;
use super::bounds::Bounds;
use super::context::Context;
use super::group::{GroupState, Lifecycle};
use super::slot::{Incarnation, Member, Occupied, Verdict};
use crate::answer::{Admission, Answer, Denial};
use crate::command::Verb;
use crate::event::{Kind, Sentence};
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::{Intent, Outcome, Task};
use crate::group::remediation::Asked;
use crate::group::report::{Adoption, Fact, Report};
use crate::group::took::Took;
use crate::ids::{GroupId, InstanceId, InstanceRef, IntentId, Revision, Slot};
use crate::problem::counted;
use crate::time::Timestamp;

impl State {
    pub(super) fn report(&mut self, context: &mut Context<'_>, report: &Report) -> Answer {
        let denied = |why| Answer::Admitted(vec![Admission::Denied(why); report.claims.len()]);
        if context.log.term != report.term {
            return denied(Denial::OtherTerm);
        }
        let Some(id) = report.key.as_group() else { return denied(Denial::GroupNotManaged) };
        let disrupts = report.facts.iter().any(|it| matches!(it, Fact::DrainingForUpdate { .. }));
        let mut bounds = if report.claims.is_empty() && !disrupts {
            Bounds::at_level(self.level)
        } else {
            self.bounds(context.log.index, &id)
        };
        let was_failing = self.flavor_failing_elsewhere(&id);
        let Some(group) = self.groups.get_mut(&id) else {
            return denied(Denial::GroupNotManaged);
        };
        let group = Arc::make_mut(group);
        if report.outcomes().next().is_some() {
            group.destroyed.forget(context.at);
        }
        let before = group.revision;
        let unbounded = Bounds::at_level(context.level);
        let was_tripped = [group.breaker(&unbounded), group.breaker_now(&unbounded)];
        let has_size = report.size.is_none_or(|size| size as usize == group.spec.allocation.count());
        let current = report.revision == group.revision && has_size || is_left_out(Protection::Admission);
        let mut held = group.held_of(context, report.outcomes());
        // "Every member is ready" is not true of a group that has grown since.
        for fact in report.facts.iter().filter(|it| has_size || !matches!(it, Fact::AllReplaced(_))) {
            group.learn(context, &id, fact, current, &mut held, &mut bounds);
        }
        let mut answers = Vec::with_capacity(report.claims.len());
        // A rollback among the facts is a revision of its own.
        let current = current && group.revision == before;
        for (offset, claim) in report.claims.iter().enumerate() {
            let intent = IntentId { index: context.log.index, offset: offset as u32 };
            let admitted = if current {
                group.admit(context, intent, claim, &mut bounds)
            } else {
                Err(Denial::OtherRevision)
            };
            answers.push(match admitted {
                Ok(()) => Admission::Granted(intent),
                Err(denial) => Admission::Denied(denial),
            });
        }
        if group.paused.is_none() {
            group.repeat(context, &report.repeats);
        }
        group.forget_templates();
        group.forget_marks();
        group.allows_data_loss = group.allows_data_loss && group.data_lost_by(&group.spec) > 0;
        group.end_spent_consents();
        group.after_breaker(context, &id, was_tripped.map(|it| it.is_some()));
        if group.revision != before {
            self.revisions.insert(report.key.clone(), group.revision);
        }
        let emptied = report.facts.contains(&Fact::Emptied);
        if emptied && group.lifecycle == Lifecycle::Destroying && group.is_empty() {
            let group = group.clone();
            self.groups.remove(&id);
            self.add_tombstone(context, &group);
            context.emit(
                Some(&id),
                Kind::GroupDestroyed,
                "all instances were destroyed, and the group was removed",
            );
        } else if emptied && group.lifecycle == Lifecycle::Releasing && group.intents.is_empty() {
            let left = format!(
                "the group is no longer managed; {} left running",
                counted(group.running(), "instance")
            );
            self.groups.remove(&id);
            context.emit(Some(&id), Kind::Object(Verb::Release), left);
        }
        self.after_probes(context, &id, was_failing.is_some());
        let adopts = report.facts.iter().any(|fact| matches!(fact, Fact::Adopted(_)));
        if adopts && self.level >= 2 {
            self.knows_its_machines();
        }
        let adopted = report.facts.iter().filter_map(|fact| match fact {
            Fact::Adopted(it) => Some(&it.instance),
            _ => None,
        });
        self.hold_adopted(context, &id, adopted);
        Answer::Admitted(answers)
    }
}

impl GroupState {
    fn learn(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        fact: &Fact,
        current: bool,
        held: &mut BTreeSet<InstanceRef>,
        bounds: &mut Bounds,
    ) {
        match fact {
            Fact::Outcome(intent, outcome) => self.close(context, id, *intent, outcome, held),
            Fact::Abandoned { instance } => {
                if self.occupied(instance).is_some_and(|it| it.recorded == context.log.index) {
                    self.care.update(instance, |it| it.asked = Some(Asked::Abandoned));
                }
            }
            Fact::NotDrained { instance, message } => {
                let what = format!("destroying {instance} without draining it: {message}");
                let what = Sentence::about(what, None, Some(&instance.id));
                context.emit(Some(id), Kind::InstanceNotDrained, what);
            }
            Fact::Failed { instance, message } => {
                let what = format!("{instance} {message}");
                let what = Sentence::about(what, self.roster.slot_of(instance), Some(&instance.id));
                context.emit(Some(id), Kind::InstanceFailed, what);
            }
            Fact::Started { instance } => {
                let what = format!("{instance} had stopped and was started again");
                let what = Sentence::about(what, None, Some(&instance.id));
                context.emit(Some(id), Kind::InstanceStarted, what);
            }
            Fact::Restarted { instance } => self.restarted(context, id, instance),
            Fact::DrainingForRestart { instance } => self.draining_for_restart(instance),
            Fact::Drained { instance } => self.drained(context, id, instance),
            Fact::Activated { instance } => self.activated(context, id, instance),
            Fact::Returned { instance } => self.take_back(context, instance),
            Fact::Updating { slot, instance } => {
                if current {
                    self.begin_update(context, slot, instance);
                }
            }
            Fact::DrainingForUpdate { slot, instance } => {
                if current {
                    self.begin_disruptive_update(context, slot, instance, bounds);
                }
            }
            Fact::UpdateUndone { instance, message } => self.undo_update(context, instance, message),
            Fact::Updated { instance, template } => self.updated(context, id, instance, *template),
            Fact::Gone { instance, .. } if self.has_data_on(instance) => {}
            Fact::Gone { slot, instance } => self.lose(context, id, slot, instance),
            Fact::Ready { slot, instance } => self.ready(context, id, slot, instance),
            Fact::Unhealthy { slot, instance, since } => {
                self.unhealthy(context, id, slot, instance, *since);
            }
            Fact::Adopted(adoption) => {
                if current
                    && (self.adopt_successor(context, id, adoption)
                        || self.adopt(context, id, adoption, false))
                {
                    bounds.instances = bounds.instances.saturating_sub(1);
                }
            }
            Fact::MembersKnown => self.declared_again = None,
            Fact::OutOfSight => self.troubled = Some(context.at),
            Fact::StopFirst(stop_first) => self.stop_first = *stop_first,
            Fact::Unreachable(members) => self.care.unreachable = *members,
            Fact::AllReplaced(at) => self.all_replaced(context, id, *at),
            Fact::Rollout { to, finding } => self.found(context, id, *to, finding),
            // It counts after everything else has been applied: see `report`.
            Fact::Emptied => {}
        }
    }

    fn repeat(&mut self, context: &Context<'_>, repeats: &[IntentId]) {
        for intent in repeats {
            if let Some(open) = self.intents.get_mut(intent) {
                open.attempt += 1;
                open.admitted = context.log.index;
                open.term = context.log.term;
                open.since = context.at;
            }
        }
    }

    /// The instances among the outcomes that are in a slot before any of them is applied.
    pub(super) fn held_of<'o>(
        &self,
        context: &Context<'_>,
        outcomes: impl Iterator<Item = (IntentId, &'o Outcome)>,
    ) -> BTreeSet<InstanceRef> {
        let made = outcomes.filter_map(|(intent, outcome)| {
            let Outcome::Done(instance) = outcome else { return None };
            Some(self.named_by(context, self.intents.get(&intent)?.task.template(), instance))
        });
        made.filter(|instance| self.holds(instance, context.level)).collect()
    }

    /// The instance that a plugin means by this id, as it is compared with others: before feature level 2, whatever
    /// the plugin.
    fn named_by(&self, context: &Context<'_>, template: Revision, id: &InstanceId) -> InstanceRef {
        if context.level < 2 {
            return InstanceRef::of_any_plugin(id);
        }
        InstanceRef::new(self.plugin_of(template), id)
    }

    /// Closes an intent, unless its outcome is unsure. `held` are instances that may not hold another slot.
    pub(super) fn close(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        intent: IntentId,
        outcome: &Outcome,
        held: &mut BTreeSet<InstanceRef>,
    ) {
        let done = match outcome {
            Outcome::Unsure { .. } => return,
            Outcome::Done(instance) => Ok(instance),
            Outcome::Refused { message, .. } => Err(message),
        };
        // What is not open was closed before: a repeated report changes nothing.
        let Some(open) = self.intents.remove(&intent) else { return };
        if open.attempt > 1 && matches!(open.task, Task::Provision { .. }) {
            self.remember_repeated(intent, done.ok().cloned());
        }
        // A refused provision may have been half made, and be shown for a while: listings from here on count.
        if done.is_ok() || context.level >= 2 && matches!(open.task, Task::Provision { .. }) {
            self.changed = context.log.index;
        }
        if let (Task::Provision { slot, .. }, Err(_), 3..) = (&open.task, done, context.level) {
            let has_holder = self.roster.get(slot).is_some_and(|it| it.occupied().is_some());
            if has_holder {
                self.care.uncount_remedy(slot, open.since);
            }
        }
        // A drain can take many refused calls. Counting each would block the slot's healing for an hour.
        if let (Task::Destroy { slot: Some(slot), reason, .. }, Err(_), 4..) =
            (&open.task, done, context.level)
            && reason.is_remedy()
        {
            self.care.uncount_remedy(slot, open.since);
        }
        // What was attempted twice was waited for.
        if done.is_ok() && open.attempt == 1 && context.level >= 2 {
            let took = context.at.since(open.since);
            match open.task {
                Task::Provision { .. } => Took::learn(&mut self.took.making, took),
                Task::Destroy { .. } => Took::learn(&mut self.took.ending, took),
                Task::Label { .. } => {}
            }
        }
        match open.task {
            Task::Provision { .. } => self.close_provision(context, id, &open, done, held),
            Task::Destroy { instance, slot, reason, .. } => match done {
                Ok(_) if reason.preserves() => self.set_aside(context, &instance, reason),
                Ok(_) => {
                    context.emit(Some(id), Kind::InstanceDestroyed, of_slot(&instance, slot.as_ref()));
                    self.volumes.forget(&instance);
                    self.given_up.remove(&instance);
                    self.vacate(context, slot.as_ref(), &instance);
                    self.inherited.remove(&instance);
                    if let Some(slot) = slot.as_ref().filter(|_| reason.replaces()) {
                        self.remember_vacated(context, slot, &instance);
                    }
                    self.give_up_replacing(context, id, slot.as_ref(), reason);
                    let of_any = || InstanceRef::of_any_plugin(&instance.id);
                    let gone = if context.level < 2 { of_any() } else { instance };
                    self.destroyed.insert(gone, context.at);
                }
                Err(message) => {
                    let what = of_slot(&instance, slot.as_ref()).because(message);
                    context.emit(Some(id), Kind::DestroyRefused, what);
                    if slot.is_none() || context.level < 2 {
                        self.terminating_strays.remove(&instance);
                    }
                    if slot.is_some() && slot.as_ref() == self.roster.slot_of(&instance) {
                        self.roster.update_instance(&instance, |it| it.terminating = None);
                    }
                }
            },
            Task::Label { instance, .. } => match done {
                Ok(_) => {
                    let what = format!(
                        "{instance} was labelled and will be adopted when the plugin lists the label"
                    );
                    let what = Sentence::about(what, None, Some(&instance));
                    context.emit(Some(id), Kind::InstanceLabelled, what);
                }
                Err(message) => {
                    let what = Sentence::about(format!("{instance}: {message}"), None, Some(&instance));
                    context.emit(Some(id), Kind::LabelRefused, what);
                }
            },
        }
    }

    fn close_provision(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        open: &Intent,
        done: Result<&InstanceId, &String>,
        held: &mut BTreeSet<InstanceRef>,
    ) {
        let Task::Provision { slot, generation, template } = &open.task else { return };
        let named = done.map(|instance| self.named_by(context, *template, instance));
        match done {
            // A plugin that returns one instance twice must not make it two members.
            Ok(instance) if named.is_ok_and(|it| !held.insert(it)) => {
                let what = format!("slot {slot}: the plugin returned {instance}, which already holds a slot");
                let what = Sentence::about(what, Some(slot), Some(instance));
                context.emit(Some(id), Kind::ProvisionRefused, what);
                self.roster.settle(slot, open.id, None);
            }
            Ok(instance) => {
                let what = format!("created {instance} in slot {slot} (generation {generation})");
                let what = Sentence::about(what, Some(slot), Some(instance));
                context.emit(Some(id), Kind::InstanceProvisioned, what);
                let instance = InstanceRef::new(self.plugin_of(*template), instance);
                // Whoever had this id before is another.
                self.given_up.remove(&instance);
                self.care.preserved.remove(&instance);
                self.volumes.forget(&instance);
                self.destroyed.remove(&instance);
                self.destroyed.remove(&InstanceRef::of_any_plugin(&instance.id));
                let made = Occupied {
                    instance,
                    generation: *generation,
                    template: *template,
                    since: context.at,
                    recorded: context.log.index,
                    health: Verdict::Booting,
                    terminating: None,
                };
                self.roster.settle(slot, open.id, Some(made));
                self.vacated.remove(slot);
            }
            Err(message) => {
                let what = Sentence::about(format!("slot {slot}: {message}"), Some(slot), None);
                context.emit(Some(id), Kind::ProvisionRefused, what);
                self.roster.settle(slot, open.id, None);
            }
        }
    }

    /// The record of this instance in this slot; none when the slot does not have it.
    fn in_slot(&self, slot: &Slot, told: &InstanceRef) -> Option<Occupied> {
        self.roster.get(slot)?.instances().find(|it| told.means(&it.instance)).cloned()
    }

    pub(super) fn lose(&mut self, context: &mut Context<'_>, id: &GroupId, slot: &Slot, lost: &InstanceRef) {
        if let Some(lost) = self.in_slot(slot, lost).filter(|it| it.terminating.is_none()) {
            self.changed = context.log.index;
            let mut what = of_slot(&lost.instance, Some(slot));
            self.vacate(context, Some(slot), &lost.instance);
            if self.volumes.exist_on(&lost.instance) {
                what = what.because(&format!("it held {}", self.volumes.describe(&lost.instance)));
                self.forget_lost_holders();
            }
            context.emit(Some(id), Kind::InstanceLost, what);
            self.inherited.remove(&lost.instance);
            self.remember_vacated(context, slot, &lost.instance);
        }
    }

    /// Records the last instance of a slot, if the slot is empty now and its next instance has to stay in the same place.
    fn remember_vacated(&mut self, context: &Context<'_>, slot: &Slot, last: &InstanceRef) {
        let stays = self.stop_first || slot.logical_id().is_some() && last.of_choice().is_some();
        if context.level >= 3 && stays && self.roster.is_free(slot) && self.wants(slot) {
            self.vacated.insert(slot.clone(), last.id.clone());
        }
    }

    fn ready(&mut self, context: &mut Context<'_>, id: &GroupId, slot: &Slot, healthy: &InstanceRef) {
        let has_work = |it: &Occupied| self.care.mark(&it.instance).drained.is_none();
        if let Some(healthy) = self.in_slot(slot, healthy).filter(|it| !it.is_ready() && has_work(it)) {
            self.roster.update_instance(&healthy.instance, |it| it.health = Verdict::Ready);
            if self.care.mark(&healthy.instance).asked == Some(Asked::Abandoned) {
                self.care.update(&healthy.instance, |it| it.asked = None);
            }
            if context.level >= 2 && healthy.health == Verdict::Booting {
                self.presume_volumes_on(&healthy.instance);
                Took::learn(&mut self.took.booting, context.at.since(healthy.since));
            }
            let hosts = self.template_of(healthy.template).template.makes_managers();
            if context.level >= 2 && hosts && healthy.health != Verdict::Booting {
                self.troubled = Some(context.at);
            }
            // It is judged again, if it was away by an operator's word. Not in the middle of an update: another has its place.
            if healthy.health != Verdict::Booting && !self.care.mark(&healthy.instance).is_updating() {
                self.rollout.forgiven.remove(&(slot.clone(), healthy.generation));
            }
            // Whoever was ready before is no progress.
            let is_new = healthy.health == Verdict::Booting && healthy.template == self.target;
            if context.level >= 2 && is_new {
                self.progress(context, &healthy.instance);
            }
            context.emit(Some(id), Kind::InstanceReady, of_slot(&healthy.instance, Some(slot)));
        }
    }

    fn unhealthy(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        slot: &Slot,
        sick: &InstanceRef,
        since: Timestamp,
    ) {
        if let Some(sick) = self.in_slot(slot, sick).filter(Occupied::is_ready) {
            self.roster.update_instance(&sick.instance, |it| it.health = Verdict::Unhealthy { since });
            context.emit(Some(id), Kind::InstanceUnhealthy, of_slot(&sick.instance, Some(slot)));
        }
    }

    /// Whether it was adopted: in a paused group only by an operator's word.
    pub(super) fn adopt(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        adoption: &Adoption,
        asked: bool,
    ) -> bool {
        let Adoption { slot, instance, template } = adoption;
        let free = self.roster.get(slot).is_none_or(Member::is_free);
        let acted_on = self.lifecycle == Lifecycle::Managed && (self.paused.is_none() || asked);
        // By the plugin of its template, which may be recorded only below.
        let instance = InstanceRef::new(self.plugin_of(*template), instance);
        let terminating = context.level >= 2 && self.is_terminating_stray(&instance, context.level);
        if !free || !self.wants(slot) || !acted_on || terminating || self.holds(&instance, context.level) {
            return false;
        }
        // By it the instance is drained and destroyed, also after the group has changed its plugin.
        self.keep_plugin_of(*template);
        let plugin = |at: &Revision| self.templates.get(at).map(|known| &known.template.instance.plugin);
        let elsewhere = *template == Revision(0) && plugin(template) != plugin(&self.target);
        if plugin(template).is_none() || elsewhere {
            // The template was dropped meanwhile: the next listing decides again.
            return false;
        }
        self.given_up.remove(&instance);
        self.changed = context.log.index;
        context.emit(Some(id), Kind::InstanceAdopted, of_slot(&instance, Some(slot)));
        self.note_outdated(context, *template);
        self.vacated.remove(slot);
        self.record_adopted(context, slot, instance, *template);
        true
    }

    /// Reopens the rollout if an instance of this template, which joins the group, is outdated.
    pub(super) fn note_outdated(&mut self, context: &mut Context<'_>, template: Revision) {
        let phase = self.phase.when_outdated();
        if template != self.target && phase != self.phase {
            self.enter(context, phase, None);
        }
    }

    /// Whether an instance of the target can join the outdated member of `slot` as its successor.
    pub fn has_room_for_successor(&self, slot: &Slot, level: u32) -> bool {
        let member = self.roster.get(slot).filter(|it| it.incoming.is_none());
        let is_outdated = |it: &Occupied| it.template != self.target && it.terminating.is_none();
        level >= 3
            && member.and_then(Member::occupied).is_some_and(is_outdated)
            && self.roster.pairs() < self.disruption(&Bounds::at_level(level)).surge
    }

    /// Adopts a successor that was created after the backup from which the cluster was restored. False if it is none.
    fn adopt_successor(&mut self, context: &mut Context<'_>, id: &GroupId, adoption: &Adoption) -> bool {
        let Adoption { slot, instance, template } = adoption;
        let instance = InstanceRef::new(self.plugin_of(*template), instance);
        let is_known =
            self.holds(&instance, context.level) || self.is_terminating_stray(&instance, context.level);
        let acts = self.lifecycle == Lifecycle::Managed && self.paused.is_none();
        if *template != self.target || is_known || !acts || !self.has_room_for_successor(slot, context.level)
        {
            return false;
        }
        self.changed = context.log.index;
        context.emit(Some(id), Kind::InstanceAdopted, of_slot(&instance, Some(slot)));
        self.record_adopted(context, slot, instance, *template);
        true
    }

    /// Puts an adopted instance into its slot, behind the member that holds the slot if there is one.
    pub(super) fn record_adopted(
        &mut self,
        context: &Context<'_>,
        slot: &Slot,
        instance: InstanceRef,
        template: Revision,
    ) {
        self.presume_volumes_on(&instance);
        let generation = self.roster.next_generation(slot);
        let adopted = Occupied {
            instance,
            generation,
            template,
            since: context.at,
            recorded: context.log.index,
            health: Verdict::Booting,
            terminating: None,
        };
        self.roster.update(slot, |member| {
            member.generation = generation;
            match member.current {
                None => member.current = Some(Incarnation::Occupied(adopted)),
                Some(_) => member.incoming = Some(Box::new(Incarnation::Occupied(adopted))),
            }
        });
    }

    fn vacate(&mut self, context: &Context<'_>, slot: Option<&Slot>, gone: &InstanceRef) {
        if slot.is_none() || context.level < 2 {
            self.terminating_strays.remove(gone);
        }
        if slot.is_some() && slot == self.roster.slot_of(gone) {
            self.roster.vacate(gone);
        }
    }
}

fn of_slot(instance: &InstanceRef, slot: Option<&Slot>) -> Sentence {
    let text = match slot {
        Some(slot) => format!("{instance} in slot {slot}"),
        None => format!("{instance} (not in a slot)"),
    };
    Sentence::about(text, slot, Some(&instance.id))
}
