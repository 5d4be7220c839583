//! Asks Hetzner whether a server could be created now.

use std::time::Duration;

use cloud::{Request, refused, with_timeout};
use serde_json::Value;
use spi::{Class, Error};

use crate::project::{IMAGES, LOCATIONS, NETWORKS, Project, SERVER_TYPES};
use crate::properties::ServerProperties;

/// The same as for the other checks, which run concurrently.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Fails only if Hetzner itself refuses the token. The error has the class `Unavailable`, which does not stall a running group.
pub(crate) async fn check_token(project: &Project) -> Result<(), Error> {
    match with_timeout(TIMEOUT, project.api.json(Request::get(LOCATIONS.0))).await {
        Err(error) if error.message.contains("[unauthorized]") => Err(error),
        _ => Ok(()),
    }
}

pub(crate) async fn check_references(project: &Project, properties: &ServerProperties) -> Result<(), Error> {
    let ServerProperties { image, location, networks, .. } = properties;
    let found = project.require("image", IMAGES, image).await?;
    if found["status"] == "unavailable" || found["deleted"].is_string() {
        return Err(refused(
            "image",
            format!("the image `{image}` has been withdrawn"),
            "see `hcloud image list`",
        ));
    }
    // One type is enough, so a group keeps healing after Hetzner has withdrawn its first choice.
    let mut result = check_type(project, &properties.server_type, location).await;
    for other in &properties.fallback_types {
        if result.as_ref().is_err_and(|it| it.class == Class::InvalidSpec) {
            result = match check_type(project, other, location).await {
                Err(error) if error.class == Class::InvalidSpec => result,
                other => other,
            };
        }
    }
    result?;
    for (at, id) in networks.iter().enumerate() {
        project.require(&format!("networks[{at}]"), NETWORKS, &id.0.to_string()).await?;
    }
    Ok(())
}

async fn check_type(project: &Project, server_type: &str, location: &str) -> Result<(), Error> {
    let found = project.require("server_type", SERVER_TYPES, server_type).await?;
    if !location.is_empty() && is_withdrawn(&found, &project.require("location", LOCATIONS, location).await?)
    {
        let what = format!("the server type `{server_type}` is not offered in {location}");
        return Err(refused("server_type", what, "see `hcloud server-type list`"));
    }
    Ok(())
}

/// A type that is only sold out returns, and a type that is only deprecated can still be ordered.
fn is_withdrawn(server_type: &Value, location: &Value) -> bool {
    server_type["locations"].as_array().is_some_and(|all| {
        let offer = all.iter().find(|it| it["id"] == location["id"]);
        offer.is_none_or(|it| !it["deprecation"].is_null() && it["available"] == false)
    })
}
