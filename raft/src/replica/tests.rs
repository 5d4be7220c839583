//! Behaviour that leases and elections rely on, and that has changed between versions of openraft.

use futures_util::stream;
use model::ClusterId;
use openraft::RaftNetworkFactory;
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::AppendEntriesRequest;
use tokio_stream::StreamExt;

use super::*;
use crate::types::Vote;
use crate::{Line, MemoryDisk};

/// Peers that accept every call and never reply to it.
struct StalledPeers;

impl Dial for StalledPeers {
    fn dial(&self, _: &str) -> Result<Line, String> {
        Ok(Line::new(tower::service_fn(|_| async {
            let frames = stream::pending::<Result<hyper::body::Frame<bytes::Bytes>, tonic::Status>>();
            Ok(http::Response::new(tonic::body::Body::new(http_body_util::StreamBody::new(frames))))
        })))
    }
}

fn open(memory: &MemoryDisk) -> Disk {
    Disk::in_memory(memory, || "disk".into()).expect("it is free")
}

async fn start(memory: &MemoryDisk) -> Replica {
    let identity = Identity { cluster: ClusterId::new("c"), lineage: 1, node: NodeId(1) };
    let replica =
        Replica::start(open(memory), identity, Profile::Default, Sync::Simulated, Arc::new(StalledPeers));
    replica.await.expect("it starts")
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_leads_only_in_a_new_term() {
    let (memory, mut previous) = (MemoryDisk::default(), None);
    for _ in 0..2 {
        let replica = start(&memory).await;
        replica.initialize("m1:1").await.expect("it forms a cluster");
        let leads = replica.raft.wait(Some(Duration::from_secs(10)));
        leads
            .metrics(|it| it.state == ServerState::Leader && it.vote.committed, "it leads")
            .await
            .expect("it is elected");
        assert!(replica.leads_in() > previous);
        previous = replica.leads_in();
        replica.shutdown().await;
        memory.cut_power(|unsynced| unsynced);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_heartbeat_ends_when_the_next_one_is_due() {
    let replica = start(&MemoryDisk::default()).await;
    let (_machine, readers) =
        Machine::open(open(&MemoryDisk::default()).db, Digests::default()).expect("it opens");
    let mut peers = Peers::new(
        replica.identity.clone(),
        replica.dial.clone(),
        &readers,
        replica.peers.clone(),
        replica.blocking,
    );
    let mut peer = peers.new_heartbeat_client(2, &BasicNode::new("m2:1")).await;
    let heartbeat = AppendEntriesRequest {
        vote: Vote::new_committed(1, 1),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    let (interval, began) = (Profile::Default.heartbeat(), Instant::now());
    let reply = async {
        peer.stream_append(stream::iter([heartbeat]), RPCOption::new(interval))
            .await?
            .next()
            .await
            .expect("a result")
    };
    assert!(tokio::time::timeout(interval * 2, reply).await.expect("it ends").is_err());
    assert_eq!(began.elapsed(), interval);
}
