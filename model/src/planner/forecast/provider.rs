//! What plugins list, on a copy where everything succeeds at once.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::group::intent::{Intent, Task};
use crate::ids::{ClusterId, Generation, GroupId, InstanceId, InstanceRef, IntentId, Slot};
use crate::planner::observed::{Description, Health, HealthSample, Observed, Seen, View};
use crate::state::{Occupied, TemplateRecord};
use crate::tags::{self, Tags};
use crate::time::Timestamp;

/// The instances of a group as the plugins of the copy list them.
pub(super) struct Provider {
    pub(super) observed: Observed,
    /// Instances that only this copy has: nobody could know their names.
    made: BTreeSet<InstanceId>,
}

impl Provider {
    pub(super) fn new(observed: Observed) -> Self {
        Provider { observed, made: BTreeSet::new() }
    }

    /// An instance that somebody else may know, too.
    pub(super) fn named<'i>(&self, instance: &'i InstanceRef) -> Option<&'i InstanceRef> {
        (!self.made.contains(&instance.id)).then_some(instance)
    }

    /// Does what an intent is for; the instance that it was done to.
    pub(super) fn perform(
        &mut self,
        (cluster, group): (Option<&ClusterId>, &GroupId),
        known: &TemplateRecord,
        intent: &Intent,
    ) -> InstanceId {
        let plugin = &known.template.instance.plugin;
        match &intent.task {
            Task::Provision { slot, generation, .. } => {
                let view = self.observed.views.entry(plugin.clone()).or_default();
                if let Some(known) = view.by_intent.get(&intent.id) {
                    return known.clone();
                }
                let made = InstanceRef::new(plugin, &InstanceId::new(format!("made by {}", intent.id)));
                self.shows(&made, Some(intent.id), slot, tags_of((cluster, group), known, slot, *generation));
                self.made.insert(made.id.clone());
                made.id
            }
            Task::Destroy { instance, .. } => {
                self.change(instance, |view, id| {
                    view.total -= usize::from(view.seen.contains_key(id));
                    view.remove(id);
                });
                instance.id.clone()
            }
            Task::Label { instance, .. } => {
                let hash = known.hash.clone();
                self.change(&InstanceRef::new(plugin, instance), |view, id| {
                    let Some(seen) = view.seen.get_mut(id) else { return };
                    let mut description = seen.description.unpack();
                    description.tags.insert(tags::CONFIG_HASH.to_owned(), hash);
                    (seen.description, seen.bootstrap) = (description.pack(), false);
                });
                instance.clone()
            }
        }
    }

    /// It runs from now on.
    pub(super) fn start(&mut self, instance: &InstanceRef) {
        self.change(instance, |view, id| {
            view.not_running.remove(id);
            let Some(seen) = view.seen.get_mut(id) else { return };
            Arc::make_mut(&mut seen.description).state = None;
        });
    }

    /// What its flavor said last changes nothing, unless that was that it is ill.
    pub(super) fn needs_no_word(&mut self, instance: &InstanceRef) {
        let sample = self.observed.health.get(instance);
        if sample.is_some_and(|it| it.health != Health::Unhealthy) {
            self.observed.health.remove(instance);
        }
    }

    /// Its flavor calls it healthy since then; false when it has called it ill already.
    pub(super) fn is_well(&mut self, instance: &InstanceRef, since: Timestamp, streak: u32) -> bool {
        let said = self.observed.health.get(instance).map_or(Health::Unknown, |sample| sample.health);
        if said == Health::Unknown {
            let sample = HealthSample::after(None, Health::Healthy, String::new(), since);
            let sample = HealthSample { streak, ..sample };
            self.observed.health.insert(instance.clone(), sample);
        }
        said != Health::Unhealthy
    }

    /// A member that was made after the latest listing is there, too: the next one shows it.
    pub(super) fn shows_member(
        &mut self,
        of: (Option<&ClusterId>, &GroupId),
        known: &TemplateRecord,
        slot: &Slot,
        member: &Occupied,
    ) {
        let instance = &member.instance;
        if !self.observed.missing.contains_key(instance) && self.observed.seen(instance).is_none() {
            self.shows(instance, None, slot, tags_of(of, known, slot, member.generation));
        }
    }

    fn shows(&mut self, instance: &InstanceRef, intent: Option<IntentId>, slot: &Slot, tags: Tags) {
        let (id, logical_id) = (instance.id.clone(), slot.logical_id().cloned());
        let description = Description { id, logical_id, tags, properties: None, state: None }.pack();
        let seen =
            Seen { description, ours: true, intent: intent.map(Into::into), bootstrap: false, lost: false };
        self.change(instance, |view, id| {
            view.seen.insert(id.clone(), seen);
            view.by_intent.extend(intent.map(|intent| (intent, id.clone())));
            view.total += 1;
        });
    }

    /// Something of it changes in what its plugin lists.
    fn change(&mut self, instance: &InstanceRef, how: impl FnOnce(&mut View, &InstanceId)) {
        if let Some(view) = self.observed.views.get_mut(&instance.plugin) {
            how(Arc::make_mut(view), &instance.id);
        }
    }
}

fn tags_of(
    (cluster, group): (Option<&ClusterId>, &GroupId),
    known: &TemplateRecord,
    slot: &Slot,
    generation: Generation,
) -> Tags {
    let mut tags = tags::of_slot(slot, generation);
    tags.insert(tags::GROUP.to_owned(), group.to_string());
    tags.insert(tags::CONFIG_HASH.to_owned(), known.hash.clone());
    tags.extend(cluster.iter().map(|it| (tags::OWNER.to_owned(), it.to_string())));
    tags
}
