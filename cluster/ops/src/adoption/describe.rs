//! Writes the file that describes a running cluster as it is. These are pure functions.

use std::collections::{BTreeMap, BTreeSet};

use blueprint::{CONTROL_PLANE, ExistingMachine, SshLogin};
use model::tags::Tags;
use model::versions::numbers;
use serde_json::{Map, Value, json};

use super::facts::{Facts, Node};
use super::support::has_secret;
use crate::access::home::first_name;

/// The fields of kubeadm's `ClusterConfiguration` that a new control-plane machine has to publish unchanged.
const KUBEADM_FIELDS: [&str; 12] = [
    "apiServer",
    "controllerManager",
    "scheduler",
    "etcd",
    "dns",
    "proxy",
    "featureGates",
    "imageRepository",
    "clusterName",
    "encryptionAlgorithm",
    "certificateValidityPeriod",
    "caCertificateValidityPeriod",
];

pub(super) struct Host {
    pub(super) node: Node,
    pub(super) facts: Facts,
    pub(super) login: SshLogin,
    /// `None` with the provider `ssh`.
    pub(super) machine: Option<ExistingMachine>,
}

pub(super) struct Description<'a> {
    pub(super) name: &'a str,
    pub(super) plugin: &'a str,
    /// Those of a control-plane host.
    pub(super) facts: &'a Facts,
    /// The control plane first.
    pub(super) hosts: &'a [Host],
    /// The paths for `Access.SSHKey` and for the `key-file` of `ssh`.
    pub(super) ssh_key: &'a str,
    pub(super) managers_key: &'a str,
}

struct Pool<'a> {
    name: String,
    hosts: Vec<&'a Host>,
}

/// Removes what says nothing: null, and empty maps.
fn pruned(mut value: Value) -> Value {
    if let Value::Object(fields) = &mut value {
        fields.values_mut().for_each(|it| *it = pruned(it.take()));
        fields.retain(|_, it| !it.is_null() && *it != json!({}));
    }
    value
}

/// The entries that all these maps have.
fn common(mut maps: impl Iterator<Item = Value>) -> Value {
    let mut shared: Map<String, Value> =
        maps.next().and_then(|it| it.as_object().cloned()).unwrap_or_default();
    maps.for_each(|map| shared.retain(|name, value| map[name] == *value));
    shared.into()
}

/// The fields of a map, the most important first.
fn fields_of(map: &Value) -> Vec<(&String, &Value)> {
    const FIRST: [&str; 11] =
        ["Observe", "Plugin", "Version", "Size", "Type", "Image", "name", "address", "ID", "Pool", "User"];
    let mut fields = Vec::from_iter(map.as_object().into_iter().flatten());
    fields.sort_by_key(|(name, _)| FIRST.iter().position(|it| it == name).unwrap_or(FIRST.len()));
    fields
}

fn on_one_line(value: &Value) -> String {
    let join = |parts: Vec<String>| parts.join(", ");
    match value {
        Value::Array(items) => format!("[{}]", join(items.iter().map(on_one_line).collect())),
        Value::Object(_) => format!(
            "{{{}}}",
            join(
                fields_of(value)
                    .iter()
                    .map(|(name, it)| format!("{}: {}", on_one_line(&json!(name)), on_one_line(it)))
                    .collect()
            )
        ),
        // These characters end a plain text within brackets.
        Value::String(text) if text.contains([',', '[', ']', '{', '}', ':']) => value.to_string(),
        _ => api::yaml::write(value).trim_end().to_owned(),
    }
}

fn field(name: &str, value: &Value, indent: usize) -> String {
    let start = format!("{:indent$}{}:", "", on_one_line(&json!(name)));
    match value {
        Value::Object(map) if !map.is_empty() => format!(
            "{start}\n{}",
            String::from_iter(fields_of(value).iter().map(|(name, it)| field(name, it, indent + 2)))
        ),
        Value::Array(items) if items.iter().any(Value::is_object) => format!(
            "{start}\n{}",
            String::from_iter(items.iter().map(|it| format!("{:indent$}  - {}\n", "", on_one_line(it))))
        ),
        _ => format!("{start} {}\n", on_one_line(value)),
    }
}

fn section(name: &str, comment: &str, value: &Value) -> String {
    String::from_iter(comment.lines().map(|it| format!("  # {it}\n"))) + &field(name, value, 2)
}

fn login_fields(login: &SshLogin) -> Value {
    pruned(json!({
        "address": login.address,
        "port": (login.port != 22).then_some(login.port),
        "user": login.user,
        "host_key": login.host_key,
        "jump": login.jump.as_deref().map(login_fields),
    }))
}

