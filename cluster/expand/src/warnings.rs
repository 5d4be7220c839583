//! Warnings about a cluster as a whole: firewall rules that probably lock the operator out, and an unsupported Kubernetes release.

use std::net::IpAddr;

use model::versions::VERSIONS;
use serde_json::Value;

use crate::input::Input;
use crate::release::release_of;

fn is_public_ipv4(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(address) if !address.is_private())
}

/// The unspecified address counts, because the range `0.0.0.0/0` includes every private network.
fn is_private_ipv4(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(address) if address.is_private() || address.is_unspecified())
}

fn is_private_host(host: &Value) -> bool {
    host["address"].as_str().and_then(|address| address.parse().ok()).is_some_and(is_private_ipv4)
}

impl Input<'_> {
    pub(crate) fn warnings(&self, today: &str) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.features.firewall && self.excludes_all(is_public_ipv4) {
            warnings.push(
                "Access.From has no public IPv4 range, so you will probably not reach the cluster".to_owned(),
            );
        }
        // `cluster init` writes the operator's public address, but hosts on the same network see a private address.
        let hosts = &self.cluster.provider.hosts;
        let has_private_hosts = !hosts.is_empty() && hosts.iter().all(is_private_host);
        if self.cluster.has_host_firewall() && has_private_hosts && self.excludes_all(is_private_ipv4) {
            warnings.push(
                "the hosts have private addresses, and Access.From has only public ones; add the address from which you reach the hosts".to_owned(),
            );
        }
        warnings
            .extend(release_of(self.cluster).and_then(|release| VERSIONS.support_warning(release, today)));
        warnings
    }

    /// Whether `Access.From` is set, and has no range of this class.
    fn excludes_all(&self, is_in_class: fn(IpAddr) -> bool) -> bool {
        let ranges = &self.cluster.access.from;
        !ranges.is_empty() && !ranges.iter().any(|range| is_in_class(range.addr()))
    }
}
