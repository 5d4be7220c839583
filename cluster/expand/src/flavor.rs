//! The orchestrator's flavor of a pool, with the boot service and the add-ons.

use model::objects::cluster::{MESH_DEVICE, NodePool, Orchestrator};
use serde_json::{Map, Value, json};

use crate::input::Input;
use crate::node;
use crate::patch::merge_properties;
use crate::release::release_of;
use crate::resolved::{RUNS_PODS, SSH_KEY};

const FLANNEL: &str = include_str!("flannel.yaml");
const NETWORK_POLICIES: &str = include_str!("network-policies.yaml");

/// The patch for one of the file's add-ons. It removes the `Manifest` of a built-in add-on with the same name, so that a URL replaces it.
///
/// A null entry would remove the built-in add-on, which may be the CNI. It becomes an empty entry, which the flavor refuses.
fn add_on_patch(add_on: &Value) -> Value {
    let mut patch = if add_on.is_null() { json!({}) } else { add_on.clone() };
    if let Some(fields) = patch.as_object_mut() {
        fields.entry("Manifest").or_insert(Value::Null);
    }
    patch
}

impl Input<'_> {
    /// An entry for the flavor `combo`. `provider_patch` is the provider's patch for its properties.
    pub(crate) fn flavor(&self, pool: &NodePool, provider_patch: &Value) -> Value {
        let plugin = match self.cluster.orchestrator {
            Orchestrator::Kubernetes { .. } => "kubernetes",
            Orchestrator::Swarm { .. } => "swarm",
        };
        let role = if pool.is_control_plane() { "manager" } else { "worker" };
        let architecture = json!(pool.architecture.map(|it| json!({"BootService": {"Architecture": it}})));
        let node = node::flavor_patch(pool, self.cluster.is_kubernetes());
        // The generated parts are applied as patches too, which drops their null fields.
        let patches = [
            &self.orchestrator_properties(pool),
            &self.machine_properties(pool),
            &self.built_in_add_ons(pool),
            provider_patch,
            &architecture,
            &self.written_add_ons(pool),
            &node,
            &self.cluster.flavor,
            &pool.flavor,
        ];
        let properties = merge_properties(self.schemas, plugin, json!({}), &patches);
        json!({"Plugin": format!("{plugin}/{role}"), "Properties": properties})
    }

    fn orchestrator_properties(&self, pool: &NodePool) -> Value {
        let labels = (!pool.labels.is_empty()).then_some(&pool.labels);
        let control_plane_only = |range: &dyn ToString| pool.is_control_plane().then(|| range.to_string());
        match &self.cluster.orchestrator {
            Orchestrator::Kubernetes { pod_subnet, service_subnet, .. } => {
                let runs_pods = pool.is_control_plane() && self.cluster.resolved[RUNS_PODS] == "true";
                let address = self.cluster.address.as_ref().filter(|_| pool.is_control_plane());
                json!({
                    "Kubeadm": address.map(|it| json!({"ClusterConfiguration": {"apiServer": {"certSANs": [it]}}})),
                    "KubeClusterID": self.name,
                    "Version": release_of(self.cluster),
                    "Hardened": self.cluster.is_hardened().then_some(true),
                    "KeyStage": Some(self.cluster.key_stage().0).filter(|it| *it > 0),
                    "Install": self.pinned_install(pool),
                    "PodSubnet": control_plane_only(pod_subnet),
                    "ServiceSubnet": control_plane_only(service_subnet),
                    "Labels": labels,
                    "Taints": pool.taints.clone().or(runs_pods.then(Vec::new)),
                })
            }
            Orchestrator::Swarm { version, address_pool } => {
                let engine = version.as_ref().map(|version| json!({"Version": version}));
                // The engine of an adopted machine has the labels of its owner.
                let engine_labels = labels.filter(|_| self.cluster.adopted.is_none());
                json!({"Engine": engine, "AddressPool": control_plane_only(address_pool), "EngineLabels": engine_labels, "NodeLabels": labels})
            }
        }
    }

    /// The properties that both flavors have.
    fn machine_properties(&self, pool: &NodePool) -> Value {
        let keys = (!self.features.hosts).then(|| Vec::from_iter(self.cluster.resolved[SSH_KEY].lines()));
        json!({
            "GPUs": pool.gpus,
            "BootService": {
                "AuthorizedKeys": keys,
                "Firewall": self.cluster.has_host_firewall().then_some(true),
                "Manager": pool.is_control_plane().then(|| self.manager_setup()),
            },
        })
    }

    /// A patch with the pod network, or null.
    fn built_in_add_ons(&self, pool: &NodePool) -> Value {
        match &self.cluster.orchestrator {
            Orchestrator::Kubernetes { pod_subnet, has_cni: true, .. } if pool.is_control_plane() => {
                let mut flannel = FLANNEL.replace("POD_SUBNET", &pod_subnet.to_string());
                if self.cluster.has_mesh() {
                    // Flannel derives the pods' MTU from this device.
                    flannel = flannel.replace("--iface=$(NODE_IP)", &format!("--iface={MESH_DEVICE}"));
                }
                let policies = self.cluster.is_hardened().then(|| json!({"Manifest": NETWORK_POLICIES}));
                json!({"AddOns": {"flannel": {"Manifest": flannel}, "network-policies": policies}})
            }
            _ => Value::Null,
        }
    }

    /// A patch with `Kubernetes.AddOns`, or null.
    fn written_add_ons(&self, pool: &NodePool) -> Value {
        if !self.cluster.is_kubernetes() || !pool.is_control_plane() {
            return Value::Null;
        }
        let Value::Object(add_ons) = self.packed_add_ons() else { return Value::Null };
        let patches =
            Map::from_iter(add_ons.iter().map(|(name, add_on)| (name.clone(), add_on_patch(add_on))));
        json!({"AddOns": patches})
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
