//! The named boot steps that turn a stock Debian or Ubuntu machine into a node. Only groups with `BootService` get them.

use std::net::IpAddr;

use kit::boot::{APT_INSTALL, KERNEL_LIMITS, WRITE_FILE, named_step};
use serde_json::Value;
use template::shell_quote;
use types::boot::{ADDRESS_CHECK, DEFERRED_STEP};
use types::versions::VERSIONS;

use crate::properties::{Network, Properties};
use crate::registries;
use crate::script::Step;

pub(crate) const COMMON: &str = include_str!("install/common.sh");
const ADDRESS: &str = include_str!("install/address.sh");
pub(crate) const DOWNLOAD: &str = include_str!("install/download.sh");
const RUNTIME: &str = include_str!("install/runtime.sh");
const FIRST_RUNTIME: &str = include_str!("install/first_runtime.sh");
const PACKAGES: &str = include_str!("install/packages.sh");
const PROBE: &str = include_str!("install/probe.sh");
const SYSTEM: &str = include_str!("install/system.sh");
pub(crate) const PROGRAMS: &str = include_str!("install/programs.sh");
const KUBELET: &str = include_str!("install/kubelet.sh");
const CONTAINERD: &str = include_str!("install/containerd.sh");
pub(crate) const WITHOUT_PROXY: &str = include_str!("install/without_proxy.sh");
/// The last minor version whose kubeadm requires the program `conntrack`.
const LAST_WITH_CONNTRACK: u32 = 31;

pub(crate) struct Installation<'a> {
    pub(crate) properties: &'a Properties,
    pub(crate) node: &'a str,
    pub(crate) network: &'a Network,
    pub(crate) control_plane: &'a [IpAddr],
    /// The control plane's `imageRepository`, which has the workers' pause image too.
    pub(crate) image_repository: Option<&'a str>,
}

pub(crate) fn assignments(variables: &[(&str, &str)]) -> String {
    variables.iter().map(|(name, value)| format!("{name}={}\n", shell_quote(value))).collect()
}

fn step(name: &str, variables: &[(&str, &str)], parts: &[&str]) -> String {
    named_step(name, &(assignments(variables) + &parts.concat()))
}

fn lines<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    pairs.into_iter().flat_map(|(key, value)| [key.as_str(), " ", value.as_str(), "\n"]).collect()
}

/// The variables that decide which containerd a machine gets, and the function `locate_runtime`.
fn runtime_variables(properties: &Properties) -> String {
    let install = &properties.fields.install;
    let runtime = install.runtime.clone().unwrap_or_default();
    let [containerd_path, runc_path] = runtime.paths("${architecture}");
    let locate = format!(
        "locate_runtime() {{ find_architecture; containerd_path={containerd_path} runc_path={runc_path}; }}\n"
    );
    locate
        + &assignments(&[
            ("pinned", install.containerd_version.as_deref().unwrap_or_default()),
            ("containerd", &runtime.containerd),
            ("runc", &runtime.runc),
            ("min_containerd", &VERSIONS.components(&properties.version.to_string()).min_containerd),
        ])
}

/// The shell functions that download and install `Install.Runtime`, with all that they need.
pub(crate) fn runtime_functions(properties: &Properties) -> String {
    let runtime = properties.fields.install.runtime.clone().unwrap_or_default();
    let variables = assignments(&[("mirror", runtime.mirror()), ("checksums", &lines(&runtime.checksums()))]);
    [&variables, &runtime_variables(properties), COMMON, WRITE_FILE, DOWNLOAD, RUNTIME].concat()
}

/// The variables of [`PROGRAMS`], except for its destination `bin`.
pub(crate) fn program_variables(properties: &Properties) -> String {
    let install = &properties.fields.install;
    let version = properties.version.to_string();
    let release = format!("{}/", version.trim_start_matches('v'));
    assignments(&[
        ("version", &version),
        ("mirror", install.mirror()),
        ("checksums", &lines(&install.checksums).to_ascii_lowercase()),
        ("built_in", &lines(VERSIONS.checksums.iter().filter(|(key, _)| key.starts_with(&release)))),
    ])
}

