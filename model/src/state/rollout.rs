//! Changes the replicated phase of a rollout, in response to the leader's findings and to operator commands.
//!
//! A rollback is a new revision. It is recognized by content: a commit whose template has the fingerprint of
//! the stable template is a rollback, whichever command made it. A rollout restart is also a new revision,
//! with an unchanged template. The revision number then distinguishes old members from new ones.

use super::context::Context;
use super::group::{GroupState, Lifecycle};
use super::slot::{Member, Verdict};
use crate::command::Steer;
use crate::event::{Kind, Sentence};
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::{Intent, Task};
use crate::group::remediation::Asked;
use crate::group::report::Finding;
use crate::group::rollout::{Cause, NoSteer, Phase, Rollout};
use crate::group::spec::{GroupSpec, OnFailure};
use crate::ids::{Generation, GroupId, InstanceRef, IntentId, Revision, Slot};
use crate::time::{Millis, Timestamp};

impl GroupState {
    /// Every desired member is ready at this template.
    pub(super) fn all_replaced(&mut self, context: &mut Context<'_>, id: &GroupId, at: Revision) {
        let after = match self.phase.when_all_replaced(at) {
            after if after == self.phase => return,
            Phase::Succeeded { at } if self.rollout.back => Phase::RolledBack { at },
            after => after,
        };
        // The cause of a rollback stays visible after it.
        let cause = self.rollout.cause.take().filter(|it| self.rollout.back && *it != Cause::MembersStay);
        self.enter(context, after, cause);
        let has_run =
            self.roster.ready() > 0 || self.target_is_stable() || is_left_out(Protection::StableHasRun);
        if context.level >= 3 && has_run {
            self.rollout.stable_template = Some(at);
        }
        if context.level == 2 || context.level >= 3 && has_run {
            self.rollout.stable = Some(self.revision);
            if let Some(accepted) = self.revisions.get_mut(&self.revision) {
                accepted.rolled_out = true;
            }
        }
        if context.level >= 2 {
            self.rollout.failed.clear();
            self.rollout.forgiven.clear();
            self.rollout.ready_at.clear();
            self.rollout.restart = false;
            self.forget_updates();
        }
        let kind = match after {
            Phase::RolledBack { .. } => Kind::RolloutRolledBack,
            _ => Kind::RolloutSucceeded,
        };
        context.emit(Some(id), kind, format!("all members are ready with the template of revision {at}"));
    }

    /// Takes in what the leader found out about the rollout to `at`; a late word about another changes nothing.
    pub(super) fn found(&mut self, context: &mut Context<'_>, id: &GroupId, at: Revision, finding: &Finding) {
        if at != self.target || self.lifecycle != Lifecycle::Managed {
            return;
        }
        match (finding, self.phase) {
            (Finding::Failed { slot, generation, message }, Phase::Running { .. } | Phase::Baking { .. }) => {
                self.member_failed(context, id, slot, *generation, message);
            }
            (Finding::NoProgress { message }, Phase::Running { .. } | Phase::Baking { .. }) => {
                self.set_detail(context, message);
                match self.spec.updating.on_failure {
                    OnFailure::Pause => self.stop(context, id, Cause::NoProgress),
                    OnFailure::Continue => self.fail(context, id),
                    OnFailure::Rollback => self.roll_back(context, id, Cause::NoProgress),
                }
            }
            (Finding::NoProgress { message }, Phase::RollingBack { .. }) => {
                self.set_detail(context, message);
                self.fail(context, id);
            }
            (
                Finding::CreationsFailed { failures, message },
                Phase::Running { .. } | Phase::Baking { .. },
            ) => {
                self.apply_failure_limit(context, id, *failures as usize, message);
            }
            (Finding::TemplateProven, Phase::Running { .. }) => self.rollout.proven = true,
            (Finding::CanariesHealthy, Phase::Running { to }) if !self.rollout.promoted => {
                self.enter(context, Phase::Baking { to }, None);
                let what = format!("the canaries of revision {to} are healthy and are being monitored");
                context.emit(Some(id), Kind::RolloutBaking, what);
            }
            (Finding::CanariesProven, Phase::Baking { to }) => {
                self.promote(context, to);
                let what =
                    format!("the canaries of revision {to} stayed healthy; updating the remaining members");
                context.emit(Some(id), Kind::RolloutPromoted, what);
            }
            (Finding::OnlyStayingLeft, Phase::Running { .. } | Phase::RollingBack { .. }) => {
                self.stop(context, id, Cause::MembersStay);
            }
            (Finding::OnlyStayingLeft, Phase::Baking { .. }) if context.level >= 3 => {
                self.stop(context, id, Cause::MembersStay);
            }
            (Finding::MoreToReplace, Phase::Paused { .. }) if self.rollout.is_held_by_members() => {
                self.resume(context, id);
            }
            _ => {}
        }
    }

