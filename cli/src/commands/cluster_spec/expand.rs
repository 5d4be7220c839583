//! Expands a cluster into a resource object, groups and autoscalers.
//!
//! The groups' templates are a stored format. To change them for new clusters, add a layout, and keep the output of earlier layouts.

use std::net::IpAddr;

use blueprint::{CLUSTER_TAG, ImageSource, Machines, NodePool, Orchestrator, group_name};
use model::Problem;
use model::draft::{self, Shape, Yaml};
use model::objects::cluster::PoolSize;
use model::objects::reference;
use model::versions::VERSIONS;
use serde_json::{Map, Value, json};

use super::file::ClusterFile;
use super::settings::VARIABLES;
use crate::origin::RENDERED_SUFFIX;
use crate::report::{self, Failure};

/// A client refuses a cluster with a layout that it does not know, because its own templates would replace the machines.
const FIRST_LAYOUT: &str = "1";
/// The templates have the pinned container runtime and checksums.
const PINNED_LAYOUT: &str = "2";
const HARDENED_LAYOUT: &str = blueprint::Cluster::HARDENED_LAYOUT;
const FLANNEL: &str = include_str!("flannel.yaml");
const NETWORK_POLICIES: &str = include_str!("network-policies.yaml");

/// Keys in `Resolved`.
pub(crate) const SSH_KEY: &str = blueprint::Cluster::SSH_KEY;
pub(crate) const CANNOT_START: &str = "CannotStartMachines";
const LAYOUT_KEY: &str = blueprint::Cluster::LAYOUT;
const RUNS_PODS: &str = "ControlPlaneRunsPods";

pub(crate) struct Expansion {
    /// The name for messages, and the documents in YAML.
    pub(crate) text: (String, Vec<u8>),
    pub(crate) warnings: Vec<String>,
}

/// A patch that is no map, such as an absent override, changes nothing.
fn patched<const N: usize>(mut base: Value, patches: [&Value; N]) -> Value {
    patches.into_iter().filter(|it| it.is_object()).for_each(|patch| json_patch::merge(&mut base, patch));
    base
}

/// The same for a plugin's properties, whose names the plugin matches in any case.
fn patched_for<const N: usize>(plugin: &str, base: Value, patches: [&Value; N]) -> Value {
    patches.into_iter().fold(base, |base, patch| {
        let patch = aligned(plugin, patch, &base);
        patched(base, [&patch])
    })
}

