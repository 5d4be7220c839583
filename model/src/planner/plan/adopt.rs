//! Handles instances that have this group's tag but no slot: adopts, reports, destroys or ignores them.
//!
//! An instance is adopted only from a listing that began after the last change of the roster. A provider may
//! list tags later than their instance, so an instance with incomplete tags is not judged until the listing
//! lag has passed. Until then, a group with logical IDs creates no member that could duplicate that instance.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::anomaly::Anomaly;
use super::evidence;
use super::planner::Planner;
use super::steps::Action;
use super::waiting::Wait;
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::{Intent, Reason, Task};
use crate::group::report::Adoption;
use crate::group::spec::Allocation;
use crate::ids::{InstanceId, InstanceRef, IntentId, PluginName, Revision, Slot};
use crate::limits::{HEALTH_EVERY, LISTINGS_LAG};
use crate::objects::owned;
use crate::planner::observed::{Backoff, RunStatus, Seen, View};
use crate::state::{GroupState, Lifecycle, Member, Occupied, Verdict};
use crate::tags;

impl<'a> Planner<'a> {
    /// Fills empty slots with instances that exist already. An instance that gets no slot is a stray, and
    /// a stray is never destroyed automatically, except when this cluster created it and it
    /// is a second instance of one logical id or of one token.
    pub(super) fn adopt_instances(&mut self) {
        let ended: BTreeSet<&InstanceRef> = self
            .group
            .intents
            .values()
            .filter_map(|intent| match &intent.task {
                Task::Destroy { instance, .. } => Some(instance),
                Task::Provision { .. } | Task::Label { .. } => None,
            })
            .collect();
        let views: Vec<(&'a PluginName, &'a View)> =
            self.observed.views.iter().map(|(plugin, view)| (plugin, &**view)).collect();
        for (plugin, view) in views {
            let awaited: BTreeSet<&InstanceId> =
                self.group.intents.keys().filter_map(|open| view.by_intent.get(open)).collect();
            let group = self.group;
            let mut newcomers: Vec<(InstanceRef, &Seen)> = Vec::new();
            let compared = view.compared_with(plugin, &group.roster);
            for id in compared.unrecorded.iter().filter(|id| !awaited.contains(id)) {
                let instance = InstanceRef::new(plugin, id);
                // Whoever is preserved is left as it is.
                if ended.contains(&instance) || group.care.preserved.contains_key(&instance) {
                    continue;
                }
                if !self.has_just_been_destroyed(&instance)
                    && let Some(seen) = view.seen.get(id)
                    && !self.is_a_member_elsewhere(&instance, seen)
                {
                    newcomers.push((instance, seen));
                }
            }
            // Of one plugin, whose slot is known comes first: the others take what is left.
            newcomers.sort_by_key(|(_, seen)| seen.tag(tags::SLOT).is_none());
            for (instance, seen) in newcomers {
                // A listing that began before the last change of the roster proves too little to act on.
                if view.after >= self.group.changed {
                    self.newcomer(&instance, seen);
                } else {
                    self.keep_place(plugin, seen);
                    self.unplaced |= self.is_too_new(&instance, seen) && self.is_unplaced(&instance, seen)
                        || self.successor_slot(plugin, seen).is_some();
                }
            }
        }
        self.plan.known = self.knows_its_members();
    }

    /// An instance that this cluster created after the backup from which it was restored, from a template that the backup lacks, or
    /// a member that has been renamed since. Acting on the restored spec would undo that change.
    pub(super) fn newer_than_backup(&self) -> Option<InstanceId> {
        let group = self.group;
        if !group.is_restored || group.lifecycle != Lifecycle::Managed {
            return None;
        }
        if self.observed.newer_group.is_some() {
            return self.observed.newer_group.clone();
        }
        let is_unknown = |hash: &str| group.templates.values().all(|it| it.hash != hash);
        self.observed.views.iter().find_map(|(plugin, view)| {
            let is_newer = |id: &&InstanceId| {
                view.seen
                    .get(*id)
                    .is_some_and(|it| it.lost && it.tag(tags::CONFIG_HASH).is_some_and(is_unknown))
            };
            let is_renamed =
                |id: &&InstanceId| view.seen.get(*id).is_some_and(|it| it.tag(tags::GROUP).is_some());
            let compared = view.compared_with(plugin, &group.roster);
            compared
                .unrecorded
                .iter()
                .find(is_newer)
                .or_else(|| view.untagged.iter().find(is_renamed))
                .cloned()
        })
    }

