//! `hetzner/load-balancer`. The services and targets that its spec does not name are left alone, because an ingress may own them.

use std::num::NonZeroU16;

use cloud::json::{compact, items, non_empty, text};
use cloud::{refused, require};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::Error;
use spi::properties::read_opaque;
use types::Opaque;

use super::definition::{Correction, Definition, in_place_if};
use crate::project::LOAD_BALANCERS;
use crate::properties::Id;
use crate::services::{self, Service};

pub(super) const DEFINITION: Definition = Definition {
    is_ready: Some(|it| !addresses(it).is_empty()),
    addresses,
    change_method: |from, to| {
        in_place_if(["location", "network", "public_interface"].iter().all(|it| from[*it] == to[*it]))
    },
    corrections,
    ..Definition::new::<LoadBalancer>("load-balancer", LOAD_BALANCERS, request, FIELDS)
};

const FIELDS: &[&str] = &["load_balancer_type", "public_net", "private_net", "services", "targets"];

#[derive(Deserialize, JsonSchema)]
struct LoadBalancer {
    load_balancer_type: String,
    location: String,
    network: Option<Id>,
    public_interface: Option<bool>,
    #[serde(default)]
    services: Vec<TcpService>,
    #[serde(default)]
    label_selector: String,
}

#[derive(Deserialize, JsonSchema)]
struct TcpService {
    listen_port: NonZeroU16,
    destination_port: Option<NonZeroU16>,
    health_path: Option<String>,
    #[serde(default)]
    health_tls: bool,
}

fn request(properties: &Opaque) -> Result<Value, Error> {
    let it: LoadBalancer = read_opaque("hetzner/load-balancer", properties)?;
    require(&[("load_balancer_type", &it.load_balancer_type), ("location", &it.location)])?;
    if it.public_interface == Some(false) && it.network.is_none() {
        return Err(refused("public_interface", "the load balancer would have no address", "set `network`"));
    }
    let mut services = Vec::new();
    for (at, service) in it.services.iter().enumerate() {
        if it.services[..at].iter().any(|other| other.listen_port == service.listen_port) {
            let path = format!("services[{at}].listen_port");
            return Err(refused(&path, "another service has this port", "remove one of them"));
        }
        let service = Service {
            protocol: "tcp",
            listen_port: service.listen_port.get().into(),
            destination_port: service.destination_port.unwrap_or(service.listen_port).get().into(),
            certificate: None,
            health_path: service.health_path.as_deref(),
            health_tls: service.health_tls,
        };
        services.push(service.request(None));
    }
    let target = non_empty(&it.label_selector).map(|selector| {
        json!({"type": "label_selector", "label_selector": {"selector": selector}, "use_private_ip": it.network.is_some()})
    });
    let mut request = compact(json!({
        "load_balancer_type": it.load_balancer_type,
        "location": it.location,
        "network": it.network,
        "public_interface": it.public_interface.unwrap_or(true),
        "targets": Vec::from_iter(target),
    }));
    // A health check needs its null `domain`, which `compact` would remove.
    request["services"] = services.into();
    Ok(request)
}

/// Public addresses come first. References keep the first value that they see, so there is none until the first one is known.
fn addresses(balancer: &Value) -> Vec<String> {
    let public = &balancer["public_net"];
    let public = [&public["ipv4"], &public["ipv6"]].into_iter().filter(|_| public["enabled"] == true);
    let all = Vec::from_iter(public.chain(items(&balancer["private_net"])).map(|it| text(&it["ip"])));
    if all.first().is_some_and(String::is_empty) { Vec::new() } else { all }
}

fn has_selector(balancer: &Value, target: &Value) -> bool {
    items(&balancer["targets"]).iter().any(|it| it["label_selector"] == target["label_selector"])
}

/// Services are removed before the type changes, and added afterwards, because a type limits their number.
fn corrections(from: &Value, to: &Value, actual: &Value) -> Vec<Correction> {
    let mut all = Vec::new();
    let mut add = |difference: String, command, body| all.push(Correction::new(difference, command, body));
    for port in items(&from["services"]).iter().map(|it| &it["listen_port"]) {
        if services::at(to, port).is_none() && services::at(actual, port).is_some() {
            add(
                format!("it has a service on port {port} that is no longer in the spec"),
                "delete_service",
                json!({"listen_port": port}),
            );
        }
    }
    let (kind, wanted) = (&actual["load_balancer_type"], text(&to["load_balancer_type"]));
    if ![text(&kind["name"]), text(&kind["id"])].contains(&wanted) {
        add(format!("its type is not {wanted}"), "change_type", json!({"load_balancer_type": wanted}));
    }
    if let Some(network) = to.get("network")
        && items(&actual["private_net"]).iter().all(|it| it["network"] != *network)
    {
        add(format!("it is not in the network {network}"), "attach_to_network", json!({"network": network}));
    }
    for service in items(&to["services"]) {
        if let Some(command) = services::command_for(actual, service) {
            let port = &service["listen_port"];
            add(format!("the service on port {port} is missing or differs"), command, service.clone());
        }
    }
    for target in items(&to["targets"]).iter().filter(|it| !has_selector(actual, it)) {
        add("its label selector is missing".into(), "add_target", target.clone());
    }
    for target in
        items(&from["targets"]).iter().filter(|it| !has_selector(to, it) && has_selector(actual, it))
    {
        let body = json!({"type": "label_selector", "label_selector": target["label_selector"]});
        add("it has a label selector that is no longer in the spec".into(), "remove_target", body);
    }
    all
}
