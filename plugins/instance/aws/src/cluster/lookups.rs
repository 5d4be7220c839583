//! Looks up the zones, instance types and images that a cluster has not stored yet.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use blueprint::{Cluster, NodePool, wrong};
use serde_json::{Value, json};
use spi::Error;

use super::pins::{self, Pins, ZONES, image_key, image_name, key_of_type, machine_type, type_key};
use crate::api::Api;
use crate::errors::Failure;
use crate::images::ImageLookup;
use crate::wire::{items, text};

const MAX_ZONES: usize = 3;
/// In GiB. Debian's own 8 leave no room for container images.
const MIN_DISK_SIZE: u32 = 40;

pub(super) async fn resolve(api: &Api, region: &str, cluster: &Cluster) -> Result<Pins, Error> {
    let mut lookups = Lookups { api, region, pins: cluster.resolved.clone() };
    lookups.pin_types(cluster).await?;
    for pool in cluster.pools() {
        lookups.pin_image(pool).await?;
        lookups.pin_fallback_types(cluster, pool).await?;
    }
    Ok(lookups.pins)
}

struct Lookups<'a> {
    api: &'a Api,
    region: &'a str,
    pins: Pins,
}

impl Lookups<'_> {
    async fn pin_types(&mut self, cluster: &Cluster) -> Result<(), Error> {
        let mut seen = BTreeSet::new();
        let mut pools = Vec::from_iter(cluster.pools());
        pools.retain(|it| !self.pins.contains_key(&type_key(it, "zones")) && seen.insert(machine_type(it)));
        let candidates = match self.pins.get(ZONES) {
            Some(zones) => zones.split(',').map(str::to_owned).collect(),
            None => self.zones().await?,
        };
        let mut offers = Vec::new();
        for pool in &pools {
            let architecture = self.architecture(cluster, pool, machine_type(pool)).await?;
            self.pins.insert(type_key(pool, "architecture"), architecture.to_owned());
            offers.push(self.zones_offering(pool).await?);
        }
        let chosen = || choose_zones(candidates, &offers).join(",");
        let zones = self.pins.entry(ZONES.to_owned()).or_insert_with(chosen).clone();
        for (pool, offered) in pools.iter().zip(&offers) {
            let own = Vec::from_iter(zones.split(',').filter(|it| offered.contains(*it)));
            if own.is_empty() {
                let what = format!("no zone of the cluster ({zones}) offers `{}`", machine_type(pool));
                return Err(wrong(&pool.path("Type"), what, "choose another type"));
            }
            self.pins.insert(type_key(pool, "zones"), own.join(","));
        }
        Ok(())
    }

    /// They do not affect the choice of zones. In a zone that lacks one of them, a launch tries the next.
    async fn pin_fallback_types(&mut self, cluster: &Cluster, pool: &NodePool) -> Result<(), Error> {
        for name in &pool.fallback_types {
            let key = key_of_type(name, "architecture");
            if !self.pins.contains_key(&key) {
                let architecture = self.architecture(cluster, pool, name).await?;
                self.pins.insert(key.clone(), architecture.to_owned());
            }
            let first = pins::get(&self.pins, &type_key(pool, "architecture"))?;
            if self.pins[&key] != first {
                let what = format!("`{name}` does not have the architecture of the first type, {first}");
                return Err(wrong(&pool.path("Type"), what, "list only types of one architecture"));
            }
        }
        Ok(())
    }

    /// Without Local Zones and Wavelength Zones, which are too far apart for a control plane.
    async fn zones(&self) -> Result<Vec<String>, Error> {
        self.api.sessions.current().await?;
        let remedy = format!("check that the region {} exists and is enabled in your account", self.region);
        let response = match self.api.call("ec2:DescribeAvailabilityZones", json!({})).await {
            Err(it) if it.is_denied() => return Err(it.error),
            // An unknown region has no host, and a disabled one does not know the credentials.
            result => result.map_err(|it| wrong("Provider.Location", it.error.message, &remedy))?,
        };
        let usable = items(&response["AvailabilityZoneInfo"])
            .iter()
            .filter(|it| it["ZoneType"] == "availability-zone" && it["ZoneState"] == "available");
        let zones = Vec::from_iter(usable.map(|it| text(&it["ZoneName"]).to_owned()));
        if zones.is_empty() {
            Err(wrong("Provider.Location", "no zone is available", remedy))
        } else {
            Ok(zones)
        }
    }

    async fn architecture(
        &self,
        cluster: &Cluster,
        pool: &NodePool,
        name: &str,
    ) -> Result<&'static str, Error> {
        let refuse = |what: &str| {
            wrong(&pool.path("Type"), format!("`{name}` {what}"), "choose a type such as t3.medium")
        };
        let response = self.api.call("ec2:DescribeInstanceTypes", json!({"InstanceTypes": [name]})).await;
        let response = unless_unknown(response)?;
        let found = items(&response["InstanceTypeSet"]).first();
        let found = found.ok_or_else(|| refuse(&format!("is not an instance type in {}", self.region)))?;
        let is_below = |it: &Value, least: u32| text(it).parse::<u32>().is_ok_and(|it| it < least);
        let is_small = is_below(&found["VCpuInfo"]["DefaultVCpus"], 2)
            || is_below(&found["MemoryInfo"]["SizeInMiB"], 2048);
        if is_small && cluster.is_kubernetes() && pool.is_control_plane() {
            return Err(refuse("has less than the 2 CPUs and 2 GiB that Kubernetes' control plane needs"));
        }
        let supported = items(&found["ProcessorInfo"]["SupportedArchitectures"]);
        supported
            .iter()
            .find_map(architecture_of)
            .ok_or_else(|| refuse("does not run Linux on amd64 or arm64"))
    }

    async fn zones_offering(&self, pool: &NodePool) -> Result<BTreeSet<String>, Error> {
        let filter = json!({"Name": "instance-type", "Values": [machine_type(pool)]});
        let input = json!({"LocationType": "availability-zone", "Filters": [filter]});
        let (operation, list) = ("ec2:DescribeInstanceTypeOfferings", "InstanceTypeOfferingSet");
        let all = self.api.pages(operation, input, list, ("NextToken", "NextToken")).await?;
        Ok(all.iter().map(|it| text(&it["Location"]).to_owned()).collect())
    }

    async fn pin_image(&mut self, pool: &NodePool) -> Result<(), Error> {
        let architecture = pins::get(&self.pins, &type_key(pool, "architecture"))?.to_owned();
        if self.pins.contains_key(&image_key(pool, &architecture, "id")) {
            return Ok(());
        }
        let name = image_name(pool);
        let refuse = |what: String| {
            let remedy = format!(
                "set this field or Provider.Image to the ID of a Debian or Ubuntu AMI for {architecture}"
            );
            wrong(&pool.path("Image"), format!("`{name}` {what}"), remedy)
        };
        let image = self.image(name, &architecture).await?;
        let image = image.ok_or_else(|| refuse(format!("is not an available image in {}", self.region)))?;
        if architecture_of(&image["Architecture"]) != Some(architecture.as_str()) {
            return Err(refuse(format!("does not have the architecture of {}", machine_type(pool))));
        }
        let device = text(&image["RootDeviceName"]);
        let root = items(&image["BlockDeviceMapping"]).iter().find(|it| it["DeviceName"] == device);
        let size = root.and_then(|it| text(&it["Ebs"]["VolumeSize"]).parse::<u32>().ok());
        let size = size.unwrap_or_default().max(MIN_DISK_SIZE).to_string();
        for (field, value) in [("id", text(&image["ImageId"])), ("device", device), ("size", size.as_str())] {
            self.pins.insert(image_key(pool, &architecture, field), value.to_owned());
        }
        Ok(())
    }

    async fn image(&self, name: &str, architecture: &str) -> Result<Option<Value>, Error> {
        if let Some(lookup) = ImageLookup::debian(name, architecture) {
            let found = unless_unknown(lookup.newest(self.api).await.map(Value::from))?;
            return Ok(Some(found).filter(Value::is_object));
        }
        if !name.starts_with("ami-") {
            return Ok(None);
        }
        let response =
            unless_unknown(self.api.call("ec2:DescribeImages", json!({"ImageIds": [name]})).await)?;
        Ok(items(&response["ImagesSet"]).iter().find(|it| it["ImageState"] == "available").cloned())
    }
}

