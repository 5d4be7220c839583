//! Stores a prune with its apply, and carries it out when the applied specs serve. Since feature level 4.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::State;
use super::context::Context;
use super::records::Prune;
use super::relations::is_leaving;
use crate::answer::{Answer, ObjectRefusal, Refusal};
use crate::event::Kind;
use crate::failpoints::{Protection, is_left_out};
use crate::ids::{LogIndex, ObjectKey, Revision};
use crate::objects::change::PruneRequest;
use crate::problem::excerpt;

/// What the replicated state allows a prune to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PruneStep {
    Delete,
    /// This group lacks ready members, or its rollout has not ended.
    Await(ObjectKey),
    /// With the reason.
    Cancel(String),
}

impl State {
    /// The revision and the apply set of a group or an object, unless it is being deleted.
    pub fn declared(&self, key: &ObjectKey) -> Option<(Revision, &str)> {
        match key.as_group() {
            Some(id) => self.group(&id).filter(|it| !is_leaving(it)).map(|it| (it.revision, &*it.apply_set)),
            None => self.objects.get(key).filter(|it| !it.deleting).map(|it| (it.revision, &*it.apply_set)),
        }
    }

    /// The groups and objects of an apply set.
    pub fn apply_set<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (ObjectKey, Revision)> {
        let keys = self.groups.keys().map(ObjectKey::group).chain(self.objects.keys().cloned());
        keys.filter_map(move |key| self.declared(&key).filter(|it| it.1 == name).map(|it| (key, it.0)))
    }

    /// What a prune still has to delete. An operator may have deleted some of it.
    pub fn left_to_prune(&self, prune: &Prune) -> Vec<ObjectKey> {
        prune.keys.iter().filter(|it| self.declared(it).is_some()).cloned().collect()
    }

    pub fn prune_step(&self, prune: &Prune) -> PruneStep {
        let mut step = PruneStep::Delete;
        if self.left_to_prune(prune).is_empty() || is_left_out(Protection::PruneWaits) {
            return step;
        }
        for (key, revision) in prune.successors.iter().rev() {
            if self.declared(key).is_none() {
                return PruneStep::Cancel(format!("{} was deleted", key.path()));
            }
            let Some(group) = key.as_group().and_then(|it| self.group(&it)) else { continue };
            if group.rollout.back && group.revision > *revision {
                return PruneStep::Cancel(format!("{} was rolled back", key.path()));
            }
            if !group.phase.is_complete() || group.serving() < group.desired() {
                step = PruneStep::Await(key.clone());
            }
        }
        step
    }

    pub(super) fn schedule_prune(
        &mut self,
        context: &mut Context<'_>,
        apply_set: &str,
        request: &PruneRequest,
        applied: &BTreeSet<ObjectKey>,
    ) -> Result<(), Refusal> {
        for (key, revision) in &request.keys {
            if apply_set.is_empty()
                || applied.contains(key)
                || self.declared(key) != Some((*revision, apply_set))
            {
                return Err(ObjectRefusal::Conflict
                    .because(format!("{} has changed since its prune was planned", key.path())));
            }
        }
        let keys = Vec::from_iter(request.keys.iter().map(|(key, _)| key.clone()));
        self.check_prunable(context, &keys, request.allow_data_loss)?;
        self.prunes = self.prunes.clone().into_iter().filter(|(_, it)| it.apply_set != apply_set).collect();

        for (old, new) in self.successions(&keys, applied) {
            self.hand_over(context, &old, &new);
        }
        let waiting = Vec::from_iter(keys.iter().filter(|it| self.declared(it).is_some()));
        if waiting.is_empty() {
            return Ok(());
        }
        let prune = Prune {
            apply_set: apply_set.to_owned(),
            keys: waiting.into_iter().cloned().collect(),
            successors: applied.iter().filter_map(|it| Some((it.clone(), self.declared(it)?.0))).collect(),
            allows_data_loss: request.allow_data_loss,
            volumes: keys.iter().flat_map(|it| self.volumes_of(it)).collect(),
        };
        let what =
            format!("{}: to be pruned from `{apply_set}` when the applied specs are ready", names(&prune));
        context.emit(None, Kind::PruneScheduled, what);
        self.prunes.insert(context.log.index, prune);
        Ok(())
    }

