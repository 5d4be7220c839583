//! This machine's own addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs, UdpSocket};

/// An address for documentation (RFC 5737), which is reached by the default route.
pub const ELSEWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// The source address of the route to `other`. Nothing is sent.
pub fn towards(other: IpAddr) -> Option<IpAddr> {
    let any: IpAddr =
        if other.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((other, 1)).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|it| !it.is_unspecified())
}

/// The address at which the cluster reaches this machine: its logical ID, or else the address with a route to the managers.
///
/// The managers' order changes during a boot, and they may be on several networks. The address of the `previous` step is therefore
/// reused as long as it is the source address for any manager.
pub(super) fn in_cluster(logical_id: &str, managers: &str, previous: &str) -> Option<IpAddr> {
    let fixed = logical_id.parse().ok().filter(|address: &IpAddr| UdpSocket::bind((*address, 0)).is_ok());
    let managers = managers.split(' ').filter_map(|manager| manager.to_socket_addrs().ok()).flatten();
    fixed.or_else(|| choose(managers.filter_map(|manager| towards(manager.ip())), previous))
}

fn choose(sources: impl Iterator<Item = IpAddr>, previous: &str) -> Option<IpAddr> {
    sources.min_by_key(|it| it.to_string() != previous)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_does_not_depend_on_the_order_of_the_managers_after_the_first_step() {
        let sources = [1, 2].map(|it| IpAddr::from([127, 0, 0, it]));
        for (previous, expected) in [("", 0), ("127.0.0.2", 1), ("127.0.0.9", 0)] {
            assert_eq!(choose(sources.into_iter(), previous), Some(sources[expected]));
        }
    }
}
