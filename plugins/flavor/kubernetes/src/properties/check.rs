//! Finds everything that is wrong with the properties of one group.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use serde_json::{Map, Value, json};
use spi::Error;
use spi::workloads::{Amounts, CPU, MEMORY, STORAGE};
use types::problem::excerpt;
use types::{Allocation, Millis, Problem};

use super::problems::is_name;
use super::{
    Capacity, Fields, Gpus, Kubeadm, Network, PROXY_PORT, Properties, Role, addresses, problem, refuse,
};
use crate::{gpus, quantity};

const MAX_CLUSTER_NAME: usize = 32;
/// etcd's authors advise against more members.
const MAX_CONTROL_PLANE: usize = 7;
const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];
/// The labels in Kubernetes' own namespaces that a kubelet may set, besides those below `node.` and `kubelet.`.
const KUBELET_LABELS: [&str; 3] =
    ["kubernetes.io/arch", "topology.kubernetes.io/region", "topology.kubernetes.io/zone"];
/// The fields of kubeadm's configurations that the plugin depends on, and the property to use instead.
const RESERVED: [(&str, &str); 16] = [
    ("apiVersion", ""),
    ("kind", ""),
    ("kubernetesVersion", "Version"),
    ("controlPlaneEndpoint", "Endpoint"),
    ("networking/podSubnet", "PodSubnet"),
    ("networking/serviceSubnet", "ServiceSubnet"),
    ("certificatesDir", ""),
    ("etcd/external", ""),
    ("etcd/local/dataDir", "a mount at /var/lib/etcd"),
    ("localAPIEndpoint", "KubeBindPort"),
    ("controlPlane", "KubeBindPort"),
    ("discovery", ""),
    ("caCertPath", ""),
    ("patches", "Kubeadm.Patches"),
    ("nodeRegistration/name", ""),
    ("nodeRegistration/taints", "Taints"),
];

fn is_dns_name(text: &str) -> bool {
    text.len() <= 253 && text == text.to_ascii_lowercase() && text.split('.').all(|it| is_name(it, 63, "-"))
}

/// Kubernetes' syntax for a label, which taints share.
pub(crate) fn is_label(key: &str, value: &str) -> bool {
    let is_key = match key.split_once('/') {
        Some((prefix, name)) => is_dns_name(prefix) && is_name(name, 63, "-_."),
        None => is_name(key, 63, "-_."),
    };
    is_key && (value.is_empty() || is_name(value, 63, "-_."))
}

fn label_problem((key, value): (&String, &String)) -> Option<Problem> {
    let prefix = key.split_once('/').map_or("", |(prefix, _)| prefix);
    let is_below = |domain: &str| prefix == domain || prefix.ends_with(&format!(".{domain}"));
    let is_allowed = is_below("node.kubernetes.io")
        || is_below("kubelet.kubernetes.io")
        || KUBELET_LABELS.contains(&key.as_str());
    let (what, remedy) = if !is_label(key, value) {
        (
            "this is not a valid Kubernetes label",
            "use up to 63 letters, digits, `-`, `_` and `.` in its name and its value",
        )
    } else if is_below("infrakit.io") {
        ("labels with this prefix are set by the plugin", "use another prefix")
    } else if (is_below("kubernetes.io") || is_below("k8s.io")) && !is_allowed {
        (
            "Kubernetes does not let a kubelet set this label",
            "use the prefix `node.kubernetes.io/`, or a prefix of your own",
        )
    } else {
        return None;
    };
    Some(problem(format!("Labels.{}", excerpt(key)), what, remedy))
}

fn taint(text: &str) -> Option<Value> {
    let (pair, effect) = text.rsplit_once(':')?;
    let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
    (is_label(key, value) && EFFECTS.contains(&effect))
        .then(|| json!({"key": key, "value": value, "effect": effect}))
}