    /// The pruned objects whose claims one new object takes, each with that object. It could not serve beside its predecessor.
    fn successions(
        &self,
        pruned: &[ObjectKey],
        applied: &BTreeSet<ObjectKey>,
    ) -> Vec<(ObjectKey, ObjectKey)> {
        let claims = |key| self.objects.get(key).into_iter().flat_map(|it| &it.spec.relations.claims);
        let claimants =
            BTreeMap::from_iter(applied.iter().flat_map(|key| claims(key).map(move |it| (it, key))));
        let (mut renames, mut taken) = (Vec::new(), BTreeSet::new());
        for old in pruned {
            let heirs = BTreeSet::from_iter(claims(old).filter_map(|it| claimants.get(it).copied()));
            if let [new] = Vec::from_iter(heirs)[..]
                && self.objects[new].records.is_empty()
                && taken.insert(new)
            {
                renames.push((old.clone(), new.clone()));
            }
        }
        renames
    }

    /// With the records of its predecessor, the controller treats the rename like any other change of the spec.
    fn hand_over(&mut self, context: &mut Context<'_>, from: &ObjectKey, to: &ObjectKey) {
        let old = self.objects[from].clone();
        let new = Arc::make_mut(&mut self.objects[to]);
        (new.records, new.holds, new.paused) = (old.records.clone(), old.holds.clone(), old.paused.clone());
        new.renamed_groups = old.renamed_groups.clone();
        new.formerly_used.extend(old.formerly_used.iter().chain(&old.spec.relations.uses).cloned());
        self.remove_object(context, from, &format!("renamed to {}", to.path()));
    }

    pub(super) fn finish_prune(
        &mut self,
        context: &mut Context<'_>,
        id: LogIndex,
    ) -> Result<Answer, Refusal> {
        let Some(prune) = self.prunes.remove(&id) else { return Ok(Answer::Done) };
        match self.prune_step(&prune) {
            PruneStep::Await(key) => Err(ObjectRefusal::Conflict
                .because(format!("{} does not serve at its full size yet", key.path()))),
            PruneStep::Cancel(why) => {
                context.emit(
                    None,
                    Kind::PruneCancelled,
                    format!("{}: not pruned, because {why}", names(&prune)),
                );
                Ok(Answer::Done)
            }
            PruneStep::Delete => {
                let keys = self.left_to_prune(&prune);
                self.check_prunable(context, &keys, prune.allows_data_loss)?;
                self.check_named_volumes(&prune, &keys)?;
                self.delete_objects(context, &keys, false)
            }
        }
    }

    /// A key that is declared again is wanted, even if its spec is the same.
    pub(super) fn spare_from_prunes(&mut self, context: &mut Context<'_>, key: &ObjectKey) {
        let ids =
            Vec::from_iter(self.prunes.iter().filter(|(_, it)| it.keys.contains(key)).map(|(id, _)| *id));
        for id in ids {
            self.prunes[&id].keys.remove(key);
            context.emit(
                None,
                Kind::PruneCancelled,
                format!("{}: not pruned, because it was applied again", key.path()),
            );
        }
    }

    /// Workloads may have created volumes while the prune waited. An explicit deletion covers those too.
    fn check_named_volumes(&self, prune: &Prune, keys: &[ObjectKey]) -> Result<(), Refusal> {
        if prune.apply_set.is_empty() || is_left_out(Protection::NamedConsent) {
            return Ok(());
        }
        match keys.iter().flat_map(|it| self.volumes_of(it)).find(|it| !prune.volumes.contains(it)) {
            Some(volume) => Err(ObjectRefusal::DataLoss
                .because(format!("the prune destroys {}, which its plan did not name", excerpt(&volume)))),
            None => Ok(()),
        }
    }

    fn check_prunable(
        &self,
        context: &Context<'_>,
        keys: &[ObjectKey],
        allows_data_loss: bool,
    ) -> Result<(), Refusal> {
        self.check_deletable(context, keys)?;
        match keys.iter().map(|it| (it, self.data_of(it))).find(|it| !allows_data_loss && !it.1.is_empty()) {
            Some((key, parts)) => Err(ObjectRefusal::DataLoss.because(format!(
                "pruning {} destroys the data of {}",
                key.path(),
                excerpt(&parts.join(", "))
            ))),
            None => Ok(()),
        }
    }
}

fn names(prune: &Prune) -> String {
    excerpt(&Vec::from_iter(prune.keys.iter().map(ObjectKey::path)).join(", "))
}