impl Description<'_> {
    /// A label of a single node usually pins data to it. Declared, it would pass to an empty successor.
    fn shared_labels(&self, host: &Host) -> Tags {
        let mut labels = host.node.labels.clone();
        labels.retain(|name, value| {
            self.hosts.iter().filter(|it| it.node.labels.get(name) == Some(value)).nth(1).is_some()
        });
        labels
    }

    /// Workers share a pool if a new machine could stand in for each of them.
    fn pools(&self) -> Vec<Pool<'_>> {
        let (control_plane, workers): (Vec<_>, Vec<_>) =
            self.hosts.iter().partition(|it| it.node.is_control_plane);
        let kind = |host: &Host| {
            let machine = host.machine.as_ref().map(|it| (it.machine_type.clone(), it.properties.clone()));
            (
                self.shared_labels(host),
                host.node.taints.clone(),
                self.facts.is_kubernetes().then(|| host.node.version.clone()),
                machine,
            )
        };
        let mut pools = vec![Pool { name: CONTROL_PLANE.to_owned(), hosts: control_plane }];
        for host in workers {
            match pools.iter_mut().skip(1).find(|it| kind(it.hosts[0]) == kind(host)) {
                Some(pool) => pool.hosts.push(host),
                None => pools.push(Pool {
                    name: first_name("general", |name| pools.iter().all(|it| it.name != name)),
                    hosts: vec![host],
                }),
            }
        }
        pools
    }

    fn kubernetes_version(&self) -> &str {
        &self.hosts[0].node.version
    }

    fn kubernetes(&self) -> Value {
        let networking = &self.facts.kubeadm_configuration()["networking"];
        let cloud = [("hcloud://", "hetzner"), ("aws://", "aws")].into_iter().find(|(prefix, plugin)| {
            self.hosts[0].node.provider_id.starts_with(prefix) && *plugin == self.plugin
        });
        pruned(json!({
            "Version": self.kubernetes_version(),
            "PodSubnet": networking["podSubnet"],
            "ServiceSubnet": networking["serviceSubnet"],
            "Properties": {"CloudProvider": cloud.map(|(_, plugin)| plugin)},
        }))
    }

    fn control_plane_flavor(&self) -> Value {
        let config = self.facts.kubeadm_configuration();
        let mut kept = Value::from_iter(KUBEADM_FIELDS.map(|it| (it, config[it].clone())));
        kept["etcd"]["local"]["dataDir"].take();
        kept["networking"] = json!({"dnsDomain": config["networking"]["dnsDomain"].as_str().filter(|it| *it != "cluster.local")});
        if kept["imageRepository"] == "registry.k8s.io" {
            kept["imageRepository"].take();
        }
        // The pod network assigns its own ranges, and the default of `PodSubnet` must not change that.
        if config["networking"]["podSubnet"].is_null() {
            let mut flags = kept["controllerManager"]["extraArgs"].as_array().cloned().unwrap_or_default();
            flags.push(json!({"name": "allocate-node-cidrs", "value": "false"}));
            kept["controllerManager"]["extraArgs"] = flags.into();
        }
        json!({"Endpoint": self.facts.kubernetes_endpoint(), "Kubeadm": {"ClusterConfiguration": kept}})
    }

    fn swarm(&self) -> Value {
        let oldest = self
            .hosts
            .iter()
            .map(|it| it.node.version.as_str())
            .min_by_key(|it| numbers(it))
            .unwrap_or_default();
        // apt keeps only the latest patch release, and a new machine must find one.
        let version = Vec::from_iter(oldest.split('.').take(2)).join(".");
        let pool = self.facts.json("swarm")["Cluster"]["DefaultAddrPool"][0].take();
        let is_vendor = self.facts.get("docker-package") == "docker-ce";
        pruned(
            json!({"Version": version, "AddressPool": pool, "Properties": {"Engine": {"Package": is_vendor.then_some("docker-ce")}}}),
        )
    }

    fn pool(&self, pool: &Pool<'_>) -> Value {
        let first = pool.hosts[0];
        let is_control_plane = first.node.is_control_plane;
        let mut fields = json!({"Size": pool.hosts.len(), "Labels": common(pool.hosts.iter().map(|it| json!(self.shared_labels(it))))});
        if let Some(machine) = &first.machine {
            let subnets =
                BTreeSet::from_iter(pool.hosts.iter().filter_map(|it| it.machine.as_ref()?.subnet.as_ref()));
            fields["Type"] = json!(machine.machine_type);
            fields["Image"] = json!(machine.image);
            fields["Properties"] = machine.properties.clone();
            fields["Properties"]["Subnets"] = json!((!subnets.is_empty()).then_some(subnets));
        }
        if !self.facts.is_kubernetes() {
            let mut docker = common(pool.hosts.iter().map(|it| it.facts.json("docker-config")));
            let has_labels = |it: &&Host| it.facts.json("docker-config")["labels"] == docker["labels"];
            // As in `shared_labels`.
            let is_shared = self.hosts.iter().filter(has_labels).nth(1).is_some();
            // The file is meant for version control.
            docker.as_object_mut().into_iter().for_each(|it| {
                it.retain(|name, setting| !has_secret(setting) && (is_shared || name != "labels"))
            });
            fields = pruned(fields);
            // Docker gives an empty map a meaning of its own.
            if docker != json!({}) {
                fields["Node"] = json!({"Docker": docker});
            }
            return fields;
        }
        let taints = Vec::from_iter(
            first
                .node
                .taints
                .iter()
                .filter(|taint| pool.hosts.iter().all(|it| it.node.taints.contains(taint))),
        );
        fields["Taints"] = json!((is_control_plane || !taints.is_empty()).then_some(taints));
        fields["Flavor"] = match is_control_plane {
            true => self.control_plane_flavor(),
            false => {
                json!({"Version": (first.node.version != self.kubernetes_version()).then_some(&first.node.version)})
            }
        };
        pruned(fields)
    }

    fn provider(&self, pools: &[Pool<'_>]) -> Value {
        if let Some(machine) = &self.hosts[0].machine {
            let variables = BTreeSet::from_iter(
                pools[0].hosts.iter().flat_map(|it| &it.machine).flat_map(|it| it.variables),
            );
            return pruned(
                json!({"Plugin": self.plugin, "Location": machine.location, "Environment": (!variables.is_empty()).then_some(variables)}),
            );
        }
        let mut hosts: Vec<Value> = Vec::new();
        for (pool, host) in pools.iter().flat_map(|pool| pool.hosts.iter().map(move |it| (pool, it))) {
            let short = String::from_iter(
                host.node
                    .name
                    .chars()
                    .filter(|it| it.is_ascii_alphanumeric() || "-_.".contains(*it))
                    .take(58),
            );
            let mut fields = login_fields(&host.login);
            fields["name"] = first_name(&short, |name| hosts.iter().all(|it| it["name"] != name)).into();
            fields["pool"] = json!(pool.name);
            fields["private_address"] =
                json!((host.node.address != host.login.address).then_some(&host.node.address));
            hosts.push(pruned(fields));
        }
        json!({"Plugin": self.plugin, "Files": {"key-file": self.managers_key}, "Hosts": hosts})
    }

    fn adopted(pools: &[Pool<'_>]) -> Value {
        let entry = |pool: &Pool<'_>, host: &Host| {
            Some(
                json!({"ID": host.machine.as_ref()?.id, "Pool": pool.name, "User": host.login.user, "HostKey": host.login.host_key}),
            )
        };
        let machines = Vec::from_iter(
            pools.iter().flat_map(|pool| pool.hosts.iter().filter_map(move |it| entry(pool, it))),
        );
        pruned(json!({"Observe": true, "Machines": (!machines.is_empty()).then_some(machines)}))
    }

    /// The labels that stay on their nodes, and are in no pool's `Labels`.
    fn other_labels(&self, pools: &[Pool<'_>]) -> String {
        let mut lines = Vec::new();
        for pool in pools {
            let declared = &self.pool(pool)["Labels"];
            for host in &pool.hosts {
                let own =
                    BTreeMap::from_iter(host.node.labels.iter().filter(|(name, _)| declared[name].is_null()));
                lines.extend(
                    (!own.is_empty())
                        .then(|| kit::escape::line(&format!("  {}: {}", host.node.name, json!(own)))),
                );
            }
        }
        match lines.is_empty() {
            true => String::new(),
            false => format!(
                "These labels stay on their nodes. A successor gets them only if its predecessor held no data:\n{}",
                lines.join("\n")
            ),
        }
    }

    /// The caller adds the line for `Backups`.
    pub(super) fn text(&self) -> String {
        let pools = self.pools();
        let orchestrator = match self.facts.is_kubernetes() {
            true => section("Kubernetes", "", &self.kubernetes()),
            false => section("Swarm", "", &self.swarm()),
        };
        let sections = [
            section(
                "Adopted",
                "With `Observe: false`, InfraKit also heals and changes the machines.",
                &Self::adopted(&pools),
            ),
            orchestrator,
            section("Provider", "", &self.provider(&pools)),
            section("ControlPlane", &self.other_labels(&pools), &self.pool(&pools[0])),
            section("Workers", "", &pools[1..].iter().map(|it| (it.name.as_str(), self.pool(it))).collect()),
            section("Access", "", &json!({"SSHKey": self.ssh_key})),
        ];
        format!(
            "# `infrakit explain cluster` describes the fields.\nkind: cluster\nmetadata: {{name: {}}}\nproperties:\n{}",
            json!(self.name),
            sections.concat()
        )
    }
}
