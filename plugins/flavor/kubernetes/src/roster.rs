//! The machines of a control plane whose addresses the provider assigns, and the decisions that depend on them. These are pure functions.
//!
//! With logical IDs, a new machine proves that its predecessor is gone. Here both exist at the same time, and a later machine may get
//! any address, so a machine is identified by the name of its Node.

use std::net::IpAddr;

use spi::{Peer, PeerMember};

use crate::machine::{FOUNDER_TAG, NODE_TAG, node_name};
use crate::membership::{Admission, JOIN_TIMEOUT, Member, Membership};
use crate::record::Turn;

#[derive(Debug, Clone)]
struct Entry {
    slot: String,
    /// `None` while the machine is being created.
    instance: Option<String>,
    /// `None` if the provider's listing lacks the machine, which may then be any Node.
    node: Option<String>,
    addresses: Vec<IpAddr>,
    is_ready: bool,
    is_founder: bool,
}

/// A machine comes before its successor. `None` if the managers have not listed the members.
#[derive(Debug, Clone)]
pub(crate) struct Roster(Option<Vec<Entry>>);

impl Roster {
    /// `None` for a group with logical IDs.
    pub(crate) fn of(peer: &Peer) -> Option<Self> {
        let entry = |member: &PeerMember| Entry {
            slot: member.slot.clone(),
            instance: member.instance.clone(),
            node: match member.instance {
                Some(_) => member.tags.get(NODE_TAG).cloned(),
                None => Some(node_name(&peer.group, &member.tags, "")),
            },
            addresses: member.addresses.iter().filter_map(|it| it.parse().ok()).collect(),
            is_ready: member.ready,
            is_founder: member.tags.contains_key(FOUNDER_TAG),
        };
        let entries = || peer.members.as_ref().map(|it| it.iter().map(entry).collect());
        peer.allocation.logical_ids().is_none().then(|| Self(entries()))
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.0.iter().flatten()
    }

    /// False only if the Node certainly belongs to no machine of the group.
    pub(crate) fn may_have(&self, node: &str) -> bool {
        self.0.is_none() || self.entries().any(|it| it.node.as_deref().is_none_or(|it| it == node))
    }

    /// The same for an etcd member, which has no name until it has started.
    pub(crate) fn may_own(&self, member: &Member) -> bool {
        let is_listed = |address: IpAddr| self.entries().any(|it| it.addresses.contains(&address));
        self.may_have(&member.name) || member.name.is_empty() && member.address.is_some_and(is_listed)
    }

    pub(crate) fn addresses_of(&self, node: &str) -> Vec<IpAddr> {
        let machine = self.entries().find(|it| it.node.as_deref() == Some(node));
        machine.map(|it| it.addresses.clone()).unwrap_or_default()
    }

    /// Where the cluster may answer, apart from its recorded voters. etcd's certificate is valid for only one address of a machine.
    pub(crate) fn addresses_beside(&self, voters: &[IpAddr]) -> Vec<IpAddr> {
        let is_candidate = |machine: &&Entry| match machine.addresses.iter().any(|it| voters.contains(it)) {
            // The first record has the address at which the founder's API server answered. With `certSANs`, that may be a public one.
            true => machine.is_founder && voters.len() == 1,
            // A founder that was given up and has returned runs another cluster with the same keys.
            false => !machine.is_founder,
        };
        let addresses = self.entries().filter(is_candidate).flat_map(|it| it.addresses.iter().copied());
        addresses.filter(|it| !voters.contains(it)).collect()
    }

    /// Whether another machine may be taking over from this Node.
    pub(crate) fn may_have_successor(&self, node: &str) -> bool {
        let is_succeeded = |pair: &[Entry]| {
            pair[0].slot == pair[1].slot && pair[0].node.as_deref().is_none_or(|it| it == node)
        };
        self.0.as_ref().is_none_or(|it| it.windows(2).any(is_succeeded))
    }

    /// True unless every slot is known to have only one machine.
    fn replaces_a_machine(&self) -> bool {
        self.0.as_ref().is_none_or(|it| it.windows(2).any(|pair| pair[0].slot == pair[1].slot))
    }

    /// Checks that a new machine may run `kubeadm init`. `founder` is the last machine that was allowed to.
    pub(crate) fn check_founding(&self, new: &Turn, founder: Option<&Turn>) -> Result<(), String> {
        match founder {
            Some(founder) if founder.node == new.node => return Ok(()),
            // `infrakit bootstrap` stores the record after its machine has initialized the cluster, but before the group has adopted it.
            Some(founder) if founder.is_seed && !new.is_seed => {
                return Err(format!("waiting for the API server of the first machine, {}", founder.node));
            }
            Some(founder) if !new.is_seed && self.may_have(&founder.node) => {
                return Err(format!(
                    "waiting for the machine {} to initialize the cluster; if it has failed, remove it with `infrakit instance destroy MEMBER --keep-size`",
                    founder.node
                ));
            }
            _ => {}
        }
        if self.0.is_none() && !new.is_seed {
            return Err(
                "the InfraKit managers are too old to report the members of the control plane; upgrade them"
                    .into(),
            );
        }
        // The managers' state may have been restored from a backup that is older than the cluster.
        self.entries().find_map(|it| it.instance.as_ref()).map_or(Ok(()), |it| {
            Err(format!("the member `{it}` may run a cluster of which the managers have no record; destroy that member, or restore a later backup of the InfraKit managers' state"))
        })
    }

    /// What must happen before a new machine for this slot is created.
    pub(crate) fn admit<'a>(
        &self,
        membership: &'a Membership,
        slot: &str,
        new: Turn,
        turn: Option<&Turn>,
    ) -> Admission<'a> {
        // The call is a repetition, and the machine is running already.
        if membership.of(&new.node, turn).is_some() {
            return Admission::Join(turn.cloned().unwrap_or(new));
        }
        // etcd accepts no new member beside a dead one, so a dead predecessor has to leave first. One failed request does not prove
        // that it is dead: the managers must have found it unhealthy too.
        let mut staying = self.clone();
        if let Some(entries) = &mut staying.0 {
            entries.retain(|it| it.slot != slot || it.is_ready);
        }
        let is_joining = |it: &&Turn| {
            it.node != new.node
                && !membership.has_joined(it)
                && staying.may_have(&it.node)
                && new.since - it.since < JOIN_TIMEOUT
        };
        let dead = membership.0.iter().find(|it| {
            it.trouble.is_some() && !staying.may_own(it) && membership.check_removal(it, 0).is_ok()
        });
        match (dead, turn.filter(is_joining)) {
            // A dead voter blocks the machine that is joining, too.
            (Some(member), other) if other.is_none() || !member.is_learner => Admission::Remove(member),
            // A new control plane boots concurrently. etcd admits one learner at a time, and kubeadm retries until it is admitted.
            (_, Some(other)) if membership.0.len() == 1 && !self.replaces_a_machine() => {
                membership.admit_if_healthy(other.clone())
            }
            (_, Some(other)) => Admission::wait_for(&other.node),
            (_, None) => membership.admit_if_healthy(new),
        }
    }
}
