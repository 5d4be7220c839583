//! How many machines fit into a cluster's address ranges, which cannot grow later. Every replica applies these rules from feature
//! level 5, so their results and their messages must stay the same in later releases.

use serde_json::Value;

use super::{Cluster, Orchestrator};
use crate::problem::counted;

/// The prefix length of each Node's part of the pod range, unless the controller manager has another one.
const NODE_PREFIX: u8 = 24;
/// The network's own address, its gateway and its broadcast address.
const RESERVED_ADDRESSES: u64 = 3;

/// A range that is too small for the pools.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{room}, but the pools can have {machines} during a rollout")]
pub struct RangeShortage {
    field: &'static str,
    /// The range and its capacity, as a sentence.
    room: String,
    capacity: u64,
    machines: u64,
}

impl RangeShortage {
    /// Whether more machines lack an address in this range than with the `earlier` shortages.
    pub fn is_worse_than(&self, earlier: &[Self]) -> bool {
        let excess = |shortage: &Self| shortage.machines - shortage.capacity;
        earlier.iter().filter(|old| old.field == self.field).all(|old| excess(self) > excess(old))
    }
}

impl Cluster {
    /// The ranges that cannot hold this many machines.
    pub fn range_shortages(&self, machines: u64) -> Vec<RangeShortage> {
        let mut rooms = Vec::new();
        // Another CNI plugin may divide the range in its own way, as Calico and Cilium do.
        if let Orchestrator::Kubernetes { pod_subnet, has_cni: true, .. } = self.orchestrator
            && self.controller_argument("allocate-node-cidrs") != Some("false")
        {
            let prefix = self.node_prefix();
            let capacity = prefix.checked_sub(pod_subnet.prefix_len()).map_or(0, |bits| 1_u64 << bits);
            let room = format!(
                "{pod_subnet} has room for {} (each takes a /{prefix})",
                counted(capacity as usize, "Node")
            );
            rooms.push(("Kubernetes.PodSubnet", room, capacity));
        }
        // Existing hosts have their addresses already.
        if let Some(range) = self.provider.range.filter(|_| self.provider.hosts.is_empty()) {
            let capacity = (1_u64 << (32 - range.prefix_len())) - RESERVED_ADDRESSES;
            rooms.push(("Provider.Network", format!("{range} has room for {capacity} machines"), capacity));
        }
        rooms.retain(|(_, _, capacity)| machines > *capacity);
        let shortage = |(field, room, capacity)| RangeShortage {
            field,
            room: format!("{field}: {room}"),
            capacity,
            machines,
        };
        rooms.into_iter().map(shortage).collect()
    }

    fn node_prefix(&self) -> u8 {
        let names = ["node-cidr-mask-size", "node-cidr-mask-size-ipv4"];
        let written = names.into_iter().find_map(|name| self.controller_argument(name)?.parse().ok());
        written.filter(|prefix| *prefix <= 32).unwrap_or(NODE_PREFIX)
    }

    /// An argument of kube-controller-manager. The control plane's own list replaces that of the cluster.
    fn controller_argument(&self, name: &str) -> Option<&str> {
        fn arguments(flavor: &Value) -> Option<&Vec<Value>> {
            let mut path = ["Kubeadm", "ClusterConfiguration", "controllerManager", "extraArgs"].into_iter();
            let list = path.try_fold(flavor, |map, name| {
                map.as_object()?
                    .iter()
                    .find(|(key, _)| key.eq_ignore_ascii_case(name))
                    .map(|(_, value)| value)
            });
            list?.as_array()
        }
        let all = arguments(&self.control_plane.flavor).or(arguments(&self.flavor))?;
        all.iter().rfind(|argument| argument["name"] == name)?["value"].as_str()
    }
}
