//! The replicated state of one group.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::bounds::Bounds;
use super::context::Context;
use super::destroyed::Destroyed;
use crate::command::Actor;
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::{Intent, Task};
use crate::group::remediation::Care;
use crate::group::rollout::{Cause, Phase, Rollout};
use crate::group::spec::{Allocation, Disruption, GroupSpec, Template, Windows};
use crate::group::took::Took;
use crate::group::volumes::Volumes;
use crate::ids::{Generation, InstanceId, InstanceRef, IntentId, LogIndex, PluginName, Revision, Slot};
use crate::limits::{HEAVIEST_HISTORY, MOST_REPEATED, MOST_REVISIONS};
use crate::state::{Member, Occupied, Roster, Verdict};
use crate::time::Timestamp;

/// A group: its spec, the progress of its rollout, its slots with their instances, and its open intents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupState {
    pub spec: Arc<GroupSpec>,
    pub revision: Revision,
    pub committed_at: Timestamp,
    pub committed_by: Actor,
    /// The latest accepted specs, including this one: for history, diff and undo. Since feature level 2.
    pub revisions: OrdMap<Revision, Accepted>,
    pub lifecycle: Lifecycle,
    /// When and by whom the group was paused: no action of any kind is taken.
    pub paused: Option<Paused>,
    /// The revision whose template members should have: the oldest one with that template.
    pub target: Revision,
    /// Templates by the revision that introduced them: the target, the stable one, and every one that still has a
    /// member or an open intent, so that old members are drained and destroyed by their own plugins.
    pub templates: OrdMap<Revision, Arc<TemplateRecord>>,
    pub phase: Phase,
    /// What is known of the rollout beside its phase. Since feature level 2.
    pub rollout: Rollout,
    pub roster: Roster,
    pub intents: OrdMap<IntentId, Intent>,
    /// The instances that are being destroyed though they hold no slot.
    pub terminating_strays: OrdSet<InstanceRef>,
    /// Strays that are to be destroyed by an operator's word, and since when. Since feature level 2.
    pub given_up: OrdMap<InstanceRef, Timestamp>,
    /// The instances that were destroyed a moment ago, and when. A listing may lag behind: one that
    /// still has them is no reason to adopt them again. Without their plugins until feature level 2.
    pub destroyed: Destroyed,
    /// The last log index that changed the roster: a listing that began earlier proves nothing about
    /// which instances belong to the group.
    pub changed: LogIndex,
    /// The log index that created the group, changed its template, or increased its size: a listing that
    /// began earlier does not prove that members are missing.
    pub list_from: LogIndex,
    /// Provisions that were attempted more than once, with the instance that is kept of each: another one
    /// with the same token is a duplicate.
    pub repeated: OrdMap<IntentId, Option<InstanceId>>,
    /// The rate limit: until when the instances created so far use up the rate at which the group may
    /// create them.
    pub paid_until: Timestamp,
    /// When a group of this name was declared again, until listings have shown all that it had before: it knows nothing
    /// of that. Since feature level 2.
    pub declared_again: Option<Timestamp>,
    /// What is remembered of single members. Since feature level 2.
    pub care: Care,
    /// How long its members took lately. Since feature level 2.
    pub took: Took,
    /// When members that managers are to run on were last in trouble: one was ill until then, or nobody could say how they
    /// are. Since feature level 2.
    pub troubled: Option<Timestamp>,
    /// Members have exclusive attachments, so each is destroyed before its successor is created. Since feature level 3.
    pub stop_first: bool,
    /// Empty slots whose next instance takes over a disk or an address, with their last instance. They are filled first, and in
    /// the same zone. Since feature level 3.
    pub vacated: OrdMap<Slot, InstanceId>,
    /// The apply set that may prune the group; empty for none. Since feature level 3.
    pub apply_set: String,
    /// Its owner or its plugin has declared that the instances hold data. Since feature level 4.
    pub holds_data: bool,
    /// No operator has applied or resumed the group since the cluster was restored, so its spec may be out of date. Since
    /// feature level 4.
    pub is_restored: bool,
    /// An operator has confirmed that the current spec destroys data. Since feature level 4.
    pub allows_data_loss: bool,
    /// The instances that were imported, or created before a rename. Their tags may name another group or template. Since feature
    /// level 4.
    pub inherited: OrdSet<InstanceRef>,
    /// New members get higher generations. Plugins derive names from the group, the slot and the generation, and the members of a
    /// renamed group keep theirs. Since feature level 4.
    pub reserved_generations: Generation,
    /// The data on the instances' own disks. Since feature level 5.
    pub volumes: Volumes,
}

