//! The configuration that kubeadm gets on a machine. kubeadm reads YAML, of which JSON is a subset.

use std::net::IpAddr;

use serde_json::{Map, Value, json};

use crate::properties::{Properties, Role};

const API_VERSION: &str = "kubeadm.k8s.io/v1beta4";
/// Where the boot script writes its files.
pub(crate) const DIRECTORY: &str = "/etc/kubernetes/infrakit";
/// The file with `Kubeadm.KubeletConfiguration`.
pub(crate) const KUBELET_PATCH: &str =
    "/etc/kubernetes/infrakit/patches/kubeletconfiguration-infrakit+merge.json";

/// How a machine registers as a Node.
pub(crate) struct Registration<'a> {
    pub(crate) role: Role,
    pub(crate) properties: &'a Properties,
    pub(crate) node: &'a str,
    /// An IP address, or its placeholder.
    pub(crate) address: Option<String>,
    /// The plugin's own labels.
    pub(crate) labels: Vec<(&'static str, String)>,
}

fn merged(mut base: Value, patch: &Map<String, Value>) -> Value {
    json_patch::merge(&mut base, &patch.clone().into());
    base
}

fn cluster_configuration(properties: &Properties) -> Value {
    let network = &properties.network;
    let base = json!({
        "apiVersion": API_VERSION,
        "kind": "ClusterConfiguration",
        "clusterName": properties.cluster,
        "kubernetesVersion": properties.version.to_string(),
        "controlPlaneEndpoint": network.api_address(),
        "encryptionAlgorithm": "ECDSA-P256",
        "networking": {"podSubnet": network.pod_subnet, "serviceSubnet": network.service_subnet},
    });
    merged(base, &properties.fields.kubeadm.cluster_configuration)
}

/// The documents for `kubeadm certs renew`. They have few settings, because the machine's kubeadm may be older than `Version`.
pub(crate) fn renewal(properties: &Properties, node: &str, address: IpAddr, version: &str) -> String {
    let init = json!({
        "apiVersion": API_VERSION,
        "kind": "InitConfiguration",
        "localAPIEndpoint": {"advertiseAddress": address},
        "nodeRegistration": {"name": node},
    });
    let mut cluster = cluster_configuration(properties);
    let needed =
        ["apiVersion", "kind", "certificateValidityPeriod", "certificatesDir", "encryptionAlgorithm"];
    cluster
        .as_object_mut()
        .into_iter()
        .for_each(|fields| fields.retain(|name, _| needed.contains(&name.as_str())));
    cluster["kubernetesVersion"] = version.into();
    format!("{init}\n---\n{cluster}\n")
}

impl Registration<'_> {
    /// The documents for `kubeadm init`.
    pub(crate) fn init(&self) -> String {
        let kubeadm = &self.properties.fields.kubeadm;
        let mut init = self.document("InitConfiguration", &kubeadm.init_configuration);
        init["localAPIEndpoint"] = self.api_endpoint();
        // No machine uses a token. The one that kubeadm insists on expires before it can be abused.
        init["bootstrapTokens"] = init.get("bootstrapTokens").cloned().unwrap_or(json!([{"ttl": "1s"}]));
        let proxy =
            json!({"apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration"});
        let proxy = merged(proxy, &kubeadm.kube_proxy_configuration);
        format!("{init}\n---\n{}\n---\n{proxy}\n", cluster_configuration(self.properties))
    }

    /// The document for `kubeadm join`.
    pub(crate) fn join(&self, as_control_plane: bool) -> String {
        let mut join = self.document("JoinConfiguration", &self.properties.fields.kubeadm.join_configuration);
        join["discovery"] = json!({"file": {"kubeConfigPath": format!("{DIRECTORY}/discovery.conf")}});
        if as_control_plane {
            join["controlPlane"] = json!({"localAPIEndpoint": self.api_endpoint()});
        }
        format!("{join}\n")
    }

    /// The documents with which a joining control-plane machine publishes the cluster's configuration. The first only keeps kubeadm
    /// from guessing the machine's address and runtime.
    pub(crate) fn upload(&self) -> String {
        let own = self.properties.fields.kubeadm.join_configuration.get("nodeRegistration");
        let init = json!({
            "apiVersion": API_VERSION,
            "kind": "InitConfiguration",
            "localAPIEndpoint": self.api_endpoint(),
            "nodeRegistration": {"name": self.node, "criSocket": own.map(|it| &it["criSocket"])},
        });
        format!("{init}\n---\n{}\n", cluster_configuration(self.properties))
    }

    /// kubeadm taints a control-plane Node only once. With this flag, a Node that was deleted returns with its taints.
    fn taint_flag(&self) -> Option<String> {
        let text = |taint: &Value| {
            let [key, value, effect] =
                ["key", "value", "effect"].map(|it| taint[it].as_str().unwrap_or_default());
            format!("{key}={value}:{effect}")
        };
        let taints: Vec<String> = self.properties.control_plane_taints().iter().map(text).collect();
        (self.role == Role::ControlPlane && !taints.is_empty()).then(|| taints.join(","))
    }

    fn api_endpoint(&self) -> Value {
        json!({"advertiseAddress": self.address, "bindPort": self.properties.network.port})
    }

    fn document(&self, kind: &str, patch: &Map<String, Value>) -> Value {
        let base = json!({
            "apiVersion": API_VERSION,
            "kind": kind,
            "nodeRegistration": {"name": self.node},
            "patches": {"directory": format!("{DIRECTORY}/patches")},
        });
        let mut document = merged(base, patch);
        let registration = &mut document["nodeRegistration"];
        if let Some(taints) = &self.properties.taints {
            registration["taints"] = json!(taints);
        }
        let labels = self.properties.labels.iter().map(|(key, value)| (key.as_str(), value));
        let labels = labels.chain(self.labels.iter().map(|(key, value)| (*key, value)));
        // Only the machine knows a cloud's own ID, so install/kubelet.sh sets that.
        let has_own_id = self.properties.fields.cloud_provider.is_none();
        let own = [
            (
                "node-labels",
                Some(labels.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")),
            ),
            (
                "provider-id",
                has_own_id.then(|| format!("infrakit:///{}/{}", self.properties.cluster, self.node)),
            ),
            ("register-with-taints", self.taint_flag()),
            ("node-ip", self.address.clone()),
        ];
        // A merge patch would replace the whole list, so the user's arguments are extended instead.
        let mut arguments = registration["kubeletExtraArgs"].as_array().cloned().unwrap_or_default();
        for (name, value) in own {
            if value.is_some() && arguments.iter().all(|it| it["name"] != name) {
                arguments.push(json!({"name": name, "value": value}));
            }
        }
        registration["kubeletExtraArgs"] = arguments.into();
        document
    }
}
