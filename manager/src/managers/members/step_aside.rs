//! A leader whose own machine may be broken lets another manager judge it.
//!
//! A flavor may ask only the leader's machine, as `swarm` asks the local Docker engine. If that engine has died or left its Swarm, the
//! health of every member is unknown, and nothing is healed or created for as long as this manager leads.

use std::time::Duration;

use tokio::time::Instant;

use super::Members;
use crate::controllers::Assessments;

/// In an outage of the whole group, no manager knows more. Deadlines start again with each leader, so the transfers must be rare.
const MIN_INTERVAL: Duration = Duration::from_secs(30 * 60);
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

impl Members {
    pub(super) async fn step_aside_if_needed(&self, assessments: &Assessments) {
        let Some(group) = assessments.take_unknown_host() else { return };
        let mut next = self.may_step_aside_at.lock().await;
        if next.is_some_and(|at| Instant::now() < at) || self.replica.published().state.voters().count() < 2 {
            return;
        }
        tracing::warn!(%group, "the health of this manager's own machine is unknown; transferring leadership to another manager");
        // A successful transfer cancels this task.
        *next = Some(Instant::now() + MIN_INTERVAL);
        if let Err(error) = self.transfer_leadership(None).await {
            *next = Some(Instant::now() + RETRY_INTERVAL);
            tracing::warn!(%error, "cannot transfer leadership; will retry");
        }
    }
}
