//! The spec of a `cluster`: a whole Kubernetes cluster or Swarm. The managers and the providers' plugins read it with the same code.

mod adopted;
mod backups;
mod capacity;
mod host_firewall;
mod image_source;
mod key_stage;
mod maintenance;
mod mesh;
mod node;
mod people;
mod pool;
mod ranges;
mod webhook;

use std::collections::BTreeMap;

use ipnet::{IpNet, Ipv4Net};
use serde_json::{Value, json};

use crate::field::{Field, Notes};
use crate::ids::{GroupId, PluginName};

pub use adopted::{Adopted, AdoptedMachine};
pub use backups::{BackupLocation, Backups};
pub use capacity::RangeShortage;
pub use image_source::ImageSource;
pub use key_stage::KeyStage;
pub use maintenance::Maintenance;
pub use mesh::{MESH_DEVICE, MESH_PORT, MESH_SECRET, MeshHost};
pub use people::{Issuer, OidcIdentity, People, Person, Rights, User, UserRole, is_secure_url, is_user_name};
pub use pool::{CONTROL_PLANE, NodePool, PoolSize, check_name};
pub use webhook::Webhook;

/// Every machine and resource of a cluster has this tag, with the cluster's name. It is also the plugin's `namespace`, if it has that option.
pub const CLUSTER_TAG: &str = "infrakit.part-of";

const MAX_POOLS: usize = 50;
/// The rules for this many sources or ports fit into one firewall of every provider.
const MAX_SOURCES: usize = 12;
const MAX_PORTS: usize = 12;
/// The Kubernetes flavor's limit, in which the built-in add-ons count too.
const MAX_ADD_ONS: usize = 50;
/// SSH, and the ports of the orchestrators and of the managers.
const CLUSTER_PORTS: [u16; 8] = [22, 2377, 2379, 2380, 6443, 7701, 7946, 10_250];

#[derive(Debug, Clone, PartialEq)]
pub struct Cluster {
    pub orchestrator: Orchestrator,
    /// A merge patch for the flavor properties of every pool.
    pub flavor: Value,
    /// A merge patch for the Kubernetes flavor's `AddOns`, or null.
    pub add_ons: Value,
    /// `Kubernetes.CloudController`, as written.
    pub cloud_controller: Option<bool>,
    /// `Hardened`, as written. See [`Cluster::is_hardened`].
    pub asks_for_hardening: bool,
    pub adopted: Option<Adopted>,
    /// The image of the test workload.
    pub test_image: Option<String>,
    pub provider: Provider,
    pub control_plane: NodePool,
    pub has_load_balancer: bool,
    /// `ControlPlane.Address`: a DNS name or an IP address that the user points at the APIs.
    pub address: Option<String>,
    pub workers: Vec<NodePool>,
    pub access: Access,
    /// `None` for `Backups: none`.
    pub backups: Option<Backups>,
    pub maintenance: Option<Maintenance>,
    /// By their names.
    pub notifications: BTreeMap<String, Webhook>,
    /// In a stored spec: defaults and looked-up values, which stay the same in later releases.
    pub resolved: BTreeMap<String, String>,
    /// In a stored spec: the groups of the pools.
    pub groups: Vec<GroupId>,
    /// In a stored spec: the groups whose image a renewal updates.
    pub images: BTreeMap<GroupId, ImageSource>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Orchestrator {
    Kubernetes { version: String, pod_subnet: Ipv4Net, service_subnet: Ipv4Net, has_cni: bool },
    Swarm { version: Option<String>, address_pool: Ipv4Net },
}

#[derive(Debug, Clone, PartialEq)]
pub struct Provider {
    pub plugin: PluginName,
    pub location: Option<String>,
    /// The range of the machines' network, as written. See [`Provider::network`].
    pub range: Option<Ipv4Net>,
    /// The entries of the `ssh` plugin's hosts file.
    pub hosts: Vec<Value>,
    /// `Mesh`, as written. See [`Cluster::has_mesh`].
    pub mesh: Option<bool>,
    pub options: BTreeMap<String, String>,
    /// Options whose values are files that the managers need too.
    pub files: BTreeMap<String, String>,
    /// Further environment variables that the managers need.
    pub environment: Vec<String>,
    /// A merge patch for the instance properties of every pool.
    pub properties: Value,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Access {
    /// Public keys, and paths of files with public keys.
    pub ssh_keys: Vec<String>,
    pub people: People,
    /// What may reach SSH and the APIs.
    pub from: Vec<IpNet>,
    /// TCP ports of workloads, which are open to the internet.
    pub public_ports: Vec<u16>,
}

/// The name of a pool's group.
pub fn group_name(cluster: &str, pool: &str) -> String {
    format!("{cluster}-{pool}")
}

impl Cluster {
    /// The key in `resolved` of the public SSH keys, one on each line.
    pub const SSH_KEY: &str = "SSHKey";
    /// The key that `resolved` has if the cluster was created with a cloud controller.
    pub const CLOUD_CONTROLLER: &str = "CloudController";

