//! The named boot steps that turn a stock Debian or Ubuntu machine into a node. Only groups with `BootService` get them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kit::boot::{APT_INSTALL, named_step};
use serde_json::Value;
use template::shell_quote;

use crate::properties::{BUILT_IN_CHECKSUMS, Network, Properties};
use crate::script::Step;

const COMMON: &str = include_str!("install/common.sh");
const PACKAGES: &str = include_str!("install/packages.sh");
const PROBE: &str = include_str!("install/probe.sh");
const SYSTEM: &str = include_str!("install/system.sh");
const PROGRAMS: &str = include_str!("install/programs.sh");
const KUBELET: &str = include_str!("install/kubelet.sh");
const CONTAINERD: &str = include_str!("install/containerd.sh");
const WITHOUT_PROXY: &str = include_str!("install/without_proxy.sh");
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

fn step(name: &str, variables: &[(&str, &str)], parts: &[&str]) -> String {
    let variables = variables.iter().map(|(name, value)| format!("{name}={}\n", shell_quote(value)));
    named_step(name, &(variables.collect::<String>() + &parts.concat()))
}

fn lines(pairs: &BTreeMap<String, String>) -> String {
    pairs.iter().flat_map(|(key, value)| [key.as_str(), " ", value.as_str(), "\n"]).collect()
}

/// A script for [`spi::PROBE_TAG`].
pub(crate) fn probe(properties: &Properties) -> String {
    let install = &properties.fields.install;
    let variables = [
        ("version", properties.version.to_string()),
        ("mirror", install.mirror().to_owned()),
        ("checksums", lines(&install.checksums).to_ascii_lowercase()),
        ("pinned", install.containerd_version.clone().unwrap_or_default()),
    ];
    variables.map(|(name, value)| format!("{name}={}\n", shell_quote(&value))).concat() + COMMON + PROBE
}

impl Installation<'_> {
    /// All steps of a machine. The last is `script`, which runs kubeadm.
    pub(crate) fn steps(&self, last: Step, script: &str) -> Vec<String> {
        let Self { properties, network, .. } = self;
        let (install, version) = (&properties.fields.install, properties.version.to_string());
        let mut programs = Vec::from_iter(network.endpoint.is_none().then_some("haproxy"));
        programs.extend((properties.version.minor <= LAST_WITH_CONNTRACK).then_some("conntrack"));
        let kubelet = &properties.fields.kubeadm.kubelet_configuration;
        let allows_swap = (kubelet.get("failSwapOn") == Some(&Value::Bool(false))).to_string();
        let servers: Vec<String> = self.control_plane.iter().map(IpAddr::to_string).collect();
        let subnets = format!("{},{}", network.pod_subnet, network.service_subnet);
        let direct = format!("{},{},{subnets}", network.api_address(), servers.join(","));
        vec![
            step(
                "install packages",
                &[
                    ("programs", &programs.join(" ")),
                    ("pinned", install.containerd_version.as_deref().unwrap_or_default()),
                ],
                &[COMMON, APT_INSTALL, PACKAGES],
            ),
            step(
                "prepare the system",
                &[("allows_swap", &allows_swap), ("subnets", &subnets)],
                &[COMMON, SYSTEM],
            ),
            step(
                "install Kubernetes",
                &[
                    ("version", &version),
                    ("mirror", install.mirror()),
                    ("checksums", &lines(&install.checksums).to_ascii_lowercase()),
                    ("built_in", BUILT_IN_CHECKSUMS),
                    ("node", self.node),
                    ("cloud", properties.fields.cloud_provider.map_or("", |it| it.name())),
                    ("control_plane", servers.first().map_or("", String::as_str)),
                ],
                &[COMMON, PROGRAMS, KUBELET],
            ),
            step(
                "configure containerd",
                &[
                    ("version", &version),
                    ("repository", self.image_repository.unwrap_or_default()),
                    ("registries", &lines(&install.registry_mirrors)),
                    ("direct", &direct),
                ],
                &[COMMON, CONTAINERD],
            ),
            // The script has its own retries. `||` directly after it would turn off its `set -e`.
            step(
                if last == Step::Init { "kubeadm init" } else { "kubeadm join" },
                &[("direct", &direct)],
                &[WITHOUT_PROXY, "(\n", script, ")\n[ $? = 0 ] || exit 78\n"],
            ),
        ]
    }
}
