//! Decides which changes of etcd's membership are safe. These are pure functions.

use std::fmt;
use std::net::IpAddr;

use crate::record::Turn;

/// After this many seconds, a machine that has not joined no longer keeps other machines from joining.
pub(crate) const JOIN_TIMEOUT: i64 = 600;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: u64,
    /// The name of its Node. Empty until the member has started.
    pub(crate) name: String,
    pub(crate) address: Option<IpAddr>,
    pub(crate) is_learner: bool,
    pub(crate) is_leader: bool,
    /// Why it is not a working voter. `None` only if it has proved that it is.
    pub(crate) trouble: Option<String>,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "etcd member {:x}", self.id)?;
        self.address.map_or(Ok(()), |address| write!(f, " at {address}"))
    }
}

/// The members of an etcd cluster that has a quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Membership(pub(crate) Vec<Member>);

/// What must happen before a control-plane machine is created.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission<'a> {
    /// The machine takes this turn, and joins.
    Join(Turn),
    /// The machine's predecessor is still a member, or a learner outside the group has never started.
    Remove(&'a Member),
    Wait(String),
}

impl Admission<'_> {
    pub(crate) fn wait_for(other: impl fmt::Display) -> Self {
        Self::Wait(format!("control-plane machines join one at a time, and {other} is joining"))
    }
}

impl Membership {
    pub(crate) fn healthy(&self) -> impl Iterator<Item = &Member> {
        self.0.iter().filter(|it| it.trouble.is_none())
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.0.iter().filter(|it| !it.is_learner)
    }

    pub(crate) fn voter_addresses(&self) -> Vec<IpAddr> {
        let mut addresses: Vec<_> = self.voters().filter_map(|it| it.address).collect();
        addresses.sort();
        addresses
    }

    /// The member of a Node. A member without a name belongs to the machine whose turn it is to join, unless that has another address.
    pub(crate) fn of(&self, node: &str, turn: Option<&Turn>) -> Option<&Member> {
        let joins_at = turn.filter(|it| it.node == node).map(|it| it.address);
        let is_joining =
            |it: &&Member| it.name.is_empty() && joins_at.is_some_and(|at| at.is_none() || it.address == at);
        self.0.iter().find(|it| it.name == node).or_else(|| self.0.iter().find(is_joining))
    }

    pub(crate) fn has_joined(&self, turn: &Turn) -> bool {
        self.voters().any(|it| it.name == turn.node)
    }

    /// Machines join one at a time, because etcd allows only one learner. `wanted` has the addresses of the control plane.
    pub(crate) fn admit(&self, new: Turn, turn: Option<&Turn>, wanted: &[IpAddr]) -> Admission<'_> {
        // The call is a repetition, and the machine is running already.
        if self.of(&new.node, turn).is_some() {
            return Admission::Join(turn.cloned().unwrap_or(new));
        }
        if let Some(before) = self.0.iter().find(|it| it.address == new.address) {
            return match before.trouble {
                Some(_) => Admission::Remove(before),
                None => {
                    Admission::Wait(format!("{before} belongs to another machine, which is still running"))
                }
            };
        }
        let is_wanted = |it: &Member| it.address.is_some_and(|address| wanted.contains(&address));
        if let Some(stray) = self.0.iter().find(|it| it.is_learner && it.name.is_empty() && !is_wanted(it)) {
            return Admission::Remove(stray);
        }
        let pending =
            turn.filter(|it| !self.has_joined(it) && it.address.is_some_and(|at| wanted.contains(&at)));
        if let Some(other) = pending
            .filter(|it| it.address != new.address && new.since - it.since < JOIN_TIMEOUT)
            .and_then(|it| it.address)
        {
            return Admission::wait_for(other);
        }
        // An address whose machines keep failing does not get a new timeout each time.
        let since = pending.filter(|it| it.address == new.address).map_or(new.since, |it| it.since);
        self.admit_if_healthy(Turn { since, ..new })
    }

    pub(crate) fn admit_if_healthy(&self, new: Turn) -> Admission<'_> {
        match self.0.iter().find_map(|it| Some((it, it.trouble.as_ref()?))) {
            Some((member, trouble)) => {
                Admission::Wait(format!("etcd accepts no new member while {member} is unhealthy: {trouble}"))
            }
            None => Admission::Join(new),
        }
    }

    /// Checks that the cluster can do without the member. `wanted` is how many members must exist before a healthy one leaves.
    pub(crate) fn check_removal(&self, member: &Member, wanted: usize) -> Result<(), String> {
        // With a quorum that does not include the member, removing it only makes the quorum easier to reach.
        if member.trouble.is_some() {
            let (others, healthy) =
                (self.voters().filter(|it| it.id != member.id).count(), self.healthy().count());
            return match healthy > others / 2 {
                true => Ok(()),
                false => Err(format!("only {healthy} of the other {others} etcd members are healthy")),
            };
        }
        if let Some((other, trouble)) = self.0.iter().find_map(|it| Some((it, it.trouble.as_ref()?))) {
            return Err(format!("{other} must be healthy first: {trouble}"));
        }
        match self.0.len() {
            1 => Err("the machine has the only etcd member, and the cluster's data would be lost; grow the control plane to 3 machines first".into()),
            count if count < wanted => Err(format!("etcd has {count} of {wanted} members, and the missing ones must join first")),
            _ => Ok(()),
        }
    }
}
