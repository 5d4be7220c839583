//! The replicated state of a cluster, which decides whether a machine runs `kubeadm init` or `kubeadm join`.
//!
//! The managers store a change of the record before they use the result of the call that made it. No machine joins until the record
//! says that the cluster is established, and no machine initializes after that.

use std::net::IpAddr;

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use crate::properties::Network;

/// The last part of the name of the record's secret. It sorts after the keys, which are therefore stored first.
pub(crate) const SECRET: &str = "state";

/// This is a stored format: add only fields that have a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) network: Network,
    /// `kubeadm init` has completed on some machine.
    pub(crate) established: bool,
    /// The one control-plane machine that may initialize the cluster or join it now.
    pub(crate) turn: Option<Turn>,
    /// The addresses of etcd's voters at the latest review. They differ from the group's while its `LogicalIDs` change.
    #[serde(default)]
    pub(crate) voters: Vec<IpAddr>,
    #[serde(default, skip_serializing_if = "Hardening::has_not_begun")]
    pub(crate) hardening: Hardening,
}

/// The steps of hardening that depend on other machines. None is ever undone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Hardening {
    /// Every API server has the key, so they may encrypt.
    pub(crate) encrypts_secrets: bool,
    /// No Secret is stored in plain text.
    pub(crate) has_rewritten_secrets: bool,
    /// Every kubelet asks for a signed certificate, so the API servers may verify them.
    pub(crate) verifies_kubelets: bool,
}

impl Hardening {
    pub(crate) fn has_not_begun(&self) -> bool {
        *self == Self::default()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Turn {
    pub(crate) node: String,
    /// `None` if the provider assigns it.
    pub(crate) address: Option<IpAddr>,
    /// It is the machine of `infrakit bootstrap`. Only set without an address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_seed: bool,
    /// In seconds since the Unix epoch.
    pub(crate) since: i64,
}

impl Record {
    /// The managers redact fragments of secrets from messages. As plain JSON, the record would make them hide the names of Nodes.
    pub(crate) fn encode(&self) -> String {
        BASE64.encode(&serde_json::to_vec(self).unwrap_or_default())
    }

    pub(crate) fn decode(secret: &str) -> Option<Self> {
        serde_json::from_slice(&BASE64.decode(secret.as_bytes()).ok()?).ok()
    }

    /// The address of the machine that keeps the one at `address` from initializing the cluster.
    ///
    /// A group has one machine per address, so a new machine at the founder's address proves that the founder is gone. A founder
    /// whose address has left the group is being destroyed, and no machine can join it.
    pub(crate) fn other_founder(&self, address: IpAddr, control_plane: &[IpAddr]) -> Option<IpAddr> {
        self.turn.as_ref().and_then(|it| it.address).filter(|it| *it != address && control_plane.contains(it))
    }
}
