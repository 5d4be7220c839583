//! Deletes the Nodes whose machines are gone although `Lost` was never called, as happens when the leader fails at that moment.
//!
//! The managers may keep an unreachable machine for its data, so silence and a successor do not prove that a machine is gone. A
//! kubelet does not register again by itself, and some storage controllers delete the volumes of a deleted Node.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::api::ApiServer;
use crate::cordon::{DRAINED, MAINTAINED};
use crate::machine::{CONTROL_PLANE_LABEL, GROUP_LABEL, SLOT_LABEL, readiness};
use crate::membership::Membership;
use crate::volumes::{MAX_LISTED_NODES, Storage};
use crate::watch::lock;

/// The managers ask about each member's volumes much more often than this.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(60);

/// The time in which the managers have asked about a Node without a break.
struct Period {
    first: Instant,
    last: Instant,
}

/// The Nodes that the managers have recently asked about, which therefore belong to members. No two machines have the same Node name.
#[derive(Default)]
pub(crate) struct RecentMembers(Mutex<BTreeMap<String, Period>>);

impl RecentMembers {
    pub(crate) fn note(&self, nodes: &[&str]) {
        let now = Instant::now();
        let mut periods = lock(&self.0);
        for node in nodes {
            let current = periods.get(*node).filter(|period| now - period.last < MEMBER_TIMEOUT);
            let first = current.map_or(now, |period| period.first);
            periods.insert((*node).to_owned(), Period { first, last: now });
        }
    }

    /// Whether the managers have asked only about the successor for a while. A new leader has no such evidence at first.
    fn has_only_successor(&self, old: &Node, successor: &Node) -> bool {
        let mut periods = lock(&self.0);
        periods.retain(|_, period| period.last.elapsed() < MEMBER_TIMEOUT);
        let is_established = |period: &Period| period.last - period.first >= MEMBER_TIMEOUT;
        !periods.contains_key(&old.name_any())
            && periods.get(&successor.name_any()).is_some_and(is_established)
    }
}

/// The Nodes with a silent kubelet that were drained for destruction, or that have given way to a working successor. A working etcd
/// member proves that the machine still exists: its drain may have failed at the removal of that member.
pub(crate) fn stale_nodes<'a>(
    nodes: &'a [Node],
    membership: &Membership,
    members: &RecentMembers,
) -> Vec<&'a Node> {
    let slot = |node: &Node| [GROUP_LABEL, SLOT_LABEL].map(|key| node.labels().get(key).cloned());
    let is_successor = |new: &Node, old: &Node| {
        slot(new) == slot(old)
            && !old.annotations().contains_key(MAINTAINED)
            && readiness(new).0 == "True"
            && new.creation_timestamp() > old.creation_timestamp()
            && members.has_only_successor(old, new)
    };
    let is_replaced = |old: &Node| {
        old.annotations().contains_key(DRAINED) || nodes.iter().any(|new| is_successor(new, old))
    };
    let runs_etcd = |node: &Node| membership.healthy().any(|it| it.name == node.name_any());
    nodes.iter().filter(|it| readiness(it).0 == "Unknown" && is_replaced(it) && !runs_etcd(it)).collect()
}

/// Deletes the Nodes of former members, except those whose machines the managers may have kept for their volumes.
pub(crate) async fn delete_unless_kept(api: &ApiServer, nodes: &[&Node]) -> Result<(), String> {
    // The managers drain a control-plane machine before they preserve it.
    let may_be_kept = |node: &Node| {
        !node.labels().contains_key(CONTROL_PLANE_LABEL) || node.annotations().contains_key(DRAINED)
    };
    for batch in nodes.chunks(MAX_LISTED_NODES) {
        let names: Vec<&str> = batch.iter().filter_map(|node| node.metadata.name.as_deref()).collect();
        let with_data = Storage::of_few(api, &names).await?.nodes_with_data();
        for node in batch.iter().filter(|node| !(may_be_kept(node) && with_data.contains(&node.name_any()))) {
            api.delete_node(&node.name_any()).await?;
        }
    }
    Ok(())
}