    /// The key in `resolved` of the version of the templates.
    pub const LAYOUT: &str = "Layout";
    /// The layout of every new cluster, and of an older one from the time that its file has `Hardened: true`.
    pub const HARDENED_LAYOUT: &str = "3";

    /// The start of the keys in `resolved` that have the Kubernetes release for a `Version` as it was written.
    pub const RELEASE: &str = "Kubernetes.Release.";
    /// The start of the keys in `resolved` that have the version of containerd for a Kubernetes release.
    pub const CONTAINERD: &str = "Kubernetes.Containerd.";

    /// Reads `properties` that have been checked already. An invalid value counts as absent.
    pub fn from_properties(properties: &Value) -> Self {
        Self::read(&Field::root(&json!({"properties": properties}), &Notes::default()))
    }

    pub fn read(root: &Field<'_>) -> Self {
        let stored = root.get("options").with_only(&["Resolved", "Groups", "Images"]);
        let keys = [
            "Kubernetes",
            "Swarm",
            "Provider",
            "ControlPlane",
            "Workers",
            "Node",
            "Access",
            "Backups",
            "Maintenance",
            "Notifications",
            "MaxAge",
            "TestImage",
            "Hardened",
            "Adopted",
        ];
        let properties = root.get("properties").required().with_only(&keys);
        let provider = Provider::read(properties.get("Provider").required());
        let orchestrator = Orchestrator::read(&properties, &provider);
        let mut workers = properties.get("Workers").entries();
        if workers.len() > MAX_POOLS {
            properties
                .get("Workers")
                .wrong(format!("there are more than {MAX_POOLS} pools"), "merge some of them");
            workers.clear();
        }
        let add_ons = properties.get("Kubernetes").get("AddOns");
        if add_ons.entries().len() > MAX_ADD_ONS {
            let what = format!("there are more than {MAX_ADD_ONS} add-ons");
            add_ons.wrong(what, "merge some of them; the built-in add-ons count too");
        }
        let hardened = properties.get("Hardened").flag();
        if hardened == Some(false) {
            properties.get("Hardened").wrong("hardening cannot be turned off", "remove the field");
        }
        node::read(properties.get("Node"), &properties);
        let control_plane = properties.get("ControlPlane");
        Self {
            access: Access::read(
                properties.get("Access").required(),
                orchestrator.kubernetes_version().is_some(),
            ),
            address: read_address(&control_plane.get("Address")),
            maintenance: Maintenance::read(properties.get("Maintenance"), orchestrator.kubernetes_version()),
            orchestrator,
            flavor: properties.get("Kubernetes").or(properties.get("Swarm")).get("Properties").map(),
            add_ons: add_ons.map(),
            cloud_controller: properties.get("Kubernetes").get("CloudController").flag(),
            asks_for_hardening: hardened == Some(true),
            adopted: Adopted::read(properties.get("Adopted")),
            test_image: properties.get("TestImage").text(),
            provider,
            has_load_balancer: control_plane.get("LoadBalancer").flag().unwrap_or(false),
            control_plane: NodePool::read_control_plane(control_plane, &properties),
            workers: workers
                .into_iter()
                .map(|(name, pool)| NodePool::read_workers(name, pool, &properties))
                .collect(),
            backups: Backups::read(properties.get("Backups")),
            notifications: Webhook::read_all(&properties.get("Notifications")),
            resolved: stored.get("Resolved").tags(),
            groups: stored.get("Groups").texts().iter().map(GroupId::new).collect(),
            images: BTreeMap::from_iter(
                stored
                    .get("Images")
                    .entries()
                    .into_iter()
                    .map(|(id, source)| (GroupId::new(id), ImageSource::read(source))),
            ),
        }
    }

    /// The control plane, and then the workers.
    pub fn pools(&self) -> impl Iterator<Item = &NodePool> {
        std::iter::once(&self.control_plane).chain(&self.workers)
    }

    /// `Backups`, if it has a `To`.
    pub fn backup_storage(&self) -> Option<&Backups> {
        self.backups.as_ref().filter(|it| it.to != BackupLocation::Machines)
    }

