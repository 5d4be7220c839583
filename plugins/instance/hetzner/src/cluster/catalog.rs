//! Checks a cluster's location, types and images against what Hetzner offers, and stores the facts that its layout needs.

use std::collections::BTreeSet;

use blueprint::{Cluster, NodePool, Offer, Price, wrong};
use cloud::Request;
use cloud::json::{items, text};
use serde_json::Value;
use spi::Error;

use crate::project::{IMAGES, LOCATIONS, Project, SERVER_TYPES};

pub(super) const DEFAULT_IMAGE: &str = "debian-13";
const DEFAULT_IMAGE_KEY: &str = "hetzner.default-image";

fn location(cluster: &Cluster) -> &str {
    cluster.provider.location.as_deref().unwrap_or_default()
}

fn zone_key(cluster: &Cluster) -> String {
    format!("hetzner.network-zone.{}", location(cluster))
}

fn type_key(fact: &str, server_type: &str) -> String {
    format!("hetzner.{fact}.{server_type}")
}

fn image_name<'a>(cluster: &'a Cluster, pool: &'a NodePool) -> Result<&'a str, Error> {
    pool.image.as_deref().map_or_else(|| stored(cluster, DEFAULT_IMAGE_KEY), Ok)
}

fn image_key(cluster: &Cluster, pool: &NodePool) -> Result<String, Error> {
    Ok(format!("hetzner.image.{}.{}", image_name(cluster, pool)?, architecture(cluster, pool)?))
}

fn stored<'a>(cluster: &'a Cluster, key: &str) -> Result<&'a str, Error> {
    let missing = || {
        Error::internal(format!(
            "the cluster's options.Resolved lacks `{key}`; apply the original cluster file again"
        ))
    };
    cluster.resolved.get(key).map(String::as_str).ok_or_else(missing)
}

pub(super) fn network_zone(cluster: &Cluster) -> Result<&str, Error> {
    stored(cluster, &zone_key(cluster))
}

/// `amd64` or `arm64`.
pub(super) fn architecture<'a>(cluster: &'a Cluster, pool: &NodePool) -> Result<&'a str, Error> {
    stored(cluster, &type_key("architecture", pool.machine_type.as_deref().unwrap_or_default()))
}

/// Checks that each of a pool's types can run its machines.
pub(super) fn check_types(cluster: &Cluster, pool: &NodePool) -> Result<(), Error> {
    let first = architecture(cluster, pool)?;
    for name in pool.types() {
        if stored(cluster, &type_key("architecture", name))? != first {
            let what = format!("`{name}` does not have the architecture of the first type, {first}");
            return Err(wrong(&pool.path("Type"), what, "list only types of one architecture"));
        }
        if cluster.is_kubernetes()
            && pool.is_control_plane()
            && stored(cluster, &type_key("cores", name))? == "1"
        {
            let what = format!("`{name}` has one core, and kubeadm needs two");
            return Err(wrong(&pool.path("Type"), what, "choose a larger type"));
        }
    }
    Ok(())
}

/// The ID of a pool's image. A system image keeps its ID for the life of its release, so a renewal has no newer one to look up.
pub(super) fn image<'a>(cluster: &'a Cluster, pool: &NodePool) -> Result<&'a str, Error> {
    stored(cluster, &image_key(cluster, pool)?)
}

pub(super) async fn resolve(project: &Project, cluster: &mut Cluster) -> Result<(), Error> {
    cluster.resolved.entry(DEFAULT_IMAGE_KEY.to_owned()).or_insert_with(|| DEFAULT_IMAGE.to_owned());
    if network_zone(cluster).is_err() {
        let (all, name) = (project.list(LOCATIONS, &[]).await?, location(cluster));
        let unknown =
            || wrong("Provider.Location", format!("Hetzner has no location `{name}`"), choices(&all));
        let zone = text(&all.iter().find(|it| it["name"] == name).ok_or_else(unknown)?["network_zone"]);
        cluster.resolved.insert(zone_key(cluster), zone);
    }
    let (pools, mut types) = (Vec::from_iter(cluster.pools().cloned()), Vec::new());
    for pool in &pools {
        for name in pool.types() {
            if cluster.resolved.contains_key(&type_key("architecture", name)) {
                continue;
            }
            if types.is_empty() {
                types = project.list(SERVER_TYPES, &[]).await?;
            }
            let found = find_type(&types, location(cluster), pool, name)?;
            cluster.resolved.insert(type_key("architecture", name), architecture_of(found).to_owned());
            cluster.resolved.insert(type_key("cores", name), text(&found["cores"]));
        }
        if image(cluster, pool).is_err() {
            let (key, id) = (image_key(cluster, pool)?, find_image(project, cluster, pool).await?);
            cluster.resolved.insert(key, id);
        }
    }
    Ok(())
}

