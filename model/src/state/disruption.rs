//! The gate for updates that drain their member, and for the reboots of a cluster's maintenance.
//!
//! One machine of a cluster is disrupted at a time, and the control plane comes first. The member's mark is in the log before its drain
//! begins, and stays until the update has succeeded or was undone. A new leader therefore continues with the same member.

use super::State;
use super::bounds::{Bounds, Turn, TurnReason};
use super::context::Context;
use super::group::{GroupState, Lifecycle};
use crate::answer::{ObjectRefusal, Refusal};
use crate::event::{Kind, Sentence};
use crate::group::intent::Task;
use crate::group::remediation::{InPlace, Mark};
use crate::group::rollout::{Cause, Phase};
use crate::ids::{GroupId, InstanceRef, Slot};
use crate::objects::cluster::Cluster;
use crate::time::Timestamp;

impl State {
    /// The other pools of the group's cluster.
    fn peers_of(&self, id: &GroupId) -> impl Iterator<Item = &GroupState> {
        let pools = self.cluster_with([id]).into_iter().flat_map(|it| &it.relations.uses);
        let peers = pools.filter_map(|it| it.key.as_group()).filter(move |it| it != id);
        peers.filter_map(|it| self.group(&it)).map(|it| &**it)
    }

    /// The pool that keeps this group from disrupting one of its outdated members.
    pub(super) fn turn_before(&self, id: &GroupId) -> Option<Turn> {
        let own = self.group(id).filter(|it| it.roster.other_than(it.target) > 0)?;
        let is_worker_pool = !own.spec.template.makes_managers();
        self.peers_of(id).find_map(|peer| {
            let goes_first = is_worker_pool
                && peer.spec.template.makes_managers()
                && peer.has_outdated()
                && !peer.rollout.is_held_by_members();
            // One apply gives all pools the same change, which the others must not get after one pool has given it up.
            let is_taken_back =
                peer.rollout.back && peer.rollout.began > own.rollout.since && !own.rollout.back;
            let reason = if peer.is_stopped_by_failure() {
                TurnReason::Failed
            } else if is_taken_back {
                TurnReason::TakenBack
            } else if goes_first {
                TurnReason::ControlPlane
            } else if peer.has_disruption() {
                TurnReason::Busy
            } else {
                return None;
            };
            Some(Turn { group: peer.spec.id.clone(), reason })
        })
    }

    /// Nobody watches such a reboot, so every pool must be at rest, and complete.
    pub fn check_reboot(&self, id: &GroupId, instance: &InstanceRef) -> Result<(), Refusal> {
        let refuse = |why: String| Err(ObjectRefusal::Conflict.because(why));
        let maintenance = self.cluster_with([id]).and_then(|it| it.read(Cluster::read).maintenance);
        let (Some(group), Some(maintenance)) = (self.group(id), maintenance) else {
            return refuse(format!("group `{id}` is not a pool of a cluster with `Maintenance`"));
        };
        if group.drain_means_downtime(instance) && !maintenance.allows_downtime {
            return refuse(format!("a reboot of {instance} means downtime"));
        }
        match self.peers_of(id).chain([&**group]).find(|it| !it.is_at_rest()) {
            Some(busy) => refuse(format!("group `{}` is changing, or lacks a ready member", busy.spec.id)),
            None => Ok(()),
        }
    }
}

impl GroupState {
    /// Whether a member is being drained, restarted, updated with a drain or destroyed.
    pub fn has_disruption(&self) -> bool {
        self.care.marks.values().any(Mark::is_disrupted)
            || self.intents.values().any(|it| matches!(it.task, Task::Destroy { slot: Some(_), .. }))
    }

    /// Whether all members are ready, and nothing is being done to them.
    pub fn is_at_rest(&self) -> bool {
        (self.phase.is_complete() || self.rollout.is_held_by_members())
            && self.intents.is_empty()
            && self.roster.ready() >= self.desired()
            && !self.has_disruption()
            && self.drained_by_hand().next().is_none()
    }

    /// The members that count as ready, although a user has drained them with the orchestrator's tools.
    fn drained_by_hand(&self) -> impl Iterator<Item = &InstanceRef> {
        let drained = self.care.marks.iter().filter(|(_, mark)| mark.maintenance.is_some()).map(|(it, _)| it);
        drained.filter(|it| self.occupied(it).is_some_and(|it| it.is_ready()))
    }

