//! The controller of `inventory`. It records which instances it has found, so that a new leader repeats no event.
//!
//! A record has `CATEGORY/PLUGIN/KEY` as its name, and the instance's ID as its value. The value is empty for a lost instance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use model::limits::LARGEST_BATCH;
use model::objects::change::ReportedChanges;
use model::objects::inventory::Inventory;
use model::objects::{ObjectSpec, Observer, owned};
use model::observed::{Item as Instance, Items};
use model::{InstanceId, Millis, PluginName};

use super::absence::Absences;
use super::context::Context;
use super::controller::{Controller, Preview, Proposal};
use super::selector::{KeySelector, PerInstance};
use super::status::{Item, Progress, Status, counted};
use crate::budget;
use crate::world::World;

/// How many lost instances stay in the view.
const MAX_LOST: usize = 100;
/// More changes at a time share one event.
const MAX_EVENTS: usize = 20;
/// The view has the name of each item, and about `ITEM_OVERHEAD` bytes more.
const MAX_VIEW_BYTES: usize = 32 << 20;
const ITEM_OVERHEAD: usize = 200;
/// What testing one instance against one observer is charged as.
const MATCH_COST: usize = 8;

pub(super) struct InventoryController {
    /// By the start of their records' names.
    sections: BTreeMap<String, Section>,
}

/// The observers of one category and one plugin.
struct Section {
    plugin: PluginName,
    observers: Vec<(Observer, KeySelector)>,
    absences: Absences,
    redacted_keys: PerInstance<String>,
    /// The last listing, and the instances that were selected from it, with their keys.
    selected: (Items, Vec<(String, Arc<Instance>)>),
}

impl InventoryController {
    pub(super) fn new(spec: &ObjectSpec) -> Self {
        let mut sections = BTreeMap::new();
        for (category, observer) in spec.read(Inventory::read).0 {
            let empty = Section {
                plugin: observer.plugin.clone(),
                observers: Vec::new(),
                absences: Absences::default(),
                redacted_keys: PerInstance::default(),
                selected: Default::default(),
            };
            let selector = KeySelector::new(observer.key_selector.clone());
            sections
                .entry(format!("{category}/{}/", observer.plugin))
                .or_insert(empty)
                .observers
                .push((observer, selector));
        }
        Self { sections }
    }
}

impl Section {
    fn select(&mut self, items: &Items, world: &impl World) -> Result<(), budget::Exceeded> {
        if self.selected.0 != *items {
            let mut found = Vec::new();
            for instance in items.values() {
                budget::charge_processed(self.observers.len() * MATCH_COST)?;
                let Some(key) = self.key(instance) else { continue };
                budget::check()?;
                let shown = || if key == instance.id.as_str() { key } else { world.redacted(&key) };
                found.push((self.redacted_keys.get(instance, shown), instance.clone()));
            }
            self.selected = (items.clone(), found);
        }
        Ok(())
    }

    /// `None` if no observer selects the instance.
    fn key(&mut self, instance: &Arc<Instance>) -> Option<String> {
        let (observer, selector) = self.observers.iter_mut().find(|(it, _)| it.selects(instance))?;
        let key = match &observer.key_selector {
            Some(_) => selector.key(instance).ok(),
            None => instance
                .tags
                .get(owned::COLLECTION_TAG)
                .zip(instance.tags.get(owned::ENTRY_TAG))
                .map(|(a, b)| format!("{a}/{b}")),
        };
        Some(
            key.or(instance.logical_id.as_ref().map(ToString::to_string))
                .unwrap_or_else(|| instance.id.to_string()),
        )
    }
}

#[async_trait]
impl<W: World> Controller<W> for InventoryController {
    async fn preview(&self, proposal: &Proposal<'_, W>) -> Preview {
        let mut preview = Preview::default();
        for (name, section) in &self.sections {
            let name = name.trim_end_matches('/');
            preview.actions.push(format!("watch {name}"));
            preview.problems.extend(
                section.observers.iter().filter_map(|(_, it)| Some(format!("{name}: {}", it.problem()?))),
            );
            proposal.find_plugin(name, &section.plugin, &mut preview);
        }
        preview
    }

    async fn reconcile(&mut self, context: &mut Context<W>) -> Result<Status, String> {
        let object = context.object.clone();
        if object.deleting {
            return context.finish_deletion().await.map(|()| Status::default());
        }
        // One plugin's name can be the start of another's.
        let prefixes = BTreeSet::from_iter(self.sections.keys().cloned());
        let section_of = |name: &str| name.rmatch_indices('/').find_map(|(at, _)| prefixes.get(&name[..=at]));
        let (mut items, mut updates, mut count, mut bytes) = (Vec::new(), Vec::new(), 0, 0);
        for (prefix, section) in &mut self.sections {
            let listing = match context.listing(&section.plugin) {
                Ok(listing) => listing,
                Err(item) => {
                    items.push(item);
                    continue;
                }
            };
            let mut found = BTreeSet::new();
            section.select(&listing.items, context.world())?;
            for (key, instance) in &section.selected.1 {
                let mut name = format!("{prefix}{key}");
                bytes += name.len() + ITEM_OVERHEAD;
                if bytes > MAX_VIEW_BYTES {
                    return Err(format!(
                        "the items exceed the limit of {} MiB; select fewer instances",
                        MAX_VIEW_BYTES >> 20
                    ));
                }
                if found.contains(&name) {
                    name = format!("{name}/{}", instance.id);
                }
                if object.records.get(&name).is_none_or(|it| **it != *instance.id.as_str()) {
                    updates.push((name.clone(), instance.id.to_string()));
                }
                items.push(Item {
                    instance: Some(instance.clone()),
                    ..Progress::Converged.of(&name, "found")
                });
                found.insert(name);
            }
            count += found.len();
            let others: Vec<_> = object
                .records
                .range(prefix.clone()..)
                .take_while(|(name, _)| name.starts_with(prefix))
                .filter(|(name, _)| section_of(name) == Some(prefix) && !found.contains(*name))
                .collect();
            section.absences.observe(
                &listing,
                others.iter().filter(|(_, id)| !id.is_empty()).map(|(_, id)| InstanceId::new(id)),
            );
            for (name, id) in others {
                if section.absences.is_gone(&InstanceId::new(id), Millis(0)) {
                    updates.push((name.clone(), String::new()));
                }
                items.push(
                    Progress::Converged
                        .of(name, if id.is_empty() { "lost" } else { "missing from the latest listing" }),
                );
            }
        }
        updates.truncate(LARGEST_BATCH);
        let event = |(name, id): &(String, String)| {
            if id.is_empty() { format!("lost {name}") } else { format!("found {name}") }
        };
        let mut events: Vec<String> = updates.iter().take(MAX_EVENTS).map(event).collect();
        events.extend(
            (updates.len() > MAX_EVENTS)
                .then(|| format!("found or lost {} more", updates.len() - MAX_EVENTS)),
        );
        let surplus = object.records.iter().filter(|(_, id)| id.is_empty()).skip(MAX_LOST);
        let forgotten = surplus.chain(object.records.iter().filter(|(name, _)| section_of(name).is_none()));
        let forgotten = forgotten.take(LARGEST_BATCH).map(|(name, _)| (name.clone(), None));
        let records = forgotten.chain(updates.into_iter().map(|(name, id)| (name, Some(id)))).collect();
        context.write(ReportedChanges { records, events, ..ReportedChanges::default() }).await?;
        Ok(Status::new(counted(count, "instance"), items))
    }
}