fn is_endpoint(text: &str) -> bool {
    let is_named =
        |(host, port): (&str, &str)| is_dns_name(host) && port.parse::<u16>().is_ok_and(|it| it > 0);
    text.parse::<std::net::SocketAddr>().is_ok_and(|it| it.port() > 0)
        || text.rsplit_once(':').is_some_and(is_named)
}

/// One range, or one of each address family.
fn ranges(text: &str) -> Option<Vec<IpNet>> {
    let all: Vec<IpNet> = text
        .split(',')
        .map(|it| it.parse().ok().filter(|it: &IpNet| *it == it.trunc()))
        .collect::<Option<_>>()?;
    (all.iter().map(|it| it.addr().is_ipv4()).collect::<BTreeSet<_>>().len() == all.len()).then_some(all)
}

impl Network {
    fn subnets(&self) -> [(&'static str, &str); 2] {
        [("PodSubnet", &self.pod_subnet), ("ServiceSubnet", &self.service_subnet)]
    }

    fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        if let Some(text) = self.endpoint.as_ref().filter(|it| !is_endpoint(it)) {
            let what = format!("`{}` is not a host with a port", excerpt(text));
            problems.push(problem(
                "Endpoint",
                what,
                "write HOST:PORT in lower case, such as api.example.com:6443",
            ));
        }
        if [0, PROXY_PORT, 2379, 2380, 10250].contains(&self.port) {
            problems.push(problem(
                "KubeBindPort",
                format!("the API server cannot use port {}", self.port),
                "use 6443",
            ));
        }
        for (path, text) in self.subnets().into_iter().filter(|(_, text)| ranges(text).is_none()) {
            let what = format!("`{}` is not an address range", excerpt(text));
            problems.push(problem(
                path,
                what,
                "write its first address and prefix length, such as 10.244.0.0/16",
            ));
        }
        let [pods, services] = self.subnets().map(|(_, text)| ranges(text).unwrap_or_default());
        for pod in &pods {
            for service in services.iter().filter(|it| it.contains(pod) || pod.contains(*it)) {
                let what = format!("the range of Services, {service}, overlaps the range of pods, {pod}");
                problems.push(problem("ServiceSubnet", what, "choose ranges that do not overlap"));
            }
        }
        problems
    }

    /// kubeadm would refuse such a range on the first machine.
    pub(crate) fn oversized_service_range(&self) -> Option<Problem> {
        const MAX_HOST_BITS: u8 = 20;
        let shortest_prefix = |it: &IpNet| it.max_prefix_len() - MAX_HOST_BITS;
        let range =
            ranges(&self.service_subnet)?.into_iter().find(|it| it.prefix_len() < shortest_prefix(it))?;
        let remedy = format!("use a /{} or a smaller range", shortest_prefix(&range));
        Some(problem("ServiceSubnet", format!("{range} is larger than kubeadm allows"), remedy))
    }

    /// Machines cannot be reached at an address that belongs to pods or Services.
    pub(crate) fn conflicts_with(&self, machines: &[IpAddr]) -> Vec<Problem> {
        let conflict = |(path, text): (&str, &str)| {
            let address = machines
                .iter()
                .find(|it| ranges(text).unwrap_or_default().iter().any(|range| range.contains(*it)))?;
            let what = format!("the range {text} contains the address of the machine {address}");
            Some(problem(path, what, "choose a range outside the machines' network"))
        };
        self.subnets().into_iter().filter_map(conflict).collect()
    }
}

