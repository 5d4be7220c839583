//! The settings and files of a hardened machine. A flag or a field that the user has set stays as it is.

use serde_json::{Value, json};

use crate::keys::of_generation;
use crate::properties::{Properties, Role};
use crate::record::Hardening;

const FILES: &str = "/etc/kubernetes/infrakit/api-server";
const AUDIT_LOGS: &str = "/var/log/kubernetes-audit";
/// kubeadm applies patches in the order of their names, and the name of a user's patch sorts after this one.
const KUBELET_PATCH: &str = "kubeletconfiguration!defaults+merge.json";

/// A flag of the API server that can be turned on only when other machines are hardened too.
pub(crate) struct Switch {
    pub(crate) flag: &'static str,
    pub(crate) off: &'static str,
    pub(crate) on: &'static str,
}

/// With `off`, an API server reads encrypted Secrets, but writes plain text, which the servers without the key can read.
pub(crate) const ENCRYPTION: Switch = Switch {
    flag: "encryption-provider-config",
    off: "/etc/kubernetes/infrakit/api-server/decrypt-only.json",
    on: "/etc/kubernetes/infrakit/api-server/encrypt.json",
};
/// With `on`, `kubectl logs` fails for a kubelet with a self-signed certificate.
pub(crate) const KUBELET_VERIFICATION: Switch =
    Switch { flag: "kubelet-certificate-authority", off: "", on: "/etc/kubernetes/pki/ca.crt" };

impl Switch {
    pub(crate) fn value(&self, is_on: bool) -> &'static str {
        if is_on { self.on } else { self.off }
    }

    pub(crate) fn is_set_by_user(&self, properties: &Properties) -> bool {
        let kubeadm = &properties.fields.kubeadm;
        let flags = kubeadm.cluster_configuration.get("apiServer").and_then(|it| it["extraArgs"].as_array());
        flags.into_iter().flatten().any(|it| it["name"] == self.flag)
            || kubeadm.patches.values().any(|it| it.contains(self.flag))
    }
}

/// A merge patch would replace the whole list.
fn add_missing(list: &mut Value, entries: impl IntoIterator<Item = Value>) {
    let mut all = list.as_array().cloned().unwrap_or_default();
    for entry in entries {
        if all.iter().all(|it| it["name"] != entry["name"]) {
            all.push(entry);
        }
    }
    *list = all.into();
}

/// The properties with which a hardened machine boots.
pub(crate) fn apply(properties: &Properties, role: Role, stage: Hardening) -> Properties {
    let mut hardened = properties.clone();
    hardened.fields.hardened = true;
    let kubelet = json!({
        "serverTLSBootstrap": true,
        "seccompDefault": true,
        "podPidsLimit": 8192,
        "kubeReserved": {"memory": "256Mi", "pid": "1000"},
        "systemReserved": {"memory": "128Mi", "pid": "1000"},
    });
    hardened.fields.kubeadm.patches.insert(KUBELET_PATCH.to_owned(), kubelet.to_string());
    if role == Role::Worker {
        return hardened;
    }
    let flag = |name: &str, value: &str| json!({"name": name, "value": value});
    let volume = |name: &str, path: &str, is_read_only: bool| json!({"name": name, "hostPath": path, "mountPath": path, "readOnly": is_read_only, "pathType": "DirectoryOrCreate"});
    let mut flags = vec![
        flag("admission-control-config-file", &format!("{FILES}/admission.yaml")),
        flag("audit-policy-file", &format!("{FILES}/audit.yaml")),
        flag("audit-log-path", &format!("{AUDIT_LOGS}/audit.log")),
        flag("audit-log-maxage", "30"),
        flag("audit-log-maxbackup", "10"),
        flag("audit-log-maxsize", "100"),
        flag("audit-log-compress", "true"),
        flag("service-account-extend-token-expiration", "false"),
    ];
    for (switch, is_on) in
        [(ENCRYPTION, stage.encrypts_secrets), (KUBELET_VERIFICATION, stage.verifies_kubelets)]
    {
        if !switch.is_set_by_user(properties) {
            flags.push(flag(switch.flag, switch.value(is_on)));
        }
    }
    let configuration = &mut hardened.fields.kubeadm.cluster_configuration;
    for name in ["apiServer", "controllerManager", "scheduler"] {
        let component = configuration.entry(name).or_insert(Value::Null);
        if !component.is_object() {
            *component = json!({});
        }
        add_missing(&mut component["extraArgs"], [flag("profiling", "false")]);
    }
    let api_server = &mut configuration["apiServer"];
    add_missing(&mut api_server["extraArgs"], flags);
    let volumes = [volume("infrakit-settings", FILES, true), volume("infrakit-audit", AUDIT_LOGS, false)];
    add_missing(&mut api_server["extraVolumes"], volumes);
    hardened
}

/// The paths and contents of the files that the API server's flags name, apart from the [`encryption_files`].
pub(crate) fn api_server_files(properties: &Properties) -> [(String, String); 2] {
    let rules = &properties.fields.audit_rules;
    let audit_policy = match rules.is_empty() {
        true => include_str!("hardened_settings/audit.yaml").to_owned(),
        false => json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"], "rules": rules}).to_string(),
    };
    [
        (format!("{FILES}/admission.yaml"), include_str!("hardened_settings/admission.yaml").to_owned()),
        (format!("{FILES}/audit.yaml"), audit_policy),
    ]
}

/// `keys` has each key with its generation. The first key encrypts.
pub(crate) fn encryption_files(keys: &[(u32, String)]) -> [(String, String); 2] {
    let entry = |(generation, key): &(u32, String)| json!({"name": of_generation("infrakit", *generation), "secret": key});
    let plain = json!({"identity": {}});
    let encrypted = json!({"secretbox": {"keys": Vec::from_iter(keys.iter().map(entry))}});
    // The first provider writes, and all of them read.
    let encryption = |providers: [&Value; 2]| {
        let resources = json!([{"resources": ["secrets"], "providers": providers}]);
        json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources})
    };
    [
        (ENCRYPTION.off.to_owned(), encryption([&plain, &encrypted]).to_string()),
        (ENCRYPTION.on.to_owned(), encryption([&encrypted, &plain]).to_string()),
    ]
}
