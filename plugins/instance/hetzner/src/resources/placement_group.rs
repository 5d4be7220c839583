//! `hetzner/placement-group`: keeps up to ten servers on different hosts.

use cloud::refused;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::Error;
use spi::properties::read_opaque;
use types::Opaque;

use super::definition::Definition;
use crate::project::Collection;

pub(super) const DEFINITION: Definition =
    Definition::new::<PlacementGroup>("placement-group", Collection("/placement_groups"), request, &["type"]);

#[derive(Deserialize, JsonSchema)]
struct PlacementGroup {
    r#type: Option<String>,
}

fn request(properties: &Opaque) -> Result<Value, Error> {
    let group: Option<PlacementGroup> = read_opaque("hetzner/placement-group", properties)?;
    match group.and_then(|it| it.r#type).as_deref() {
        None | Some("spread") => Ok(json!({"type": "spread"})),
        Some(other) => Err(refused("type", format!("there is no type `{other}`"), "write `spread`")),
    }
}
