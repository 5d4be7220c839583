//! MAC addresses, and the host's ARP table, which says which of them an IP address belongs to.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub(super) const ARP_TABLE: &str = "/proc/net/arp";

/// A MAC address. It is written with colons or hyphens, in either case.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mac(String);

impl FromStr for Mac {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bytes: Vec<&str> = text.split([':', '-']).collect();
        if bytes.len() == 6
            && bytes.iter().all(|it| it.len() == 2 && it.chars().all(|c| c.is_ascii_hexdigit()))
        {
            return Ok(Self(bytes.join(":").to_ascii_lowercase()));
        }
        Err(format!("`{text}` is not a MAC address; write six bytes such as 52:54:00:12:34:56"))
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The MAC address of a client on one of the host's own IPv4 networks. The handshake of its connection has put it into the table.
pub(super) fn of_neighbor(table: &str, client: IpAddr) -> Option<Mac> {
    const INCOMPLETE: &str = "0x0";
    table.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [address, _, flags, mac, ..] if flags != INCOMPLETE && address.parse() == Ok(client) => {
            mac.parse().ok()
        }
        _ => None,
    })
}
