//! Keeps the objects of `AddOns` in the cluster. Objects change only during a review, and therefore only on the leader.

mod applied;
pub(crate) mod manifest;
pub(crate) mod memory;
mod objects;
mod progress;
pub(crate) mod readiness;
#[cfg(test)]
mod simulation;
pub(crate) mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use spi::AddOnStatus;
use types::Problem;
use types::failpoints::{Protection, is_left_out};

use crate::properties::{AddOnSource, problem};
use applied::AppliedList;
use manifest::{LABEL, Manifest, Object, ObjectId};
use memory::ClusterProgress;
use objects::ObjectClient;
use progress::{NotReady, Progress};
use readiness::Observations;
use sources::{LoadError, Loaded};

/// The name in the status for what has left the spec. No add-on can have it.
const REMOVED: &str = "(removed)";

pub(crate) type Desired<'a> = BTreeMap<&'a str, Result<Vec<&'a Object>, LoadError>>;

/// Two add-ons with the same object would overwrite each other forever. Manifests often share a namespace, which the first one gets.
pub(crate) fn without_conflicts<'a>(loaded: &'a [(&'a str, Loaded)]) -> Desired<'a> {
    let mut owners = BTreeMap::new();
    let mut claim = |name: &'a str, objects: &'a [Object]| {
        let mut own = Vec::new();
        for object @ Object { id, .. } in objects {
            match owners.insert((&id.group, &id.kind, id.namespace_or_default(), &id.name), name) {
                None => own.push(object),
                Some(_) if id.is("", "Namespace") => {}
                Some(other) => {
                    return Err(LoadError::Invalid(format!("{id} is also in the add-on `{other}`")));
                }
            }
        }
        Ok(own)
    };
    loaded
        .iter()
        .map(|(name, it)| (*name, it.as_ref().map_err(Clone::clone).and_then(|it| claim(name, it))))
        .collect()
}

/// A server that is down must not block other changes to the group.
pub(crate) fn problems_in(loaded: &[(&str, Loaded)]) -> Vec<Problem> {
    let invalid = without_conflicts(loaded).into_iter().filter_map(|(name, it)| match it {
        Err(LoadError::Invalid(why)) => Some(problem(format!("AddOns.{name}"), why, "correct the add-on")),
        _ => None,
    });
    invalid.collect()
}

/// What can be checked without a download.
pub(crate) fn inline_problems(all: &BTreeMap<String, AddOnSource>) -> Vec<Problem> {
    let loaded = all.iter().filter_map(|(name, it)| {
        let objects = manifest::objects(Manifest::Inline(it.manifest.clone()?), name, "");
        Some((name.as_str(), objects.map(Arc::new).map_err(LoadError::Invalid)))
    });
    problems_in(&Vec::from_iter(loaded))
}

pub(crate) struct PassErrors {
    /// Why nothing is known about the objects.
    pub(crate) cluster: Option<String>,
    pub(crate) pruning: Option<String>,
}

impl ClusterProgress {
    /// Forgets what has left the spec.
    pub(crate) fn follow(&mut self, desired: &Desired<'_>) {
        self.add_ons.retain(|name, _| desired.contains_key(name.as_str()));
        for (name, objects) in desired {
            let own = self.add_ons.entry((*name).to_owned()).or_default();
            own.keep_only(objects.as_deref().unwrap_or_default());
        }
    }

    pub(crate) async fn pass(
        &mut self,
        client: kube::Client,
        watch: impl Future<Output = Option<Observations>>,
        desired: &Desired<'_>,
        errors: &mut PassErrors,
    ) -> Result<(), String> {
        let (mut list, client) = (AppliedList::read(client.clone()).await?, ObjectClient::new(client));
        let declared = BTreeSet::from_iter(desired.values().flatten().flatten().map(|it| it.id.clone()));
        let is_loaded = desired.values().all(Result::is_ok) || is_left_out(Protection::AddOnsLoaded);
        self.obsolete = list.ids.difference(&declared).filter(|_| is_loaded).cloned().collect();
        // A broken webhook can refuse every other write, so its removal or correction waits for nothing.
        let is_declared =
            |id: &ObjectId| declared.iter().any(|it| it.is(&id.group, &id.kind) && it.name == id.name);
        for id in self.obsolete.iter().filter(|it| it.is_webhook() && !is_declared(it)) {
            client.prune(id, &BTreeSet::new()).await?;
        }
        for (name, progress) in &mut self.add_ons {
            let objects = desired[name.as_str()].iter().flatten().copied();
            let webhooks =
                Vec::from_iter(objects.filter(|it| it.id.is_webhook() && list.ids.contains(&it.id)));
            progress.correct(&webhooks, &client).await;
        }
        // An object is listed before it is created, so that a later leader can prune it.
        list.write(&list.ids | &declared).await?;
        errors.cluster = None;
        let watched = if declared.iter().any(ObjectId::is_workload) {
            watch.await.unwrap_or_default()
        } else {
            Observations::new()
        };
        let objects_of = |name: &str| desired[name].as_deref().unwrap_or_default();
        let applies = Vec::from_iter(
            self.add_ons.iter_mut().map(|(name, it)| it.apply(objects_of(name), &client, &watched)),
        );
        join_all(applies).await;
        // A renamed workload stays until its successor works.
        if self.add_ons.iter().all(|(name, it)| it.obstacle(objects_of(name)).is_none())
            || is_left_out(Protection::AddOnsReady)
        {
            let uids = BTreeSet::from_iter(self.add_ons.values().flat_map(Progress::uids));
            match list.prune(self.obsolete.clone(), &uids, &client).await {
                Ok(kept) => (self.obsolete, self.kept) = (kept.clone(), kept),
                Err(why) => errors.pruning = Some(why),
            }
        }
        Ok(())
    }

    pub(crate) fn statuses(&mut self, desired: &Desired<'_>, errors: PassErrors) -> Vec<AddOnStatus> {
        let mut all = Vec::new();
        for (name, progress) in &mut self.add_ons {
            let obstacle = match &desired[name.as_str()] {
                Err(LoadError::Invalid(why) | LoadError::Unavailable(why)) => {
                    Some(NotReady::Fails(why.clone()))
                }
                Ok(objects) => {
                    errors.cluster.clone().map(NotReady::Waits).or_else(|| progress.obstacle(objects))
                }
            };
            all.push(progress.status(name, obstacle));
        }
        let pending = self.obsolete.iter().find(|it| !self.kept.contains(it));
        let waits =
            pending.map(|it| NotReady::Waits(format!("{it} will be deleted when all add-ons are ready")));
        let pruning = self.pruning.status(REMOVED, errors.pruning.map(NotReady::Fails).or(waits));
        if !pruning.ready {
            all.push(pruning);
        } else if !self.obsolete.is_empty() {
            let names = Vec::from_iter(self.obsolete.iter().map(ToString::to_string)).join(", ");
            let remedy = format!("delete them with kubectl, or keep them by removing their label {LABEL}");
            all.push(AddOnStatus::new(
                REMOVED,
                true,
                &format!("these objects are no longer in any add-on, but may hold data, and were not deleted: {names}"),
                &remedy,
            ));
        }
        all
    }
}