    /// Whether work stops while the member is drained, because its data stays there or its group has no other member.
    pub fn drain_means_downtime(&self, instance: &InstanceRef) -> bool {
        self.desired() == 1 || self.keeps_volumes_on(instance)
    }

    /// Whether the group itself allows an update that drains this member.
    pub fn may_disrupt(&self, slot: &Slot, instance: &InstanceRef) -> bool {
        let Some(member) = self.occupied(instance).filter(|it| it.health.is_settled()) else { return false };
        // A manager that is not ready may still vote, so the others must be a quorum in any case.
        let others_ready = self.roster.ready().saturating_sub(usize::from(member.is_ready()));
        let keeps_quorum = !self.spec.template.makes_managers() || others_ready + 1 >= self.desired();
        let by_hand = self.drained_by_hand().count();
        let keeps_capacity = by_hand == 0
            || self.drained_by_hand().any(|it| it == instance)
            || self.serving() + self.away_at_once() > self.desired() + by_hand;
        self.may_update(slot, instance)
            && keeps_capacity
            && self.care.mark(instance).asked.is_none()
            && !self.has_disruption()
            && self.can_spare(instance)
            && keeps_quorum
    }

    /// Whether a member that its update may have broken should go on to the target without any check, because that may repair it.
    pub fn is_update_superseded(&self, instance: &InstanceRef, now: Timestamp) -> bool {
        let is_outdated = self.occupied(instance).is_some_and(|it| it.template != self.target);
        self.care.mark(instance).disruptive_update().filter(|_| is_outdated).is_some_and(|update| {
            let is_reverted = self.template().template == self.template_of(update.from).template;
            is_reverted || now >= update.since + self.spec.updating.disruptive_update_timeout()
        })
    }

    pub(super) fn begin_disruptive_update(
        &mut self,
        context: &mut Context<'_>,
        slot: &Slot,
        instance: &InstanceRef,
        bounds: &Bounds,
    ) {
        let acts = self.lifecycle == Lifecycle::Managed && self.paused.is_none() && self.is_rolling();
        if !acts || bounds.turn.is_some() || !self.may_disrupt(slot, instance) {
            return;
        }
        let from = self.occupied(instance).map(|it| it.template);
        let target = self.target;
        self.roster.update_instance(instance, |it| it.template = target);
        self.care.update(instance, |it| it.updated = Some(InPlace { since: context.at, done: false, from }));
        let what = format!("{instance} will be drained, and updated to the template of revision {target}");
        let what = Sentence::about(what, Some(slot), Some(&instance.id));
        context.emit(Some(&self.spec.id), Kind::InstanceUpdating, what);
    }

    /// Whether the rollout may begin with further members.
    pub fn is_rolling(&self) -> bool {
        matches!(self.phase, Phase::Running { .. } | Phase::Baking { .. } | Phase::RollingBack { .. })
    }

    /// A failure stops the rollout whatever `MaxFailureRatio` is, because the same member would only be tried again.
    pub(super) fn undo_update(&mut self, context: &mut Context<'_>, instance: &InstanceRef, failure: &str) {
        let Some(update) = self.care.mark(instance).disruptive_update() else { return };
        let Some((slot, member)) =
            self.roster.slot_of(instance).cloned().zip(self.occupied(instance).cloned())
        else {
            return;
        };
        let id = self.spec.id.clone();
        let target = self.target;
        if !failure.is_empty() && member.template == target && self.is_rolling() {
            if self.phase.is_rolling_forward() {
                self.member_failed(context, &id, &slot, member.generation, failure);
            }
            if self.target == target && self.is_rolling() {
                self.set_detail(context, failure);
                self.stop(context, &id, Cause::Failures(self.rollout.failed.len().max(1) as u32));
            }
        }
        self.roster.update_instance(instance, |it| it.template = update.from);
        self.care.update(instance, |it| it.updated = None);
        let what = format!("{instance} keeps the template of revision {}", update.from);
        let what = Sentence::about(what, Some(&slot), Some(&instance.id));
        let what = if failure.is_empty() { what } else { what.because(failure) };
        context.emit(Some(&id), Kind::InstanceUpdateUndone, what);
    }
}
