//! This machine's own addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs, UdpSocket};

/// An address for documentation (RFC 5737), which is reached by the default route.
pub(crate) const ELSEWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// The source address of the route to `other`. Nothing is sent.
pub(crate) fn towards(other: IpAddr) -> Option<IpAddr> {
    let any: IpAddr =
        if other.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((other, 1)).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|it| !it.is_unspecified())
}

/// The address at which the cluster reaches this machine: its logical ID, or else the one with a route to the managers.
pub(super) fn in_cluster(logical_id: &str, managers: &str) -> Option<IpAddr> {
    let fixed = logical_id.parse().ok().filter(|it: &IpAddr| UdpSocket::bind((*it, 0)).is_ok());
    let mut managers = managers.split(' ').filter_map(|it| it.to_socket_addrs().ok()).flatten();
    fixed.or_else(|| managers.find_map(|it| towards(it.ip())))
}
