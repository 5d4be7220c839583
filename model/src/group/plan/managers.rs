//! The order in which the members of a group with managers are destroyed, and when a manager cannot wait for a missing one.

use super::planner::Planner;
use crate::failpoints::{Protection, is_left_out};
use crate::group::observed::Backoff;
use crate::group::remediation::Asked;
use crate::ids::{InstanceRef, Slot};
use crate::limits::MANAGERS_REST;
use crate::state::Member;
use crate::time::Millis;

impl Planner<'_> {
    /// Whether the group creates managers, and the member has none that is meant to vote. Such a member goes before the others. A new
    /// leader could otherwise choose another member than its predecessor did, whose manager cannot leave yet.
    pub(super) fn lacks_a_voter(&self, instance: &InstanceRef) -> bool {
        let bounds = &self.observed.bounds;
        (!bounds.hosts.has(instance) || bounds.nonvoting_hosts.has(instance))
            && self.retires_managers()
            && !is_left_out(Protection::VoterlessFirst)
    }

    /// How long the machine of a manager gets to recover. After a partition, that can take longer than `UnhealthyFor`.
    pub(super) fn managers_recovery_timeout(&self) -> Millis {
        self.group.spec.healing.patience().max(MANAGERS_REST)
    }

    /// Whether the member's manager has to leave even while another manager is missing. An interrupted machine would take its vote
    /// along. A member that is not ready can itself be the reason why the missing manager does not come: it may hold the place in a
    /// trial that empty slots wait for, or the flavor may refuse to release another machine before it.
    pub(super) fn is_retirement_urgent(&self, instance: &InstanceRef) -> bool {
        let Some(member) = self.group.occupied(instance) else { return false };
        let holds_the_trial = member.template == self.group.target && self.slots_reserved_for_target() > 0;
        let is_blocking = !member.is_ready()
            && (holds_the_trial || self.is_voterless_member_stuck())
            && !is_left_out(Protection::BlockerLeaves);
        is_blocking || self.group.care.mark(instance).asked == Some(Asked::Interrupted)
    }

    /// Whether the destruction of a member without a voter has been failing for longer than a recovery may take.
    fn is_voterless_member_stuck(&self) -> bool {
        let is_stuck = |(slot, backoff): (&Slot, &Backoff)| {
            let holder = self.group.roster.get(slot).and_then(Member::occupied);
            backoff.since + self.managers_recovery_timeout() <= self.now
                && holder.is_some_and(|it| self.lacks_a_voter(&it.instance))
        };
        self.observed.backoff.iter().any(is_stuck)
    }
}