/// A spec that was accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accepted {
    pub spec: Arc<GroupSpec>,
    pub at: Timestamp,
    pub by: Actor,
    /// Every member was ready at its template once.
    pub rolled_out: bool,
    /// The user's change note. Since feature level 3.
    pub note: String,
}

/// The pause of an object: no action is taken until an operator resumes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Paused {
    pub since: Timestamp,
    pub by: Actor,
}

/// A template with its fingerprint, computed once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateRecord {
    pub template: Template,
    pub hash: String,
}

/// The state of a group: whether the managers act on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifecycle {
    /// Stored before its plugins could validate it; nothing is provisioned.
    PendingValidation,
    Managed,
    /// All its members are destroyed, and then the group is removed.
    Destroying,
    /// The calls that are under way are settled, and then the group is removed; its instances stay. Since feature
    /// level 2.
    Releasing,
}

/// An instance that listings should have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recorded<'a> {
    pub instance: &'a InstanceRef,
    pub template: Revision,
    /// The log entry that recorded it, and its time.
    pub index: LogIndex,
    pub since: Timestamp,
    pub ready: bool,
}

impl<'a> Recorded<'a> {
    /// One that holds a slot.
    pub fn of(it: &'a Occupied) -> Self {
        Self {
            instance: &it.instance,
            template: it.template,
            index: it.recorded,
            since: it.since,
            ready: it.health != Verdict::Booting,
        }
    }
}

impl GroupState {
    /// Whether this instance of a plugin holds a slot or is to.
    pub fn has(&self, plugin: &PluginName, instance: &InstanceId) -> bool {
        self.roster.slot_of(&InstanceRef::new(plugin, instance)).is_some()
    }

    /// Whether the instance is a member, is preserved, or is to be destroyed by this group.
    pub fn manages(&self, instance: &InstanceRef) -> bool {
        self.roster.slot_of(instance).is_some()
            || self.care.preserved.contains_key(instance)
            || self.given_up.contains_key(instance)
    }

    /// The plugin that has the instances of a template.
    pub fn plugin_of(&self, template: Revision) -> &PluginName {
        &self.template_of(template).template.instance.plugin
    }

    /// Whether a member has this id, of this plugin, or of any before feature level 2.
    pub fn holds(&self, instance: &InstanceRef, level: u32) -> bool {
        match level {
            0 | 1 => self.roster.with_id(&instance.id).next().is_some(),
            _ if is_left_out(Protection::InstanceRef) => self.roster.with_id(&instance.id).next().is_some(),
            _ => self.roster.slot_of(instance).is_some(),
        }
    }

    /// Whether an instance of this id that holds no slot is being destroyed, of this plugin, or of any before feature
    /// level 2.
    pub fn is_terminating_stray(&self, instance: &InstanceRef, level: u32) -> bool {
        match level {
            0 | 1 => self.terminating_strays.iter().any(|it| it.id == instance.id),
            _ => self.terminating_strays.contains(instance),
        }
    }

    /// Derives the plugins of strays that are being destroyed from their templates.
    pub(super) fn name_plugins_of_strays(&mut self) {
        let mut named = Vec::new();
        for (id, open) in self.intents.iter() {
            if let Task::Destroy { instance, slot: None, template, .. } = &open.task {
                named.push((*id, InstanceRef::new(self.plugin_of(*template), &instance.id)));
            }
        }
        self.terminating_strays = named.iter().map(|(_, instance)| instance.clone()).collect();
        for (id, whole) in named {
            if let Some(Task::Destroy { instance, .. }) = self.intents.get_mut(&id).map(|open| &mut open.task)
            {
                *instance = whole;
            }
        }
    }