    /// `Kubernetes.Version`, as written.
    pub fn kubernetes_version(&self) -> Option<&str> {
        self.orchestrator.kubernetes_version()
    }

    /// The Kubernetes release, unless the cluster got it from InfraKit 0.5.0, which pinned nothing for it.
    pub fn pinned_release(&self) -> Option<&str> {
        let release = self.resolved.get(&format!("{}{}", Self::RELEASE, self.kubernetes_version()?))?;
        self.resolved.contains_key(&format!("{}{release}", Self::CONTAINERD)).then_some(release)
    }

    /// Whether the cluster has closed ports, known host keys and Kubernetes' safe settings. They change the machines' templates and
    /// can lock somebody out, so no upgrade adds them by itself.
    pub fn is_hardened(&self) -> bool {
        self.resolved.get(Self::LAYOUT).is_some_and(|it| it == Self::HARDENED_LAYOUT)
    }

    /// Only `cluster rotate` changes it.
    pub fn key_stage(&self) -> KeyStage {
        KeyStage(self.resolved.get(KeyStage::KEY).and_then(|it| it.parse().ok()).unwrap_or_default())
    }

    /// Whether the managers leave the machines as they are.
    pub fn is_observed(&self) -> bool {
        self.adopted.as_ref().is_some_and(|it| it.observes)
    }

    pub fn adopted_machine(&self, id: &str) -> Option<&AdoptedMachine> {
        self.adopted.as_ref()?.machines.iter().find(|it| it.id == id)
    }

    /// Whether the spec has a field that InfraKit 0.5.0 cannot read.
    pub fn has_fields_of_level_5(&self) -> bool {
        self.maintenance.is_some()
            || self.adopted.is_some()
            || self.notifications.values().any(|it| it.heartbeat_interval.is_some())
            || self.provider.mesh.is_some()
            || self.address.is_some()
            || !self.access.people.is_empty()
            || self.pools().any(|pool| pool.node.iter().any(Value::is_object))
    }

    /// What hardening gives this cluster, for plans and for `doctor`.
    pub fn hardening(&self) -> Vec<&'static str> {
        let mut all =
            vec!["the ports between nodes are closed to everyone else", "only Access.From reaches the APIs"];
        if self.is_kubernetes() {
            all.extend([
                "Secrets are encrypted at rest",
                "kubelets have signed serving certificates",
                "there is an audit log",
                "pods get the default seccomp profile and Pod Security warnings",
                "nodes reserve memory and PIDs",
            ]);
        }
        if matches!(self.orchestrator, Orchestrator::Kubernetes { has_cni: true, .. }) {
            all.push("NetworkPolicies are enforced");
        }
        all
    }

    pub fn is_kubernetes(&self) -> bool {
        matches!(self.orchestrator, Orchestrator::Kubernetes { .. })
    }
}

impl Orchestrator {
    fn kubernetes_version(&self) -> Option<&str> {
        match self {
            Self::Kubernetes { version, .. } => Some(version),
            Self::Swarm { .. } => None,
        }
    }

    fn read(cluster: &Field<'_>, provider: &Provider) -> Self {
        let kubernetes = cluster.get("Kubernetes");
        let swarm = cluster.get("Swarm");
        if kubernetes.is_absent() == swarm.is_absent() {
            cluster.wrong(
                "exactly one of Kubernetes and Swarm is required",
                "write `Swarm: {}`, or `Kubernetes` with a `Version` from `infrakit cluster versions`",
            );
        }
        // An adopted cluster has the ranges that it has. Docker's default pool contains most private networks.
        let is_new = cluster.get("Adopted").is_absent();
        let mut taken = Vec::from_iter(is_new.then(|| ("Provider.Network", provider.network())));
        if kubernetes.is_absent() {
            let swarm = swarm.with_only(&["Version", "AddressPool", "Properties"]);
            let address_pool = ranges::separate(&swarm, "AddressPool", ranges::OVERLAYS, &mut taken);
            return Self::Swarm { version: swarm.get("Version").text(), address_pool };
        }
        let keys =
            ["Version", "PodSubnet", "ServiceSubnet", "CNI", "AddOns", "CloudController", "Properties"];
        let kubernetes = kubernetes.with_only(&keys);
        Self::Kubernetes {
            version: kubernetes.get("Version").required().text().unwrap_or_default(),
            pod_subnet: ranges::separate(&kubernetes, "PodSubnet", ranges::PODS, &mut taken),
            service_subnet: ranges::separate(&kubernetes, "ServiceSubnet", ranges::SERVICES, &mut taken),
            has_cni: kubernetes.get("CNI").choice(&["flannel", "none"]).map_or(is_new, |it| it == "flannel"),
        }
    }

