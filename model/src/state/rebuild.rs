//! Prepares the state in a backup for `cluster restore`, whose temporary manager creates a new control plane.

use std::sync::Arc;

use super::State;
use super::destroyed::{Destroyed, Tombstone};
use super::group::Paused;
use crate::command::Actor;
use crate::ids::{GroupId, InstanceRef, ObjectKey};

const ACTOR: &str = "the restore, until the first manager runs";

impl State {
    /// The caller has destroyed every machine of `control_plane`, and declares that group again. `resources` is the object with
    /// its network. Everything else is paused: the temporary manager cannot reach the members, and might take them for unhealthy.
    pub fn begin_rebuild(
        &mut self,
        control_plane: &GroupId,
        resources: &ObjectKey,
        is_gone: &dyn Fn(&InstanceRef) -> bool,
    ) {
        if let Some(old) = self.group(control_plane).cloned() {
            self.groups.remove(control_plane);
            self.tombstones.push_back(Tombstone {
                group: control_plane.clone(),
                at: self.time,
                destroyed: Destroyed::default(),
                reserved_generations: old
                    .roster
                    .values()
                    .map(|it| it.generation)
                    .fold(old.reserved_generations, Ord::max),
            });
        }
        let paused = Paused { since: self.time, by: Actor(ACTOR.into()) };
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
            if !is_needed {
                group.paused.get_or_insert(paused.clone());
            }
        }
        for key in Vec::from_iter(self.objects.keys().filter(|it| *it != resources).cloned()) {
            Arc::make_mut(&mut self.objects[&key]).paused.get_or_insert(paused.clone());
        }
    }

    /// Resumes what [`State::begin_rebuild`] has paused.
    pub fn end_rebuild(&mut self) {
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
