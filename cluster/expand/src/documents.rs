//! Assembles the documents of a cluster: the cluster itself, a resource object, and a group and an autoscaler for each pool.

use model::Problem;
use model::draft::{self, Yaml};
use model::objects::cluster::{CLUSTER_TAG, ImageSource, NodePool, PoolSize, group_name};
use model::objects::reference;
use serde_json::{Value, json};
use spi::blueprint::{Layout, Machines};

use crate::error::Error;
use crate::input::Input;
use crate::patch::{align, merge, merge_properties};
use crate::resolved::CANNOT_START;

/// What a cluster expands to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expansion {
    /// The documents of a spec file. The first is the cluster itself, with `Resolved` and the names of its groups.
    pub documents: Vec<Value>,
    /// What the operator should know before the documents are applied.
    pub warnings: Vec<String>,
}

fn document(kind: &str, name: &str, properties: Value) -> Value {
    json!({"kind": kind, "metadata": {"name": name}, "properties": properties})
}

impl Input<'_> {
    /// Expands the cluster in the provider's layout. `today` is a date such as `2027-01-31`, and affects only the warnings.
    ///
    /// # Panics
    ///
    /// If `Resolved` lacks an entry of [`crate::resolved::add_defaults`].
    pub fn expand(&self, mut layout: Layout, today: &str) -> Result<Expansion, Error> {
        self.check()?;
        let groups = Vec::from_iter(self.cluster.pools().map(|pool| group_name(self.name, &pool.name)));
        let mut cluster = document("cluster", self.name, self.properties.clone());
        cluster["options"] = json!({"Resolved": self.cluster.resolved, "Groups": groups});
        let mut documents = Vec::new();
        let mut warnings = layout.warnings;
        if !layout.resources.is_empty() {
            for resource in layout.resources.values_mut() {
                resource["tags"][CLUSTER_TAG] = json!(self.name);
            }
            documents.push(document("resource", self.name, layout.resources.into()));
        }
        for (pool, group) in self.cluster.pools().zip(&groups) {
            let mut machines = layout.machines.remove(&pool.name).unwrap_or_default();
            if let Some(source) = layout.images.remove(&pool.name)
                && !self.overrides_image(pool, &machines, &source)
            {
                cluster["options"]["Images"][group] = json!({"Field": source.field, "Newest": source.newest});
                if let Some(image) = self.current_image(group, &source)
                    && let Some(field) = machines.properties.pointer_mut(&source.field)
                {
                    *field = image.into();
                }
            }
            let generated = machines.properties.to_string();
            let properties = self.group(pool, machines);
            let overridden = properties["Instance"].to_string();
            self.check_machine_type(pool, &generated, &overridden)?;
            warnings.extend(self.lost_reference_warning(pool, &generated, &overridden));
            documents.push(document("group", group, properties));
            if let PoolSize::Autoscaled { min, max } = pool.size {
                let autoscaler = json!({"Groups": [group], "Min": min, "Max": max, "Workloads": true});
                documents.push(document("autoscaler", group, autoscaler));
            }
        }
        documents.insert(0, cluster);
        documents.extend(layout.objects);
        warnings.extend(self.warnings(today));
        Ok(Expansion { documents, warnings })
    }

    /// The checks of [`Self::expand`] that need no layout.
    pub fn check(&self) -> Result<(), Error> {
        self.check_policies()?;
        self.check_access_is_enforced()
    }

    /// Checks each pool's texts, `Updating` and `Healing`. Unlike the other checks, these need nothing from `Resolved`.
    pub fn check_policies(&self) -> Result<(), Error> {
        self.check_plain_text()?;
        crate::user_keys::check(self.cluster)?;
        let mut problems = Vec::new();
        for pool in self.cluster.pools() {
            let group = document("group", &group_name(self.name, &pool.name), self.policies(pool));
            let Err(found) = draft::read("", group.to_string().as_bytes(), Yaml::Unsaid) else { continue };
            for problem in found.list {
                let path = pool.path(problem.path.trim_start_matches("properties."));
                problems.push(Problem { path, ..problem });
            }
        }
        if problems.is_empty() { Ok(()) } else { Err(Error::InvalidPolicies(problems)) }
    }

    /// In a network that InfraKit has not created, only a hardened cluster has a firewall.
    fn check_access_is_enforced(&self) -> Result<(), Error> {
        let access = &self.cluster.access;
        let is_set = !access.from.is_empty() || !access.public_ports.is_empty();
        if !is_set || self.cluster.is_hardened() || self.features.network {
            return Ok(());
        }
        let field = if access.from.is_empty() { "PublicPorts" } else { "From" };
        Err(Error::NoFirewall { field, provider: self.kind().to_owned() })
    }

    /// The fields of the file that override a pool's instance properties, for messages.
    pub fn overrides_of(&self, pool: &NodePool) -> String {
        match (pool.properties.is_null(), self.cluster.provider.properties.is_null()) {
            (true, _) => "Provider.Properties".to_owned(),
            (false, true) => pool.path("Properties"),
            (false, false) => format!("Provider.Properties or {}", pool.path("Properties")),
        }
    }

    fn overrides_image(&self, pool: &NodePool, machines: &Machines, source: &ImageSource) -> bool {
        [&self.cluster.provider.properties, &pool.properties].into_iter().any(|patch| {
            align(self.schemas, self.kind(), patch, &machines.properties).pointer(&source.field).is_some()
        })
    }

    /// The image that the group already uses. A new pool takes the image of another pool, because the image in `Resolved` may be years
    /// old.
    fn current_image(&self, group: &str, source: &ImageSource) -> Option<String> {
        let proven = self.existing_groups.values().filter(|existing| existing.is_proven);
        let mut candidates = self.existing_groups.get(group).into_iter().chain(proven);
        let existing = candidates.find(|existing| source.describes(&existing.instance_properties))?;
        source.image_in(&existing.instance_properties)
    }

    /// Refuses an override of the machine type, because only `Type` is checked with the provider and decides the architecture.
    ///
    /// `generated` and `overridden` are the pool's instance properties in JSON, before and after the overrides.
    fn check_machine_type(&self, pool: &NodePool, generated: &str, overridden: &str) -> Result<(), Error> {
        let Some(machine_type) = &pool.machine_type else { return Ok(()) };
        let quoted = json!(machine_type).to_string();
        if generated.contains(&quoted) && !overridden.contains(&quoted) {
            return Err(Error::MachineTypeOverridden { fields: self.overrides_of(pool) });
        }
        Ok(())
    }

    fn lost_reference_warning(&self, pool: &NodePool, generated: &str, overridden: &str) -> Option<String> {
        let lost = reference::all_in(generated).find(|found| !overridden.contains(&found.to_string()))?;
        Some(format!(
            "{}: these properties override the machines' reference to the cluster's resource `{}`, so the machines may be exposed or cut off",
            self.overrides_of(pool),
            lost.name
        ))
    }

    /// A group's properties, without those of its instance plugin and its flavor.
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
            "Updating": merge(json!({"HealthyDeadline": "15m"}), &pool.updating),
            "Healing": merge(json!({"Start": can_start, "Replace": true, "AbsentFor": "30s"}), &pool.healing),
        })
    }

    fn group(&self, pool: &NodePool, machines: Machines) -> Value {
        let mut group = self.policies(pool);
        if pool.discards_data {
            group["Data"] = "Discard".into();
        }
        let overrides = [&self.cluster.provider.properties, &pool.properties];
        group["Instance"]["Properties"] =
            merge_properties(self.schemas, self.kind(), machines.properties, &overrides);
        let tags = json!({"Plugin": "vanilla", "Properties": {"Tags": {CLUSTER_TAG: self.name}}});
        group["Flavor"]["Properties"] = json!([tags, self.flavor(pool, &machines.flavor)]);
        group
    }
}