    /// The ranges that no machine may be in, with the names of their fields.
    pub fn ranges(&self) -> Vec<(&'static str, Ipv4Net)> {
        match *self {
            Self::Kubernetes { pod_subnet, service_subnet, .. } => {
                vec![("Kubernetes.PodSubnet", pod_subnet), ("Kubernetes.ServiceSubnet", service_subnet)]
            }
            Self::Swarm { address_pool, .. } => vec![("Swarm.AddressPool", address_pool)],
        }
    }
}

impl Provider {
    fn read(provider: Field<'_>) -> Self {
        let keys = [
            "Plugin",
            "Location",
            "Network",
            "Image",
            "Hosts",
            "Mesh",
            "Options",
            "Files",
            "Environment",
            "Properties",
        ];
        let provider = provider.with_only(&keys);
        for (key, option) in provider.get("Options").entries() {
            if key == "namespace" {
                option.wrong("the cluster sets this option itself", "remove it");
            } else if ["token", "password", "secret", "api-key"].iter().any(|suffix| key.ends_with(suffix)) {
                option.wrong(
                    "every viewer could read this secret",
                    "set the option's environment variable instead",
                );
            }
        }
        if provider.get("Mesh").flag() == Some(true) && provider.get("Hosts").is_absent() {
            provider
                .get("Mesh")
                .wrong("the mesh connects only the hosts in Provider.Hosts", "remove the field");
        }
        Self {
            plugin: provider.get("Plugin").plugin(),
            location: provider.get("Location").text(),
            range: ranges::ipv4(&provider.get("Network")),
            hosts: provider.get("Hosts").items().iter().map(Field::map).collect(),
            mesh: provider.get("Mesh").flag(),
            options: provider.get("Options").tags(),
            files: provider.get("Files").tags(),
            environment: provider.get("Environment").texts(),
            properties: provider.get("Properties").map(),
        }
    }

    pub fn network(&self) -> Ipv4Net {
        self.range.unwrap_or(ranges::MACHINES)
    }
}

fn read_address(field: &Field<'_>) -> Option<String> {
    let address = field.text()?.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.chars().all(|it| it.is_ascii_alphanumeric() || it == '-')
    };
    let is_name = address.len() <= 253
        && address.split('.').all(is_label)
        && address.rsplit('.').next().is_some_and(|it| it.parse::<u64>().is_err());
    if !is_name && address.parse::<std::net::IpAddr>().is_err() {
        field.wrong("this is neither a DNS name nor an IP address", "write it without a scheme and a port");
        return None;
    }
    Some(address)
}

impl Access {
    /// Why the cluster needs [`Access::has_permanent_key`].
    pub const NO_PERMANENT_KEY: &str = "no admin would have an SSH key that does not expire";

    /// Whether someone can always log in to the machines.
    pub fn has_permanent_key(&self) -> bool {
        !self.ssh_keys.is_empty() || self.people.permanent_keys().next().is_some()
    }

    fn read(access: Field<'_>, is_kubernetes: bool) -> Self {
        let access = access.with_only(&["SSHKey", "Users", "OIDC", "From", "PublicPorts"]);
        let list = |name: &str, limit: usize| {
            let mut items = access.get(name).items();
            if items.len() > limit {
                access.get(name).wrong(format!("the list has more than {limit} entries"), "shorten it");
                items.clear();
            }
            items
        };
        let mut from = Vec::from_iter(list("From", MAX_SOURCES).iter().filter_map(ranges::any));
        let port = |item: &Field<'_>| u16::try_from(item.number(1, 65_535)?).ok();
        let mut public_ports = Vec::from_iter(list("PublicPorts", MAX_PORTS).iter().filter_map(port));
        for port in public_ports.iter().filter(|port| CLUSTER_PORTS.contains(port)) {
            access.get("PublicPorts").wrong(
                format!("{port} belongs to the cluster itself and cannot be public"),
                "use Access.From to allow SSH and API access",
            );
        }
        from.sort();
        from.dedup();
        public_ports.sort_unstable();
        public_ports.dedup();
        let keys = access.get("SSHKey");
        let ssh_keys = if keys.value.is_array() { keys.texts() } else { Vec::from_iter(keys.text()) };
        let read = Self { ssh_keys, people: People::read(&access, is_kubernetes), from, public_ports };
        if !read.has_permanent_key() && !access.is_absent() {
            let remedy =
                "keep an admin with an SSHKey and without Expires in Access.Users, or set Access.SSHKey";
            access.wrong(Self::NO_PERMANENT_KEY, remedy);
        }
        read
    }
}
