//! The replicated log: openraft over gRPC, stored in RocksDB.
//!
//! This is the only crate that uses openraft and RocksDB. It calls `State::apply` and never interprets a
//! change.

mod codec;
mod error;
mod identity;
mod machine;
mod membership;
mod network;
mod profile;
mod published;
mod replica;
mod rng;
mod runtime;
mod safety;
mod storage;
mod types;

/// The generated messages, for the wire and the disk.
#[allow(clippy::all, unreachable_pub)]
mod proto {
    tonic::include_proto!("infrakit.raft.v1");
}

pub use backup::{Backup, BadBackup, Head};
pub use disk::Disk;
pub use error::Error;
pub use identity::Identity;
pub use joining::{Application, JoinHandler, Joined, PeerIdentity};
pub use line::{Broken, Dial, Line, line};
pub use log_store::Sync;
pub use membership::MemberStatus;
use network::{addresses, clocks, detector, joining, line, peers, wire};
pub use peers::join;
pub use profile::Profile;
pub use proto::peers_server::PeersServer;
pub use published::Published;
pub use recovery::Holding;
pub use replica::{Replica, ReplicaMetrics, Role};
pub use rng::{between, seed, unique};
use safety::{acks, agreed, divergence, processes, reason};
pub use seal::Key;
use storage::{backup, disk, log_store, meta, recovery, seal, snapshot, store};
pub use store::MemoryDisk;
pub use wire::SERVICE;
