//! `infrakit operator`: commands under the names that Consul and Nomad use.

use clap::Subcommand;

use super::backup::{self, BackupArgs};
use super::changes::Wait;
use super::node::{self, NodeVerb};
use crate::global::Global;
use crate::report::Failure;

#[derive(Subcommand)]
pub(crate) enum OperatorVerb {
    #[command(subcommand, about = "Manage Raft peers, leadership and snapshots")]
    Raft(RaftVerb),
}

#[derive(Subcommand)]
pub(crate) enum RaftVerb {
    /// List the managers (same as `manager ls`)
    #[command(visible_alias = "peers")]
    ListPeers,
    /// Remove a manager from the cluster permanently (same as `manager rm`)
    RemovePeer {
        /// Manager name or ID
        manager: String,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Transfer leadership to another voter (same as `manager transfer-leadership`)
    TransferLeader {
        /// Name or ID of the new leader [default: the most up-to-date voter]
        manager: Option<String>,
    },
    /// Back up the cluster state to an encrypted file (same as `backup`)
    ///
    /// To restore the backup you also need its encryption key. A backup and its key together give full access
    /// to the cluster, so store them in different places.
    Snapshot(BackupArgs),
}

pub(crate) async fn run(OperatorVerb::Raft(verb): OperatorVerb, global: &Global) -> Result<u8, Failure> {
    let verb = match verb {
        RaftVerb::ListPeers => NodeVerb::Ls,
        RaftVerb::RemovePeer { manager, yes, wait } => {
            NodeVerb::Rm { managers: vec![manager], force: false, yes, wait }
        }
        RaftVerb::TransferLeader { manager } => NodeVerb::TransferLeadership { manager },
        RaftVerb::Snapshot(args) => return backup::run(args, global).await,
    };
    node::run(verb, global).await
}