fn aligned(plugin: &str, patch: &Value, base: &Value) -> Value {
    Shape::of(builtin::SCHEMAS(&plugin.into()).unwrap_or(&Value::Null)).aligned(patch, base)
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

pub(crate) fn temporary_directory() -> Result<tempfile::TempDir, Failure> {
    tempfile::tempdir()
        .map_err(|it| Failure::new("cannot create a temporary directory").cause(it.to_string()))
}

impl ClusterFile {
    /// Reads the local manifests, and adds what `Resolved` lacks.
    pub(crate) async fn resolve(&mut self) -> Result<(), Failure> {
        self.read_manifests()?;
        let is_new = !self.cluster.resolved.contains_key(LAYOUT_KEY);
        if is_new {
            self.check_file_variables()?;
        }
        let key = self.cluster.resolved.get(SSH_KEY).cloned().map_or_else(|| self.authorized_keys(), Ok)?;
        let set = Vec::from_iter(
            self.plugin.variables.iter().map(String::as_str).filter(|it| self.variable(it).is_some()),
        );
        let defaults = [
            (LAYOUT_KEY, FIRST_LAYOUT.to_owned()),
            (SSH_KEY, key),
            (VARIABLES, set.join(" ")),
            (RUNS_PODS, self.cluster.workers.is_empty().to_string()),
        ];
        for (name, value) in defaults {
            self.cluster.resolved.entry(name.to_owned()).or_insert(value);
        }
        if !self.has_known_layout() {
            return Err(Failure::new(format!(
                "a later release of InfraKit has created cluster `{}`",
                self.name
            ))
            .remedy("upgrade `infrakit` on this machine; nothing was changed")
            .exit(report::CONFLICT));
        }
        self.resolve_release(is_new).await?;
        if is_new || self.cluster.asks_for_hardening || self.cluster.is_hardened() {
            self.harden();
        } else if self.cluster.pinned_release().is_some() {
            self.cluster.resolved.insert(LAYOUT_KEY.to_owned(), PINNED_LAYOUT.to_owned());
        }
        let directory = temporary_directory()?;
        let setup = self.local_setup(directory.path())?;
        let result = self.blueprint.resolve(&self.name, &mut self.cluster, &setup).await;
        result.map_err(|it| self.refused(it))
    }

    pub(super) fn has_known_layout(&self) -> bool {
        let layout = self.cluster.resolved.get(LAYOUT_KEY);
        layout.is_some_and(|it| [FIRST_LAYOUT, PINNED_LAYOUT, HARDENED_LAYOUT].contains(&it.as_str()))
    }

    pub(super) fn harden(&mut self) {
        self.cluster.resolved.insert(LAYOUT_KEY.to_owned(), HARDENED_LAYOUT.to_owned());
        if self.blueprint.features().needs_host_firewall() {
            self.cluster.resolved.insert(blueprint::Cluster::HOST_FIREWALL.to_owned(), true.to_string());
        }
    }

    /// See [`blueprint::Blueprint::prepare`].
    pub(crate) async fn prepare(&self) -> Result<(), Failure> {
        let directory = temporary_directory()?;
        Ok(self.blueprint.prepare(&self.name, &self.cluster, &self.local_setup(directory.path())?).await?)
    }

    pub(crate) fn apply_set(&self) -> String {
        format!("cluster/{}", self.name)
    }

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

    /// A pure function of the file, of its manifests, of `Resolved` and of the existing groups.
    pub(crate) fn expand(&self) -> Result<Expansion, Failure> {
        self.check_policies()?;
        self.check_access_is_enforced()?;
        let mut layout = self.blueprint.layout(&self.name, &self.cluster).map_err(|it| self.refused(it))?;
        let groups = Vec::from_iter(self.cluster.pools().map(|it| group_name(&self.name, &it.name)));
        let mut documents = vec![document("cluster", &self.name, self.properties.clone())];
        documents[0]["options"] = json!({"Resolved": self.cluster.resolved, "Groups": groups});
        if !layout.resources.is_empty() {
            layout.resources.values_mut().for_each(|it| it["tags"][CLUSTER_TAG] = json!(self.name));
            documents.push(document("resource", &self.name, layout.resources.into()));
        }
        for (pool, group) in self.cluster.pools().zip(&groups) {
            let mut machines = layout.machines.remove(&pool.name).unwrap_or_default();
            let is_overridden = |it: &ImageSource| {
                [&self.cluster.provider.properties, &pool.properties].iter().any(|patch| {
                    aligned(self.kind(), patch, &machines.properties).pointer(&it.field).is_some()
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
        if self.blueprint.features().firewall
            && !from.is_empty()
            && from.iter().all(|it| !matches!(it.addr(), IpAddr::V4(it) if !it.is_private()))
        {
            layout.warnings.push(
                "Access.From has no public IPv4 range, so you will probably not reach the cluster".to_owned(),
            );
        }
        let today = jiff::Timestamp::now().strftime("%F").to_string();
        layout.warnings.extend(self.local_network_warning());
        layout.warnings.extend(self.release().and_then(|it| VERSIONS.support_warning(it, &today)));
        let texts = documents
            .iter()
            .chain(&layout.objects)
            .map(|it| format!("{}\n", api::yaml::write(it).trim_end()));
        let text = Vec::from_iter(texts).join("---\n");
        Ok(Expansion {
            text: (format!("{}{RENDERED_SUFFIX}", self.path), text.into_bytes()),
            warnings: layout.warnings,
        })
    }

    /// In a network that InfraKit has not created, only a hardened cluster has a firewall.
    fn check_access_is_enforced(&self) -> Result<(), Failure> {
        let access = &self.cluster.access;
        let field = if access.from.is_empty() { "PublicPorts" } else { "From" };
        let is_set = !access.from.is_empty() || !access.public_ports.is_empty();
        if !is_set || self.cluster.is_hardened() || self.blueprint.features().network {
            return Ok(());
        }
        Err(self
            .invalid(format!("Access.{field}: on `{}`, only a hardened cluster has a firewall", self.kind()))
            .remedy("add `Hardened: true`, or remove the field; nothing was changed"))
    }

    /// A new pool takes the image of another pool, because the one in `Resolved` may be years old.
    fn current_image(&self, group: &str, source: &ImageSource) -> Option<String> {
        let others = self.existing_groups.values().filter(|it| it.is_proven);
        let mut candidates =
            self.existing_groups.get(group).into_iter().chain(others).map(|it| &it.instance_properties);
        source.image_in(candidates.find(|it| source.describes(it))?)
    }

    /// Compares a pool's instance properties before and after the overrides. Returns a warning.
    fn check_overrides(&self, pool: &NodePool, before: &str, after: &str) -> Result<Option<String>, Failure> {
        // Only `Type` is checked with the provider, and decides the architecture.
        if pool
            .machine_type
            .as_ref()
            .map(|it| json!(it).to_string())
            .is_some_and(|it| before.contains(&it) && !after.contains(&it))
        {
            return Err(self.invalid(format!(
                "{}: the machine type cannot be overridden; set Type",
                self.overrides_of(pool)
            )));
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
    pub(crate) fn overrides_of(&self, pool: &NodePool) -> String {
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
        let can_start = !self.blueprint.features().hosts && !self.cluster.resolved.contains_key(CANNOT_START);
        json!({
            "Allocation": allocation,
            "Instance": {"Plugin": self.plugin.types[0]},
            "Flavor": {"Plugin": "combo"},
            "Updating": patched(json!({"HealthyDeadline": "15m"}), [&pool.updating]),
            "Healing": patched(json!({"Start": can_start, "Replace": true, "AbsentFor": "30s"}), [&pool.healing]),
        })
    }

    /// Checks each pool's texts, `Updating` and `Healing`. Unlike the expansion, this needs no provider.
    pub(crate) fn check_policies(&self) -> Result<(), Failure> {
        self.check_plain_text()?;
        let mut lines = Vec::new();
        for pool in self.cluster.pools() {
            let group = document("group", &group_name(&self.name, &pool.name), self.policies(pool));
            let Err(problems) = draft::read("", group.to_string().as_bytes(), Yaml::Unsaid) else { continue };
            lines.extend(problems.list.into_iter().map(|it| {
                let path = pool.path(it.path.trim_start_matches("properties."));
                kit::escape::line(&Problem { path, ..it }.to_string())
            }));
        }
        if lines.is_empty() { Ok(()) } else { Err(self.invalid(lines.join(&format!("\n{}: ", self.path)))) }
    }

    fn group(&self, pool: &NodePool, machines: Machines) -> Value {
        let mut group = self.policies(pool);
        if pool.discards_data {
            group["Data"] = "Discard".into();
        }
        let tags = json!({"Plugin": "vanilla", "Properties": {"Tags": {CLUSTER_TAG: self.name}}});
        group["Instance"]["Properties"] = patched_for(
            self.kind(),
            machines.properties,
            [&self.cluster.provider.properties, &pool.properties],
        );
        group["Flavor"]["Properties"] = json!([tags, self.flavor(pool, &machines.flavor)]);
        group
    }

    fn flavor(&self, pool: &NodePool, of_provider: &Value) -> Value {
        let (cluster, is_control_plane) = (&self.cluster, pool.is_control_plane());
        let labels = Some(&pool.labels).filter(|it| !it.is_empty());
        let range = |it: &dyn ToString| is_control_plane.then(|| it.to_string());
        let (plugin, own) = match &cluster.orchestrator {
            Orchestrator::Kubernetes { pod_subnet, service_subnet, .. } => {
                let runs_pods = is_control_plane && cluster.resolved[RUNS_PODS] == "true";
                let own = json!({
                    "KubeClusterID": self.name,
                    "Version": self.release(),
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
                "AuthorizedKeys": (!self.blueprint.features().hosts).then(|| Vec::from_iter(cluster.resolved[SSH_KEY].lines())),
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
        let properties = patched_for(plugin, json!({}), patches);
        json!({"Plugin": format!("{plugin}/{}", if is_control_plane { "manager" } else { "worker" }), "Properties": properties})
    }
}
