//! The steps that a member gets from its cluster and not from its template: the firewall's rules, and the WireGuard mesh.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use data_encoding::BASE64;
use model::objects::cluster::{Cluster, MESH_DEVICE, MESH_PORT, MESH_SECRET};
use model::secret::SecretName;
use model::{InstanceRef, State, Template};
use spi::boot::BootService;
use spi::steps::{Content, Step};
use x25519_dalek::{PublicKey, StaticSecret};

/// A machine gets its key through this port, which therefore cannot depend on the mesh.
const MANAGER_PORT: u16 = 7701;
/// The boot step `set up the firewall` writes the same file.
const FIREWALL_FILE: &str = "/var/lib/infrakit-boot/firewall.nft";
/// The boot step `set up the mesh` installs this script.
const LOAD_MESH: &str = "sh /var/lib/infrakit-boot/mesh.sh load";

/// The mesh's step is missing until [`MESH_SECRET`] is stored.
pub(crate) fn steps(
    state: &State,
    cluster: &Cluster,
    template: &Template,
    member: &InstanceRef,
) -> Vec<Step> {
    let mut steps = Vec::new();
    let properties = &template.flavor.properties;
    if BootService::of(properties).ok().flatten().is_some_and(|it| it.firewall) {
        let text = cluster.host_firewall_rules(model::boot::runs_manager(properties));
        let mut step = Step::new("firewall", FIREWALL_FILE, Content::Text { text, mode: 0o644 });
        step.reload =
            format!("[ ! -e {FIREWALL_FILE} ] || PATH=$PATH:/usr/sbin:/sbin nft -f {FIREWALL_FILE}");
        steps.push(step);
    }
    if cluster.has_mesh()
        && let Some(secret) = state.secrets.get(&SecretName::new(MESH_SECRET))
        && let Some((host, _)) = member.id.as_str().split_once('@')
        && let Some(text) = mesh_config(cluster, secret.value.expose(), host)
    {
        let path = format!("/etc/wireguard/{MESH_DEVICE}.conf");
        let mut step = Step::new("mesh", path, Content::Text { text, mode: 0o600 });
        step.reload = LOAD_MESH.to_owned();
        steps.push(step);
    }
    steps
}

/// Managers of different releases must derive the same key.
fn private_key(secret: &[u8], address: Ipv4Addr) -> StaticSecret {
    let key = blake3::derive_key("InfraKit 2027-01-09 WireGuard mesh", secret);
    StaticSecret::from(*blake3::keyed_hash(&key, &address.octets()).as_bytes())
}

/// The input of `wg syncconf`. The machine's script reads the two comments. `None` if the cluster has no such host.
fn mesh_config(cluster: &Cluster, secret: &[u8], host: &str) -> Option<String> {
    let hosts = cluster.mesh_hosts();
    let own = hosts.iter().find(|it| it.name == host)?.node_address?;
    let ssh_ports = hosts.iter().flat_map(|it| it.ssh_ports.iter().copied());
    let direct_ports = BTreeSet::from_iter(ssh_ports.chain([MANAGER_PORT]));
    let mut text = format!(
        "# Address = {own}\n# DirectPorts = {}\n[Interface]\nListenPort = {MESH_PORT}\nPrivateKey = {}\n",
        Vec::from_iter(direct_ports.iter().map(u16::to_string)).join(" "),
        BASE64.encode(private_key(secret, own).as_bytes())
    );
    let peers = BTreeSet::from_iter(hosts.iter().filter_map(|it| it.node_address).filter(|it| *it != own));
    for peer in peers {
        let key = BASE64.encode(PublicKey::from(&private_key(secret, peer)).as_bytes());
        text +=
            &format!("[Peer]\nPublicKey = {key}\nEndpoint = {peer}:{MESH_PORT}\nAllowedIPs = {peer}/32\n");
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cluster() -> Cluster {
        let hosts = json!([
            {"name": "a", "address": "192.0.2.1", "port": 2222},
            {"name": "b", "address": "b.example", "private_address": "192.0.2.2"},
        ]);
        Cluster::from_properties(&json!({"Swarm": {}, "Provider": {"Plugin": "ssh", "Hosts": hosts}}))
    }

    fn value<'a>(config: &'a str, name: &str) -> &'a str {
        config.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(" = ")).unwrap()
    }

    #[test]
    fn a_host_gets_its_own_private_key_and_the_public_keys_of_the_others() {
        let [a, b] = ["a", "b"].map(|host| mesh_config(&cluster(), b"secret", host).unwrap());
        let private: [u8; 32] =
            BASE64.decode(value(&b, "PrivateKey").as_bytes()).unwrap().try_into().unwrap();
        assert_eq!(
            value(&a, "PublicKey"),
            BASE64.encode(PublicKey::from(&StaticSecret::from(private)).as_bytes())
        );
        assert!(!a.contains(value(&b, "PrivateKey")));
        assert_eq!(value(&a, "Endpoint"), "192.0.2.2:7702");
        assert_eq!(value(&b, "# DirectPorts"), "22 2222 7701");
    }

    #[test]
    fn another_cluster_has_other_keys_and_an_unknown_host_has_none() {
        assert_ne!(mesh_config(&cluster(), b"one", "a"), mesh_config(&cluster(), b"two", "a"));
        assert_eq!(mesh_config(&cluster(), b"one", "c"), None);
    }
}