/// The response, or null if EC2 does not know what the request names.
fn unless_unknown(result: Result<Value, Failure>) -> Result<Value, Error> {
    match result {
        Err(it) if it.is_invalid() && it.code.starts_with("Invalid") => Ok(Value::Null),
        result => Ok(result?),
    }
}

fn architecture_of(name: &Value) -> Option<&'static str> {
    match text(name) {
        "x86_64" => Some("amd64"),
        "arm64" => Some("arm64"),
        _ => None,
    }
}

/// `offers` has the zones of each type, beginning with the control plane's. Every type should get one zone, and then the control
/// plane as many as possible.
fn choose_zones(mut candidates: Vec<String>, offers: &[BTreeSet<String>]) -> Vec<String> {
    let mut chosen: Vec<String> = Vec::new();
    candidates.retain(|zone| offers.iter().any(|it| it.contains(zone)));
    while chosen.len() < MAX_ZONES && !candidates.is_empty() {
        candidates.sort_by_cached_key(|zone| {
            let offered = || offers.iter().filter(|it| it.contains(zone));
            let new_types = offered().filter(|it| !chosen.iter().any(|other| it.contains(other))).count();
            (new_types, offers[0].contains(zone), offered().count(), Reverse(zone.clone()))
        });
        chosen.extend(candidates.pop());
    }
    chosen.sort();
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_gets_a_zone_and_the_control_plane_gets_the_most() {
        for (offers, expected) in [
            ("abcdef", "abc"),
            ("bd", "bd"),
            ("abcdef cdf", "cdf"),
            ("abcd abc abc f", "abf"),
            ("def ad ad", "def"),
        ] {
            let offers: Vec<BTreeSet<String>> =
                offers.split(' ').map(|it| it.chars().map(String::from).collect()).collect();
            assert_eq!(
                choose_zones("abcdef".chars().map(String::from).collect(), &offers).concat(),
                expected
            );
        }
    }
}
