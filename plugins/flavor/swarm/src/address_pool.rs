//! The range from which a Swarm numbers its overlay networks. A container cannot reach a machine whose address is in its overlay.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;

pub(crate) fn contains(pool: Ipv4Net, address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(it) if pool.contains(&it))
}

/// Each overlay network takes a /24, and `ingress` takes the first.
pub(crate) fn parse(text: &str) -> Result<Ipv4Net, String> {
    text.parse().ok().filter(|it: &Ipv4Net| *it == it.trunc() && it.prefix_len() < 24).ok_or_else(|| {
        let text = types::problem::excerpt(text);
        format!("AddressPool: `{text}` is not an IPv4 range larger than a /24; write its first address and prefix length, such as 10.192.0.0/12")
    })
}

/// `None` if Docker's default, 10.0.0.0/8, contains no manager. Otherwise a range in the other half of it, because the workers and
/// other servers are likely to be near the managers.
pub(crate) fn avoiding(managers: &[IpAddr]) -> Option<Ipv4Net> {
    let range = |second, length| Ipv4Net::new_assert(Ipv4Addr::new(10, second, 0, 0), length);
    let is_used = |pool| managers.iter().any(|it| contains(pool, *it));
    let first: u8 = if is_used(range(128, 9)) { 64 } else { 192 };
    let mut candidates = (0..16).map(|step| range(first.wrapping_add(step * 16), 12));
    candidates.find(|it| !is_used(*it)).filter(|_| is_used(range(0, 8)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_contains_no_manager() {
        for (managers, pool) in [
            ("10.0.1.11 10.0.2.11", Some("10.192.0.0/12")),
            ("10.132.0.2", Some("10.64.0.0/12")),
            ("10.64.0.1 10.200.0.1", Some("10.80.0.0/12")),
            ("192.168.0.1 fd00::1", None),
        ] {
            let managers: Vec<IpAddr> = managers.split(' ').map(|it| it.parse().unwrap()).collect();
            assert_eq!(avoiding(&managers), pool.map(|it| parse(it).unwrap()));
        }
        assert!(["10.0.0.1/8", "10.0.0.0/24", "fd00::/8", "; reboot"].iter().all(|it| parse(it).is_err()));
    }
}
