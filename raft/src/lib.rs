//! The replicated log: openraft over gRPC, stored in RocksDB.
//!
//! This is the only crate that uses openraft and RocksDB. It calls `State::apply` and never interprets a
//! change.

mod codec;
mod error;
mod identity;
mod last_index;
mod machine;
mod membership;
mod network;
mod peer_service;
mod profile;
mod published;
mod replica;
mod rng;
mod runtime;
mod safety;
mod storage;
mod types;
mod wire;

/// The generated messages, for the wire and the disk.
#[allow(clippy::all, unreachable_pub)]
mod proto {
    tonic::include_proto!("infrakit.raft.v1");
}

pub use error::Error;
pub use identity::Identity;
pub use membership::MemberStatus;
pub use network::joining::{Application, JoinError, JoinHandler, Joined, PeerIdentity};
pub use network::line::{Broken, Dial, Line, line};
pub use network::peers::join;
pub use profile::Profile;
pub use proto::peers_server::PeersServer;
pub use published::Published;
pub use replica::{Replica, ReplicaMetrics, Role};
pub use rng::{between, seed, unique};
pub use storage::backup::{Backup, BadBackup, Head};
pub use storage::disk::Disk;
pub use storage::log_store::Sync;
pub use storage::recovery::Holding;
pub use storage::seal::Key;
pub use storage::store::MemoryDisk;
pub use wire::SERVICE;
