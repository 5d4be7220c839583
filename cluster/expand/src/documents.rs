//! Expands a cluster into a resource object, groups and autoscalers.

use std::net::IpAddr;

use blueprint::{CLUSTER_TAG, ImageSource, Layout, Machines, NodePool, Orchestrator, group_name};
use model::Problem;
use model::draft::{self, Shape, Yaml};
use model::objects::cluster::PoolSize;
use model::objects::reference;
use model::versions::VERSIONS;
use serde_json::{Map, Value, json};
use spi::PluginSchemas;

use crate::error::Error;
use crate::input::Input;
use crate::release::release_of;
use crate::resolved::{CANNOT_START, RUNS_PODS, SSH_KEY};

const FLANNEL: &str = include_str!("flannel.yaml");
const NETWORK_POLICIES: &str = include_str!("network-policies.yaml");

/// What a cluster expands to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expansion {
    /// The documents of a spec file. The first is the cluster itself, with `Resolved` and the names of its groups.
    pub documents: Vec<Value>,
    /// What the operator should know before the documents are applied.
    pub warnings: Vec<String>,
}

/// A patch that is no map, such as an absent override, changes nothing.
fn patched<const N: usize>(mut base: Value, patches: [&Value; N]) -> Value {
    patches.into_iter().filter(|it| it.is_object()).for_each(|patch| json_patch::merge(&mut base, patch));
    base
}

/// The same for a plugin's properties, whose names the plugin matches in any case.
fn patched_for<const N: usize>(
    schemas: PluginSchemas,
    plugin: &str,
    base: Value,
    patches: [&Value; N],
) -> Value {
    patches.into_iter().fold(base, |base, patch| {
        let patch = aligned(schemas, plugin, patch, &base);
        patched(base, [&patch])
    })
}

fn aligned(schemas: PluginSchemas, plugin: &str, patch: &Value, base: &Value) -> Value {
    Shape::of(schemas(&plugin.into()).unwrap_or(&Value::Null)).aligned(patch, base)
}

/// A patch in which an add-on with a URL replaces a built-in one of its name. An empty entry is refused, and never removes the CNI.
fn replacing(add_ons: &Map<String, Value>) -> Value {
    let entry = |(name, it): (&String, &Value)| {
        let mut entry = if it.is_null() { json!({}) } else { it.clone() };
        if let Some(fields) = entry.as_object_mut() {
            fields.entry("Manifest").or_insert(Value::Null);
        }
        (name.clone(), entry)
    };
    add_ons.iter().map(entry).collect()
}

fn document(kind: &str, name: &str, properties: Value) -> Value {
    json!({"kind": kind, "metadata": {"name": name}, "properties": properties})
}

