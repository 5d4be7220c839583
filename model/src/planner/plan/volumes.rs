//! Heals members with volumes without destroying them, and explains what their volumes hold up.
//!
//! Healing escalates. It restarts the member, then creates a successor, and sets the member aside when the successor serves. A worker
//! is not drained, so that it can return as it is. A voter is drained, because its quorum must not count on it any longer.

use super::planner::{Planner, RunningMember};
use super::waiting::{VolumeHold, Wait};
use crate::failpoints::{Protection, is_left_out};
use crate::group::intent::Reason;
use crate::ids::InstanceRef;
use crate::limits::{HEALTH_AGREES, HEALTH_AT_REST, HEALTH_EVERY, MAX_MAINTENANCE};
use crate::planner::observed::Health;

impl Planner<'_> {
    /// Whether the instance has volumes that must not be lost.
    pub(super) fn keeps_volumes(&self, instance: &InstanceRef) -> bool {
        self.group.volumes_forbid(instance, Reason::Terminate)
    }

    /// How healing may take the member out of its slot. None if the member has to stay there, because of its volumes.
    pub(super) fn removal_of(&self, member: &RunningMember<'_>, has_successor: bool) -> Option<Reason> {
        if !self.keeps_volumes(member.instance) {
            return Some(Reason::Remediation);
        }
        if member.is_ready() || self.may_serve(member) {
            return None;
        }
        if !self.is_quorum() {
            return has_successor.then_some(Reason::SetAside);
        }
        if !has_successor && !self.group.volumes_forbid(member.instance, Reason::Remediation) {
            // The host keeps its volumes, and joins afresh when it is back.
            return Some(Reason::Remediation);
        }
        // A logical ID or an exclusive attachment cannot be shared with a successor.
        (member.slot.logical_id().is_none() && !self.group.stop_first).then_some(Reason::Evict)
    }

    /// Decides between a holder with volumes and its successor, whether healing or a rollout has created the successor.
    pub(super) fn end_remedy_with_volumes(
        &mut self,
        holder: &RunningMember<'_>,
        successor: &RunningMember<'_>,
        is_hopeless: bool,
    ) {
        let is_working = self.serves(holder) && !self.lacks_a_voter(holder.instance);
        if is_working && !is_hopeless && self.awaits_report(holder.instance) {
            // The holder may turn out to be empty, and a rollout then needs its successor.
            self.wait_for_consent(holder.instance);
        } else if is_working || is_hopeless {
            self.destroy(successor, Reason::Remediation);
        } else if self.serves(successor)
            && let Some(reason) = self.removal_of(holder, true)
        {
            self.destroy(holder, reason);
        }
    }

    /// Whether the machine of a manager is restarted before it is replaced. That is worth a short absence only for its volumes, and
    /// only while the other members keep the quorum.
    pub(super) fn may_restart_voter(&self, member: &RunningMember<'_>) -> bool {
        self.keeps_volumes(member.instance)
            && self.retires_managers()
            && !self.lacks_a_voter(member.instance)
            && self.group.desired() >= 3
            && self.group.roster.ready() + 1 >= self.group.desired()
    }

    /// Whether an instance above the size stays because of its volumes, which only an operator can end.
    pub(super) fn volumes_hold_surge(&self) -> bool {
        self.held_surplus > 0 || self.running.iter().any(|it| it.incoming && self.keeps_volumes(it.instance))
    }

    /// Reports the instances that healing or a restore has preserved for their volumes, and takes back those that have recovered.
    pub(super) fn watch_preserved(&mut self) {
        let volumes = &self.group.volumes;
        for instance in self.group.care.preserved.keys().filter(|it| volumes.exist_on(it)) {
            let Some(seen) = self.observed.seen(instance) else { continue };
            let Some(former) = volumes.set_aside.get(instance).filter(|it| it.may_return) else {
                self.wait_for_volumes(instance, VolumeHold::Evicted);
                continue;
            };
            if seen.not_running().is_none() && !is_left_out(Protection::TakenBack) {
                let healthy = self.observed.health.get(instance).filter(|it| it.health == Health::Healthy);
                if healthy.is_some_and(|it| it.streak >= HEALTH_AGREES) && self.group.wants(&former.slot) {
                    self.plan.returned.push(instance.clone());
                    continue;
                }
                self.wake(self.now + if healthy.is_some() { HEALTH_EVERY } else { HEALTH_AT_REST });
                self.plan.ask.push((former.slot.clone(), instance.clone()));
            }
            self.wait_for_volumes(instance, VolumeHold::SetAside);
        }
    }

    /// Adds a wait for each member that a user has drained with the orchestrator's tools.
    pub(super) fn report_maintenance(&mut self) {
        for (instance, mark) in &self.group.care.marks {
            let (Some(since), Some(slot)) = (mark.maintenance, self.group.roster.slot_of(instance)) else {
                continue;
            };
            let is_overdue = self.now >= since + MAX_MAINTENANCE;
            if !is_overdue {
                self.wake(since + MAX_MAINTENANCE);
            }
            self.plan.waits.push(Wait::Maintenance {
                slot: slot.clone(),
                instance: instance.id.clone(),
                is_overdue,
            });
        }
    }

    /// Whether an instance that keeps its volumes is a ready member that is only presumed to have some.
    fn awaits_report(&self, instance: &InstanceRef) -> bool {
        !self.group.volumes.holders.contains_key(instance)
            && self.group.occupied(instance).is_some_and(|it| it.is_ready())
    }

    /// Explains why an instance that is due to be destroyed stays.
    pub(super) fn wait_for_consent(&mut self, instance: &InstanceRef) {
        if self.awaits_report(instance) {
            let message = self.observed.volume_trouble.clone();
            self.wait_once(Wait::VolumeReport { instance: instance.id.clone(), message });
        } else {
            self.wait_for_volumes(instance, VolumeHold::Due);
        }
    }

    pub(super) fn wait_for_volumes(&mut self, instance: &InstanceRef, hold: VolumeHold) {
        let volumes = self.group.volumes.describe(instance);
        self.wait_once(Wait::Volumes { instance: instance.id.clone(), volumes, hold });
    }
}
