//! Deletes groups and objects. An explicit deletion and a prune pass the same checks.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::State;
use super::context::{Context, accepted};
use super::group::Lifecycle;
use super::object_state::ObjectState;
use super::objects::not_found;
use super::records::Prune;
use crate::answer::{Answer, Refusal};
use crate::command::{Change, Verb};
use crate::event::Kind;
use crate::ids::{GroupId, ObjectKey};
use crate::objects::Target;
use crate::objects::change::GroupResize;

impl State {
    /// With `orphan`, the objects are forgotten immediately, and what they have created stays.
    pub(super) fn delete_objects(
        &mut self,
        context: &mut Context<'_>,
        keys: &[ObjectKey],
        orphan: bool,
    ) -> Result<Answer, Refusal> {
        let autoscalers = BTreeSet::from_iter(self.warm_pools(keys).into_iter().map(|(key, _)| key));
        if orphan || self.level < 4 || autoscalers.is_empty() {
            return self.delete_together(context, keys, orphan);
        }
        // A group cannot be destroyed while it preserves instances, so the rest waits until the autoscalers have destroyed theirs.
        self.check_deletable(context, keys)?;
        autoscalers.iter().try_for_each(|it| self.begin_deletion(context, it, false))?;
        let rest = Prune {
            apply_set: String::new(),
            keys: keys.iter().filter(|it| !autoscalers.contains(it)).cloned().collect(),
            successors: Default::default(),
            allows_data_loss: true,
            volumes: Default::default(),
        };
        self.prunes.insert(context.log.index, rest);
        Ok(Answer::Done)
    }

    /// Tries the deletion on a copy.
    pub(super) fn check_deletable(&self, context: &Context<'_>, keys: &[ObjectKey]) -> Result<(), Refusal> {
        self.check_keeps_a_manager(&Change::DeleteObjects { keys: keys.to_vec(), orphan: false })?;
        let mut copy = self.clone();
        for (_, id) in self.warm_pools(keys) {
            copy.groups.get_mut(&id).into_iter().for_each(|it| Arc::make_mut(it).care.preserved.clear());
        }
        copy.delete_together(&mut Context { events: Vec::new(), ..*context }, keys, false).map(drop)
    }

    /// The groups among the keys that preserve instances, each with the object among the keys that controls its size.
    fn warm_pools(&self, keys: &[ObjectKey]) -> Vec<(ObjectKey, GroupId)> {
        let (all, mut pools) = (BTreeSet::from_iter(keys), Vec::new());
        for spec in keys.iter().filter_map(|it| Some(&self.objects.get(it)?.spec)) {
            let used = spec.relations.uses.iter().filter(|it| all.contains(&it.key));
            let has_pool = |id: &GroupId| {
                spec.relations.claims.contains(&GroupResize::claim(id))
                    && self.group(id).is_some_and(|it| !it.care.preserved.is_empty())
            };
            pools.extend(
                used.filter_map(|it| it.key.as_group()).filter(has_pool).map(|id| (spec.key.clone(), id)),
            );
        }
        pools
    }

    fn delete_together(
        &mut self,
        context: &mut Context<'_>,
        keys: &[ObjectKey],
        orphan: bool,
    ) -> Result<Answer, Refusal> {
        BTreeSet::from_iter(keys).into_iter().try_for_each(|it| self.begin_deletion(context, it, orphan))?;
        self.check_unused(&Vec::from_iter(keys.iter().cloned().map(Target::from)), &BTreeSet::new())?;
        Ok(Answer::Done)
    }

    fn begin_deletion(
        &mut self,
        context: &mut Context<'_>,
        key: &ObjectKey,
        orphan: bool,
    ) -> Result<(), Refusal> {
        self.check_unprotected(key)?;
        if let Some(group) = key.as_group() {
            self.check_not_owned(&group)?;
            return accepted(self.steer_group(
                context,
                key,
                if orphan { Verb::Release } else { Verb::Destroy },
            ))
            .map(drop);
        }
        let object = self.objects.get(key).cloned().ok_or_else(|| not_found(key))?;
        self.check_cluster_stays(&object)?;
        if orphan {
            // This also ends a deletion that has begun.
            let is_destroyed = |it: &&GroupId| {
                self.level >= 4 && self.group(it).is_some_and(|it| it.lifecycle == Lifecycle::Destroying)
            };
            let stopped = Vec::from_iter(object.owned.iter().filter(is_destroyed).map(ObjectKey::group));
            self.remove_object(context, key, "no longer managed; what it created was left in place");
            for group in stopped {
                accepted(self.steer_group(context, &group, Verb::Release))?;
            }
        } else if !object.deleting {
            let mut object = ObjectState { deleting: true, ..Arc::unwrap_or_clone(object) };
            self.revise(context, &mut object);
            self.objects.insert(key.clone(), Arc::new(object));
            context.emit(None, Kind::ObjectDeleting, format!("{}: being deleted", key.path()));
        }
        Ok(())
    }

    pub(super) fn remove_object(&mut self, context: &mut Context<'_>, key: &ObjectKey, message: &str) {
        let Some(object) = self.objects.remove(key) else { return };
        self.missing_data = self.missing_data.iter().filter(|it| it.key != *key).cloned().collect();
        for group in &object.owned {
            self.owners.remove(group);
            if self.groups.get(group).is_some_and(|it| it.lifecycle != Lifecycle::Destroying) {
                self.steer_group(context, &ObjectKey::group(group), Verb::Release);
            }
        }
        context.emit(None, Kind::ObjectDeleted, format!("{}: {message}", key.path()));
    }
}