    /// What an operator does to it; the answer is what its event is to say.
    pub(super) fn steer(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        steer: Steer,
    ) -> Result<(), NoSteer> {
        if self.lifecycle != Lifecycle::Managed {
            let begins = steer == Steer::Restart;
            return Err(if begins { NoSteer::NotManaged } else { NoSteer::NotGoingOn });
        }
        let by = Cause::Operator(context.by.clone());
        match (steer, self.phase) {
            (Steer::Pause, Phase::Paused { .. }) if !self.rollout.is_held_by_members() => Ok(()),
            (Steer::Pause, phase) if !phase.is_over() => {
                self.stop(context, id, by);
                Ok(())
            }
            (Steer::Pause, _) => Err(NoSteer::NotGoingOn),
            (Steer::Resume, Phase::Paused { .. } | Phase::Failed { .. }) => {
                let failed = self.rollout.failed.clone();
                self.resume(context, id);
                self.reset_replacement_limits(context);
                if context.level >= 3 && !self.rollout.back {
                    failed.into_iter().for_each(|(slot, generation)| self.retry(slot, generation));
                }
                Ok(())
            }
            (Steer::Resume, Phase::Running { .. } | Phase::Baking { .. } | Phase::RollingBack { .. }) => {
                Ok(())
            }
            (Steer::Resume, _) => Err(NoSteer::NotPaused),
            (Steer::Promote, Phase::Running { to } | Phase::Baking { to } | Phase::Paused { to })
                if self.spec.updating.canary.is_some() && !self.rollout.promoted =>
            {
                if let Phase::Paused { .. } = self.phase {
                    self.forgive();
                }
                self.promote(context, to);
                context.emit(Some(id), Kind::RolloutPromoted, format!("promoted by {}", context.by));
                Ok(())
            }
            (Steer::Promote, _) => Err(NoSteer::NoCanary),
            (Steer::Abort, Phase::RollingBack { .. }) => Ok(()),
            (Steer::Abort, phase) if phase.is_over() && !matches!(phase, Phase::Failed { .. }) => {
                Err(NoSteer::NotGoingOn)
            }
            (Steer::Abort, _) if self.stable_spec().is_none() => Err(NoSteer::NothingBefore),
            (Steer::Abort, _) => {
                self.roll_back(context, id, by);
                Ok(())
            }
            // It would make the broken version again.
            (Steer::Restart, Phase::Paused { .. } | Phase::Failed { .. })
                if !self.rollout.is_held_by_members() =>
            {
                Err(NoSteer::NotOver)
            }
            (Steer::Restart, _) => {
                self.restart(context, id);
                Ok(())
            }
        }
    }

    /// Declares the same template as one of its own, so that whoever has it is replaced by the rules of every rollout.
    fn restart(&mut self, context: &mut Context<'_>, id: &GroupId) {
        let stable = self.stable_revision(context);
        let template = self.template().clone();
        let accepted = self.accepted();
        self.revisions.entry(self.revision).or_insert(accepted);
        self.revision = Revision(self.revision.0 + 1);
        (self.committed_at, self.committed_by) = (context.at, context.by.clone());
        self.target = self.revision;
        self.templates.insert(self.target, template);
        // As a commit does: listings of before lack nothing that is to come, and a new count of instances begins.
        (self.list_from, self.paid_until) = (context.log.index, Timestamp(0));
        self.phase = Phase::Running { to: self.target };
        self.rollout = Rollout { restart: true, stable, ..self.rollout.next(context.at) };
        self.reset_replacement_limits(context);
        self.keep_revision(context);
        let what = format!("revision {} replaces every member without changing the template", self.revision);
        context.emit(Some(id), Kind::RolloutStarted, what);
    }

    /// Forgets how often healing has replaced each slot's member. Those failures may have belonged to another template, and
    /// canaries tend to go to the same slot, so a few broken versions would otherwise block its healing for an hour.
    ///
    /// The limit still bounds a crash loop: only a command, a new boot image or an automatic rollback resets it.
    pub(super) fn reset_replacement_limits(&mut self, context: &Context<'_>) {
        if context.level >= 3 {
            self.care.remedies.clear();
        }
    }