impl Kubeadm {
    fn problems(&self) -> Vec<Problem> {
        let configurations = [
            ("ClusterConfiguration", &self.cluster_configuration),
            ("InitConfiguration", &self.init_configuration),
            ("JoinConfiguration", &self.join_configuration),
            ("KubeProxyConfiguration", &self.kube_proxy_configuration),
        ];
        let mut problems = Vec::new();
        for (name, patch) in configurations {
            for (field, instead) in RESERVED.iter().filter(|(field, _)| changes(patch, field)) {
                let remedy = if instead.is_empty() {
                    "remove it".to_owned()
                } else {
                    format!("use {instead} instead")
                };
                problems.push(problem(
                    format!("Kubeadm.{name}.{}", field.replace('/', ".")),
                    "the plugin sets this field",
                    remedy,
                ));
            }
            let arguments = patch.get("nodeRegistration").and_then(|it| it.get("kubeletExtraArgs"));
            if arguments.is_some_and(|it| !it.as_array().is_some_and(|all| all.iter().all(is_free_argument)))
            {
                problems.push(problem(
                    format!("Kubeadm.{name}.nodeRegistration.kubeletExtraArgs"),
                    "this must be a list of {name, value} without `node-labels` and `hostname-override`",
                    "set labels with Labels",
                ));
            }
        }
        let is_patch =
            |name: &str| is_name(name, 100, "-_.+") && (name.ends_with(".yaml") || name.ends_with(".json"));
        for name in self.patches.keys().filter(|name| !is_patch(name)) {
            let remedy = "write TARGET+TYPE.yaml, such as kube-apiserver+strategic.yaml";
            problems.push(problem(
                format!("Kubeadm.Patches.{}", excerpt(name)),
                "this is not the name of a patch file",
                remedy,
            ));
        }
        problems
    }
}

fn is_free_argument(argument: &Value) -> bool {
    argument["name"].as_str().is_some_and(|name| !["node-labels", "hostname-override"].contains(&name))
}

/// Whether a merge patch sets the field, or replaces one of its parents.
fn changes(patch: &Map<String, Value>, field: &str) -> bool {
    let (first, rest) = field.split_once('/').unwrap_or((field, ""));
    match patch.get(first) {
        Some(Value::Object(inner)) if !rest.is_empty() => changes(inner, rest),
        other => other.is_some(),
    }
}

impl Gpus {
    fn problems(&self, labels: &BTreeMap<String, String>) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.count.unwrap_or(0) == 0 {
            let remedy = "write the number of GPUs of each machine, or remove GPUs";
            problems.push(problem("GPUs.Count", "the count must be at least 1", remedy));
        }
        let Some(model) = &self.model else { return problems };
        if !is_name(model, 63, "-_.") {
            let remedy = "use up to 63 letters, digits, `-`, `_` and `.`, such as NVIDIA-A100-SXM4-40GB";
            problems.push(problem("GPUs.Model", "this is not a valid value for a Kubernetes label", remedy));
        } else if labels.get(gpus::MODEL_LABEL).is_some_and(|it| it != model) {
            let what = format!("Labels gives {} another value", gpus::MODEL_LABEL);
            problems.push(problem("GPUs.Model", what, "remove that label"));
        }
        problems
    }

    fn mark(&self, labels: &mut BTreeMap<String, String>, taints: &mut Vec<Value>) {
        labels.extend(self.count.map(|it| (gpus::COUNT_LABEL.to_owned(), it.to_string())));
        labels.extend(self.model.clone().map(|it| (gpus::MODEL_LABEL.to_owned(), it)));
        if taints.iter().all(|it| it["key"] != gpus::RESOURCE) {
            taints.push(json!({"key": gpus::RESOURCE, "value": "present", "effect": "NoSchedule"}));
        }
    }
}

impl Capacity {
    fn parse(&self, problems: &mut Vec<Problem>) -> Amounts {
        let mut amounts = Amounts::new();
        for (resource, value, path, remedy) in [
            (CPU, &self.cpu, "Capacity.CPU", "write a number of cores, such as 4 or 3500m"),
            (MEMORY, &self.memory, "Capacity.Memory", "write a Kubernetes quantity, such as 16Gi"),
            (
                STORAGE,
                &self.ephemeral_storage,
                "Capacity.EphemeralStorage",
                "write a Kubernetes quantity, such as 80Gi",
            ),
        ] {
            let Some(value) = value else { continue };
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            match quantity::amount(resource, &text).filter(|it| *it > 0) {
                Some(amount) => drop(amounts.insert(resource.to_owned(), amount)),
                None => problems.push(problem(
                    path,
                    format!("`{}` is not a positive amount", excerpt(&text)),
                    remedy,
                )),
            }
        }
        amounts
    }
}

