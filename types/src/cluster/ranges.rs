//! The address ranges of a cluster. The defaults are part of the stored format: another value would replace machines.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, Ipv4Net};

use crate::field::Field;

pub(super) const MACHINES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 16);
/// Each Node takes a /24, so this has room for 1,024 Nodes.
pub(super) const PODS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 244, 0, 0), 14);
/// kubeadm's default, 10.96.0.0/12, contains several of DigitalOcean's default networks.
pub(super) const SERVICES: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 96, 0, 0), 16);
pub(super) const OVERLAYS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 192, 0, 0), 12);

/// A range, or a single address.
pub(super) fn any(field: &Field<'_>) -> Option<IpNet> {
    let text = field.text()?;
    match text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
        Ok(range) if range == range.trunc() => return Some(range),
        Ok(range) => field.wrong(
            format!("`{text}` has host bits set, so it is not a network address"),
            format!("did you mean {}?", range.trunc()),
        ),
        Err(_) => field.wrong(format!("`{text}` is not an address range"), "write it like 203.0.113.0/24"),
    }
    None
}

pub(super) fn ipv4(field: &Field<'_>) -> Option<Ipv4Net> {
    match any(field)? {
        IpNet::V4(range) if (8..=24).contains(&range.prefix_len()) => Some(range),
        other => {
            field.wrong(format!("{other} is not an IPv4 range from /8 to /24"), "write it like 10.8.0.0/16");
            None
        }
    }
}

/// Reads a range that must not overlap those in `taken`, and adds it to them.
pub(super) fn separate(
    parent: &Field<'_>,
    name: &'static str,
    default: Ipv4Net,
    taken: &mut Vec<(&'static str, Ipv4Net)>,
) -> Ipv4Net {
    let field = parent.get(name);
    let range = ipv4(&field).unwrap_or(default);
    if let Some((other_field, other)) =
        taken.iter().find(|(_, other)| other.contains(&range) || range.contains(other))
    {
        field.wrong(format!("{range} overlaps {other_field} ({other})"), "set one of them to another range");
    }
    taken.push((name, range));
    range
}