    /// Whether it was destroyed so short a time ago that a listing may still show it.
    fn has_just_been_destroyed(&self, instance: &InstanceRef) -> bool {
        let renamed = || self.group.destroyed.get(&instance.of_choice()?);
        let at = self.group.destroyed.last_with_id(&instance.id).or_else(renamed);
        at.is_some_and(|at| evidence::age(self.observed, at, self.now) <= LISTINGS_LAG)
    }

    /// Whether it is a member that another plugin lists, too: two plugins may serve one provider. The token tells it;
    /// while the other plugin shows nothing of it, it may be. A selector and its choice list one machine by two ids.
    fn is_a_member_elsewhere(&self, instance: &InstanceRef, seen: &Seen) -> bool {
        let token = seen.tag(tags::INTENT);
        let is_it = |other: &InstanceRef| {
            let listed = self.observed.seen(other).map(|it| it.tag(tags::INTENT));
            listed.is_none_or(|other| other.is_none() || other == token)
        };
        let members = self.group.roster.with_id(&instance.id);
        let ended = self.group.terminating_strays.iter().filter(|it| it.id == instance.id);
        let by_selector = instance.id_by_selector();
        let mut renamed = self.group.roster.with_id(&by_selector);
        members.chain(ended).any(|it| it.plugin != instance.plugin && is_it(it))
            || renamed.any(is_it)
            || instance.of_choice().is_some_and(|it| self.group.roster.slot_of(&it).is_some() && is_it(&it))
    }

    /// Whether this plan adopts it already, as another plugin lists it.
    fn is_adopted_elsewhere(&self, instance: &InstanceRef) -> bool {
        self.adopted.get(&instance.id).is_some_and(|plugin| **plugin != instance.plugin)
    }

    /// Reserves a slot for an instance that may belong to it until a newer listing decides; nothing is created
    /// in that slot.
    fn keep_place(&mut self, plugin: &PluginName, seen: &Seen) {
        let given_up = self.group.given_up.contains_key(&InstanceRef::new(plugin, &seen.description.id));
        if seen.is_another_clusters() || given_up {
            return;
        }
        // A plugin that cannot be listed, and creates no new members, must not delay interchangeable
        // members. Named ones wait: a second instance of a name would be worse.
        let elsewhere = *plugin != *self.plugin_of(self.group.target);
        let cattle = matches!(self.group.spec.allocation, Allocation::Size(_));
        if elsewhere && cattle && self.observed.troubles.contains_key(plugin) {
            return;
        }
        let Some(slot) = self.place_for(seen) else { return };
        self.taken.insert(slot);
        self.present += 1;
        self.undecided += 1;
        self.unrecorded += 1;
        self.wait_once(Wait::Listing { plugin: plugin.clone() });
    }

