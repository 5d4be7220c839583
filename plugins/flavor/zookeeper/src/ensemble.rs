//! An ensemble as ZooKeeper writes it: one `server.ID=…` for each member, and the version of the whole.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// Where clients are served.
pub(crate) const CLIENTS: u16 = 2181;
/// Where members follow their leader, and where they elect one.
const PEERS: &str = "2888:3888";

/// One member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) id: u8,
    pub(crate) address: IpAddr,
    /// It counts for the quorum; others only have the data.
    pub(crate) votes: bool,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // An IPv6 address stands in brackets, as it does before a port.
        let place = SocketAddr::new(self.address, 0).to_string();
        let host = place.trim_end_matches(":0");
        let role = if self.votes { "participant" } else { "observer" };
        write!(f, "server.{}={host}:{PEERS}:{role};{CLIENTS}", self.id)
    }
}

/// All members, and who has agreed on them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ensemble {
    pub(crate) servers: Vec<Server>,
    /// The files of its members are all that says who belongs to it: nobody tells a new member that it has a vote.
    pub(crate) is_fixed: bool,
}

impl Ensemble {
    /// Reads `/zookeeper/config`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (mut servers, mut is_fixed) = (Vec::new(), true);
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
            match line.split_once('=') {
                Some(("version", version)) => is_fixed = version.chars().all(|digit| digit == '0'),
                Some((key, value)) => {
                    let id = key.strip_prefix("server.").and_then(|id| id.parse().ok());
                    let server = id.and_then(|id| server(id, value));
                    servers.push(server.ok_or_else(|| {
                        format!(
                            "unsupported server entry in the ensemble configuration (servers must be \
                             declared by IP address): `{line}`"
                        )
                    })?);
                }
                None => return Err(format!("cannot parse the ensemble configuration: `{line}`")),
            }
        }
        Ok(Self { servers, is_fixed })
    }

    pub(crate) fn at(&self, address: IpAddr) -> Option<&Server> {
        self.servers.iter().find(|it| it.address == address)
    }

    /// The addresses of those that count for the quorum.
    pub(crate) fn voters(&self) -> impl Iterator<Item = IpAddr> {
        self.servers.iter().filter(|it| it.votes).map(|it| it.address)
    }

    /// The number of a member: the one that it has, or its position, if nobody else has that. Numbers of members that are
    /// made at the same time differ, whoever joins first.
    pub(crate) fn id_of(&self, address: IpAddr, members: &[IpAddr]) -> Option<u8> {
        if let Some(known) = self.at(address) {
            return Some(known.id);
        }
        let position = members.iter().position(|it| *it == address)? + 1;
        let ids = (position..=usize::from(LARGEST)).step_by(members.len());
        ids.filter_map(|id| u8::try_from(id).ok()).find(|id| self.servers.iter().all(|it| it.id != *id))
    }
}

/// ZooKeeper keeps 255 for itself.
const LARGEST: u8 = 254;

/// A member by its value, `HOST:PORT:PORT[:ROLE][;CLIENTS]`.
fn server(id: u8, value: &str) -> Option<Server> {
    let peers = value.split(';').next()?;
    let (host, rest) = match peers.strip_prefix('[') {
        Some(bracketed) => bracketed.split_once("]:")?,
        None => peers.split_once(':')?,
    };
    Some(Server { id, address: host.parse().ok()?, votes: !rest.ends_with(":observer") })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn what_zookeeper_writes_is_read() {
        let text = "server.1=10.0.0.1:2888:3888:participant;0.0.0.0:2181\nserver.7=[fd00:0:0:0:0:0:0:7]:2888:3888:observer\n\
                    server.3=10.0.0.3:2888:3888\nversion=10000000d";
        let ensemble = Ensemble::parse(text).expect("it is right");
        assert!(!ensemble.is_fixed);
        assert_eq!(ensemble.voters().collect::<Vec<_>>(), [ip(1), ip(3)]);
        assert_eq!(ensemble.at(ip(3)).map(|it| it.id), Some(3));
        let written: Vec<String> = ensemble.servers.iter().map(Server::to_string).collect();
        assert_eq!(written[0], "server.1=10.0.0.1:2888:3888:participant;2181");
        assert_eq!(written[1], "server.7=[fd00::7]:2888:3888:observer;2181");
        assert!(
            Ensemble::parse("server.1=10.0.0.1:2888:3888:participant\nversion=0").expect("right").is_fixed
        );
        for wrong in ["server.1=zk-1:2888:3888", "server.x=10.0.0.1:1:2", "group.1=1:2", "nothing"] {
            assert!(Ensemble::parse(wrong).is_err(), "{wrong}");
        }
    }

    /// Every ensemble of up to four, whoever was replaced or is new in a list of three or five.
    #[test]
    fn no_two_members_get_one_number() {
        for there in 0..1u8 << 5 {
            let servers = (1..=5).filter(|id| there & (1 << (id - 1)) != 0);
            // Their numbers are not those of their positions any more.
            let servers = servers.map(|id| Server { id, address: ip(id * 2 % 7), votes: true }).collect();
            let ensemble = Ensemble { servers, is_fixed: false };
            for members in [&[1, 2, 3][..], &[4, 2, 6, 1, 5]] {
                let members: Vec<IpAddr> = members.iter().map(|last| ip(*last)).collect();
                let ids = members.iter().map(|it| ensemble.id_of(*it, &members).expect("there are enough"));
                let ids: std::collections::BTreeSet<u8> = ids.collect();
                assert_eq!(ids.len(), members.len(), "{ensemble:?} {members:?}");
            }
        }
        let fresh = Ensemble { servers: Vec::new(), is_fixed: false };
        assert_eq!(fresh.id_of(ip(9), &[ip(7), ip(9)]), Some(2), "as in Docker's InfraKit");
        assert_eq!(fresh.id_of(ip(1), &[ip(7), ip(9)]), None);
    }
}