    /// The group after a commit; `before` is the group as it was, if it existed.
    pub(super) fn committed(
        before: Option<&GroupState>,
        spec: &GroupSpec,
        unvalidated: bool,
        revision: Revision,
        context: &Context<'_>,
    ) -> Self {
        let spec = Arc::new(spec.clone());
        let hash = spec.template.fingerprint();
        let fresh = || Arc::new(TemplateRecord { template: spec.template.clone(), hash: hash.clone() });
        let lifecycle = if unvalidated { Lifecycle::PendingValidation } else { Lifecycle::Managed };
        let mut group = match before {
            None => GroupState {
                spec: spec.clone(),
                revision,
                committed_at: context.at,
                committed_by: context.by.clone(),
                revisions: OrdMap::new(),
                lifecycle,
                paused: None,
                target: revision,
                templates: OrdMap::unit(revision, fresh()),
                phase: Phase::Running { to: revision },
                rollout: Rollout::default(),
                roster: Roster::default(),
                intents: OrdMap::new(),
                terminating_strays: OrdSet::new(),
                given_up: OrdMap::new(),
                destroyed: Destroyed::default(),
                changed: context.log.index,
                list_from: context.log.index,
                repeated: OrdMap::new(),
                paid_until: Timestamp(0),
                declared_again: (context.level >= 2 && revision > Revision(1)).then_some(context.at),
                care: Care::default(),
                took: Took::default(),
                troubled: None,
                stop_first: false,
                vacated: OrdMap::new(),
                apply_set: String::new(),
                holds_data: false,
                is_restored: false,
                allows_data_loss: false,
                inherited: OrdSet::new(),
                reserved_generations: Generation(0),
                volumes: Volumes::default(),
            },
            Some(before) => GroupState {
                spec: spec.clone(),
                revision,
                committed_at: context.at,
                committed_by: context.by.clone(),
                lifecycle,
                paid_until: Timestamp(0),
                ..before.clone()
            },
        };
        if before.is_none_or(|before| before.spec.allocation.logical_ids() != spec.allocation.logical_ids()) {
            group.roster.set_logical_ids(spec.allocation.logical_ids().unwrap_or_default());
            let is_needed = |slot: &Slot| group.wants(slot) || !group.roster.is_free(slot);
            group.vacated = group.vacated.clone().into_iter().filter(|(slot, _)| is_needed(slot)).collect();
        }
        // Going back to a template that still has members finds them up to date. A restart has introduced it again: the
        // newest is the one that members get.
        let known = group.templates.iter().rev().find(|(_, known)| known.hash == hash).map(|(at, _)| *at);
        let target = group.target;
        group.target = match known {
            Some(at) => at,
            None => {
                group.templates.insert(revision, fresh());
                revision
            }
        };
        let more = before.is_some_and(|before| spec.allocation.wants_more_than(&before.spec.allocation));
        if group.target != target || more {
            group.list_from = context.log.index;
        }
        if group.target != target {
            group.keep_alike();
            group.reset_replacement_limits(context);
        }
        group.rollout.unvalidated = false;
        let phase = group.phase.with_target(group.target);
        if context.level >= 2 && (before.is_none() || phase != group.phase || group.target != target) {
            group.rollout = group.rollout.next(context.at);
            if let Some(before) = before {
                group.revisions.entry(before.revision).or_insert_with(|| before.accepted());
                group.rollout.stable = before.stable_revision(context);
            }
            if context.level >= 3 && group.target != target {
                let added = before.map_or(0, |before| spec.allocation.added_since(&before.spec.allocation));
                group.rollout.growth = added as u32;
            }
        }
        group.phase = match phase {
            // Nobody is watched any more.
            Phase::Baking { to } if spec.updating.canary.is_none() => Phase::Running { to },
            phase => phase,
        };
        if group.target != target && group.target_is_stable() && !is_left_out(Protection::ReturnIsRollback) {
            group.phase = Phase::RollingBack { to: group.target };
            group.rollout.stable_template = Some(group.target);
            (group.rollout.back, group.rollout.cause) = (true, Some(Cause::Operator(context.by.clone())));
        }
        let is_complete = phase.is_complete() && phase.target() == group.target;
        if context.level >= 2 && is_complete && (context.level < 3 || group.target_is_stable()) {
            group.rollout.stable = Some(revision);
        }
        group.roll_out_unproven_target(context);
        group.forget_templates();
        group.end_spent_consents();
        group
    }

    /// The stored template that would be the target after `spec` is committed. None if the spec brings a new one.
    pub fn target_for(&self, spec: &GroupSpec) -> Option<Revision> {
        let hash = spec.template.fingerprint();
        self.templates.iter().rev().find(|(_, it)| it.hash == hash).map(|(at, _)| *at)
    }

    /// The revision that a rollback would declare again. A rollout that succeeded below feature level 2 did not record it.
    pub(super) fn stable_revision(&self, context: &Context<'_>) -> Option<Revision> {
        let has_succeeded =
            matches!(self.phase, Phase::Succeeded { .. }) && (context.level < 3 || self.target_is_stable());
        self.rollout.stable.or(has_succeeded.then_some(self.revision))
    }

    /// The latest earlier revision with another template whose rollout succeeded: the default of `rollout undo`.
    pub fn undo_revision(&self) -> Option<Revision> {
        let is_other = |it: &Accepted| it.rolled_out && it.spec.template != self.spec.template;
        self.revisions.iter().rev().find(|(_, it)| is_other(it)).map(|(at, _)| *at)
    }

