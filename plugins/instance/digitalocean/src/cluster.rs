//! DigitalOcean's part of a `cluster`.

use blueprint::{
    Blueprint, Cluster, Features, Layout, NodePool, Offer, PluginSettings, Price, TypeChoice, async_trait,
};
use cloud::json::{strings, text};
use cloud::{Api, Request};
use serde_json::Value;
use spi::{Error, Setup};

use crate::droplets::Droplets;

/// Droplets in an existing VPC, with the properties from the file.
pub struct ClusterBlueprint;

#[async_trait]
impl Blueprint for ClusterBlueprint {
    fn features(&self) -> Features {
        Features::default()
    }

    fn plugin(&self, _: &str, cluster: &Cluster) -> Result<PluginSettings, Error> {
        Ok(PluginSettings {
            types: vec![cluster.provider.plugin.to_string()],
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

    fn layout(&self, _: &str, cluster: &Cluster) -> Result<Layout, Error> {
        Ok(Layout::in_existing_network(cluster))
    }
}

fn connect(setup: &Setup) -> Result<Api, Error> {
    crate::connect(setup).map_err(|it| Error::invalid(format!("Provider.Options: {it}")))
}
