//! What commands say of the cluster while it has no leader.

use api::proto as pb;
use diagnosis::phrases::{describe_outage, remedy_for_outage};
use serde_json::{Value, json};

use super::client;
use crate::global::Global;
use crate::report::{self, Failure};

pub(super) async fn ask(global: &Global) -> Result<pb::ClusterStatus, Failure> {
    Ok(client(global).await?.status().await?)
}

/// Without a leader, warns that the output is stale and says what to do. Returns the exit code.
pub(super) fn tell_outage(status: &pb::ClusterStatus) -> u8 {
    let Some(outage) = &status.outage else { return 0 };
    let answered = status.nodes.iter().find(|node| node.id == status.answered_by);
    report::warn(&format!(
        "{}. The output is the last state known to manager `{}` (log entry {}), and groups are not being \
         managed. To fix this, {}",
        describe_outage(outage),
        answered.map_or("", |node| node.name.as_str()),
        status.applied_index,
        remedy_for_outage(outage)
    ));
    report::FAILED
}

pub(super) fn outage_json(outage: &pb::Outage) -> Value {
    json!({
        "forMs": outage.for_ms,
        "voters": outage.voters,
        "reached": outage.reached,
        "needed": outage.needed,
    })
}