    /// Its spec, as it is kept.
    pub(super) fn accepted(&self) -> Accepted {
        Accepted {
            spec: self.spec.clone(),
            at: self.committed_at,
            by: self.committed_by.clone(),
            rolled_out: self.rollout.stable == Some(self.revision),
            note: String::new(),
        }
    }

    /// Keeps the spec for history and undo, and drops the oldest when there are too many.
    pub(super) fn keep_revision(&mut self, context: &Context<'_>) {
        self.revisions.insert(self.revision, self.accepted());
        let weight =
            |all: &OrdMap<Revision, Accepted>| -> usize { all.values().map(|it| it.spec.weight()).sum() };
        while self.revisions.len() > 1
            && (self.revisions.len() > MOST_REVISIONS || weight(&self.revisions) > HEAVIEST_HISTORY)
        {
            // What a rollback goes back to stays.
            let is_needed = |at: &&Revision| **at == self.revision || self.rollout.stable == Some(**at);
            // What `rollout undo` goes back to is dropped last.
            let undo = self.undo_revision().filter(|_| context.level >= 3);
            let spare = self.revisions.keys().filter(|at| !is_needed(at));
            let Some(oldest) = spare.min_by_key(|at| Some(**at) == undo).copied() else { return };
            self.revisions.remove(&oldest);
        }
    }

    /// Whether the plugins still have to accept the spec.
    pub fn awaits_validation(&self) -> bool {
        self.lifecycle == Lifecycle::PendingValidation
            || self.lifecycle == Lifecycle::Managed && self.rollout.unvalidated
    }

    /// The update windows that apply to the current rollout.
    pub fn windows(&self) -> Windows {
        if self.rollout.ignores_windows { Windows::default() } else { self.spec.updating.windows }
    }

    /// The template that members should have.
    pub fn template(&self) -> &Arc<TemplateRecord> {
        self.templates
            .get(&self.target)
            .expect("`committed` stores the target's template, and it is never removed")
    }

    /// The template of a revision, or the target's when it is not kept.
    pub fn template_of(&self, revision: Revision) -> &Arc<TemplateRecord> {
        self.templates.get(&revision).unwrap_or_else(|| self.template())
    }

    /// The current and incoming instances of all slots.
    pub fn members(&self) -> impl Iterator<Item = &InstanceRef> {
        self.roster.instances()
    }

    /// The record of an instance in its slot.
    pub fn occupied(&self, instance: &InstanceRef) -> Option<&Occupied> {
        let slot = self.roster.slot_of(instance)?;
        self.roster.get(slot)?.instances().find(|it| it.instance == *instance)
    }