    fn resume(&mut self, context: &mut Context<'_>, id: &GroupId) {
        let to = self.phase.target();
        let phase = if self.rollout.back { Phase::RollingBack { to } } else { Phase::Running { to } };
        self.enter(context, phase, None);
        self.forgive();
        context.emit(
            Some(id),
            Kind::RolloutResumed,
            format!("continuing with the template of revision {to}"),
        );
    }

    /// Orders the replacement of a failed member that holds its slot and is still not ready. Otherwise the member would stop the
    /// rollout again, and an open circuit breaker may keep healing from replacing it.
    fn retry(&mut self, slot: Slot, generation: Generation) {
        let holder = self.roster.get(&slot).and_then(Member::occupied);
        let failed = holder.filter(|it| it.generation == generation && !it.is_ready());
        let Some(instance) = failed.map(|it| it.instance.clone()) else { return };
        let mark = self.care.mark(&instance);
        if !mark.protected && !mark.is_left_alone() && mark.asked.is_none() && mark.updated.is_none() {
            self.care.update(&instance, |it| it.asked = Some(Asked::Replace));
            self.rollout.forgiven.insert((slot, generation));
        }
    }

    /// A member is ready at the target's template for the first time.
    pub(super) fn progress(&mut self, context: &Context<'_>, instance: &InstanceRef) {
        self.rollout.progressed = context.at;
        if self.spec.updating.monitor > Millis(0) && !self.phase.is_over() {
            self.rollout.ready_at.extend(self.incarnation(instance).map(|it| (it, context.at)));
        }
    }

    /// It is out of service by an operator's word until its flavor calls it healthy, which says nothing about its template.
    pub(super) fn excuse(&mut self, context: &Context<'_>, instance: &InstanceRef) {
        self.roster.update_instance(instance, |it| it.health = Verdict::Unhealthy { since: context.at });
        if !self.phase.is_over() {
            self.rollout.forgiven.extend(self.incarnation(instance));
        }
    }

    fn incarnation(&self, instance: &InstanceRef) -> Option<(Slot, Generation)> {
        Some((self.roster.slot_of(instance)?.clone(), self.occupied(instance)?.generation))
    }

    /// Failures are counted from zero. Whoever failed and was to take a slot over makes room for another.
    fn forgive(&mut self) {
        let failed =
            std::mem::take(&mut self.rollout.failed).union(std::mem::take(&mut self.rollout.forgiven));
        let takes_over = |(slot, generation): &(Slot, Generation)| {
            let next = self.roster.get(slot).and_then(Member::incoming_occupied);
            next.is_some_and(|it| it.generation == *generation)
        };
        self.rollout.forgiven = failed.into_iter().filter(takes_over).collect();
    }

    pub(super) fn member_failed(
        &mut self,
        context: &mut Context<'_>,
        id: &GroupId,
        slot: &Slot,
        generation: Generation,
        message: &str,
    ) {
        let member = self.roster.get(slot);
        let failed = member.and_then(|it| it.instances().find(|it| it.generation == generation));
        let Some(instance) = failed.map(|it| it.instance.id.clone()) else { return };
        if self.rollout.failed.insert((slot.clone(), generation)).is_some() {
            return;
        }
        let failed = self.rollout.failed.len();
        let most = self.spec.updating.disruption(&self.spec.allocation).failures;
        let what = format!(
            "the new member in slot {slot} (generation {generation}) failed (failures: {failed}, \
                 limit: {most})"
        );
        let what = Sentence::about(what, Some(slot), Some(&instance));
        let what = if message.is_empty() { what } else { what.because(message) };
        context.emit(Some(id), Kind::RolloutMemberFailed, what);
        self.apply_failure_limit(context, id, failed, message);
    }

    /// Takes the action in `OnFailure` if the failures have reached `MaxFailureRatio`.
    fn apply_failure_limit(&mut self, context: &mut Context<'_>, id: &GroupId, failed: usize, message: &str) {
        let most = self.spec.updating.disruption(&self.spec.allocation).failures;
        let cause = Cause::Failures(failed as u32);
        if failed < most || self.spec.updating.on_failure == OnFailure::Continue {
            return;
        }
        self.set_detail(context, message);
        match self.spec.updating.on_failure {
            OnFailure::Rollback => self.roll_back(context, id, cause),
            OnFailure::Pause | OnFailure::Continue => self.stop(context, id, cause),
        }
    }

