//! `hetzner/network`: a private network with its subnets and routes.

use std::net::Ipv4Addr;

use cloud::{refused, require};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::Error;
use spi::properties::read_opaque;
use types::Opaque;

use super::definition::Definition;
use crate::project::NETWORKS;
use crate::ranges;

pub(super) const DEFINITION: Definition =
    Definition::new::<Network>("network", NETWORKS, request, &["ip_range", "subnets", "routes"]);

#[derive(Deserialize, JsonSchema)]
struct Network {
    ip_range: String,
    subnets: Vec<Subnet>,
    #[serde(default)]
    routes: Vec<Route>,
}

#[derive(Deserialize, JsonSchema)]
struct Subnet {
    ip_range: String,
    network_zone: String,
}

#[derive(Deserialize, JsonSchema)]
struct Route {
    destination: String,
    gateway: Ipv4Addr,
}

fn request(properties: &Opaque) -> Result<Value, Error> {
    let network: Network = read_opaque("hetzner/network", properties)?;
    let whole = ranges::parse("ip_range", &network.ip_range)?;
    ranges::check_network("ip_range", whole)?;
    let (mut subnets, mut routes) = (Vec::new(), Vec::new());
    for (at, it) in network.subnets.iter().enumerate() {
        require(&[(&format!("subnets[{at}].network_zone"), &it.network_zone)])?;
        let path = format!("subnets[{at}].ip_range");
        if !whole.contains(&ranges::parse(&path, &it.ip_range)?) {
            let what = format!("{} is outside the network", it.ip_range);
            return Err(refused(&path, what, &format!("use a range within {whole}")));
        }
        subnets.push(json!({"type": "cloud", "ip_range": it.ip_range, "network_zone": it.network_zone}));
    }
    for (at, it) in network.routes.iter().enumerate() {
        ranges::parse(&format!("routes[{at}].destination"), &it.destination)?;
        routes.push(json!({"destination": it.destination, "gateway": it.gateway}));
    }
    Ok(json!({"ip_range": network.ip_range, "subnets": subnets, "routes": routes}))
}
