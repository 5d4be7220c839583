//! Prepares the state in a backup for `cluster restore`, whose temporary manager creates a new control plane.

use std::sync::Arc;

use super::State;
use super::context::Context;
use super::destroyed::{Destroyed, Tombstone};
use super::group::{GroupState, Paused};
use crate::command::Actor;
use crate::group::volumes::SINCE_BACKUP;
use crate::ids::{Generation, GroupId, InstanceRef, LogId, ObjectKey};

const ACTOR: &str = "the restore, until the first manager runs";

/// What a restore has found at the provider.
pub struct Rebuild<'a> {
    pub control_plane: &'a GroupId,
    /// The machines of the old control plane that still exist, with their generations.
    pub old_machines: &'a [(InstanceRef, Generation)],
    /// The object with the cluster's network.
    pub resources: &'a ObjectKey,
    pub is_gone: &'a dyn Fn(&InstanceRef) -> bool,
}

impl GroupState {
    /// Whether the temporary manager of a restore has this group.
    pub fn is_paused_for_rebuild(&self) -> bool {
        self.paused.as_ref().is_some_and(|it| *it.by.0 == *ACTOR)
    }

    /// Plugins derive names from the generation, and a name may still be in use.
    fn last_generation(&self) -> Generation {
        self.roster.values().map(|it| it.generation).fold(self.reserved_generations, Ord::max)
    }
}

impl State {
    /// Empties the control plane's group, which the caller declares again and resumes. The old machines are preserved, so that the group
    /// neither adopts nor destroys them. Everything but the resources is paused: the temporary manager cannot reach the members, and
    /// might take them for unhealthy. `last` is the backup's last log entry.
    pub fn begin_rebuild(&mut self, rebuild: &Rebuild<'_>, last: LogId) {
        let Rebuild { control_plane, old_machines, resources, is_gone } = *rebuild;
        let paused = Paused { since: self.time, by: Actor(ACTOR.into()) };
        if let Some(old) = self.group(control_plane).cloned() {
            let context = Context {
                log: last,
                at: self.time,
                said: self.time,
                by: &paused.by,
                level: self.level,
                events: Vec::new(),
            };
            let mut group = GroupState::committed(None, &old.spec, false, old.revision, &context);
            group.apply_set = old.apply_set.clone();
            group.declared_again = None;
            group.reserved_generations = old.last_generation();
            for (instance, generation) in old_machines {
                group.care.preserved.insert(instance.clone(), self.time);
                // The backup may be older than some of the machine's volumes.
                group.volumes.presumed.insert(instance.clone());
                old.volumes.holders.get(instance).into_iter().for_each(|it| group.volumes.add(instance, it));
                group.reserved_generations = group.reserved_generations.max(*generation);
            }
            self.groups.insert(control_plane.clone(), Arc::new(group));
        }
        for id in Vec::from_iter(self.groups.keys().cloned()) {
            let is_needed = self.owners.get(&id) == Some(resources);
            let Some(group) = self.groups.get_mut(&id).map(Arc::make_mut) else { continue };
            let members =
                group.roster.values().flat_map(|it| it.instances()).filter(|it| it.terminating.is_none());
            let lost =
                members.map(|it| it.instance.clone()).filter(|it| is_gone(it) && !group.has_data_on(it));
            for instance in Vec::from_iter(lost) {
                group.roster.vacate(&instance);
                group.inherited.remove(&instance);
            }
            group.forget_marks();
            // The restore's file does not observe, and applying it would resume the group.
            if group.is_observed() {
                group.paused = None;
            }
            if !is_needed {
                group.paused.get_or_insert(paused.clone());
            }
        }
        for key in Vec::from_iter(self.objects.keys().filter(|it| *it != resources).cloned()) {
            Arc::make_mut(&mut self.objects[&key]).paused.get_or_insert(paused.clone());
        }
    }

    /// Forgets these objects and groups, because none of their specs would work in another location. The caller declares them again.
    /// Unless `is_empty`, an earlier restore has left instances in the new location, which the new groups have to look for.
    pub fn forget_for_relocation(&mut self, keys: &[ObjectKey], is_empty: bool) {
        for key in keys {
            let object = self.objects.remove(key);
            self.missing_data = self.missing_data.iter().filter(|it| it.key != *key).cloned().collect();
            for id in object.iter().flat_map(|it| it.owned.clone()).chain(key.as_group()) {
                let reserved_generations = self.group(&id).map(|it| it.last_generation());
                self.owners.remove(&id);
                self.groups.remove(&id);
                if let Some(reserved_generations) = reserved_generations.filter(|_| is_empty) {
                    let destroyed = Destroyed::default();
                    self.tombstones.push_back(Tombstone {
                        group: id,
                        at: self.time,
                        destroyed,
                        reserved_generations,
                    });
                }
            }
        }
    }

    /// Records that a surviving worker may hold volumes that the backup does not know. It need not be a member yet.
    pub fn presume_newer_volumes(&mut self, group: &GroupId, worker: &InstanceRef) {
        if let Some(group) = self.groups.get_mut(group).map(Arc::make_mut) {
            let holding = group.volumes.holders.entry(worker.clone()).or_default();
            holding.volumes.insert(SINCE_BACKUP.to_owned(), Vec::new());
        }
    }

    /// Resumes what [`State::begin_rebuild`] has paused. Of the old control plane, only the machines that `exists` accepts stay preserved.
    pub fn end_rebuild(&mut self, control_plane: &GroupId, exists: &dyn Fn(&InstanceRef) -> bool) {
        if let Some(group) = self.groups.get_mut(control_plane).map(Arc::make_mut) {
            for gone in Vec::from_iter(group.care.preserved.keys().filter(|it| !exists(it)).cloned()) {
                group.care.preserved.remove(&gone);
                group.volumes.forget(&gone);
            }
        }
        let actor = Actor(ACTOR.into());
        for id in Vec::from_iter(self.groups.keys().cloned()) {
            if let Some(group) = self.groups.get_mut(&id) {
                Arc::make_mut(group).paused.take_if(|it| it.by == actor);
            }
        }
        for key in Vec::from_iter(self.objects.keys().cloned()) {
            Arc::make_mut(&mut self.objects[&key]).paused.take_if(|it| it.by == actor);
        }
    }
}