    fn newcomer(&mut self, instance: &InstanceRef, seen: &Seen) {
        let plugin = &instance.plugin;
        if self.group.given_up.contains_key(instance) && !seen.is_another_clusters() {
            if let Some(until) = self.observed.departing.get(instance).copied().filter(|it| self.now < *it) {
                self.wake(until.min(self.now + HEALTH_EVERY));
                return self.plan.waits.push(Wait::Successor { instance: instance.id.clone(), until });
            }
            // It was interrupted, or an operator has given it up. Until it is gone, it is a stray.
            self.plan.strays.push(instance.clone());
            self.destroy_stray(instance, template_of(self.group, plugin, seen));
            return;
        }
        if seen.is_another_clusters() {
            self.plan.strays.push(instance.clone());
            return;
        }
        if self.is_too_new(instance, seen) {
            self.keep_place(plugin, seen);
            self.unplaced |= self.is_unplaced(instance, seen);
            return;
        }
        let template = template_of(self.group, plugin, seen);
        if template != self.group.target && owned::is_irreplaceable(&self.group.spec) {
            // As a member, it would be replaced by a rollout, with its data.
            self.plan.strays.push(instance.clone());
            return;
        }
        let is_stopped = seen.not_running().is_some_and(|it| it.status == RunStatus::Stopped);
        if seen.lost
            && is_stopped
            && !self.has_names()
            && !self.group.stop_first
            && !owned::is_irreplaceable(&self.group.spec)
        {
            // It may be in a warm pool that the backup lacks. As a member, it would fail the rollout.
            self.plan.strays.push(instance.clone());
            return;
        }
        if template == Revision(0) && *self.plugin_of(template) != *plugin {
            // Members of unknown origin are recorded for another plugin, by which they are destroyed:
            // this one can be adopted when they are gone.
            self.keep_place(plugin, seen);
            return;
        }
        if template == Revision(0) && *self.plugin_of(self.group.target) != *plugin {
            // Of unknown origin, and of a plugin that creates no members any more: admission denies both.
            self.plan.strays.push(instance.clone());
            return;
        }
        if let Some(slot) = self.successor_slot(plugin, seen) {
            self.ceiling = self.ceiling.saturating_sub(1);
            self.adopted.insert(instance.id.clone(), self.plugin_of(template));
            self.plan.adopt.push(Adoption { slot, instance: instance.id.clone(), template });
            return;
        }
        match self.place_for(seen) {
            // The label is the fingerprint of the target, so an instance of another plugin cannot get it.
            Some(_) if seen.bootstrap && *self.plugin_of(self.group.target) != *plugin => {
                self.plan.strays.push(instance.clone());
            }
            // Its slot is reserved while it is labelled; the next listing adopts it.
            Some(slot) if seen.bootstrap => {
                self.taken.insert(slot);
                self.present += 1;
                self.unrecorded += 1;
                self.label(instance);
            }
            Some(_) if self.is_adopted_elsewhere(instance) => {}
            Some(slot) => {
                self.taken.insert(slot.clone());
                self.present += 1;
                self.ceiling = self.ceiling.saturating_sub(1);
                self.adopted.insert(instance.id.clone(), self.plugin_of(template));
                self.plan.adopt.push(Adoption { slot, instance: instance.id.clone(), template });
            }
            None if self.doubtful.contains(&instance.id) => self.plan.strays.push(instance.clone()),
            None if self.is_surplus(instance, seen) => self.destroy_stray(instance, template),
            None if self.takes_its_slot_again(instance, seen) => {}
            None if self.is_second_of_a_pet(seen) => {
                if is_left_out(Protection::Returned) {
                    self.destroy_stray(instance, template);
                    return;
                }
                // It may be the one in use: an operator must say which of the two stays.
                self.plan.strays.push(instance.clone());
                let name = seen.logical_id().map(|id| id.to_string()).unwrap_or_default();
                self.plan.anomalies.push(Anomaly::SecondOfName { instance: instance.id.clone(), name });
            }
            None => self.plan.strays.push(instance.clone()),
        }
    }

    /// The slot in which the instance is the successor of an outdated member. Such an instance was created by a rollout after the
    /// backup from which the cluster was restored.
    fn successor_slot(&self, plugin: &PluginName, seen: &Seen) -> Option<Slot> {
        if !seen.lost || template_of(self.group, plugin, seen) != self.group.target {
            return None;
        }
        let slot = Slot::Ordinal(seen.tag(tags::SLOT)?.parse().ok()?);
        let roster = &self.group.roster;
        // One successor for each plan, so that the state's check of the surge has the same answer.
        let is_first = self.plan.adopt.iter().all(|it| roster.is_free(&it.slot));
        let has_room = self.taken.contains(&slot)
            && self.group.has_room_for_successor(&slot, self.observed.bounds.level);
        (is_first && has_room).then_some(slot)
    }

    /// Whether it is of a group of names, and its tags do not tell its own: what its plugin calls it may be another's.
    fn is_unplaced(&self, instance: &InstanceRef, seen: &Seen) -> bool {
        let elsewhere = instance.plugin != *self.plugin_of(self.group.target);
        if elsewhere && self.observed.troubles.contains_key(&instance.plugin) {
            return false;
        }
        let theirs = seen.is_another_clusters() || self.group.given_up.contains_key(instance);
        !theirs && self.has_names() && !(seen.ours && seen.tag(tags::LOGICAL_ID).is_some())
    }

    fn has_names(&self) -> bool {
        matches!(self.group.spec.allocation, Allocation::LogicalIds(_))
    }

    /// Whether it has not been listed for long enough to be judged. It may carry the token of an intent that was closed
    /// without it: an attempt that was refused may have made it for a moment. Or it lacks some of our tags: they may
    /// come later than it.
    fn is_too_new(&mut self, instance: &InstanceRef, seen: &Seen) -> bool {
        let settled = seen.intent().is_none() || is_left_out(Protection::LateEvidence);
        let tagged = seen.has_all_tags(&self.group.spec.allocation) || is_left_out(Protection::LateTags);
        if settled && tagged {
            return false;
        }
        let Some(view) = self.observed.views.get(&instance.plugin) else { return false };
        let from = self.observed.appeared.get(instance).map(|at| *at + view.guarantees.shows_the_past());
        match from {
            Some(from) if view.taken_at >= from => false,
            Some(from) => {
                self.wake(from);
                true
            }
            None => true,
        }
    }

