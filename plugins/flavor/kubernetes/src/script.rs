//! The boot script of a machine.

use std::fmt::Write;
use std::net::{IpAddr, SocketAddr};

use serde_json::Value;
use template::shell_quote;

use crate::kubeadm::{DIRECTORY, KUBELET_PATCH};
use crate::machine::address_placeholder;
use crate::properties::{PROXY_PORT, Properties};

const BODY: &str = include_str!("boot.sh");
const INIT: &str = include_str!("init.sh");
const JOIN: &str = include_str!("join.sh");
pub(crate) const FOLLOW: &str = include_str!("follow.sh");
const START_FOLLOWING: &str = include_str!("start_following.sh");
const OWN_ADDRESS: &str = "\"${INFRAKIT_ADDRESS:?this machine has no route to a manager}\"";
/// Where [`BODY`] begins to write the script that reports the end of the boot.
const REPORT: &str = "/var/lib/infrakit-boot/report-kubernetes <<END\n";
/// The boot service runs that script with the user's proxy, which need not reach the API. User data has no room for both forms.
const BOOT_SERVICE_REPORT: &str = "\"$INFRAKIT_BOOT_DIR/report-kubernetes\" <<END\nexport NO_PROXY=*\n";
/// An image that brings its own kubelet may lack the second file.
const RESTRICT_KUBELET_FILES: &str =
    "chmod 600 /var/lib/kubelet/config.yaml /etc/systemd/system/kubelet.service.d/10-kubeadm.conf || :\n";
/// For a restore during a rotation. kubeadm gives the joining machines only the first authority.
const PUBLISH_AUTHORITIES: &str = "kube -n kube-public get configmap cluster-info -o yaml | \
    sed \"s|authority-data: .*|authority-data: $(base64 -w 0 /etc/kubernetes/pki/ca.crt)|\" | kube replace -f -\n";
/// The ConfigMap in `kube-system` that the first machine creates last. It proves that `kubeadm init` has completed.
pub(crate) const ESTABLISHED_MARKER: &str = "infrakit-established";

/// What a machine does at boot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Init,
    JoinControlPlane,
    JoinWorker,
}

pub(crate) struct Script<'a> {
    pub(crate) properties: &'a Properties,
    pub(crate) node: &'a str,
    pub(crate) step: Step,
    /// The configuration of the local proxy, if the cluster uses one.
    pub(crate) proxy: Option<String>,
    /// Whether that proxy follows the addresses of the control plane.
    pub(crate) follows: bool,
    /// Paths and contents.
    pub(crate) files: Vec<(String, String)>,
}

/// HAProxy's configuration. The TLS connections pass through, so clients verify the servers themselves.
pub(crate) fn proxy_configuration(servers: &[IpAddr], port: u16) -> String {
    let mut text = format!(
        "global\n maxconn 2000\nlisten api\n bind 127.0.0.1:{PROXY_PORT}\n mode tcp\n timeout connect 1s\n timeout check 5s\n \
         timeout client 4h\n timeout server 4h\n retries 3\n option redispatch 1\n option httpchk GET /readyz\n \
         default-server check check-ssl verify none inter 1s fall 2 rise 1 on-marked-down shutdown-sessions\n"
    );
    for (number, address) in servers.iter().enumerate() {
        let _ = writeln!(text, " server api-{number} {}", SocketAddr::new(*address, port));
    }
    text
}

impl Script<'_> {
    /// The script runs in a subshell, so that its options and its `exit` do not affect the commands of other flavors after it.
    pub(crate) fn render(mut self) -> String {
        let fields = &self.properties.fields;
        let patches = fields
            .kubeadm
            .patches
            .iter()
            .map(|(name, text)| (format!("{DIRECTORY}/patches/{name}"), text.clone()));
        self.files.extend(patches);
        if !fields.kubeadm.kubelet_configuration.is_empty() {
            let patch = Value::Object(fields.kubeadm.kubelet_configuration.clone()).to_string();
            self.files.push((KUBELET_PATCH.to_owned(), patch));
        }
        // A repeated `kubeadm init` empties the kubelet's directory, and writes these files again.
        self.files.extend(crate::registries::login_file(&fields.install));
        let mut finish = String::new();
        if self.follows {
            self.files.push((format!("{DIRECTORY}/follow.sh"), kit::boot::minify(FOLLOW)));
            finish = kit::boot::minify(START_FOLLOWING);
        }
        if fields.hardened {
            finish += RESTRICT_KUBELET_FILES;
        }
        for (number, add_on) in
            fields.kube_add_ons.iter().enumerate().filter(|_| self.step != Step::JoinWorker)
        {
            let mut source = add_on.path.clone();
            if source.is_empty() {
                source = format!("{DIRECTORY}/add-on-{number}.yaml");
                self.files.push((source.clone(), add_on.manifest.clone()));
            }
            let _ = writeln!(finish, "apply {} {}", shell_quote(&add_on.name), shell_quote(&source));
        }
        if self.step == Step::JoinControlPlane && fields.boot_service.is_some() {
            finish += &crate::core_dns::announcement();
        }
        if self.step == Step::Init && self.properties.key_stage().is_rotating() {
            finish += PUBLISH_AUTHORITIES;
        }
        if self.step == Step::Init {
            let marker = format!("{DIRECTORY}/established.json");
            let object = serde_json::json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": ESTABLISHED_MARKER, "namespace": "kube-system"}});
            self.files.push((marker.clone(), object.to_string()));
            let _ = writeln!(finish, "apply {ESTABLISHED_MARKER} {marker}");
        }
        let placeholder = address_placeholder(self.node);
        let write = |(path, text): &(String, String)| {
            let parts: Vec<_> = text.split(placeholder.as_str()).map(shell_quote).collect();
            format!("file {} {}\n", shell_quote(path), parts.join(OWN_ADDRESS))
        };
        let (command, settings, functions) = match self.step {
            Step::Init => ("init", &fields.kubeadm.init_configuration, INIT),
            Step::JoinControlPlane | Step::JoinWorker => ("join", &fields.kubeadm.join_configuration, JOIN),
        };
        // The script's `--skip-phases` overrides the list in the configuration.
        let skipped = settings.get("skipPhases").and_then(Value::as_array);
        let skipped: Vec<&str> = skipped.into_iter().flatten().filter_map(Value::as_str).collect();
        // A restore needs the boot service, and user data has no room for its hooks.
        let is_needed = |line: &&str| fields.boot_service.is_some() || !line.contains("restore");
        let functions = String::from_iter(functions.split_inclusive('\n').filter(is_needed));
        let report = if fields.boot_service.is_some() { BOOT_SERVICE_REPORT } else { REPORT };
        format!(
            "#!/bin/sh\n(\nnode={} version={} command={command} skipped={}\nproxy={}\nwrite_files() {{\n{}}}\nfinish() {{\n:\n{finish}}}\n{})\n[ $? = 0 ] || exit 1\n",
            shell_quote(self.node),
            self.properties.version,
            shell_quote(&skipped.join(",")),
            shell_quote(&self.proxy.unwrap_or_default()),
            self.files.iter().map(write).collect::<String>(),
            kit::boot::minify(&(functions + BODY).replace(REPORT, report)),
        )
    }
}
