//! The keys of what a cluster stores about AWS. Running clusters have these keys, so they cannot change.

use std::collections::BTreeMap;

use blueprint::{NodePool, wrong};
use spi::Error;

pub(super) type Pins = BTreeMap<String, String>;

/// The zones of the subnets, in the order of their ranges, with commas between them.
pub(super) const ZONES: &str = "aws.zones";

/// Present if the managers' role may read in which zones a type is offered. The managers cannot change their role later.
pub(super) const READS_OFFERINGS: &str = "aws.reads-offerings";

pub(super) const DEFAULT_IMAGE: &str = "debian-13";

pub(super) fn machine_type(pool: &NodePool) -> &str {
    pool.machine_type.as_deref().unwrap_or_default()
}

pub(super) fn image_name(pool: &NodePool) -> &str {
    pool.image.as_deref().unwrap_or(DEFAULT_IMAGE)
}

/// `field` is `architecture`, or `zones` for the cluster's zones that offer the type.
pub(super) fn type_key(pool: &NodePool, field: &str) -> String {
    key_of_type(machine_type(pool), field)
}

/// A fallback type has only the field `architecture`.
pub(super) fn key_of_type(name: &str, field: &str) -> String {
    format!("aws.type.{name}.{field}")
}

/// `field` is `id`, or the `device` or `size` of the root disk.
pub(super) fn image_key(pool: &NodePool, architecture: &str, field: &str) -> String {
    format!("aws.image.{}.{architecture}.{field}", image_name(pool))
}

pub(super) fn get<'a>(pins: &'a Pins, key: &str) -> Result<&'a str, Error> {
    pins.get(key).map(String::as_str).ok_or_else(|| unusable(key))
}

pub(super) fn unusable(key: &str) -> Error {
    wrong(
        "options.Resolved",
        format!("`{key}` is missing or invalid"),
        "apply the original cluster file again, so that InfraKit looks up this value",
    )
}
