//! Which fields of a cluster a provider supports.

use serde::{Deserialize, Serialize};
use types::cluster::{Cluster, Orchestrator};

/// What a provider supports. The manual's table is generated from these.
///
/// The examples serve starter files and the provider's own checks, so they are not sent to the managers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Features {
    /// An example of `Provider.Location`, which is then required.
    #[serde(skip)]
    pub location: Option<&'static str>,
    /// The `Type` of a starter. If it has entries, that field is required.
    #[serde(skip)]
    pub machine_types: &'static [&'static str],
    /// The default of `Image`, if that field is supported.
    #[serde(skip)]
    pub image: Option<&'static str>,
    /// It creates the machines' network.
    pub network: bool,
    /// It has a firewall outside the machines, which enforces `Access.From` and `Access.PublicPorts`.
    pub firewall: bool,
    /// `ControlPlane.LoadBalancer`.
    pub load_balancer: bool,
    /// `Spot`.
    pub spot: bool,
    /// `Kubernetes.CloudController`.
    pub cloud_controller: bool,
    /// `Provider.Hosts`, which is then required. Such machines have a login already, and get no further user.
    pub hosts: bool,
}

impl Features {
    /// Whether the machines of a hardened cluster close its ports themselves, because others may reach their network.
    pub fn needs_host_firewall(&self) -> bool {
        !self.firewall && !self.network
    }

    /// Whether it supports `Access.From`.
    pub fn limits_sources(&self) -> bool {
        self.firewall || self.needs_host_firewall()
    }

    /// Whether `Access.From` is required. In an existing network, a file without it leaves SSH open.
    pub fn requires_sources(&self) -> bool {
        self.firewall && self.network
    }

    /// A message for each field of the cluster that the provider needs and lacks, or does not support. An ignored field would
    /// mislead, above all `Access.From` without a firewall.
    pub fn unsupported_fields(&self, cluster: &Cluster) -> Vec<String> {
        use Support::{Optional, Required, Unsupported};
        const USE_PROPERTIES: &str = "remove it, and use the plugin's own Properties";
        const USE_OWN_FIREWALL: &str = "remove it, and use your own firewall";
        const REMOVE: &str = "remove it";

        let Cluster { provider, access, .. } = cluster;
        let plugin = provider.plugin.lookup();
        let mut problems = Vec::new();
        if cluster.adopted.is_some() {
            problems.extend(unsupported_when_adopted(cluster));
        }
        let mut check = |path: &str, is_set: bool, support: Support, remedy: &str| match support {
            Required { example } if !is_set => {
                problems.push(format!("{path}: `{plugin}` needs this field, such as {example}"));
            }
            Unsupported if is_set => {
                problems.push(format!("{path}: `{plugin}` does not support this field; {remedy}"));
            }
            _ => {}
        };
        let required =
            |example: Option<&'static str>| example.map_or(Unsupported, |example| Required { example });
        let optional = |is_supported: bool| if is_supported { Optional } else { Unsupported };

        let hosts = required(self.hosts.then_some("[{name: a, address: 192.0.2.1, host_key: …}]"));
        let sources = match self.requires_sources() {
            true if cluster.adopted.is_some() => Optional,
            true => Required { example: "[203.0.113.0/24]" },
            false => optional(self.limits_sources()),
        };
        let has_public_ports = !access.public_ports.is_empty();
        let has_controller = cluster.cloud_controller == Some(true);
        check("Provider.Location", provider.location.is_some(), required(self.location), USE_PROPERTIES);
        check("Provider.Hosts", !provider.hosts.is_empty(), hosts, REMOVE);
        check("Access.From", !access.from.is_empty(), sources, USE_OWN_FIREWALL);
        check("Access.PublicPorts", has_public_ports, optional(self.firewall), USE_OWN_FIREWALL);
        check("ControlPlane.LoadBalancer", cluster.has_load_balancer, optional(self.load_balancer), REMOVE);
        check("Kubernetes.CloudController", has_controller, optional(self.cloud_controller), REMOVE);
        let machine_type = required(self.machine_types.first().copied());
        for pool in cluster.pools() {
            check(&pool.path("Type"), pool.machine_type.is_some(), machine_type, USE_PROPERTIES);
            check(&pool.path("Image"), pool.image.is_some(), optional(self.image.is_some()), USE_PROPERTIES);
            check(&pool.path("Spot"), pool.is_spot, optional(self.spot), USE_PROPERTIES);
        }
        problems
    }
}

/// An adopted cluster keeps its own network, firewall and add-ons.
fn unsupported_when_adopted(cluster: &Cluster) -> impl Iterator<Item = String> {
    let fields = [
        ("Access.From", !cluster.access.from.is_empty()),
        ("Access.PublicPorts", !cluster.access.public_ports.is_empty()),
        ("ControlPlane.LoadBalancer", cluster.has_load_balancer),
        ("Provider.Network", cluster.provider.range.is_some()),
        ("Provider.Mesh", cluster.provider.mesh == Some(true)),
        ("Kubernetes.CloudController", cluster.cloud_controller == Some(true)),
        ("Kubernetes.CNI", matches!(cluster.orchestrator, Orchestrator::Kubernetes { has_cni: true, .. })),
        ("Hardened", cluster.asks_for_hardening),
    ];
    let set = fields.into_iter().filter(|(_, is_set)| *is_set);
    set.map(|(path, _)| {
        format!("{path}: an adopted cluster keeps its own network, firewall and add-ons; remove this field")
    })
}

/// How a provider treats one field.
#[derive(Clone, Copy)]
enum Support {
    Required { example: &'static str },
    Optional,
    Unsupported,
}
