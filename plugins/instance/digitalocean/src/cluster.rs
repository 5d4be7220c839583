//! DigitalOcean's part of a `cluster`.

use blueprint::{
    Blueprint, CLUSTER_TAG, CONTROL_PLANE, Cluster, FIREWALL, Features, Layout, NodePool, Offer,
    PluginSettings, Price, TypeChoice, api_ports, async_trait, group_name,
};
use cloud::json::{strings, text};
use cloud::{Api, Request};
use serde_json::{Map, Value, json};
use spi::{Error, Setup};
use types::tags;

use crate::droplets::{Droplets, TAGS};
use crate::firewall_rules::{ALL_PORTS, EVERYWHERE, PROTOCOLS};
use crate::firewalls::SUBTYPE;

/// The firewall that only the control plane has.
const API_FIREWALL: &str = "firewall-api";
const SSH_PORT: u16 = 22;

/// Droplets in an existing VPC, with the properties from the file, behind cloud firewalls.
pub struct ClusterBlueprint;

#[async_trait]
impl Blueprint for ClusterBlueprint {
    fn features(&self) -> Features {
        Features { firewall: true, ..Features::default() }
    }

    fn plugin(&self, _: &str, cluster: &Cluster) -> Result<PluginSettings, Error> {
        Ok(PluginSettings {
            types: vec![cluster.provider.plugin.to_string(), firewall_type()],
            variables: crate::OPTIONS.iter().filter_map(|it| it.variable).map(str::to_owned).collect(),
            ..PluginSettings::default()
        })
    }

    /// This needs the scope `account:read`.
    async fn account(&self, setup: &Setup) -> Result<Option<String>, Error> {
        let reply = connect(setup)?.json(Request::get("/v2/account")).await?;
        let team = reply["account"]["team"]["name"].as_str().map(|it| format!("team {it}"));
        Ok(team.or_else(|| reply["account"]["email"].as_str().map(str::to_owned)))
    }

    async fn offers(&self, location: &str, setup: &Setup) -> Result<Vec<Offer>, Error> {
        let api = connect(setup)?;
        // A region such as `nyc` stands for any of its data centers.
        let is_here = |size: &Value| strings(&size["regions"]).iter().any(|it| it.starts_with(location));
        let offer = |size: &Value| Offer {
            name: text(&size["slug"]),
            architecture: "amd64",
            cores: size["vcpus"].as_u64().unwrap_or_default(),
            memory: size["memory"].as_f64().unwrap_or_default() / 1024.0,
            is_in_stock: size["available"] == true && is_here(size),
            monthly: size["price_monthly"]
                .as_f64()
                .map(|amount| Price { amount, currency: "USD".to_owned() }),
        };
        Ok(Droplets::new(api).sizes().await?.iter().map(offer).collect())
    }

    fn choice(&self, cluster: &Cluster, pool: &NodePool) -> Option<TypeChoice> {
        let property =
            |name: &str| pool.properties[name].as_str().or(cluster.provider.properties[name].as_str());
        let field = match pool.properties.get("size") {
            Some(_) => pool.path("Properties.size"),
            None => "Provider.Properties.size".to_owned(),
        };
        Some(TypeChoice {
            field,
            types: vec![property("size")?.to_owned()],
            location: property("region")?.to_owned(),
        })
    }

    fn layout(&self, name: &str, cluster: &Cluster) -> Result<Layout, Error> {
        let mut layout = Layout::in_existing_network(cluster);
        if cluster.is_hardened() {
            layout.resources = self.firewalls(name, cluster)?;
        }
        Ok(layout)
    }

    /// The rules name the Droplets by their tags. These cover successors and older machines, and not the rest of a shared VPC.
    fn firewalls(&self, name: &str, cluster: &Cluster) -> Result<Map<String, Value>, Error> {
        let nodes = TAGS.encode_one(CLUSTER_TAG, name)?;
        let control_plane = TAGS.encode_one(tags::GROUP, &group_name(name, CONTROL_PLANE))?;
        let between_nodes =
            PROTOCOLS.map(|it| json!({"protocol": it, "ports": ALL_PORTS, "sources": {"tags": [nodes]}}));
        let public = tcp_rules(&cluster.access.public_ports, &json!(EVERYWHERE));
        let from: Value = cluster.access.from.iter().map(ToString::to_string).collect();
        let operators = match cluster.access.from.is_empty() {
            true => tcp_rules(&[SSH_PORT], &json!(EVERYWHERE)),
            false => tcp_rules(&[&[SSH_PORT], api_ports(cluster)].concat(), &from),
        };
        Ok(Map::from_iter([
            (FIREWALL.to_owned(), firewall(&nodes, &[between_nodes.to_vec(), public].concat())),
            (API_FIREWALL.to_owned(), firewall(&control_plane, &operators)),
        ]))
    }
}

fn firewall_type() -> String {
    format!("digitalocean/{SUBTYPE}")
}

fn firewall(droplet_tag: &str, rules: &[Value]) -> Value {
    json!({"plugin": firewall_type(), "properties": {"droplet_tags": [droplet_tag], "inbound_rules": rules}})
}

fn tcp_rules(ports: &[u16], addresses: &Value) -> Vec<Value> {
    let rule = |port: &u16| json!({"protocol": "tcp", "ports": port.to_string(), "sources": {"addresses": addresses}});
    ports.iter().map(rule).collect()
}

fn connect(setup: &Setup) -> Result<Api, Error> {
    crate::connect(setup).map_err(|it| Error::invalid(format!("Provider.Options: {it}")))
}
