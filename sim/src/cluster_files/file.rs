//! An operator's cluster file, its random edits, and its expansion for the simulated provider.

use std::collections::{BTreeMap, BTreeSet};

use cluster_expand::{Input, resolved};
use model::draft::{self, Draft, Yaml};
use model::failpoints::{Protection, is_left_out};
use model::objects::cluster::{Cluster, Requirement};
use model::{GroupSpec, ObjectKey};
use serde_json::{Value, json};
use spi::blueprint::{Features, Layout, PluginSettings};

use crate::chance::{one_in, one_of};

const NAME: &str = "prod";
pub(super) const APPLY_SET: &str = "cluster/prod";
/// The group of each pool that a file can have. The first is the control plane.
pub(super) const GROUPS: [&str; 4] = ["prod-control-plane", "prod-a", "prod-b", "prod-c"];
const PLUGINS: [&str; 3] = ["ours/a", "ours/b", "foreign/c"];

pub(super) fn cluster_key() -> ObjectKey {
    model::objects::key(APPLY_SET).expect("the apply set has the name of the cluster")
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FixedFields {
    is_kubernetes: bool,
    pub(super) plugin: &'static str,
    location: u64,
    /// The second byte of the pods' or the overlays' address range.
    range: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Pool {
    pub(super) min: u32,
    /// The pool is autoscaled if this is above `min`.
    pub(super) max: u32,
    pub(super) machine_type: &'static str,
    pub(super) label: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd)]
enum Backups {
    None,
    Machines,
    Directory,
    Bucket,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct File {
    pub(super) fixed: FixedFields,
    /// By the name of the group.
    pub(super) pools: BTreeMap<&'static str, Pool>,
    pub(super) ssh_key: &'static str,
    backups: Backups,
}

impl Pool {
    fn random(size: u32) -> Self {
        Self {
            min: size,
            max: size,
            machine_type: one_of(&["small", "medium", "large"]),
            label: one_of(&["red", "green", "blue"]),
        }
    }

    fn to_json(self) -> Value {
        let mut pool = match self.max > self.min {
            true => json!({"Min": self.min, "Max": self.max}),
            false => json!({"Size": self.min}),
        };
        pool["Type"] = self.machine_type.into();
        pool["Labels"] = json!({"team": self.label});
        pool
    }
}

impl File {
    pub(super) fn random() -> Self {
        Self {
            fixed: FixedFields { is_kubernetes: one_in(2), plugin: one_of(&PLUGINS), location: 0, range: 64 },
            pools: [(GROUPS[0], Pool::random(3)), (GROUPS[1], Pool::random(2))].into(),
            ssh_key: "key-a",
            backups: one_of(&[Backups::None, Backups::Machines, Backups::Directory]),
        }
    }

    /// Makes one random edit, which may be forbidden or change nothing.
    pub(super) fn edit(&mut self) {
        let worker = one_of(&GROUPS[1..]);
        let group = one_of(&Vec::from_iter(self.pools.keys().copied()));
        let new = Pool::random(raft::between(0, 4) as u32);
        match raft::between(0, 12) {
            0..=2 => self.resize(worker, new, new.min),
            3 | 4 => self.resize(worker, new, new.min + raft::between(1, 3) as u32),
            5 | 6 => self.pools.retain(|name, _| *name != worker),
            7 => self.pools.entry(group).or_insert(new).machine_type = new.machine_type,
            8 => self.pools.entry(group).or_insert(new).label = new.label,
            9 => {
                let size = one_of(&[1, 3, 5]);
                self.resize(GROUPS[0], Pool::random(size), size);
            }
            10 => self.ssh_key = one_of(&["key-a", "key-b", "key-c"]),
            11 => {
                self.backups =
                    one_of(&[Backups::None, Backups::Machines, Backups::Directory, Backups::Bucket]);
            }
            _ => match raft::between(0, 3) {
                0 => self.fixed.is_kubernetes ^= true,
                1 => self.fixed.plugin = one_of(&PLUGINS),
                2 => self.fixed.location += 1,
                _ => self.fixed.range += 1,
            },
        }
    }

    /// Adds the pool if the file lacks it.
    fn resize(&mut self, group: &'static str, new: Pool, max: u32) {
        let pool = self.pools.entry(group).or_insert(new);
        pool.min = new.min;
        pool.max = max;
    }

    /// What the change from `old` requires. This deliberately does not call `check_change`, which it tests.
    pub(super) fn requirements(&self, old: &Self) -> BTreeSet<Requirement> {
        let is_single = |file: &Self| file.pools[GROUPS[0]].min == 1;
        let has_storage = |file: &Self| file.backups >= Backups::Directory;
        let moves_backups = self.backups != old.backups;
        let all = [
            (Requirement::SingleControlPlane, is_single(self) && !is_single(old)),
            (Requirement::SshKeyChecked, self.ssh_key != old.ssh_key),
            (Requirement::RemoveBackupStorage, has_storage(old) && !has_storage(self)),
            (Requirement::BackupStorageChecked, moves_backups && has_storage(self)),
            (Requirement::AccessKeyStored, moves_backups && self.backups == Backups::Bucket),
            (Requirement::BackupKeySaved, moves_backups && self.backups != Backups::None),
        ];
        all.into_iter().filter(|(_, applies)| *applies).map(|(requirement, _)| requirement).collect()
    }

    /// The simulated managers run beside the machines, so the control plane starts none, and no rollout waits for their backup.
    fn properties(&self) -> Value {
        let mut control_plane = self.pools[GROUPS[0]].to_json();
        control_plane["Flavor"] = json!({"BootService": {"Manager": null}});
        let workers = self.pools.iter().filter(|(group, _)| **group != GROUPS[0]);
        let workers = workers.map(|(group, pool)| (&group[NAME.len() + 1..], pool.to_json()));
        let mut properties = json!({
            "Provider": {"Plugin": self.fixed.plugin, "Location": format!("site-{}", self.fixed.location)},
            "ControlPlane": control_plane,
            "Workers": Value::from_iter(workers),
            "Access": {"SSHKey": self.ssh_key},
            "Backups": match self.backups {
                Backups::None => json!("none"),
                Backups::Machines => json!({"BeforeRollout": false}),
                Backups::Directory => json!({"To": "/backups", "BeforeRollout": false}),
                Backups::Bucket => json!({"To": "s3://backups", "BeforeRollout": false}),
            },
        });
        let range = format!("10.{}.0.0/16", self.fixed.range);
        match self.fixed.is_kubernetes {
            true => properties["Kubernetes"] = json!({"Version": "1.34.3", "PodSubnet": range}),
            false => properties["Swarm"] = json!({"AddressPool": range}),
        }
        properties
    }

    /// The specs of the file. `stored` is the `Resolved` of the stored cluster.
    pub(super) fn expand(&self, stored: BTreeMap<String, String>) -> Draft {
        let properties = self.properties();
        let written = json!({"kind": "cluster", "metadata": {"name": NAME}, "properties": properties});
        let mut cluster = cluster_of(&read(&[written]));
        if !is_left_out(Protection::ResolvedStays) {
            cluster.resolved = stored;
        }
        let features = Features { network: true, firewall: true, ..Features::default() };
        let is_new = resolved::is_new(&cluster);
        cluster.resolved.insert(Cluster::SSH_KEY.to_owned(), self.ssh_key.to_owned());
        resolved::add_defaults(&mut cluster, self.ssh_key.to_owned(), &[]);
        resolved::select_layout(&mut cluster, features, is_new);
        // The provider has a newer image at every look-up.
        cluster.resolved.entry("Image".to_owned()).or_insert_with(|| format!("image-{}", raft::unique()));
        let input = Input {
            name: NAME,
            properties: &properties,
            cluster: &cluster,
            features,
            plugin: &PluginSettings { types: vec![self.fixed.plugin.to_owned()], ..Default::default() },
            takes_namespace: false,
            schemas: |_| None,
            existing_groups: &BTreeMap::new(),
            packed_manifests: &BTreeMap::new(),
        };
        read(&input.expand(layout(&cluster), "2026-01-01").expect("the file is valid").documents)
    }
}

/// A network, and machines in it.
fn layout(cluster: &Cluster) -> Layout {
    let mut layout = Layout::in_existing_network(cluster);
    layout.resources.insert("network".to_owned(), json!({"plugin": "ours/e"}));
    for pool in cluster.pools() {
        layout.machines.entry(pool.name.clone()).or_default().properties = json!({
            "type": pool.machine_type,
            "image": cluster.resolved["Image"],
            "network": format!("@depend('{NAME}/network/ID')@"),
        });
    }
    layout
}

fn read(documents: &[Value]) -> Draft {
    let text = Value::from(documents).to_string();
    draft::read(NAME, text.as_bytes(), Yaml::Unsaid).unwrap_or_else(|problems| panic!("{problems}"))
}

pub(super) fn cluster_of(draft: &Draft) -> Cluster {
    draft.objects[0].read(Cluster::read)
}

pub(super) fn group_of<'a>(draft: &'a Draft, group: &str) -> &'a GroupSpec {
    draft.specs.iter().find(|spec| spec.id.as_str() == group).expect("each pool has a group")
}

pub(super) fn keys_of(draft: &Draft) -> BTreeSet<ObjectKey> {
    let groups = draft.specs.iter().map(|spec| ObjectKey::group(&spec.id));
    groups.chain(draft.objects.iter().map(|spec| spec.key.clone())).collect()
}
