//! Reports the data on the Nodes' own disks. Everything comes from the API server, so a Node that is down has a report too.

mod host_paths;
mod persistent;
mod pod;
mod read;
mod replicas;

use std::collections::{BTreeMap, BTreeSet};

use kube::ResourceExt;
use spi::volumes::{Volume, VolumeQuery, VolumeReport};

use crate::cordon::is_cordoned_by_user;
use crate::machine::{BOOT_LABEL, NODE_TAG};
use persistent::Persistent;
use pod::PodStorage;
pub(crate) use read::{MAX_LISTED_NODES, Pods, Storage};

/// The users of each volume of one Node, by the volume's name.
type Users = BTreeMap<String, BTreeSet<String>>;

/// What one Node holds.
#[derive(Default)]
struct Holdings {
    data: Users,
    caches: BTreeSet<String>,
}

impl Holdings {
    fn add(&mut self, name: String, is_cache: bool, users: impl IntoIterator<Item = String>) {
        if is_cache {
            self.caches.insert(name);
        } else {
            self.data.entry(name).or_default().extend(users);
        }
    }
}

/// The names of the members' Nodes.
pub(crate) fn node_names(members: &[VolumeQuery]) -> Vec<&str> {
    members.iter().filter_map(|member| member.instance.tags.get(NODE_TAG)).map(String::as_str).collect()
}

impl Storage {
    /// The reports of the members that have a Node.
    pub(crate) fn reports(&self, members: &[VolumeQuery]) -> Vec<VolumeReport> {
        let volumes = self.persistent_volumes();
        let mut by_node = self.holdings(&volumes);
        let nodes: BTreeMap<String, _> = self.nodes.iter().map(|node| (node.name_any(), node)).collect();
        let report = |member: &VolumeQuery| {
            let name = member.instance.tags.get(NODE_TAG)?;
            let node = nodes.get(name)?;
            let has_booted = node.labels().get(BOOT_LABEL).is_none_or(|state| state == "finished");
            let Holdings { data, caches } = by_node.remove(name.as_str()).unwrap_or_default();
            let is_released = |known: &&String| {
                let is_gone = match known.split_once('/').map(|(kind, _)| kind) {
                    Some("pv") => volumes.get(*known).is_none_or(|volume| volume.is_cache),
                    Some(kind) => replicas::KINDS.contains(&kind),
                    None => false,
                };
                // Kubernetes cannot see whether a host path still exists, so only a mark releases it.
                !data.contains_key(*known) && (is_gone || caches.contains(*known))
            };
            let released = member.known.iter().filter(is_released).cloned().collect();
            let volume =
                |(name, users): (String, BTreeSet<String>)| Volume { name, users: Vec::from_iter(users) };
            Some(VolumeReport {
                instance: member.instance.id.to_string(),
                volumes: data.into_iter().map(volume).collect(),
                released,
                in_maintenance: is_cordoned_by_user(node) && has_booted,
            })
        };
        members.iter().filter_map(report).collect()
    }

    pub(crate) fn nodes_with_data(&self) -> BTreeSet<String> {
        let by_node = self.holdings(&self.persistent_volumes());
        by_node.into_iter().filter(|(_, holdings)| !holdings.data.is_empty()).map(|(node, _)| node).collect()
    }

    /// By their names in a report.
    fn persistent_volumes(&self) -> BTreeMap<String, Persistent<'_>> {
        self.volumes
            .iter()
            .map(|it| (format!("pv/{}", it.name_any()), Persistent::of(it, &self.claims)))
            .collect()
    }

    fn holdings(&self, volumes: &BTreeMap<String, Persistent>) -> BTreeMap<String, Holdings> {
        let mut by_node: BTreeMap<String, Holdings> = BTreeMap::new();
        let mut by_claim: BTreeMap<&str, Vec<&PodStorage>> = BTreeMap::new();
        for pod in self.pods.values() {
            let Some(node) = &pod.node else { continue };
            for mount in &pod.host_paths {
                let name = format!("hostpath/{}", mount.path.trim_start_matches('/'));
                by_node.entry(node.clone()).or_default().add(name, mount.is_cache, [pod.workload.clone()]);
            }
            for claim in &pod.claims {
                by_claim.entry(claim).or_default().push(pod);
            }
        }
        let pods_of = |volume: &Persistent| -> &[&PodStorage] {
            volume.claim.as_deref().and_then(|claim| by_claim.get(claim)).map_or(&[], Vec::as_slice)
        };
        let users_of = |volume: &Persistent| -> Vec<String> {
            let claim = volume.claim.iter().map(|claim| format!("claim/{claim}"));
            claim.chain(pods_of(volume).iter().map(|pod| pod.workload.clone())).collect()
        };
        for (name, volume) in volumes.iter().filter(|(_, volume)| volume.holds_data) {
            let used_on = pods_of(volume).iter().filter_map(|pod| pod.node.clone());
            for node in volume.nodes(&self.nodes, used_on.collect()) {
                by_node.entry(node).or_default().add(name.clone(), volume.is_cache, users_of(volume));
            }
        }
        let by_handle: BTreeMap<&str, &Persistent> =
            volumes.values().filter_map(|volume| Some((volume.csi_handle?, volume))).collect();
        for replica in &self.replicas {
            let volume = replica.csi_handle.as_deref().and_then(|handle| by_handle.get(handle).copied());
            let is_cache = volume.is_some_and(|volume| volume.is_cache);
            let users = volume.map(users_of).unwrap_or_default();
            by_node.entry(replica.node.clone()).or_default().add(replica.name.clone(), is_cache, users);
        }
        by_node
    }
}