    /// Stores what a plugin reported about the failure that is about to stop the rollout.
    pub(super) fn set_detail(&mut self, context: &Context<'_>, message: &str) {
        if context.level >= 3 {
            message.clone_into(&mut self.rollout.detail);
        }
    }

    pub(super) fn stop(&mut self, context: &mut Context<'_>, id: &GroupId, cause: Cause) {
        let to = self.phase.target();
        self.enter(context, Phase::Paused { to }, Some(cause));
        let what = format!("rollout of revision {to} stopped: {}", self.rollout.explanation());
        context.emit(Some(id), Kind::RolloutPaused, what);
    }

    fn fail(&mut self, context: &mut Context<'_>, id: &GroupId) {
        let to = self.phase.target();
        self.enter(context, Phase::Failed { to }, Some(Cause::NoProgress));
        let what = format!("rollout of revision {to} stopped: {}", self.rollout.explanation());
        context.emit(Some(id), Kind::RolloutFailed, what);
    }

    fn promote(&mut self, context: &Context<'_>, to: Revision) {
        self.enter(context, Phase::Running { to }, None);
        self.rollout.promoted = true;
    }

    /// What a rollback declares: the template of the latest rollout that succeeded, and all else as it is now.
    fn stable_spec(&self) -> Option<GroupSpec> {
        let stable = self.revisions.get(&self.rollout.stable?)?;
        (self.rollout.restart || stable.spec.template != self.spec.template)
            .then(|| stable.spec.rolled_into(&self.spec))
    }

    /// Members of the same template under another number, by which a restart told them apart, are as wanted.
    pub(super) fn keep_alike(&mut self) {
        let (target, hash) = (self.target, &self.template().hash);
        let alike =
            |at: &Revision| *at != target && self.templates.get(at).is_some_and(|it| it.hash == *hash);
        if !self.templates.keys().any(alike) {
            return;
        }
        let members = self.roster.values().flat_map(Member::instances).filter(|it| alike(&it.template));
        let members: Vec<InstanceRef> = members.map(|it| it.instance.clone()).collect();
        let made = |open: &&Intent| matches!(&open.task, Task::Provision { template, .. } if alike(template));
        let intents: Vec<IntentId> = self.intents.values().filter(made).map(|open| open.id).collect();
        for instance in &members {
            self.roster.update_instance(instance, |it| it.template = target);
        }
        for id in &intents {
            if let Some(Task::Provision { template, .. }) = self.intents.get_mut(id).map(|it| &mut it.task) {
                *template = target;
            }
        }
    }

    /// Declares the template of before as a revision of its own: what is declared stays what is wanted. When there is
    /// nothing to go back to, it pauses.
    fn roll_back(&mut self, context: &mut Context<'_>, id: &GroupId, cause: Cause) {
        let Some(spec) = self.stable_spec() else {
            self.stop(context, id, cause);
            return;
        };
        let (from, stable) = (self.revision, self.rollout.stable);
        let revision = Revision(self.revision.0 + 1);
        let mut after = GroupState::committed(Some(self), &spec, false, revision, context);
        after.keep_alike();
        after.reset_replacement_limits(context);
        after.keep_revision(context);
        after.phase = Phase::RollingBack { to: after.target };
        let detail = if cause.is_failure() { self.rollout.detail.clone() } else { String::new() };
        after.rollout =
            Rollout { cause: Some(cause), detail, back: true, stable, ..after.rollout.next(context.at) };
        let what = format!(
            "revision {revision} restores the template used before revision {from}: {}",
            after.rollout.explanation()
        );
        context.emit(Some(id), Kind::RolloutRollingBack, what);
        *self = after;
    }

    /// Nothing could get on until now: whoever is on the way has its time once more.
    pub(super) fn begin_anew(&mut self, context: &Context<'_>) {
        if context.level >= 2 && !self.phase.is_over() {
            self.rollout.since = context.at;
            self.rollout.progressed = context.at;
        }
    }

    pub(super) fn enter(&mut self, context: &Context<'_>, phase: Phase, cause: Option<Cause>) {
        self.phase = phase;
        if context.level >= 2 {
            self.rollout.since = context.at;
            self.rollout.progressed = context.at;
            if !cause.as_ref().is_some_and(Cause::is_failure) {
                self.rollout.detail.clear();
            }
            self.rollout.cause = cause;
        }
    }

    /// The template that a rollback would go back to, by the revision that declared it; none when there is none.
    pub fn goes_back_to(&self) -> Option<Revision> {
        self.stable_spec().and(self.rollout.stable)
    }
}
