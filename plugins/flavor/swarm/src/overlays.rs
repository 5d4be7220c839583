//! Finds the nodes that are ready, but cut off from the overlay networks.
//!
//! The nodes of an overlay network exchange their tasks' addresses by gossip, which does not depend on the connection that makes a node
//! ready. Every node joins the ingress network, so that network's peers show who takes part.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kit::memo::Memo;
use tokio::time::Instant;

use crate::engine::{Engine, Node, State};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Gossip needs up to a minute after a start or a partition.
const ISOLATION_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Overlays {
    /// `None` if the engine cannot tell.
    peers: Memo<Option<BTreeSet<IpAddr>>>,
    /// By the node's ID. An entry expires if the node is no longer checked.
    missing_since: Memo<Instant>,
}

impl Default for Overlays {
    fn default() -> Self {
        Self { peers: Memo::new(CHECK_INTERVAL), missing_since: Memo::new(ISOLATION_TIMEOUT) }
    }
}

fn address_of(node: &Node) -> Option<IpAddr> {
    match &node.manager {
        Some(manager) => manager.address.parse().ok().map(|it: SocketAddr| it.ip()),
        None => node.address.parse().ok(),
    }
}

impl Overlays {
    /// Says what is wrong, if the node has been no peer for a while.
    pub(crate) async fn fault(&self, engine: &dyn Engine, node: &Node, all: &[Node]) -> Option<String> {
        let fetch = async { Ok::<_, ()>(engine.overlay_peers().await.ok().filter(|it| !it.is_empty())) };
        let peers = self.peers.get_or_fetch("", fetch).await.ok().flatten();
        let address = address_of(node).filter(|it| !it.is_unspecified());
        // A node may advertise another address than the one that the managers see, so a full list proves that nobody is missing.
        let ready = || all.iter().filter(|it| it.state == State::Ready).count();
        if !peers.zip(address).is_some_and(|(peers, it)| !peers.contains(&it) && peers.len() < ready()) {
            self.missing_since.remove(&node.id);
            return None;
        }
        let since = self.missing_since.get(&node.id).unwrap_or_else(Instant::now);
        self.missing_since.insert(&node.id, since);
        (since.elapsed() >= ISOLATION_TIMEOUT).then(|| {
            format!(
                "node {} is ready, but it and the InfraKit leader's node do not see each other on the overlay networks; allow TCP and \
                 UDP port 7946 between them, or restart Docker on the node that is cut off",
                node.hostname
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::{self, Fake};

    #[tokio::test(start_paused = true)]
    async fn only_a_lasting_and_certain_absence_is_a_fault() {
        let nodes = [fake::node("10.0.0.1", "a"), fake::node("10.0.0.2", "b")];
        for (peers, is_fault) in
            [("10.0.0.1", true), ("10.0.0.1 10.0.0.2", false), ("10.0.0.1 10.9.0.2", false), ("", false)]
        {
            let (engine, overlays) = (Fake::default(), Overlays::default());
            engine.world().peers = peers.split_whitespace().map(|it| it.parse().unwrap()).collect();
            for _ in 0..12 {
                assert_eq!(overlays.fault(&engine, &nodes[1], &nodes).await, None, "{peers}");
                tokio::time::advance(CHECK_INTERVAL).await;
            }
            assert_eq!(overlays.fault(&engine, &nodes[1], &nodes).await.is_some(), is_fault, "{peers}");
            assert_eq!(overlays.fault(&engine, &nodes[0], &nodes).await, None, "{peers}");
        }
    }
}