impl Fields {
    pub(super) fn parse(self) -> Result<Properties, Error> {
        let mut problems = Vec::new();
        let cluster = self.cluster.clone().unwrap_or_default();
        if !is_name(&cluster, MAX_CLUSTER_NAME, "-") || cluster != cluster.to_ascii_lowercase() {
            let what = if self.cluster.is_none() {
                "this field is required"
            } else {
                "this is not a valid cluster name"
            };
            problems.push(problem(
                "KubeClusterID",
                what,
                format!("write up to {MAX_CLUSTER_NAME} lower-case letters, digits and `-`"),
            ));
        }
        let version = self.version.as_ref().map_or(Err("this field is required".to_owned()), |it| it.parse());
        let version = version.map_err(|why| {
            problems.push(problem("Version", why, "write a release; see `infrakit cluster versions`"))
        });
        let network = Network {
            endpoint: self.endpoint.clone(),
            port: self.kube_bind_port.unwrap_or(6443),
            pod_subnet: self.pod_subnet.clone().unwrap_or_else(|| "10.244.0.0/16".into()),
            service_subnet: self.service_subnet.clone().unwrap_or_else(|| "10.96.0.0/12".into()),
        };
        problems.extend(network.problems());
        problems.extend(self.labels.iter().filter_map(label_problem));
        for (at, text) in self.taints.iter().flatten().enumerate().filter(|(_, text)| taint(text).is_none()) {
            let remedy = format!("write KEY=VALUE:EFFECT, with one of the effects {}", EFFECTS.join(", "));
            problems.push(problem(
                format!("Taints[{at}]"),
                format!("`{}` is not a taint", excerpt(text)),
                remedy,
            ));
        }
        for (at, _) in self
            .kube_add_ons
            .iter()
            .enumerate()
            .filter(|(_, it)| it.path.is_empty() == it.manifest.is_empty())
        {
            problems.push(problem(
                format!("KubeAddOns[{at}]"),
                "an add-on needs exactly one source",
                "set either Path or Manifest",
            ));
        }
        problems.extend(super::add_ons::problems(&self.add_ons));
        for (field, is_set) in [("CloudProvider", self.cloud_provider.is_some()), ("Hardened", self.hardened)]
        {
            if is_set && self.boot_service.is_none() {
                problems.push(problem(field, "this field needs BootService", "add `BootService: {}`"));
            }
        }
        problems.extend(self.kubeadm.problems());
        problems.extend(self.install.problems(version.ok(), self.boot_service.as_ref()));
        problems.extend(self.gpus.iter().flat_map(|it| it.problems(&self.labels)));
        let capacity = self.capacity.parse(&mut problems);
        let node_deadline =
            Millis::parse_go(self.node_deadline.as_deref().unwrap_or("10m")).unwrap_or_else(|why| {
                problems.push(problem("NodeDeadline", why, ""));
                Millis(0)
            });
        if self.script.as_ref().is_some_and(|it| !it.is_empty()) {
            let remedy = "configure kubeadm with the field Kubeadm, and add commands with the combo flavor";
            problems.push(problem(
                "InitScriptTemplateURL",
                "the boot script cannot be replaced in the Kubernetes flavor",
                remedy,
            ));
        }
        let Some(version) = version.ok().filter(|_| problems.is_empty()) else {
            return Err(Error::in_properties("kubernetes", problems));
        };
        let mut labels = self.labels.clone();
        let mut taints: Option<Vec<Value>> =
            self.taints.as_ref().map(|all| all.iter().filter_map(|it| taint(it)).collect());
        if let Some(gpus) = &self.gpus {
            gpus.mark(&mut labels, taints.get_or_insert_default());
        }
        Ok(Properties {
            fields: self,
            cluster,
            version,
            network,
            labels,
            taints,
            capacity,
            node_deadline: Duration::from_millis(node_deadline.0),
        })
    }
}

