//! The WireGuard mesh, which encrypts the traffic between hosts that have public addresses.

use std::net::Ipv4Addr;

use serde_json::Value;

use super::Cluster;

/// The network device of the mesh on each machine.
pub const MESH_DEVICE: &str = "ikmesh";
/// The secret from which the key of every host is derived. A backup has it, so a restored cluster keeps its keys.
pub const MESH_SECRET: &str = "cluster.mesh-key";
/// WireGuard's UDP port on each machine.
pub const MESH_PORT: u16 = 7702;

/// An entry of `Provider.Hosts`, as the mesh needs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeshHost {
    pub name: String,
    /// `private_address`, or else `address`. `None` if that is not an IPv4 address.
    pub node_address: Option<Ipv4Addr>,
    /// The port of its sshd, and that of its jump host.
    pub ssh_ports: Vec<u16>,
    /// The account that SSH logs in to.
    pub user: String,
}

/// Earlier releases stored the names of the fields as they were typed.
fn field<'a>(entry: &'a Value, name: &str) -> Option<&'a Value> {
    let mut fields = entry.as_object()?.iter();
    fields.find(|(key, value)| key.eq_ignore_ascii_case(name) && !value.is_null()).map(|(_, value)| value)
}

impl MeshHost {
    fn of(entry: &Value) -> Self {
        let text = |name| field(entry, name).and_then(Value::as_str);
        let port = |login| field(login, "port").and_then(|it| u16::try_from(it.as_u64()?).ok()).unwrap_or(22);
        Self {
            name: text("name").unwrap_or_default().to_owned(),
            node_address: text("private_address").or(text("address")).and_then(|it| it.parse().ok()),
            ssh_ports: [entry].into_iter().chain(field(entry, "jump")).map(port).collect(),
            user: text("user").unwrap_or("root").to_owned(),
        }
    }

    pub fn is_public(&self) -> bool {
        self.node_address.is_some_and(|address| {
            // RFC 6598, which VPNs use too.
            let is_shared = matches!(address.octets(), [100, 64..128, ..]);
            !(address.is_private() || address.is_loopback() || address.is_link_local() || is_shared)
        })
    }
}

impl Cluster {
    /// The key that `resolved` has if the cluster was created with the mesh.
    pub const MESH: &str = "Mesh";

    pub fn has_mesh(&self) -> bool {
        self.resolved.contains_key(Self::MESH)
    }

    pub fn mesh_hosts(&self) -> Vec<MeshHost> {
        self.provider.hosts.iter().map(MeshHost::of).collect()
    }

    /// Whether a new cluster with this file gets the mesh.
    pub fn wants_mesh(&self) -> bool {
        self.adopted.is_none()
            && self.provider.mesh.unwrap_or_else(|| self.mesh_hosts().iter().any(MeshHost::is_public))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_public_node_address_needs_the_mesh() {
        for (host, mesh, expected) in [
            (json!({"address": "203.0.113.7"}), None, true),
            (json!({"address": "203.0.113.7"}), Some(false), false),
            (json!({"address": "203.0.113.7", "Private_Address": "10.0.0.1"}), None, false),
            (json!({"address": "a.example", "private_address": "203.0.113.7"}), None, true),
            (json!({"address": "100.100.0.1"}), None, false),
            (json!({"address": "10.0.0.1"}), Some(true), true),
        ] {
            let provider = json!({"Plugin": "ssh", "Hosts": [host], "Mesh": mesh});
            let cluster = Cluster::from_properties(&json!({"Swarm": {}, "Provider": provider}));
            assert_eq!(cluster.wants_mesh(), expected, "{provider}");
        }
    }
}
