//! TCP ports for tests that run in parallel processes.

use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Below the kernel's ephemeral range, where an outgoing connection could take a port before its manager does. Above the
/// addresses that are stored in the fixtures, which their managers dial.
const RANGE: Range<u16> = 18_000..32_000;

/// Returns `n` unused ports, and reserves them against other tests until this process exits.
pub fn free_ports(n: usize) -> Vec<u16> {
    let is_free = |port: &u16| reserve(*port) && TcpListener::bind(("127.0.0.1", *port)).is_ok();
    std::iter::repeat_with(|| rand::random_range(RANGE)).filter(is_free).take(n).collect()
}

/// A port is unbound while its manager is stopped, so binding it does not prove that no other test uses it. The reservation
/// is an abstract socket, which the kernel releases when the process exits.
fn reserve(port: u16) -> bool {
    let name = SocketAddr::from_abstract_name(format!("infrakit-test-port-{port}")).expect("a short name");
    match UnixDatagram::bind_addr(&name) {
        Ok(reservation) => {
            std::mem::forget(reservation);
            true
        }
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => false,
        Err(error) => panic!("port {port} cannot be reserved: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_was_handed_out_cannot_be_reserved_again() {
        assert!(free_ports(3).into_iter().all(|port| !reserve(port)));
    }
}
