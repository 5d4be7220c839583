//! The address ranges that the API accepts.

use cloud::refused;
use ipnet::IpNet;
use spi::Error;

pub(crate) fn parse(path: &str, text: &str) -> Result<IpNet, Error> {
    match text.parse::<IpNet>() {
        Ok(range) if range == range.trunc() => Ok(range),
        Ok(range) => {
            Err(refused(path, format!("{range} has host bits set"), &format!("write {}", range.trunc())))
        }
        Err(_) => Err(refused(
            path,
            format!("`{text}` is not a range in CIDR notation"),
            "write it like 10.0.0.0/16",
        )),
    }
}

/// Checks the range of a whole network.
pub(crate) fn check_network(path: &str, range: IpNet) -> Result<(), Error> {
    match range {
        IpNet::V4(it)
            if it.network().is_private() && it.broadcast().is_private() && it.prefix_len() <= 24 =>
        {
            Ok(())
        }
        _ => Err(refused(
            path,
            format!("a Hetzner network cannot have the range {range}"),
            "use at least a /24 within 10.0.0.0/8, 172.16.0.0/12 or 192.168.0.0/16",
        )),
    }
}
