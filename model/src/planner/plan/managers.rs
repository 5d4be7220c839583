//! The order in which the members of a group with managers are destroyed, and when a manager cannot wait for a missing one.

use super::planner::{Planner, RunningMember};
use crate::failpoints::{Protection, is_left_out};
use crate::group::remediation::Asked;
use crate::group::rollout::Phase;
use crate::ids::InstanceRef;
use crate::limits::MANAGERS_REST;
use crate::state::{Member, Verdict};

impl Planner<'_> {
    /// Whether the group creates managers, and the member has none that is meant to vote. Such a member goes before the others. A new
    /// leader could otherwise choose another member than its predecessor did, whose manager cannot leave yet.
    pub(super) fn lacks_a_voter(&self, instance: &InstanceRef) -> bool {
        let bounds = &self.observed.bounds;
        (!bounds.hosts.has(instance) || bounds.nonvoting_hosts.has(instance))
            && self.retires_managers()
            && !is_left_out(Protection::VoterlessFirst)
    }

    /// Whether the member's manager has to leave even while another manager is missing.
    pub(super) fn is_retirement_urgent(&self, instance: &InstanceRef) -> bool {
        // An interrupted machine would take its vote along.
        self.group.care.mark(instance).asked == Some(Asked::Interrupted)
            || self.may_block_a_creation(instance) && !is_left_out(Protection::CreationBlockerLeaves)
            || self.may_block_a_drain(instance) && !is_left_out(Protection::DrainBlockerLeaves)
    }

    /// Whether a rollout that has yet to replace the member may be stuck because of it. Healing then replaces the member unless
    /// `Healing.Replace` is explicitly false. The rollout would do so too, but only after the blocked replacement has ended.
    pub(super) fn may_block_its_rollout(&self, member: &RunningMember<'_>) -> bool {
        let may_replace = || match self.group.phase {
            Phase::Running { .. } => self.group.windows().open_next(self.now).is_none(),
            phase => matches!(phase, Phase::RollingBack { .. }),
        };
        self.may_block_a_drain(member.instance)
            && self.group.spec.healing.replace != Some(false)
            && may_replace()
            && self.hold().is_none()
            && member.template != self.group.target
            && self.known_in_place(member.template) == Some(false)
            && !is_left_out(Protection::RolloutBlockerReplaced)
    }

    /// Whether the member has never been ready, and the flavor refuses to fill an empty slot. A manager can join before its machine has
    /// booted, and Kubernetes admits no further machine while the etcd member of that one does not work. A refusal by the provider does
    /// not count, because it would also leave this member's slot empty.
    fn may_block_a_creation(&self, instance: &InstanceRef) -> bool {
        let is_empty = |slot| self.group.roster.get(slot).is_none_or(Member::is_free);
        self.group.occupied(instance).is_some_and(|it| !it.health.is_settled())
            && self.observed.unprepared.iter().any(is_empty)
    }

    /// Whether the flavor still refuses to drain another member without a voter, and has done so, while this member was not ready, for
    /// longer than a recovery may take. Kubernetes and Swarm release no working member of their own quorum while another is broken, so
    /// each of the two would wait for the other.
    fn may_block_a_drain(&self, instance: &InstanceRef) -> bool {
        let Some(member) = self.group.occupied(instance) else { return false };
        let unready_since = match member.health {
            Verdict::Ready => return false,
            Verdict::Booting => member.since,
            Verdict::Unhealthy { since } => since,
        };
        self.observed.conflicts.iter().any(|(other, refused)| {
            refused.since.max(unready_since) + self.group.spec.healing.managers_recovery_timeout()
                <= refused.last
                && self.now < refused.last + MANAGERS_REST
                && other != instance
                && self.lacks_a_voter(other)
        })
    }
}
