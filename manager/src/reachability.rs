//! Whether another manager is reachable.

use std::time::Duration;

use raft::MemberStatus;

/// Four heartbeats of the slowest profile.
pub(crate) const FRESH: Duration = Duration::from_secs(2);

/// Whether a member is reachable: it has answered lately.
pub(crate) fn is_fresh(member: &MemberStatus) -> bool {
    member.last_ack.is_some_and(|age| age <= FRESH)
}
