//! `StaticAddress`: the plugin chooses a container's address, because the engine releases a dynamic address at every stop.
//!
//! The containers' own configurations are the only record, so removing a container frees its address.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use bollard::Docker;
use bollard::models::{ContainerCreateBody, ContainerSummary, IpamConfig};
use ipnet::Ipv4Net;
use spi::{Class, Error};
use tokio::sync::{Mutex, MutexGuard};

use crate::{engine, listing};

#[derive(Default)]
pub(crate) struct StaticAddresses(Mutex<()>);

impl StaticAddresses {
    /// Writes a free address into `body`, unless the spec has chosen an address. Hold the guard until the container exists.
    ///
    /// Another process may choose the same address. The engine then refuses to start the second container, whose creation fails.
    pub(crate) async fn assign(
        &self,
        docker: &Docker,
        body: &mut ContainerCreateBody,
    ) -> Result<MutexGuard<'_, ()>, Error> {
        let guard = self.0.lock().await;
        let name = body.host_config.as_ref().and_then(|it| it.network_mode.clone()).unwrap_or_default();
        let endpoints =
            body.networking_config.get_or_insert_default().endpoints_config.get_or_insert_default();
        let own = endpoints.entry(name.clone()).or_default().ipam_config.get_or_insert_default();
        if own.ipv4_address.as_deref().is_none_or(str::is_empty) {
            let network = docker.inspect_network(&name, None).await.map_err(engine::failed)?;
            let subnets = network.ipam.and_then(|it| it.config).unwrap_or_default();
            let taken = taken(listing::list(docker, None).await?);
            let Some(address) = subnets.iter().find_map(|it| highest_free(it, &taken)) else {
                let why = format!(
                    "docker: StaticAddress: network `{name}` has no free IPv4 address outside its IPRange; \
                     remove unused containers, including stopped ones, or use a larger subnet"
                );
                return Err(Error::new(Class::Exhausted, why));
            };
            own.ipv4_address = Some(address.to_string());
        }
        Ok(guard)
    }
}

/// The addresses that containers have now, or will have when they start.
fn taken(containers: Vec<ContainerSummary>) -> BTreeSet<Ipv4Addr> {
    let endpoints = containers.into_iter().filter_map(|it| it.network_settings?.networks).flatten();
    endpoints
        .flat_map(|(_, it)| [it.ip_address, it.ipam_config.and_then(|it| it.ipv4_address)])
        .filter_map(|it| it?.parse().ok())
        .collect()
}

/// The engine assigns the lowest addresses first, so even without an `IPRange` it reaches these last.
fn highest_free(config: &IpamConfig, taken: &BTreeSet<Ipv4Addr>) -> Option<Ipv4Addr> {
    let subnet: Ipv4Net = config.subnet.as_deref()?.parse().ok()?;
    let dynamic: Option<Ipv4Net> = config.ip_range.as_deref().and_then(|it| it.parse().ok());
    let auxiliary = config.auxiliary_addresses.iter().flat_map(|it| it.values());
    let mut reserved: Vec<Ipv4Addr> =
        auxiliary.chain(&config.gateway).filter_map(|it| it.parse().ok()).collect();
    // The engine does not always report the default gateway.
    reserved.extend(subnet.hosts().next());
    subnet.hosts().rfind(|it| {
        !(dynamic.is_some_and(|range| range.contains(it)) || reserved.contains(it) || taken.contains(it))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn an_address_is_free_unless_the_network_or_a_running_or_stopped_container_has_it() {
        let container = |endpoint: Value| -> ContainerSummary {
            from_value(json!({"NetworkSettings": {"Networks": {"n": endpoint}}})).unwrap()
        };
        let stopped = container(json!({"IPAddress": "", "IPAMConfig": {"IPv4Address": "10.0.0.6"}}));
        let taken = taken(vec![stopped, container(json!({"IPAddress": "10.0.0.5"}))]);
        for (config, expected) in [
            (json!({"Subnet": "10.0.0.0/29"}), Some(4)),
            (json!({"Subnet": "10.0.0.0/29", "Gateway": "10.0.0.4"}), Some(3)),
            (json!({"Subnet": "10.0.0.0/29", "AuxiliaryAddresses": {"a": "10.0.0.4"}}), Some(3)),
            (json!({"Subnet": "10.0.0.0/24", "IPRange": "10.0.0.128/25"}), Some(127)),
            (json!({"Subnet": "10.0.0.4/30"}), None),
            (json!({"Subnet": "fd00::/64"}), None),
        ] {
            let free = highest_free(&from_value(config.clone()).unwrap(), &taken);
            assert_eq!(free, expected.map(|last| Ipv4Addr::new(10, 0, 0, last)), "{config}");
        }
    }
}
