//! The addresses of a machine on a bridge. QEMU does not know them, but the host's ARP table does once the guest has used one.

use types::InstanceId;

pub(crate) const ARP_TABLE: &str = "/proc/net/arp";

/// The hardware address of a machine, which follows from its ID.
pub(crate) fn mac(id: &InstanceId) -> String {
    let hash = blake3::hash(id.as_str().as_bytes());
    let [a, b, c, ..] = hash.as_bytes();
    format!("52:54:00:{a:02x}:{b:02x}:{c:02x}")
}

/// The addresses that the ARP table has for a machine.
pub(crate) fn addresses<'a>(table: &'a str, id: &InstanceId) -> Vec<&'a str> {
    const INCOMPLETE: &str = "0x0";
    let mac = mac(id);
    let address = |line: &'a str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [address, _, flags, hardware, ..] if flags != INCOMPLETE && hardware == mac => Some(address),
        _ => None,
    };
    table.lines().filter_map(address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_entries_of_the_machine_count() {
        let id = InstanceId::new("instance-1");
        let table = format!(
            "IP address HW type Flags HW address Mask Device\n10.0.0.4 0x1 0x0 {0} * br0\n\
             10.0.0.5 0x1 0x2 {0} * br0\n10.0.0.6 0x1 0x2 52:54:00:00:00:01 * br0\n",
            mac(&id)
        );
        assert_eq!(addresses(&table, &id), ["10.0.0.5"]);
    }
}