impl Properties {
    /// Checks what depends on the group's role and allocation.
    pub(crate) fn check(&self, role: Role, allocation: &Allocation) -> Result<(), Error> {
        let ids: Vec<&str> = allocation.logical_ids().into_iter().flatten().map(|id| id.as_str()).collect();
        let mut problems = match role {
            Role::ControlPlane => {
                self.control_plane_problems(&ids, &addresses(allocation), allocation.count())
            }
            Role::Worker => self.worker_problems(),
        };
        for key in self.fields.attachments.keys().filter(|key| *key != "*" && !ids.contains(&key.as_str())) {
            let remedy = "write a logical ID of the group, or `*` for all members";
            problems.push(problem(
                format!("Attachments.{}", excerpt(key)),
                "the key is not in LogicalIDs",
                remedy,
            ));
        }
        refuse(problems)
    }

    fn control_plane_problems(&self, ids: &[&str], machines: &[IpAddr], size: usize) -> Vec<Problem> {
        let mut problems = self.network.conflicts_with(machines);
        if ids.is_empty() && self.fields.boot_service.is_none() {
            let remedy =
                "set `BootService: {}`, or list an IP address for each machine in Allocation.LogicalIDs";
            problems.push(problem(
                "",
                "without BootService, control-plane machines need fixed IP addresses",
                remedy,
            ));
        } else if machines.iter().collect::<BTreeSet<_>>().len() != ids.len() {
            let remedy = "list a different IP address for each machine in Allocation.LogicalIDs";
            problems.push(problem("", "control-plane machines need fixed IP addresses", remedy));
        } else if size.is_multiple_of(2) || size > MAX_CONTROL_PLANE {
            let what = format!(
                "the control plane has {size} machines, but etcd needs a small odd number for its quorum"
            );
            let remedy = match ids.is_empty() {
                true => "set Allocation.Size to 1, 3, 5 or 7",
                false => "list 1, 3, 5 or 7 addresses in Allocation.LogicalIDs",
            };
            problems.push(problem("", what, remedy));
        }
        if self.fields.gpus.is_some() {
            let remedy = "put the machines with GPUs in a group with the flavor kubernetes/worker";
            problems.push(problem(
                "GPUs",
                "the control plane cannot have GPUs, because a failed GPU would get its machine replaced",
                remedy,
            ));
        }
        let all: BTreeSet<&str> = ids.iter().copied().collect();
        if self
            .fields
            .control_plane
            .as_ref()
            .is_some_and(|it| it.iter().map(String::as_str).collect::<BTreeSet<_>>() != all)
        {
            let remedy = "remove the field, and put workers in a group with the flavor kubernetes/worker";
            problems.push(problem(
                "ControlPlane",
                "this list must match Allocation.LogicalIDs, because every member of this group runs the control plane",
                remedy,
            ));
        }
        problems
    }

    /// `KubeBindPort` and `KubeAddOns` are tolerated, because the original's worker groups had them.
    fn worker_problems(&self) -> Vec<Problem> {
        let Fields { endpoint, pod_subnet, service_subnet, kubeadm, .. } = &self.fields;
        let set = [
            ("AddOns", !self.fields.add_ons.is_empty()),
            ("Endpoint", endpoint.is_some()),
            ("PodSubnet", pod_subnet.is_some()),
            ("ServiceSubnet", service_subnet.is_some()),
            ("Kubeadm.ClusterConfiguration", !kubeadm.cluster_configuration.is_empty()),
            ("Kubeadm.InitConfiguration", !kubeadm.init_configuration.is_empty()),
            ("Kubeadm.KubeProxyConfiguration", !kubeadm.kube_proxy_configuration.is_empty()),
        ];
        let misplaced = |(path, _)| {
            problem(
                path,
                "workers get this setting from the control plane",
                "move it to the kubernetes/manager group, or in a cluster's file to ControlPlane.Flavor",
            )
        };
        set.into_iter().filter(|(_, is_set)| *is_set).map(misplaced).collect()
    }
}
