//! The nftables table that closes a cluster's ports on machines without a provider's firewall.
//!
//! The rules are in no template, so that new hosts and another `Access.From` replace no machine. The managers add them to a machine's
//! boot data, and the agents update the running machines.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{Cluster, MESH_DEVICE, Orchestrator};

/// RFC 1918, the shared range of RFC 6598, and unique local addresses.
const PRIVATE_RANGES: [&str; 5] =
    ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"];

/// The ports that one machine has for the cluster.
struct Ports {
    /// TCP ports that `Access.From` may reach too.
    apis: &'static [u16],
    tcp: &'static [u16],
    udp: &'static [u16],
}

impl Ports {
    fn of(orchestrator: &Orchestrator, is_control_plane: bool) -> Self {
        match orchestrator {
            // A worker listens on port 2377 while it waits for a manager's address.
            Orchestrator::Swarm { .. } => Self {
                apis: if is_control_plane { &[7701] } else { &[] },
                tcp: &[2377, 7946],
                udp: &[4789, 7946],
            },
            Orchestrator::Kubernetes { has_cni, .. } => Self {
                apis: if is_control_plane { &[6443, 7701] } else { &[] },
                tcp: if is_control_plane { &[2379, 2380, 10_250, 10_256] } else { &[10_250, 10_256] },
                udp: if *has_cni { &[8472] } else { &[] },
            },
        }
    }
}

fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    Vec::from_iter(items.into_iter().map(|it| it.to_string())).join(", ")
}

/// The sets `NAME4` and `NAME6`. They use `typeof`, because a set with `type` from nft 1.1.3 crashes the nft 1.0 of a pod on that node.
fn address_sets(name: &str, ranges: &Vec<IpNet>) -> String {
    // nftables refuses ranges that overlap.
    let (v4, v6): (Vec<_>, Vec<_>) = IpNet::aggregate(ranges).into_iter().partition(|it| it.addr().is_ipv4());
    let set = |(version, header, ranges): (u8, &str, Vec<IpNet>)| {
        let elements =
            if ranges.is_empty() { String::new() } else { format!(" elements = {{ {} }};", list(ranges)) };
        format!("  set {name}{version} {{ typeof {header} saddr; flags interval;{elements} }}\n")
    };
    [(4, "ip", v4), (6, "ip6", v6)].map(set).concat()
}

impl Cluster {
    /// The key that `resolved` has if the machines filter the cluster's ports themselves.
    pub const HOST_FIREWALL: &str = "HostFirewall";

    pub fn has_host_firewall(&self) -> bool {
        self.resolved.contains_key(Self::HOST_FIREWALL)
    }

    /// Every address that a node has or may get, so that no successor is blocked.
    pub fn node_ranges(&self) -> Vec<IpNet> {
        let fields = self.provider.hosts.iter().filter_map(|it| it.as_object()).flatten();
        let addresses = fields
            .filter(|(name, _)| {
                name.eq_ignore_ascii_case("address") || name.eq_ignore_ascii_case("private_address")
            })
            .filter_map(|(_, value)| value.as_str()?.parse::<IpAddr>().ok());
        let mut ranges = Vec::from_iter(addresses.map(IpNet::from).chain(self.provider.range.map(IpNet::V4)));
        if ranges.is_empty() {
            ranges.extend(PRIVATE_RANGES.iter().filter_map(|it| it.parse::<IpNet>().ok()));
        }
        ranges.sort();
        ranges
    }

    /// The input for `nft -f`, which replaces the table `infrakit` in one transaction. A packet that one table drops is dropped whatever
    /// other tables accept, so Docker's rules cannot open these ports.
    pub fn host_firewall_rules(&self, is_control_plane: bool) -> String {
        let Ports { apis, tcp, udp } = Ports::of(&self.orchestrator, is_control_plane);
        let mut rules = Vec::from(
            [
                "iif lo accept",
                // This also keeps the connection of an operator who is removing their own address.
                "meta l4proto tcp ct state established accept",
                "ct direction reply accept",
            ]
            .map(str::to_owned),
        );
        if self.has_mesh() {
            // A source address can be forged outside the mesh. The managers' port has TLS, and a machine needs it to get its key.
            rules.push(format!(r#"iifname "{MESH_DEVICE}" accept"#));
            rules.push("tcp dport 7701 ip saddr @nodes4 accept".to_owned());
        } else {
            rules.extend(["ip saddr @nodes4 accept", "ip6 saddr @nodes6 accept"].map(str::to_owned));
        }
        // A node's own workloads count as that node.
        rules.push(match &self.orchestrator {
            Orchestrator::Kubernetes { pod_subnet, .. } => {
                format!("meta l4proto tcp ip saddr {pod_subnet} accept")
            }
            Orchestrator::Swarm { .. } => {
                r#"meta l4proto tcp iifname { "docker0", "docker_gwbridge" } accept"#.to_owned()
            }
        });
        if !apis.is_empty() {
            rules.push(format!("tcp dport {{ {} }} ip saddr @from4 accept", list(apis)));
            rules.push(format!("tcp dport {{ {} }} ip6 saddr @from6 accept", list(apis)));
        }
        rules.push(format!("tcp dport {{ {} }} counter drop", list(tcp.iter().chain(apis))));
        if !udp.is_empty() {
            rules.push(format!("udp dport {{ {} }} counter drop", list(udp)));
        }
        let mut sets = address_sets("nodes", &self.node_ranges());
        if !apis.is_empty() {
            sets += &address_sets("from", &self.access.from);
        }
        format!(
            "table inet infrakit\ndelete table inet infrakit\ntable inet infrakit {{\n{sets}  chain input {{\n    \
             type filter hook input priority filter - 10; policy accept;\n    {}\n  }}\n}}\n",
            rules.join("\n    ")
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn cluster(provider: Value, from: &[&str]) -> Cluster {
        let properties =
            json!({"Swarm": {}, "Provider": provider, "Access": {"SSHKey": "key.pub", "From": from}});
        Cluster::from_properties(&properties)
    }

    #[test]
    fn the_nodes_are_the_declared_addresses_or_else_every_private_one() {
        let hosts = json!([
            {"name": "192.0.2.9", "address": "192.0.2.1", "Private_Address": "10.0.0.1"},
            {"name": "b", "address": "b.example; flush ruleset", "private_address": "10.0.0.7"},
        ]);
        for (provider, expected) in [
            (json!({"Plugin": "ssh", "Hosts": hosts}), "10.0.0.1/32, 10.0.0.7/32, 192.0.2.1/32"),
            (json!({"Plugin": "ssh", "Hosts": hosts, "Network": "10.0.0.0/24"}), "10.0.0.0/24, 192.0.2.1/32"),
            (json!({"Plugin": "google", "Network": "10.128.0.0/20"}), "10.128.0.0/20"),
            (json!({"Plugin": "google"}), "10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16"),
        ] {
            let rules = cluster(provider, &[]).host_firewall_rules(true);
            assert!(rules.contains(&format!("elements = {{ {expected} }}")), "{rules}");
        }
    }

    #[test]
    fn a_worker_leaves_the_ports_of_the_control_plane_to_its_workloads() {
        let cluster = cluster(json!({"Plugin": "google"}), &["203.0.113.7"]);
        for part in ["7701", "203.0.113.7"] {
            assert!(cluster.host_firewall_rules(true).contains(part));
            assert!(!cluster.host_firewall_rules(false).contains(part));
        }
    }
}