/// The types that are offered in a location and not deprecated there.
pub(super) async fn offers(project: &Project, location: &str) -> Result<Vec<Offer>, Error> {
    let (types, pricing) =
        tokio::join!(project.list(SERVER_TYPES, &[]), project.api.json(Request::get("/pricing")));
    // Only this list has the account's currency. The stock is useful without it.
    let currency = pricing.ok().and_then(|it| it["pricing"]["currency"].as_str().map(str::to_owned));
    let offer = |kind: &Value| {
        let here = items(&kind["locations"])
            .iter()
            .find(|it| it["name"] == location && it["deprecation"].is_null())?;
        let price = items(&kind["prices"]).iter().find(|it| it["location"] == location);
        let amount = price.and_then(|it| text(&it["price_monthly"]["net"]).parse().ok());
        Some(Offer {
            name: text(&kind["name"]),
            architecture: architecture_of(kind),
            cores: kind["cores"].as_u64().unwrap_or_default(),
            memory: kind["memory"].as_f64().unwrap_or_default(),
            is_in_stock: here["available"] != false,
            monthly: amount.zip(currency.clone()).map(|(amount, currency)| Price { amount, currency }),
        })
    };
    Ok(types?.iter().filter_map(offer).collect())
}

fn architecture_of(item: &Value) -> &'static str {
    if item["architecture"] == "arm" { "arm64" } else { "amd64" }
}

fn choices<'a>(all: impl IntoIterator<Item = &'a Value>) -> String {
    let names = BTreeSet::from_iter(all.into_iter().filter_map(|it| it["name"].as_str()));
    format!("choose one of {}", Vec::from_iter(names).join(", "))
}

/// A deprecated type is refused even while it can be ordered, because its machines could soon not be replaced.
fn find_type<'a>(all: &'a [Value], location: &str, pool: &NodePool, name: &str) -> Result<&'a Value, Error> {
    let offer = |kind: &'a Value| items(&kind["locations"]).iter().find(|it| it["name"] == location);
    let is_offered = |kind: &'a Value| offer(kind).is_some_and(|it| it["deprecation"].is_null());
    let what = match all.iter().find(|it| it["name"] == name) {
        Some(found) if is_offered(found) => return Ok(found),
        Some(found) if offer(found).is_some() => {
            format!("the server type `{name}` is deprecated in {location}")
        }
        Some(_) => format!("the server type `{name}` is not offered in {location}"),
        None => format!("Hetzner has no server type `{name}`"),
    };
    Err(wrong(&pool.path("Type"), what, choices(all.iter().filter(|it| is_offered(it)))))
}

async fn find_image(project: &Project, cluster: &Cluster, pool: &NodePool) -> Result<String, Error> {
    let (name, architecture) = (image_name(cluster, pool)?, architecture(cluster, pool)?);
    let fits = |it: &Value| architecture_of(it) == architecture && it["status"] == "available";
    let candidates = match name.parse::<u64>() {
        Ok(_) => Vec::from_iter(project.get(IMAGES, name).await?),
        Err(_) if name.is_empty() => Vec::new(),
        Err(_) => project.list(IMAGES, &[("name", name), ("include_deprecated", "true")]).await?,
    };
    if let Some(found) = candidates.iter().find(|it| fits(it)) {
        return Ok(text(&found["id"]));
    }
    let mut offered = project.list(IMAGES, &[("type", "system")]).await?;
    // The flavors install their software with apt.
    offered.retain(|it| fits(it) && ["debian", "ubuntu"].iter().any(|os| text(&it["name"]).starts_with(os)));
    let is_shared = cluster.pools().all(|it| it.image == pool.image);
    Err(wrong(
        &if is_shared { "Provider.Image".to_owned() } else { pool.path("Image") },
        format!("Hetzner has no image `{name}` for {architecture}"),
        format!("{}, or the ID of a snapshot", choices(&offered)),
    ))
}
