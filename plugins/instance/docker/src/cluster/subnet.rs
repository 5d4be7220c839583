//! Chooses the range of a cluster's network. The host gets a route to it, which must not hide a LAN, a VPN or another cluster.

use std::net::Ipv4Addr;

use blueprint::{Cluster, wrong};
use ipnet::Ipv4Net;
use serde_json::Value;
use sha2::{Digest, Sha256};
use spi::Error;

/// One /16 in each private range, because a VPN may route a whole one.
const POOLS: [[u8; 2]; 3] = [[10, 215], [172, 29], [192, 168]];
/// A shorter prefix is a default route, or one of the halves with which a VPN overrides it.
const MIN_ROUTE_PREFIX: u8 = 8;

/// A range that is in use, and what uses it.
type Taken = (String, Ipv4Net);

/// `name` is the name of the network, `networks` is the engine's listing, and `routes` is the text of `/proc/net/route`.
pub(super) fn choose(
    name: &str,
    cluster: &Cluster,
    networks: &[Value],
    routes: &str,
) -> Result<Ipv4Net, Error> {
    // An interrupted creation has left the network and its route.
    let own = networks.iter().filter(|it| it["Name"] == name).flat_map(subnets).next().map(|it| it.1);
    let used = networks.iter().flat_map(subnets).chain(routes.lines().filter_map(route));
    let mut taken = Vec::from_iter(used.filter(|it| Some(it.1) != own));
    taken.extend(cluster.orchestrator.ranges().into_iter().map(|(field, it)| (field.to_owned(), it)));
    let Some(range) = cluster.provider.range else {
        return own.into_iter().chain(candidates(name)).find(|it| overlap(*it, &taken).is_none()).ok_or_else(
            || {
                wrong(
                    "Provider.Network",
                    "every default address range overlaps a Docker network or a route on this host",
                    "set this field to an unused CIDR range",
                )
            },
        );
    };
    overlap(range, &taken).map_or(Ok(range), |(user, other)| {
        let what = format!("{range} overlaps {user} ({other})");
        Err(wrong("Provider.Network", what, "remove the field to get a free range"))
    })
}

/// The order depends on the name, so that two clusters that are created concurrently rarely choose the same range.
fn candidates(name: &str) -> impl Iterator<Item = Ipv4Net> {
    let first = Sha256::digest(name)[0];
    POOLS.into_iter().flat_map(move |[a, b]| {
        (0..=u8::MAX).map(move |it| Ipv4Net::new_assert(Ipv4Addr::new(a, b, first.wrapping_add(it), 0), 24))
    })
}

fn overlap(range: Ipv4Net, taken: &[Taken]) -> Option<&Taken> {
    taken.iter().find(|(_, it)| it.contains(&range) || range.contains(it))
}

fn subnets(network: &Value) -> impl Iterator<Item = Taken> {
    network["IPAM"]["Config"].as_array().into_iter().flatten().filter_map(move |it| {
        Some((
            format!("the Docker network {}", network["Name"].as_str()?),
            it["Subnet"].as_str()?.parse().ok()?,
        ))
    })
}

fn route(line: &str) -> Option<Taken> {
    let columns = Vec::from_iter(line.split_whitespace());
    let [device, destination, _, _, _, _, _, mask, ..] = columns[..] else { return None };
    let address = |hex: &str| u32::from_str_radix(hex, 16).ok().map(|it| Ipv4Addr::from(it.to_ne_bytes()));
    let range = Ipv4Net::with_netmask(address(destination)?, address(mask)?).ok()?;
    (range.prefix_len() >= MIN_ROUTE_PREFIX).then(|| (format!("this host's route through {device}"), range))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vpn_takes_its_private_range_and_not_its_default_route() {
        let table = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n\
                     eth0\t00000000\t0101A8C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n\
                     tun0\t00000080\t0100080A\t0003\t0\t0\t0\t00000080\t0\t0\t0\n\
                     tun0\t0000000A\t00000000\t0001\t0\t0\t0\t000000FF\t0\t0\t0\n";
        let taken = Vec::from_iter(table.lines().filter_map(route));
        assert_eq!(Vec::from_iter(taken.iter().map(|it| it.1.to_string())), ["10.0.0.0/8"]);
        let free = candidates("infrakit-dev").find(|it| overlap(*it, &taken).is_none()).unwrap();
        assert_eq!(free.addr().octets()[..2], [172, 29]);
    }
}
