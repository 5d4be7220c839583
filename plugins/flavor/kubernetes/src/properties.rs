//! The properties of a group.

mod add_ons;
mod check;
mod install;
mod kubeadm_settings;
mod problems;
mod runtime;

pub(crate) use add_ons::AddOnSource;
pub(crate) use install::{Install, PROGRAMS};
pub(crate) use problems::problem;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use spi::Error;
use spi::workloads::Amounts;
use types::cluster::KeyStage;
use types::versions::VERSIONS;
use types::{Allocation, Opaque, Problem};

use crate::machine::CONTROL_PLANE_LABEL;
use crate::version::Version;
pub(crate) use check::is_label;

/// The port of the local proxy on each machine.
pub(crate) const PROXY_PORT: u16 = 7443;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Role {
    ControlPlane,
    Worker,
}

/// The settings for the control plane of a Kubernetes cluster (`kubernetes/manager`), or for a group of its workers
/// (`kubernetes/worker`). The control plane has 1, 3, 5 or 7 machines: a `Size` with `BootService`, or IP addresses as `LogicalIDs`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
#[schemars(extend("required" = ["KubeClusterID", "Version"]))]
pub(crate) struct Fields {
    /// The name of the cluster: up to 32 lower-case letters, digits and `-`. Groups with the same name form one cluster.
    #[serde(rename = "KubeClusterID")]
    cluster: Option<String>,
    /// The Kubernetes release, such as `1.34.3`; 1.31 or later. Without `BootService`, the machines must have kubeadm and the
    /// kubelet in this release. With the agent, a newer version is installed in place, on one drained machine at a time.
    /// Any other change of the version replaces the machines.
    version: Option<String>,
    /// Makes new machines fetch their boot steps and keys from the managers, and install containerd and Kubernetes on Debian or
    /// Ubuntu. Set it to `{}` for the defaults.
    pub(crate) boot_service: Option<spi::boot::BootService>,
    /// With `BootService`: encrypts Secrets, gives the kubelets signed certificates, and adds an audit log and other safe settings.
    /// Set it in every group of the cluster. It cannot be undone.
    pub(crate) hardened: bool,
    /// How far the rotations of the cluster's keys have come. `infrakit cluster rotate` sets it; do not set it yourself.
    pub(crate) key_stage: u32,
    /// For a hardened control plane: the `rules` of the audit policy, in place of the default ones.
    pub(crate) audit_rules: Vec<serde_json::Map<String, serde_json::Value>>,
    /// With `BootService`: mirrors, logins and checksums for the installation.
    pub(crate) install: Install,
    /// For the control plane: the address of a load balancer or a DNS name for the API servers, as `HOST:PORT`. By default, each
    /// machine runs HAProxy on 127.0.0.1:7443 as a local proxy to all API servers. The endpoint cannot be changed later.
    endpoint: Option<String>,
    /// For the control plane: the port of the API servers. It cannot be changed later.
    #[schemars(range(min = 1), extend("default" = 6443))]
    kube_bind_port: Option<u16>,
    /// For the control plane: the address range of pods, or an IPv4 and an IPv6 range separated by a comma. It cannot be changed
    /// later.
    #[schemars(extend("default" = "10.244.0.0/16"))]
    pod_subnet: Option<String>,
    /// For the control plane: the address range of Services, in the same form as `PodSubnet`. It cannot be changed later.
    #[schemars(extend("default" = "10.96.0.0/12"))]
    service_subnet: Option<String>,
    /// For the control plane: manifests, such as a CNI plugin, by name. The managers apply, update and prune them, and report their
    /// health. A change replaces no machine.
    pub(crate) add_ons: BTreeMap<String, AddOnSource>,
    /// With `BootService`: the cloud whose controller runs in the cluster. New Nodes get that cloud's provider IDs.
    pub(crate) cloud_provider: Option<CloudProvider>,
    /// For the control plane: manifests that each new control-plane machine applies in this order. Adding or changing one replaces the
    /// machines, so prefer `AddOns`.
    pub(crate) kube_add_ons: Vec<AddOn>,
    /// Labels of the Nodes. A kubelet may not set most labels in the namespaces `kubernetes.io` and `k8s.io`. A change
    /// replaces no machine.
    labels: BTreeMap<String, String>,
    /// Taints of the Nodes, each as `KEY=VALUE:EFFECT` or `KEY:EFFECT`. By default, control-plane Nodes get kubeadm's
    /// `NoSchedule` taint, and workers get none. With `[]`, pods can run on the control plane. Only a new `NoExecute` taint replaces
    /// the machines.
    taints: Option<Vec<String>>,
    /// For workers: the GPUs of each machine. A member is healthy only while its Node offers exactly this many `nvidia.com/gpu`.
    /// The Nodes get the taint `nvidia.com/gpu=present:NoSchedule`, unless `Taints` has a taint with that key.
    #[serde(rename = "GPUs")]
    gpus: Option<Gpus>,
    /// What a new Node offers to pods. An autoscaler uses it while it has no measurement of a working member. Changing it
    /// replaces no machine.
    capacity: Capacity,
    /// Additions to the configuration that kubeadm gets.
    pub(crate) kubeadm: Kubeadm,
    /// How long a new machine may be without a Node, or without a device plugin for its `GPUs`, before it counts as unhealthy.
    #[schemars(extend("default" = "10m"))]
    node_deadline: Option<String>,
    /// Resources, such as volumes, for the instance plugin to attach. Each key is an ID from `Allocation.LogicalIDs`, or `*` for
    /// all members.
    pub(crate) attachments: BTreeMap<String, Vec<Attached>>,
    /// For workers: create machines even while the plugin cannot reach an API server.
    pub(crate) skip_manager_validation: bool,
    /// Has no effect, because no control-plane machine is special. It is accepted for specs of Docker's original InfraKit.
    #[serde(rename = "KubeJoinIP")]
    join_ip: Option<String>,
    /// Accepted for specs of Docker's original InfraKit. For the control plane, it must list all of the group's `LogicalIDs`.
    control_plane: Option<Vec<String>>,
    /// Not supported, because the scripts of Docker's original InfraKit do not work with today's kubeadm. Use `Kubeadm`, or add
    /// commands with the `combo` flavor.
    #[serde(rename = "InitScriptTemplateURL")]
    script: Option<String>,
}

