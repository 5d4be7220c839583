//! The stable and the target template of a group.
//!
//! The *target* is the template of the latest commit. The *stable* template is the last one whose rollout succeeded with running
//! members. The target is *on trial* until its canaries are promoted or, without canaries, until one member has passed the health
//! gate. During the trial, and while a rollout is stopped by failures, only the rollout's own steps use the target.

use std::sync::Arc;

use super::context::Context;
use super::group::{GroupState, TemplateRecord};
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::Task;
use crate::group::rollout::{Cause, Phase};
use crate::group::spec::{Canary, Disruption};
use crate::ids::{InstanceRef, Revision, Slot};
use crate::state::Occupied;

impl GroupState {
    /// The stable template, if there is one and it differs from the target. A restart has the same template under a new key.
    pub fn fallback(&self) -> Option<Revision> {
        let stable = self.rollout.stable_template.filter(|_| !is_left_out(Protection::StableTemplate))?;
        (self.templates.get(&stable)?.hash != self.template().hash).then_some(stable)
    }

    /// Whether the target still has to prove itself.
    pub fn is_on_trial(&self) -> bool {
        let is_proven = self.rollout.promoted || self.rollout.proven && self.spec.updating.canary.is_none();
        (!is_proven || self.rollout.unvalidated) && !self.phase.is_complete() && self.fallback().is_some()
    }

    /// Whether a failure, rather than an operator, has stopped the rollout.
    pub fn is_stopped_by_failure(&self) -> bool {
        matches!(self.phase, Phase::Paused { .. } | Phase::Failed { .. })
            && self.rollout.cause.as_ref().is_some_and(Cause::is_failure)
    }

    /// The template for healing and scale-up.
    pub fn fill_template(&self) -> Revision {
        self.fallback().filter(|_| self.is_stopped_by_failure() || self.is_on_trial()).unwrap_or(self.target)
    }

    /// Whether new instances may have this template.
    pub fn creates_from(&self, template: Revision) -> bool {
        template == self.target || Some(template) == self.fallback()
    }

    /// How many members the target may have during its trial.
    pub fn trial_limit(&self, may: Disruption) -> usize {
        self.spec.updating.canary.map_or(may.surge.max(1), |canary| self.canary_count(canary))
    }

    /// How many canaries the rollout has. A group that was scaled in since the commit keeps a stable member, unless an automatic
    /// promotion would then have no canary to go by.
    pub fn canary_count(&self, canary: Canary) -> usize {
        let (count, desired) = (canary.count as usize, self.desired());
        let committed = self.revisions.get(&self.revision).map_or(0, |it| it.spec.allocation.count());
        let most = desired.saturating_sub(1).max(usize::from(!canary.manual));
        if desired < committed { count.min(most) } else { count }
    }

    /// The instances of the target that count against [`GroupState::trial_limit`]. A failed one does not: either it has stopped
    /// the rollout, or the spec tolerates the failure and another member is tried. One that is being destroyed does, because its
    /// drain or its destruction can be refused.
    pub fn instances_on_trial(&self) -> impl Iterator<Item = &Occupied> {
        let counts = |slot: &Slot, it: &Occupied| {
            it.template == self.target && !self.rollout.has_failed(slot, it.generation)
        };
        let slots = self.roster.with_template(self.target);
        slots.flat_map(move |(slot, member)| member.instances().filter(move |it| counts(slot, it)))
    }

    /// How many instances of the target are being created.
    pub fn pending_of_target(&self) -> usize {
        let is_target =
            |task: &Task| matches!(task, Task::Provision { template, .. } if *template == self.target);
        self.intents.values().filter(|open| is_target(&open.task)).count()
    }

    /// Whether the rollout has canaries that are not promoted yet. A first rollout and a rollback have no canaries.
    pub fn awaits_promotion(&self) -> bool {
        self.spec.updating.canary.is_some() && !self.rollout.promoted && self.has_new_target()
    }

    /// Whether members of the target are observed for a period: `Canary.Bake` or `Monitor`.
    pub fn observes_new_members(&self) -> bool {
        self.awaits_promotion() || self.spec.updating.monitor.0 > 0 && self.has_new_target()
    }

    /// The ready members that an abandoned rollout has left: they have neither the target nor the stable template.
    pub fn abandoned_members(&self) -> impl Iterator<Item = &InstanceRef> {
        let is_abandoned = |it: &Revision| {
            *it != self.target && self.rollout.stable_template.is_some_and(|stable| stable != *it)
        };
        self.roster.templates().filter(is_abandoned).flat_map(|template| {
            let instances = self.roster.with_template(template).flat_map(|(_, member)| member.instances());
            instances.filter(move |it| it.template == template && it.is_ready()).map(|it| &it.instance)
        })
    }

    /// Whether a rollout leads away from an earlier template, so that it can fail and be rolled back.
    pub fn has_new_target(&self) -> bool {
        let is_stable =
            self.rollout.stable_template == Some(self.target) && !is_left_out(Protection::ReturnIsRollback);
        !self.phase.is_complete() && !self.rollout.back && self.rollout.stable.is_some() && !is_stable
    }

    /// Whether the target has the content of the stable template.
    pub(super) fn target_is_stable(&self) -> bool {
        let stable = self.rollout.stable_template.and_then(|at| self.templates.get(&at));
        stable.is_some_and(|it| it.hash == self.template().hash)
    }

    /// A rollout of an empty group succeeds without proving anything. It begins again when the group gets members.
    pub(super) fn roll_out_unproven_target(&mut self, context: &Context<'_>) {
        if context.level >= 3 && self.phase.is_complete() && self.desired() > 0 && !self.target_is_stable() {
            self.phase = Phase::Running { to: self.target };
            self.rollout = self.rollout.next(context.at);
            // Since level 4, the members are not kept waiting for a template that may be broken.
            self.rollout.growth = if context.level < 4 { self.desired() as u32 } else { 0 };
        }
    }

    /// Derives the stable template when the cluster reaches feature level 3.
    pub(super) fn derive_stable_template(&mut self) {
        if self.phase.is_complete() {
            self.rollout.stable_template = Some(self.target);
            return;
        }
        let Some((at, stable)) = self.rollout.stable.and_then(|at| Some((at, self.revisions.get(&at)?)))
        else {
            return;
        };
        let (template, hash) = (stable.spec.template.clone(), stable.spec.template.fingerprint());
        let key = self.templates.iter().find(|(_, it)| it.hash == hash).map_or(at, |(key, _)| *key);
        self.templates.entry(key).or_insert_with(|| Arc::new(TemplateRecord { template, hash }));
        self.rollout.stable_template = Some(key);
    }
}