impl Input<'_> {
    /// `cluster init` writes the operator's public address, but hosts on the same network see a private one.
    fn local_network_warning(&self) -> Option<String> {
        let is_private = |it: IpAddr| matches!(it, IpAddr::V4(it) if it.is_private() || it.is_unspecified());
        let is_local =
            |host: &Value| host["address"].as_str().and_then(|it| it.parse().ok()).is_some_and(is_private);
        let hosts = &self.cluster.provider.hosts;
        let from = &self.cluster.access.from;
        let has_local_hosts =
            self.cluster.has_host_firewall() && !hosts.is_empty() && hosts.iter().all(is_local);
        (has_local_hosts && !from.is_empty() && !from.iter().any(|it| is_private(it.addr()))).then(|| {
            "the hosts have private addresses, and Access.From has only public ones; add the address from which you reach the hosts".to_owned()
        })
    }

    /// The checks of [`Self::expand`] that need no layout.
    pub fn check(&self) -> Result<(), Error> {
        self.check_policies()?;
        self.check_access_is_enforced()
    }

    /// Expands the cluster in the provider's layout. `today` is a date such as `2027-01-31`, and affects only the warnings.
    pub fn expand(&self, mut layout: Layout, today: &str) -> Result<Expansion, Error> {
        self.check()?;
        let groups = Vec::from_iter(self.cluster.pools().map(|it| group_name(self.name, &it.name)));
        let mut documents = vec![document("cluster", self.name, self.properties.clone())];
        documents[0]["options"] = json!({"Resolved": self.cluster.resolved, "Groups": groups});
        if !layout.resources.is_empty() {
            layout.resources.values_mut().for_each(|it| it["tags"][CLUSTER_TAG] = json!(self.name));
            documents.push(document("resource", self.name, layout.resources.into()));
        }
        for (pool, group) in self.cluster.pools().zip(&groups) {
            let mut machines = layout.machines.remove(&pool.name).unwrap_or_default();
            let is_overridden = |it: &ImageSource| {
                [&self.cluster.provider.properties, &pool.properties].iter().any(|patch| {
                    aligned(self.schemas, self.kind(), patch, &machines.properties)
                        .pointer(&it.field)
                        .is_some()
                })
            };
            if let Some(source) = layout.images.remove(&pool.name).filter(|it| !is_overridden(it)) {
                documents[0]["options"]["Images"][group] =
                    json!({"Field": source.field, "Newest": source.newest});
                if let Some((field, image)) =
                    machines.properties.pointer_mut(&source.field).zip(self.current_image(group, &source))
                {
                    *field = image.into();
                }
            }
            let generated = machines.properties.to_string();
            let properties = self.group(pool, machines);
            layout.warnings.extend(self.check_overrides(
                pool,
                &generated,
                &properties["Instance"].to_string(),
            )?);
            documents.push(document("group", group, properties));
            if let PoolSize::Autoscaled { min, max } = pool.size {
                documents.push(document(
                    "autoscaler",
                    group,
                    json!({"Groups": [group], "Min": min, "Max": max, "Workloads": true}),
                ));
            }
        }
        let from = &self.cluster.access.from;
        if self.features.firewall
            && !from.is_empty()
            && from.iter().all(|it| !matches!(it.addr(), IpAddr::V4(it) if !it.is_private()))
        {
            layout.warnings.push(
                "Access.From has no public IPv4 range, so you will probably not reach the cluster".to_owned(),
            );
        }
        layout.warnings.extend(self.local_network_warning());
        layout.warnings.extend(release_of(self.cluster).and_then(|it| VERSIONS.support_warning(it, today)));
        documents.extend(layout.objects);
        Ok(Expansion { documents, warnings: layout.warnings })
    }

    /// In a network that InfraKit has not created, only a hardened cluster has a firewall.
    fn check_access_is_enforced(&self) -> Result<(), Error> {
        let access = &self.cluster.access;
        let field = if access.from.is_empty() { "PublicPorts" } else { "From" };
        let is_set = !access.from.is_empty() || !access.public_ports.is_empty();
        if !is_set || self.cluster.is_hardened() || self.features.network {
            return Ok(());
        }
        Err(Error::NoFirewall { field, provider: self.kind().to_owned() })
    }

    /// A new pool takes the image of another pool, because the one in `Resolved` may be years old.
    fn current_image(&self, group: &str, source: &ImageSource) -> Option<String> {
        let others = self.existing_groups.values().filter(|it| it.is_proven);
        let mut candidates =
            self.existing_groups.get(group).into_iter().chain(others).map(|it| &it.instance_properties);
        source.image_in(candidates.find(|it| source.describes(it))?)
    }

    /// Compares a pool's instance properties before and after the overrides. Returns a warning.
    fn check_overrides(&self, pool: &NodePool, before: &str, after: &str) -> Result<Option<String>, Error> {
        // Only `Type` is checked with the provider, and decides the architecture.
        if pool
            .machine_type
            .as_ref()
            .map(|it| json!(it).to_string())
            .is_some_and(|it| before.contains(&it) && !after.contains(&it))
        {
            return Err(Error::MachineTypeOverridden { fields: self.overrides_of(pool) });
        }
        let lost = reference::all_in(before).find(|it| !after.contains(&it.to_string()));
        Ok(lost.map(|it| {
            format!(
                "{}: these properties override the machines' reference to the cluster's resource `{}`, so the machines may be exposed or cut off",
                self.overrides_of(pool),
                it.name
            )
        }))
    }

    /// The fields with a pool's instance properties, for messages.
    pub fn overrides_of(&self, pool: &NodePool) -> String {
        match (pool.properties.is_null(), self.cluster.provider.properties.is_null()) {
            (true, _) => "Provider.Properties".to_owned(),
            (false, true) => pool.path("Properties"),
            (false, false) => format!("Provider.Properties or {}", pool.path("Properties")),
        }
    }

    /// A group's properties with the fields that no plugin reads.
    fn policies(&self, pool: &NodePool) -> Value {
        let allocation = match pool.size {
            PoolSize::Fixed(size) => json!({"Size": size}),
            PoolSize::Autoscaled { min, max } => json!({"Min": min, "Max": max}),
        };
        let can_start = !self.features.hosts && !self.cluster.resolved.contains_key(CANNOT_START);
        json!({
            "Allocation": allocation,
            "Instance": {"Plugin": self.plugin.types[0]},
            "Flavor": {"Plugin": "combo"},
            "Updating": patched(json!({"HealthyDeadline": "15m"}), [&pool.updating]),
            "Healing": patched(json!({"Start": can_start, "Replace": true, "AbsentFor": "30s"}), [&pool.healing]),
        })
    }

    /// Checks each pool's texts, `Updating` and `Healing`. Unlike the expansion, this needs no provider.
    pub fn check_policies(&self) -> Result<(), Error> {
        self.check_plain_text()?;
        let mut lines = Vec::new();
        for pool in self.cluster.pools() {
            let group = document("group", &group_name(self.name, &pool.name), self.policies(pool));
            let Err(problems) = draft::read("", group.to_string().as_bytes(), Yaml::Unsaid) else { continue };
            lines.extend(problems.list.into_iter().map(|it| {
                let path = pool.path(it.path.trim_start_matches("properties."));
                Problem { path, ..it }
            }));
        }
        if lines.is_empty() { Ok(()) } else { Err(Error::InvalidPolicies(lines)) }
    }

    fn group(&self, pool: &NodePool, machines: Machines) -> Value {
        let mut group = self.policies(pool);
        if pool.discards_data {
            group["Data"] = "Discard".into();
        }
        let tags = json!({"Plugin": "vanilla", "Properties": {"Tags": {CLUSTER_TAG: self.name}}});
        group["Instance"]["Properties"] = patched_for(
            self.schemas,
            self.kind(),
            machines.properties,
            [&self.cluster.provider.properties, &pool.properties],
        );
        group["Flavor"]["Properties"] = json!([tags, self.flavor(pool, &machines.flavor)]);
        group
    }

    fn flavor(&self, pool: &NodePool, of_provider: &Value) -> Value {
        let (cluster, is_control_plane) = (self.cluster, pool.is_control_plane());
        let labels = Some(&pool.labels).filter(|it| !it.is_empty());
        let range = |it: &dyn ToString| is_control_plane.then(|| it.to_string());
        let (plugin, own) = match &cluster.orchestrator {
            Orchestrator::Kubernetes { pod_subnet, service_subnet, .. } => {
                let runs_pods = is_control_plane && cluster.resolved[RUNS_PODS] == "true";
                let own = json!({
                    "KubeClusterID": self.name,
                    "Version": release_of(self.cluster),
                    "Hardened": cluster.is_hardened().then_some(true),
                    "Install": self.pinned_install(pool),
                    "PodSubnet": range(pod_subnet),
                    "ServiceSubnet": range(service_subnet),
                    "Labels": labels,
                    "Taints": pool.taints.clone().or(runs_pods.then(Vec::new)),
                });
                ("kubernetes", own)
            }
            Orchestrator::Swarm { version, address_pool } => {
                let engine = version.as_ref().map(|it| json!({"Version": it}));
                (
                    "swarm",
                    json!({"Engine": engine, "AddressPool": range(address_pool), "EngineLabels": labels}),
                )
            }
        };
        let common = json!({
            "GPUs": pool.gpus,
            "BootService": {
                "AuthorizedKeys": (!self.features.hosts).then(|| Vec::from_iter(cluster.resolved[SSH_KEY].lines())),
                "Firewall": cluster.has_host_firewall().then_some(true),
                "Manager": is_control_plane.then(|| self.manager_setup()),
            },
        });
        let architecture = json!(pool.architecture.map(|it| json!({"BootService": {"Architecture": it}})));
        let (mut cni, mut add_ons) = (Value::Null, Value::Null);
        if let Orchestrator::Kubernetes { pod_subnet, has_cni, .. } = &cluster.orchestrator
            && is_control_plane
        {
            let flannel = FLANNEL.replace("POD_SUBNET", &pod_subnet.to_string());
            let policies = cluster.is_hardened().then(|| json!({"Manifest": NETWORK_POLICIES}));
            let built_in = json!({"flannel": {"Manifest": flannel}, "network-policies": policies});
            cni = json!(has_cni.then(|| json!({"AddOns": built_in})));
            add_ons = json!(self.packed_add_ons().as_object().map(|it| json!({"AddOns": replacing(it)})));
        }
        // As patches, these also lose their null fields.
        let patches =
            [&own, &common, &cni, of_provider, &architecture, &add_ons, &cluster.flavor, &pool.flavor];
        let properties = patched_for(self.schemas, plugin, json!({}), patches);
        json!({"Plugin": format!("{plugin}/{}", if is_control_plane { "manager" } else { "worker" }), "Properties": properties})
    }

    /// `Kubernetes.AddOns`, with the packed objects in place of each path.
    fn packed_add_ons(&self) -> Value {
        let mut add_ons = self.cluster.add_ons.clone();
        for (name, packed) in self.packed_manifests {
            if let Some(fields) = add_ons[name].as_object_mut() {
                fields.retain(|key, _| !key.eq_ignore_ascii_case("Manifest"));
                fields.insert("Manifest".to_owned(), packed.clone());
            }
        }
        add_ons
    }
}
