//! Which member of which group this machine is.

use std::net::{IpAddr, UdpSocket};

use model::ids::LogicalId;
use model::tags::{self, Tags};
use model::{Allocation, GroupSpec};

use crate::exit;
use crate::failure::Failure;

/// The default port of a manager.
pub(crate) const PORT: u16 = 7701;

#[derive(Debug)]
pub(crate) struct Seat<'a> {
    /// The manager group.
    pub(crate) group: &'a GroupSpec,
    /// This machine's logical ID, if the group has logical IDs.
    pub(crate) logical_id: Option<&'a LogicalId>,
}

impl<'a> Seat<'a> {
    pub(crate) fn of_this_machine(specs: &'a [GroupSpec], given: Option<&str>) -> Result<Self, Failure> {
        let is_own = |id: &LogicalId| match given {
            Some(given) => id.as_str() == given,
            None => id.as_str().parse().is_ok_and(is_of_this_machine),
        };
        Self::find(specs, given, is_own)
    }

    /// A machine that is no member of any group.
    pub(crate) fn outside(specs: &'a [GroupSpec]) -> Result<Self, Failure> {
        Ok(Self { group: the_managers(specs)?, logical_id: None })
    }

    /// The addresses that members of the group will have, as far as it names them.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let ids: &[LogicalId] = match &self.group.allocation {
            Allocation::LogicalIds(ids) => ids,
            Allocation::Size(_) => &[],
        };
        ids.iter().filter_map(|id| id.as_str().parse().ok())
    }

    fn find(
        specs: &'a [GroupSpec],
        given: Option<&str>,
        is_own: impl Fn(&LogicalId) -> bool,
    ) -> Result<Self, Failure> {
        let group = the_managers(specs)?;
        let Allocation::LogicalIds(ids) = &group.allocation else {
            return match given {
                None => Ok(Self { group, logical_id: None }),
                Some(_) => Err(Failure::usage(format!(
                    "--logical-id cannot be used: group `{}` has no LogicalIDs",
                    group.id
                ))),
            };
        };
        let mut own = ids.iter().filter(|id| is_own(id));
        match (own.next(), own.next(), given) {
            (Some(id), None, _) => Ok(Self { group, logical_id: Some(id) }),
            (None, _, Some(given)) => Err(Failure::usage(format!(
                "--logical-id {given} is not among the LogicalIDs of group `{}`",
                group.id
            ))),
            (None, _, None) => Err(Failure::usage(format!(
                "cannot determine which member of group `{}` this machine is",
                group.id
            ))
            .cause("none of the group's LogicalIDs is an IP address of this machine")
            .remedy(
                "run the command on a machine that has one of those addresses, select the member with \
                     --logical-id, or pass --outside if this machine is not a member; nothing was changed",
            )),
            (Some(_), Some(_), _) => Err(Failure::usage(format!(
                "cannot tell which member this machine is: its IP addresses match several members of group `{}`",
                group.id
            ))
            .remedy("select the member with --logical-id; nothing was changed")),
        }
    }

    /// The tags with which the group adopts this machine's instance.
    pub(crate) fn tags(&self) -> Tags {
        let mut tags = Tags::from([
            (tags::GROUP.to_owned(), self.group.id.to_string()),
            (tags::CONFIG_HASH.to_owned(), tags::BOOTSTRAP.to_owned()),
        ]);
        if let Some(id) = self.logical_id {
            tags.insert(tags::LOGICAL_ID.to_owned(), id.to_string());
        }
        tags
    }

    /// Where managers may already run: at the given addresses, or else at those of the group's members. The list must not be empty,
    /// so the last resort is the first manager's `own` address, at which no other cluster can answer.
    pub(crate) fn peers(&self, given: &[String], own: &str) -> String {
        if !given.is_empty() {
            return given.join(",");
        }
        let peers: Vec<String> =
            self.addresses().map(|ip| std::net::SocketAddr::new(ip, PORT).to_string()).collect();
        if peers.is_empty() { own.to_owned() } else { peers.join(",") }
    }
}