/// A script for [`spi::PROBE_TAG`].
pub(crate) fn probe(properties: &Properties) -> String {
    let install = &properties.fields.install;
    let variables = assignments(&[
        ("version", &properties.version.to_string()),
        ("mirror", install.mirror()),
        ("checksums", &lines(&install.checksums).to_ascii_lowercase()),
        ("runtime_mirror", install.runtime.as_ref().map_or("", |it| it.mirror())),
    ]);
    variables + &runtime_variables(properties) + COMMON + PROBE
}

impl Installation<'_> {
    /// All steps of a machine. The last is `script`, which runs kubeadm, or is deferred.
    pub(crate) fn steps(&self, last: Step, script: Option<&str>) -> Vec<String> {
        let Self { properties, network, .. } = self;
        let (install, version) = (&properties.fields.install, properties.version.to_string());
        let mut programs = Vec::from_iter(network.endpoint.is_none().then_some("haproxy"));
        programs.extend((properties.version.minor <= LAST_WITH_CONNTRACK).then_some("conntrack"));
        let kubelet = &properties.fields.kubeadm.kubelet_configuration;
        let allows_swap = (kubelet.get("failSwapOn") == Some(&Value::Bool(false))).to_string();
        let servers: Vec<String> = self.control_plane.iter().map(IpAddr::to_string).collect();
        let subnets = format!("{},{}", network.pod_subnet, network.service_subnet);
        let direct = format!("{},{},{subnets}", network.api_address(), servers.join(","));
        let runtime = runtime_variables(properties);
        let write = |(path, text): &(String, String)| {
            format!("printf %s {} | write_file {} 600\n", shell_quote(text), shell_quote(path))
        };
        let mirrors = String::from_iter(registries::mirror_files(install).iter().map(write));
        let mut steps = Vec::from_iter(self.address_check());
        steps.push(step(
            "install packages",
            &[("programs", &programs.join(" "))],
            &[&runtime, COMMON, WRITE_FILE, APT_INSTALL, PACKAGES],
        ));
        if install.runtime.is_some() {
            steps.push(step("install containerd", &[], &[&runtime_functions(properties), FIRST_RUNTIME]));
        }
        steps.extend([
            step(
                "prepare the system",
                &[("allows_swap", &allows_swap), ("subnets", &subnets)],
                &[COMMON, WRITE_FILE, KERNEL_LIMITS, SYSTEM],
            ),
            step(
                "install Kubernetes",
                &[
                    ("bin", "/usr/local/bin"),
                    ("node", self.node),
                    ("cloud", properties.fields.cloud_provider.map_or("", |it| it.name())),
                    ("control_plane", servers.first().map_or("", String::as_str)),
                ],
                &[&program_variables(properties), COMMON, WRITE_FILE, DOWNLOAD, PROGRAMS, KUBELET],
            ),
            step(
                "configure containerd",
                &[
                    ("version", &version),
                    ("repository", self.image_repository.unwrap_or_default()),
                    ("direct", &direct),
                ],
                &[COMMON, WRITE_FILE, &mirrors, CONTAINERD],
            ),
        ]);
        steps.push(match script {
            // The script has its own retries. `||` directly after it would turn off its `set -e`.
            Some(script) => step(
                if last == Step::Init { "kubeadm init" } else { "kubeadm join" },
                &[("direct", &direct)],
                &[WITHOUT_PROXY, "(\n", script, ")\n[ $? = 0 ] || exit 78\n"],
            ),
            None => named_step(DEFERRED_STEP, ""),
        });
        steps
    }

    /// None if the machine uses neither of Kubernetes' own download sites.
    fn address_check(&self) -> Option<String> {
        let install = &self.properties.fields.install;
        let mirror = if install.has_default_mirror() { install.mirror() } else { "" };
        let uses_registry =
            self.image_repository.is_none() && !install.registry_mirrors.contains_key("registry.k8s.io");
        let variables = [
            ("version", &*self.properties.version.to_string()),
            ("mirror", mirror),
            ("checksums", &lines(&install.checksums).to_ascii_lowercase()),
            ("uses_registry", &uses_registry.to_string()),
        ];
        (uses_registry || !mirror.is_empty()).then(|| step(ADDRESS_CHECK, &variables, &[COMMON, ADDRESS]))
    }
}
