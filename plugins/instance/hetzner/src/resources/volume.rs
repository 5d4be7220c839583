//! `hetzner/volume`: a block device, which can grow in place.

use cloud::json::compact;
use cloud::{refused, require};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::properties::read_opaque;
use spi::{ChangeMethod, Error};
use types::Opaque;

use super::definition::{Correction, Definition, in_place_if};
use crate::project::Collection;

pub(super) const DEFINITION: Definition = Definition {
    is_ready: Some(|it| it["status"] == "available"),
    change_method,
    corrections,
    ..Definition::new::<Volume>(
        "volume",
        Collection("/volumes"),
        request,
        &["size", "format", "linux_device", "server"],
    )
};

#[derive(Deserialize, JsonSchema)]
struct Volume {
    size: u32,
    location: String,
    format: Option<String>,
}

fn request(properties: &Opaque) -> Result<Value, Error> {
    let Volume { size, location, format } = read_opaque("hetzner/volume", properties)?;
    require(&[("location", &location)])?;
    if !(10..=10_240).contains(&size) {
        return Err(refused("size", format!("a volume cannot have {size} GB"), "write 10 to 10240"));
    }
    if let Some(other) = format.as_deref().filter(|it| !["ext4", "xfs"].contains(it)) {
        return Err(refused(
            "format",
            format!("the file system `{other}` is not supported"),
            "write `ext4` or `xfs`",
        ));
    }
    Ok(compact(json!({"size": size, "location": location, "format": format})))
}

fn is_smaller(one: &Value, other: &Value) -> bool {
    one["size"].as_f64() < other["size"].as_f64()
}

fn change_method(from: &Value, to: &Value) -> ChangeMethod {
    in_place_if(is_smaller(from, to) && from["location"] == to["location"] && from["format"] == to["format"])
}

/// A volume cannot shrink, so a larger one is no drift.
fn corrections(_: &Value, to: &Value, actual: &Value) -> Vec<Correction> {
    Vec::from_iter(is_smaller(actual, to).then(|| {
        let difference = format!("it has {} GB instead of {}", actual["size"], to["size"]);
        Correction::new(difference, "resize", json!({"size": to["size"]}))
    }))
}