    /// A member that was lost and came back, whose slot is held by one that was never ready: that one goes, and its
    /// slot is kept meanwhile.
    fn takes_its_slot_again(&mut self, instance: &InstanceRef, seen: &Seen) -> bool {
        let current = seen.tag(tags::CONFIG_HASH) == Some(&*self.group.template().hash);
        if !self.observed.lost.contains(instance) || !current || seen.not_running().is_some() {
            return false;
        }
        let slot = match &self.group.spec.allocation {
            Allocation::LogicalIds(_) => seen.logical_id().map(Slot::Logical),
            Allocation::Size(_) => seen.tag(tags::SLOT).and_then(|slot| slot.parse().ok()).map(Slot::Ordinal),
        };
        let Some(slot) = slot.filter(|slot| seen.intent().is_some() && self.group.wants(slot)) else {
            return false;
        };
        let Some(holder) = self.group.roster.get(&slot).and_then(Member::occupied) else { return false };
        if holder.health != Verdict::Booting {
            return false;
        }
        let counts = holder.terminating.is_none();
        let booting = self.running.iter().find(|it| it.instance == &holder.instance).cloned();
        if let Some(booting) = booting {
            self.destroy(&booting, Reason::Terminate);
        }
        if !counts {
            self.present += 1;
            self.undecided += 1;
        }
        self.unrecorded += 1;
        true
    }

    /// Destroys an instance of this cluster without a slot, unless it holds volumes, a manager runs on it or the last attempt
    /// failed a moment ago.
    fn destroy_stray(&mut self, instance: &InstanceRef, template: Revision) {
        let keeps_volumes = self.keeps_volumes(instance);
        if keeps_volumes {
            self.wait_for_consent(instance);
        }
        if keeps_volumes || self.hosts_a_manager(instance) {
            if self.plan.strays.last() != Some(instance) {
                self.plan.strays.push(instance.clone());
            }
            return;
        }
        if template == Revision(0) && *self.plugin_of(template) != instance.plugin {
            // The group has no template of its plugin any more, by which it could be destroyed.
            return;
        }
        if let Some(Backoff { until, message, .. }) = self.held_off(instance) {
            self.plan.waits.push(Wait::Stray { instance: instance.id.clone(), until, message });
            return;
        }
        self.plan.actions.push(Action::Destroy {
            instance: instance.id.clone(),
            slot: None,
            template,
            reason: Reason::Terminate,
        });
    }

    /// Until when an instance is left alone, because the last attempt failed a moment ago.
    pub(super) fn held_off(&mut self, instance: &InstanceRef) -> Option<Backoff> {
        let backoff = self.observed.held_off.get(instance).filter(|it| self.now < it.until).cloned()?;
        self.wake(backoff.until);
        Some(backoff)
    }

    /// Labels an instance that was created by hand, unless that is under way or failed a moment ago.
    fn label(&mut self, instance: &InstanceRef) {
        if self.group.is_being_labelled(&instance.id) {
            return;
        }
        match self.held_off(instance) {
            Some(Backoff { until, message, .. }) => {
                self.plan.waits.push(Wait::Label { instance: instance.id.clone(), until, message });
            }
            None => self.plan.actions.push(Action::Label { instance: instance.id.clone() }),
        }
    }

    /// Whether it is a duplicate, created by a second attempt or by a late first one.
    fn is_surplus(&self, instance: &InstanceRef, seen: &Seen) -> bool {
        let kept = seen.intent().and_then(|intent| self.group.repeated.get(&intent));
        kept.is_some_and(|kept| kept.as_ref() != Some(&instance.id))
    }