/// A cloud with an external cloud controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CloudProvider {
    /// Amazon EC2.
    Aws,
    /// Hetzner Cloud.
    Hetzner,
}

/// The GPUs of one machine.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
#[schemars(extend("required" = ["Count"]))]
struct Gpus {
    /// The number of GPUs.
    #[schemars(range(min = 1))]
    count: Option<u32>,
    /// The value of the Node's label `nvidia.com/gpu.product`, such as `a100`.
    model: Option<String>,
}

/// The allocatable resources of one Node.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
struct Capacity {
    /// The number of cores, as a number or a Kubernetes quantity, such as `4` or `3500m`.
    #[serde(rename = "CPU")]
    #[schemars(extend("type" = ["number", "string", "null"]))]
    cpu: Option<Value>,
    /// The memory, as a number of bytes or a Kubernetes quantity, such as `16Gi`.
    #[schemars(extend("type" = ["number", "string", "null"]))]
    memory: Option<Value>,
    /// The `ephemeral-storage`, as a number of bytes or a Kubernetes quantity, such as `80Gi`. Without it, cluster-autoscaler does not
    /// grow an empty group for a pod that requests this resource.
    #[schemars(extend("type" = ["number", "string", "null"]))]
    ephemeral_storage: Option<Value>,
}

/// Kubernetes objects to apply. Set either `Path` or `Manifest`.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct AddOn {
    /// A name for the add-on in the machine's boot log.
    pub(crate) name: String,
    /// Has no effect. It is accepted for specs of Docker's original InfraKit.
    r#type: String,
    /// The URL of a manifest, or its path on the machine.
    pub(crate) path: String,
    /// The manifest itself, in YAML or JSON.
    pub(crate) manifest: String,
}

/// Each configuration is merged into the one that the plugin generates, as a JSON merge patch.
#[derive(Debug, Clone, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Kubeadm {
    /// For the control plane: fields of kubeadm's ClusterConfiguration (v1beta4), such as `imageRepository` or `apiServer`.
    pub(crate) cluster_configuration: Map<String, Value>,
    /// For the control plane: fields of the InitConfiguration, which only the cluster's first machine uses.
    pub(crate) init_configuration: Map<String, Value>,
    /// Fields of the JoinConfiguration, which all other machines use.
    pub(crate) join_configuration: Map<String, Value>,
    /// Fields of the KubeletConfiguration of this group's machines. With the agent, a change drains each machine and restarts
    /// its kubelet. `failSwapOn`, `cpuManagerPolicy` and `memoryManagerPolicy` replace the machines.
    pub(crate) kubelet_configuration: Map<String, Value>,
    /// For the control plane: fields of the KubeProxyConfiguration. They cannot be changed later.
    pub(crate) kube_proxy_configuration: Map<String, Value>,
    /// kubeadm's patch files for static pods, by file name, such as `kube-apiserver+strategic.yaml`.
    pub(crate) patches: BTreeMap<String, String>,
}

