//! The errors of proposals and reads.

use model::NodeId;

/// Why a proposal or a read failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// Nothing was done: this replica is not the leader, or not in the given term.
    #[error("this manager is not the leader{}", .leader.as_ref().map_or(String::new(), |(id, _)| format!("; the leader is manager {id}")))]
    NotLeader {
        /// The leader and its address, if known.
        leader: Option<(NodeId, String)>,
    },
    /// The outcome is unknown: repeat the call with the same request id.
    #[error("no response from a majority of the managers: {0}")]
    Unavailable(String),
    /// Nothing was done: the command is larger than what one message between managers may carry.
    #[error("the change is {bytes} bytes, but at most {most} can be replicated in one log entry")]
    TooLarge { bytes: usize, most: usize },
    /// Nothing was done: a manager of an earlier release could not read the command.
    #[error("the cluster is at feature level {level}, but the operation needs level {needed}")]
    LevelTooLow { level: u32, needed: u32 },
    /// This replica has stopped for good.
    #[error("the Raft replica has stopped: {0}")]
    Fatal(String),
}