/// Finds the only manager group.
fn the_managers(specs: &[GroupSpec]) -> Result<&GroupSpec, Failure> {
    let invalid = |what: String| Failure::new(what).exit(exit::INVALID_FILE);
    let mut groups = specs.iter().filter(|it| it.template.makes_managers());
    let group = groups.next().ok_or_else(|| {
        invalid("the files define no manager group".into())
            .cause(
                "a manager group needs BootService.Manager, or a boot script that starts a manager with the token \
                 infrakit://join-token",
            )
            .remedy("see docs/swarm.md for an example; nothing was changed")
    })?;
    if let Some(other) = groups.next() {
        return Err(invalid(format!(
            "`{}` and `{}` are both manager groups, but only one group may run managers",
            group.id, other.id
        ))
        .remedy("put all managers in one group; nothing was changed"));
    }
    let count = group.allocation.count();
    if count % 2 == 0 {
        return Err(invalid(format!(
            "manager group `{}` has an even number of members ({count}), but needs an odd number",
            group.id
        ))
        .cause("an even number of managers tolerates no more failures than the odd number below it")
        .remedy("use 3 or 5 managers; nothing was changed"));
    }
    Ok(group)
}

/// Whether a socket can have this address.
pub(crate) fn is_of_this_machine(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

#[cfg(test)]
mod tests {
    use model::draft::{self, Yaml};

    use super::*;

    fn specs(allocation: &str, others: &str) -> Vec<GroupSpec> {
        let group = |name: &str, allocation: &str, token: &str| {
            format!(
                "kind: group\nmetadata: {{name: {name}}}\nproperties:\n  Allocation: {allocation}\n  \
                 Instance: {{Plugin: simulator}}\n  Flavor: {{Plugin: vanilla, Properties: {{Init: [{token}]}}}}\n"
            )
        };
        let text = format!(
            "{}---\n{}{others}",
            group("workers", "{Size: 2}", "echo hi"),
            group("managers", allocation, "'infrakit://join-token'")
        );
        draft::read("f", text.as_bytes(), Yaml::Unsaid).unwrap_or_else(|why| panic!("{why}")).specs
    }

    #[test]
    fn this_machine_is_the_member_whose_address_it_has() {
        let specs = specs("{LogicalIDs: ['203.0.113.1', '127.0.0.1', '203.0.113.3']}", "");
        let seat = Seat::of_this_machine(&specs, None).expect("it has this address");
        assert_eq!(seat.logical_id.map(|id| id.as_str()), Some("127.0.0.1"));
        assert_eq!(seat.peers(&[], "own:1"), "203.0.113.1:7701,127.0.0.1:7701,203.0.113.3:7701");
        assert_eq!(seat.peers(&["a:1".into(), "b:2".into()], "own:1"), "a:1,b:2");
        assert_eq!(seat.tags()[tags::LOGICAL_ID], "127.0.0.1");
        let given = Seat::of_this_machine(&specs, Some("203.0.113.3")).expect("it is given");
        assert_eq!(given.logical_id.map(|id| id.as_str()), Some("203.0.113.3"));
    }

    #[test]
    fn members_without_names_need_none() {
        let specs = specs("{Size: 3}", "");
        let seat = Seat::of_this_machine(&specs, None).expect("any will do");
        assert_eq!((seat.logical_id, seat.tags().len()), (None, 2));
        assert_eq!(seat.peers(&[], "own:1"), "own:1");
        assert!(Seat::of_this_machine(&specs, Some("a")).is_err());
    }

    #[test]
    fn what_makes_no_quorum_or_no_managers_is_refused() {
        for (allocation, given, why) in [
            ("{Size: 4}", None, "`managers` has an even number of members (4)"),
            (
                "{LogicalIDs: ['203.0.113.1', '203.0.113.2', '203.0.113.3']}",
                None,
                "cannot determine which member",
            ),
            ("{LogicalIDs: ['127.0.0.1', '127.0.0.2', '203.0.113.3']}", None, "several members"),
            ("{LogicalIDs: [a, b, c]}", Some("d"), "is not among the LogicalIDs"),
        ] {
            let failure = Seat::of_this_machine(&specs(allocation, ""), given).expect_err(why);
            assert!(failure.what.contains(why), "{}", failure.what);
        }
        let without = &specs("{Size: 3}", "")[..1];
        let failure = Seat::of_this_machine(without, None).expect_err("nobody manages");
        assert_eq!(failure.what, "the files define no manager group");
    }
}