    /// Reports instances that carry this cluster's id and that it cannot have created.
    pub(super) fn report_strangers(&mut self) {
        for (plugin, view) in &self.observed.views {
            if !view.untagged.is_empty() {
                let members = view.untagged.len();
                self.plan.anomalies.push(Anomaly::TagsLost { plugin: plugin.clone(), members });
            }
            if let Some((instance, listed)) = view.misnamed.first_key_value() {
                self.plan.anomalies.push(Anomaly::OtherName {
                    plugin: plugin.clone(),
                    members: view.misnamed.len(),
                    instance: instance.clone(),
                    listed: listed.clone(),
                });
            }
            let last = IntentId { index: self.observed.bounds.index, offset: u32::MAX };
            let to_come = view.by_intent.range((Bound::Excluded(last), Bound::Unbounded));
            let unknown_tokens = to_come
                .map(|(intent, instance)| (instance, intent.to_string()))
                .chain(view.unknown_tokens.iter().map(|(instance, token)| (instance, token.clone())))
                // An operator may have made it a member.
                .filter(|(instance, _)| !self.group.has(plugin, instance));
            for (instance, token) in unknown_tokens {
                self.doubtful.insert(instance);
                self.plan.anomalies.push(Anomaly::UnknownIntent { instance: instance.clone(), token });
            }
            for (intent, duplicate) in &view.duplicates {
                let repeated = self.group.repeated.contains_key(intent)
                    || self.group.intents.get(intent).is_some_and(|open| open.attempt > 1);
                if let Some(other) = view.by_intent.get(intent).filter(|_| !repeated) {
                    self.doubtful.extend([duplicate, other]);
                    let instances = [duplicate.clone(), other.clone()];
                    self.plan.anomalies.push(Anomaly::SharedToken { intent: *intent, instances });
                }
            }
        }
    }

    fn place_for(&mut self, seen: &Seen) -> Option<Slot> {
        match &self.group.spec.allocation {
            Allocation::LogicalIds(_) => {
                let slot = Slot::Logical(seen.logical_id()?);
                (self.group.wants(&slot) && !self.taken.contains(&slot)).then_some(slot)
            }
            Allocation::Size(size) => {
                if self.present >= *size as usize {
                    return None;
                }
                let own = seen.tag(tags::SLOT).and_then(|slot| slot.parse().ok()).map(Slot::Ordinal);
                own.filter(|slot| !self.taken.contains(slot)).or_else(|| self.taken.lowest_free())
            }
        }
    }

    fn is_second_of_a_pet(&self, seen: &Seen) -> bool {
        let Some(logical_id) = seen.logical_id() else { return false };
        let slot = Slot::Logical(logical_id);
        // One that was created after a backup may be the only one that exists: the recorded one must be listed too,
        // and even then it is unknown which of the two is in use.
        let there = |it: &InstanceRef| self.observed.seen(it).is_some();
        let stays = |it: &Occupied| it.terminating.is_none() && there(&it.instance);
        let held = self.group.roster.get(&slot).and_then(Member::occupied).is_some_and(stays);
        seen.ours && self.group.wants(&slot) && held
    }

    /// Whether the slot of an intent from an earlier lineage was filled by an instance that is not recorded.
    pub(super) fn was_filled_since(&self, intent: &Intent, slot: &Slot) -> bool {
        let held = |plugin: &PluginName, id: &InstanceId| self.group.has(plugin, id);
        let fits = |seen: &Seen| match slot {
            Slot::Logical(id) => seen.logical_id().as_ref() == Some(id),
            Slot::Ordinal(_) => seen.tag(tags::SLOT) == Some(&slot.to_string()),
        };
        intent.id.index <= self.observed.bounds.since
            && self
                .observed
                .views
                .iter()
                .flat_map(|(plugin, view)| view.seen.iter().map(move |(id, seen)| (plugin, id, seen)))
                .any(|(plugin, id, seen)| seen.lost && fits(seen) && !held(plugin, id))
    }
}

/// The known template whose fingerprint an instance carries; of several, which a restart told apart, the newest only if
/// it was made since the target is what members should have. Otherwise one of the same plugin, if that is not the
/// target's, so that it is drained and destroyed by it; 0 when there is none: what it was made from is unknown then.
pub(super) fn template_of(group: &GroupState, plugin: &PluginName, seen: &Seen) -> Revision {
    let hash = seen.tag(tags::CONFIG_HASH);
    let of_plugin = || group.templates.iter().filter(|(_, known)| known.template.instance.plugin == *plugin);
    let mut alike = of_plugin().filter(|(_, known)| hash == Some(known.hash.as_str()));
    let is_new = seen.intent().is_some_and(|intent| intent.index >= group.list_from);
    let made_from = if is_new { alike.next_back() } else { alike.next() };
    let is_other = plugin != group.plugin_of(group.target);
    let made_by = || of_plugin().map(|(at, _)| *at).find(|_| is_other);
    made_from.map(|(at, _)| *at).or_else(made_by).unwrap_or_default()
}
