//! Waits for the objects that hold a member.

use model::InstanceRef;
use raft::Replica;

/// Waits until no object holds the member, and returns whether it had to wait. There is no deadline: destroying a member that still
/// gets requests is what this prevents. `infrakit delete --orphan` on the ingress ends the wait.
pub(super) async fn until_released(replica: &Replica, member: &InstanceRef) -> bool {
    let (mut states, mut has_waited) = (replica.watch_declared(), false);
    while states.borrow_and_update().state.holders(member).next().is_some() {
        has_waited = true;
        if states.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
    has_waited
}