/// A resource to attach to an instance.
#[derive(Debug, Clone, PartialEq, Deserialize, JsonSchema)]
pub(crate) struct Attached {
    /// The ID of the resource, such as a volume name. The instance plugin interprets it.
    #[serde(rename = "ID")]
    pub(crate) id: String,
    /// The type of the resource, such as `volume`. The instance plugin defines the valid types.
    #[serde(rename = "Type")]
    pub(crate) kind: String,
}

/// The settings that are fixed when a cluster is created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Network {
    /// `None` stands for the local proxy.
    pub(crate) endpoint: Option<String>,
    pub(crate) port: u16,
    pub(crate) pod_subnet: String,
    pub(crate) service_subnet: String,
}

impl Network {
    /// Where the machines reach the API, as `HOST:PORT`.
    pub(crate) fn api_address(&self) -> String {
        self.endpoint.clone().unwrap_or_else(|| format!("127.0.0.1:{PROXY_PORT}"))
    }
}

/// Valid properties.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Properties {
    pub(crate) fields: Fields,
    pub(crate) cluster: String,
    pub(crate) version: Version,
    pub(crate) network: Network,
    /// `Labels`, and the labels that `GPUs` adds.
    pub(crate) labels: BTreeMap<String, String>,
    /// `Taints`, and the taint that `GPUs` adds, as kubeadm takes them.
    pub(crate) taints: Option<Vec<Value>>,
    pub(crate) capacity: Amounts,
    pub(crate) node_deadline: Duration,
}

/// An error with all these problems, if there are any.
pub(crate) fn refuse(problems: Vec<Problem>) -> Result<(), Error> {
    if problems.is_empty() { Ok(()) } else { Err(Error::in_properties("kubernetes", problems)) }
}

/// The logical IDs that are IP addresses.
pub(crate) fn addresses(allocation: &Allocation) -> Vec<IpAddr> {
    allocation.logical_ids().into_iter().flatten().filter_map(|id| id.as_str().parse().ok()).collect()
}

impl Properties {
    pub(crate) fn read(properties: &Opaque) -> Result<Self, Error> {
        match properties.is_null() {
            true => Fields::default().parse(),
            false => spi::properties::read_opaque::<Fields>("kubernetes", properties)?.parse(),
        }
    }

    pub(crate) fn key_stage(&self) -> KeyStage {
        KeyStage(self.fields.key_stage)
    }

    pub(crate) fn gpu_count(&self) -> Option<u64> {
        self.fields.gpus.as_ref()?.count.map(u64::from)
    }

    pub(crate) fn image_repository(&self) -> Option<&str> {
        self.fields.kubeadm.cluster_configuration.get("imageRepository")?.as_str()
    }

    /// `Taints`, or else kubeadm's default.
    pub(crate) fn control_plane_taints(&self) -> Vec<Value> {
        self.taints
            .clone()
            .unwrap_or_else(|| vec![json!({"key": CONTROL_PLANE_LABEL, "effect": "NoSchedule"})])
    }

    /// Checks a spec that is about to be submitted, and returns its warnings.
    pub(crate) fn lint(&self) -> Result<Vec<Problem>, Error> {
        let findings = self.fields.kubeadm.findings();
        refuse(findings.errors)?;
        let mut warnings = findings.warnings;
        let known = VERSIONS.minor(&self.version.to_string());
        if known.is_none_or(|it| it.verified == "none") {
            let what = format!("InfraKit has not been checked against Kubernetes {}", self.version);
            warnings.push(problem(
                "Version",
                what,
                "try this release on a cluster that you can afford to lose first",
            ));
        }
        let service = self.fields.boot_service.as_ref();
        warnings.extend(service.and_then(|it| self.fields.install.unpinned(self.version, it)));
        warnings.extend(service.and_then(|_| self.fields.install.old_containerd(self.version)));
        let unused = |_| {
            problem("KubeJoinIP", "this field has no effect", "remove it; machines join through `Endpoint`")
        };
        warnings.extend(self.fields.join_ip.iter().map(unused));
        Ok(warnings)
    }

    /// The properties without those that no machine ever sees, and those that change through the API server.
    pub(crate) fn for_machines(self) -> Self {
        let fields = Fields {
            add_ons: BTreeMap::new(),
            node_deadline: None,
            skip_manager_validation: false,
            join_ip: None,
            control_plane: None,
            version: None,
            capacity: Capacity::default(),
            labels: BTreeMap::new(),
            taints: None,
            ..self.fields
        };
        Self {
            fields,
            node_deadline: Duration::ZERO,
            capacity: Amounts::new(),
            labels: BTreeMap::new(),
            taints: None,
            ..self
        }
    }
}
