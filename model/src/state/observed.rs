//! The groups of a cluster with `Adopted.Observe` are paused, and only the cluster's file ends that pause.

use std::sync::Arc;

use super::State;
use super::context::Context;
use super::group::{GroupState, Paused};
use crate::answer::{ObjectRefusal, Refusal};
use crate::command::{Actor, Verb};
use crate::ids::{GroupId, ObjectKey};
use crate::objects::ObjectSpec;
use crate::objects::cluster::Cluster;

const ACTOR: &str = "the cluster's Adopted.Observe";

impl GroupState {
    /// Whether its cluster is adopted, and its machines stay as they are.
    pub fn is_observed(&self) -> bool {
        self.paused.as_ref().is_some_and(|it| *it.by.0 == *ACTOR)
    }

    /// Each of these verbs would lead to actions on the machines.
    pub(super) fn check_unobserved(&self, verb: Verb) -> Result<(), Refusal> {
        if !self.is_observed() || !matches!(verb, Verb::Resume | Verb::Destroy) {
            return Ok(());
        }
        Err(ObjectRefusal::Conflict.because(format!(
            "group/{} is only observed; to let InfraKit change its machines, apply the cluster's file with `Adopted.Observe: false`",
            self.spec.id
        )))
    }
}

impl State {
    /// Call it after the cluster's groups have been declared.
    pub(super) fn follow_observation(&mut self, context: &mut Context<'_>, spec: &ObjectSpec) {
        let cluster = spec.read(Cluster::read);
        let is_observed = |state: &Self, id: &GroupId| state.group(id).is_some_and(|it| it.is_observed());
        if cluster.is_observed() {
            for id in &cluster.groups {
                // An operator's own pause gives way, because a resume would end it.
                if let Some(group) = self.groups.get_mut(id).filter(|it| !it.is_observed()) {
                    Arc::make_mut(group).paused = Some(Paused { since: context.at, by: Actor(ACTOR.into()) });
                }
            }
            return;
        }
        // This includes the group of a pool that has left the file.
        for id in Vec::from_iter(self.groups.keys().filter(|it| is_observed(self, it)).cloned()) {
            if let Some(paused) = self.groups.get_mut(&id).and_then(|it| Arc::make_mut(it).paused.as_mut()) {
                paused.by = context.by.clone();
            }
            self.steer_group(context, &ObjectKey::group(&id), Verb::Resume);
        }
    }
}
