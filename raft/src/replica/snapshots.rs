//! Installs the snapshots that a leader sends.

use super::{Replica, fatal};
use crate::error::Error;
use crate::types::{Snapshot, Vote};

impl Replica {
    /// Installs a snapshot and returns this replica's vote. Everything that the snapshot covers is durable by then.
    pub(crate) async fn install_snapshot(&self, leader: Vote, snapshot: Snapshot) -> Result<Vote, Error> {
        Ok(self.raft.install_full_snapshot(leader, snapshot).await.map_err(fatal)?.vote)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::{ClusterId, NodeId};
    use openraft::EntryPayload;
    use openraft::raft::AppendEntriesRequest;

    use super::*;
    use crate::storage::log_store::LogStore;
    use crate::types::{Entry, LogId, SnapshotMeta};
    use crate::{Dial, Disk, Identity, Line, MemoryDisk, Profile, Sync};

    struct NoNetwork;

    impl Dial for NoNetwork {
        fn dial(&self, _: &str) -> Result<Line, String> {
            Err("there is no network".into())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_that_the_log_covers_is_acknowledged_only_when_the_log_is_durable() {
        let memory = MemoryDisk::default();
        let open = || Disk::in_memory(&memory, || "disk".into()).expect("it is free");
        let identity = Identity { cluster: ClusterId::new("c"), lineage: 1, node: NodeId(2) };
        let replica =
            Replica::start(open(), identity, Profile::Default, Sync::Simulated, Arc::new(NoNetwork));
        let replica = replica.await.expect("it starts");
        let (leader, id) = (Vote::new_committed(1, 1), |index| LogId::new_term_index(1, index));
        let append = |prev: Option<u64>, last: u64| {
            let entry = |index| Entry { log_id: id(index), payload: EntryPayload::Blank };
            replica.raft.append_entries(AppendEntriesRequest {
                vote: leader,
                prev_log_id: prev.map(id),
                entries: (prev.map_or(0, |it| it + 1)..=last).map(entry).collect(),
                leader_commit: Some(id(last)),
            })
        };
        append(None, 1).await.expect("it runs").expect("the vote and the first entries are durable");

        // The paused clock stands still while there is work, so the simulated sync of this append stays pending.
        let meta = SnapshotMeta { last_log_id: Some(id(5)), ..SnapshotMeta::default() };
        let began = tokio::time::Instant::now();
        let install = async {
            while replica.metrics().last < 5 {
                tokio::task::yield_now().await;
            }
            assert_eq!(began.elapsed(), std::time::Duration::ZERO, "the append is not synced yet");
            replica.install_snapshot(leader, Snapshot { meta, snapshot: Default::default() }).await
        };
        tokio::select! {
            biased;
            _ = futures_util::future::join(append(Some(1), 5), std::future::pending::<()>()) => unreachable!(),
            reply = install => assert_eq!(reply.expect("it is acknowledged"), leader),
        }
        memory.cut_power(|_| 0);
        let log = LogStore::open(open().db, Sync::Inline).expect("the log");
        assert_eq!(log.last_index().get(), 5);
    }
}