    /// Every instance that listings should have: those in slots, and those without one that are being
    /// destroyed.
    pub fn recorded(&self) -> impl Iterator<Item = Recorded<'_>> {
        let members = self.roster.taken(None).flat_map(|(_, member)| member.instances());
        members.map(Recorded::of).chain(self.recorded_strays())
    }

    /// Those of them that hold no slot.
    pub fn recorded_strays(&self) -> impl Iterator<Item = Recorded<'_>> {
        self.intents.values().filter_map(|intent| match &intent.task {
            // They were listed when they were claimed, so there is nothing to wait for.
            Task::Destroy { instance, slot: None, template, .. } => {
                let (index, since) = (intent.id.index, Timestamp(0));
                Some(Recorded { instance, template: *template, index, since, ready: false })
            }
            Task::Destroy { slot: Some(_), .. } | Task::Provision { .. } | Task::Label { .. } => None,
        })
    }

    /// The members of other templates than the target's that are not terminating yet.
    pub fn outdated(&self) -> impl Iterator<Item = (&Slot, &InstanceRef)> {
        self.roster.taken(None).flat_map(|(slot, member)| {
            let old = member.instances().filter(|it| it.terminating.is_none() && it.template != self.target);
            old.map(move |it| (slot, &it.instance))
        })
    }

    /// Whether there is one of [`GroupState::outdated`], at no cost for the others.
    pub(crate) fn has_outdated(&self) -> bool {
        let old = self.roster.templates().filter(|it| *it != self.target);
        let mut members = old.flat_map(|it| self.roster.with_template(it)).flat_map(|(_, it)| it.instances());
        members.any(|it| it.terminating.is_none() && it.template != self.target)
    }

    /// How many slots have an instance that is not terminating.
    pub fn running(&self) -> usize {
        let stays = |member: &&Member| member.instances().any(|it| it.terminating.is_none());
        self.roster.values().filter(stays).count()
    }

    /// How many slots count toward the desired number: they have a pending or running instance, which is not
    /// terminating.
    pub fn present(&self) -> usize {
        self.roster.present()
    }

    /// Whether a new instance in this slot would stay. Only ready members displace a low slot: the others may have been recorded
    /// unfinished, in order to be destroyed.
    pub fn keeps_slot(&self, slot: &Slot) -> bool {
        let is_surplus = match slot {
            Slot::Ordinal(number) => {
                self.present() > self.desired()
                    && (*number as usize >= self.desired() || self.roster.ready() >= self.desired())
            }
            Slot::Logical(_) => !self.wants(slot),
        };
        self.lifecycle == Lifecycle::Managed && !is_surplus
    }

    /// Whether the group waits for the end of this creation. An unwanted instance is recorded early, so that it can be destroyed.
    pub fn awaits_creation(&self, intent: &Intent) -> bool {
        let Task::Provision { slot, template, .. } = &intent.task else { return false };
        let is_tried =
            *template == self.target && (self.fallback().is_none() || !self.is_stopped_by_failure());
        self.keeps_slot(slot) && (is_tried || Some(*template) == self.fallback())
    }

    /// Whether an intent to label this instance is open.
    pub fn is_being_labelled(&self, instance: &InstanceId) -> bool {
        let labels = |open: &Intent| matches!(&open.task, Task::Label { instance: it, .. } if it == instance);
        self.intents.values().any(labels)
    }

    /// No slot has an instance, and no intent is open.
    pub fn is_empty(&self) -> bool {
        self.intents.is_empty() && self.roster.existing() == 0
    }

    /// The desired number of members.
    pub fn desired(&self) -> usize {
        match self.lifecycle {
            Lifecycle::Destroying => 0,
            Lifecycle::Managed | Lifecycle::PendingValidation | Lifecycle::Releasing => {
                self.spec.allocation.count()
            }
        }
    }

    /// The limits for rollouts and healing. Where the group cannot surge, `MaxUnavailable` defaults to 1.
    pub fn disruption(&self, bounds: &Bounds) -> Disruption {
        let updating = &self.spec.updating;
        let mut may = updating.disruption(&self.spec.allocation);
        let is_full = bounds.instances == 0 || bounds.level < 2;
        if is_full && updating.max_unavailable.is_none() {
            may.unavailable = may.unavailable.max(1);
        }
        if self.stop_first && may.surge > 0 {
            may.surge = 0;
            may.unavailable = if updating.forbids_downtime() { 0 } else { may.unavailable.max(1) };
            may.at_risk = may.at_risk.min(may.unavailable);
        }
        may
    }

    /// Whether no rollout competes with healing: it is complete, the first of the group, or held up by protected members.
    pub fn remedies_now(&self) -> bool {
        let is_first = self.rollout.stable.is_none() && matches!(self.phase, Phase::Running { .. });
        let rests = self.phase.is_complete() || self.rollout.is_held_by_members();
        self.lifecycle == Lifecycle::Managed && self.paused.is_none() && (rests || is_first)
    }

    /// Whether a member may hold this slot at all.
    pub fn wants(&self, slot: &Slot) -> bool {
        match (&self.spec.allocation, slot) {
            (Allocation::Size(_), Slot::Ordinal(_)) => true,
            (Allocation::LogicalIds(_), Slot::Logical(_)) => self.roster.position(slot).is_some(),
            (Allocation::Size(_), Slot::Logical(_)) | (Allocation::LogicalIds(_), Slot::Ordinal(_)) => false,
        }
    }

    /// The spec in a few words.
    pub fn describe_spec(&self) -> String {
        self.spec.describe()
    }

    pub(super) fn remember_repeated(&mut self, intent: IntentId, kept: Option<InstanceId>) {
        self.repeated.insert(intent, kept);
        while self.repeated.len() > MOST_REPEATED {
            self.repeated =
                self.repeated.without(&self.repeated.get_min().expect("it is not empty").0.clone());
        }
    }

    /// Drops the templates that no member and no intent needs.
    pub(super) fn forget_templates(&mut self) {
        if self.templates.len() <= 1 {
            return;
        }
        let mut needed = OrdSet::unit(self.target);
        needed.extend(self.roster.templates().chain(self.rollout.stable_template));
        needed.extend(self.care.marks.values().filter_map(|it| Some(it.disruptive_update()?.from)));
        needed.extend(self.volumes.set_aside.values().map(|it| it.template));
        for intent in self.intents.values() {
            needed.insert(intent.task.template());
        }
        let dropped: Vec<_> = self.templates.keys().filter(|at| !needed.contains(*at)).copied().collect();
        for at in dropped {
            self.templates.remove(&at);
            self.volumes.reporting.remove(&at);
        }
    }
}
