//! Finds the managers again, after the machine was off while every one of them was replaced.
//!
//! The flavors bring the node back to its orchestrator, whose control plane runs on the managers' machines.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use rand::seq::IteratorRandom;

/// The ports of a Swarm's managers, and of Kubernetes' API servers.
const CONTROL_PLANE_PORTS: [u16; 2] = [2377, 6443];
const MANAGER_PORT: u16 = 7701;
const ESTABLISHED: &str = "01";

/// A manager's address on an unknown control-plane machine to which this machine has a connection.
pub(super) fn guess_manager(known: &[String]) -> Option<String> {
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].map(|it| std::fs::read_to_string(it).unwrap_or_default());
    managers_in(&tables.concat()).into_iter().filter(|it| !known.contains(it)).choose(&mut rand::rng())
}

fn managers_in(table: &str) -> Vec<String> {
    let peers = table.lines().filter_map(established_peer);
    let peers = peers.filter(|it| CONTROL_PLANE_PORTS.contains(&it.port()) && !it.ip().is_loopback());
    let addresses = BTreeSet::from_iter(peers.map(|it| SocketAddr::new(it.ip(), MANAGER_PORT)));
    addresses.iter().map(ToString::to_string).collect()
}

/// The kernel prints an address as 32-bit words in the processor's byte order.
fn established_peer(line: &str) -> Option<SocketAddr> {
    let [_, _, remote, ESTABLISHED, ..] = Vec::from_iter(line.split_whitespace())[..] else { return None };
    let (address, port) = remote.split_once(':')?;
    let word = |at: usize| Some(u32::from_str_radix(address.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let bytes = (0..address.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let address: IpAddr = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(bytes) => Ipv4Addr::from(bytes).into(),
        Err(_) => Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;

    #[test]
    fn only_the_other_end_of_a_connection_to_a_control_plane_is_a_guess() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue
            0: 0500000A:9C40 0200000A:0949 01 00000000:00000000
            1: 0500000A:9C41 0200000A:0949 01 00000000:00000000
            2: 0500000A:9C42 0300000A:0949 02 00000000:00000000
            3: 0500000A:0949 0400000A:9C40 01 00000000:00000000
            4: 0100007F:9C43 0100007F:192B 01 00000000:00000000
            5: 0000000000000000FFFF00000500000A:9C44 0000000000000000FFFF00000600000A:192B 01 0:0
            6: 000000FD000000000000000005000000:9C45 000000FD000000000000000007000000:192B 01 0:0";
        assert_eq!(managers_in(table), ["10.0.0.2:7701", "10.0.0.6:7701", "[fd00::7]:7701"]);
    }
}
