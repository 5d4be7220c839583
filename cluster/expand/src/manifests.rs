//! The `Manifest` of each add-on, in a cluster's file and in its control plane.

use std::collections::BTreeMap;

use model::Opaque;
use model::objects::cluster::Cluster;
use serde_json::Value;

use crate::release::field_of;

/// As the cluster's file has it.
pub fn written<'a>(cluster: &'a Cluster, add_on: &str) -> Option<&'a Value> {
    field_of(cluster.add_ons.get(add_on)?, "Manifest")
}

/// By the names of the add-ons, from the flavor properties of the control plane. The objects of local files stand in place of a path.
pub fn stored(flavor: &Opaque) -> BTreeMap<String, Value> {
    let parts: Vec<Value> = serde_json::from_str(flavor.as_json()).unwrap_or_default();
    let add_ons = parts.iter().filter_map(|part| part["Properties"]["AddOns"].as_object()).flatten();
    add_ons.filter_map(|(name, add_on)| Some((name.clone(), field_of(add_on, "Manifest")?.clone()))).collect()
}
