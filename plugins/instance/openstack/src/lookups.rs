//! Finds the IDs of images, flavors and networks. Nova answers for all three, so the plugin needs no other service.

use std::time::Duration;

use kit::http::Method;
use kit::memo::Memo;
use kit::operations::CALL_TIMEOUT;
use serde_json::Value;
use spi::{Class, Error};
use tokio::time::Instant;

use crate::nova::{MICROVERSION, Nova, PROXY_MICROVERSION, segment};
use crate::properties::{ServerProperties, refused};

/// The IDs of what the properties name.
pub(crate) struct Ids {
    pub(crate) image: String,
    pub(crate) flavor: String,
    pub(crate) networks: Vec<String>,
}

/// The managers validate every group every five minutes, so results are remembered.
pub(crate) struct Lookups(Memo<String>);

impl Default for Lookups {
    fn default() -> Self {
        Self(Memo::new(Duration::from_secs(3600)))
    }
}

impl Lookups {
    pub(crate) async fn ids(&self, nova: &Nova, properties: &ServerProperties) -> Result<Ids, Error> {
        let image = self
            .0
            .get_or_fetch(&format!("image {}", properties.image), image(nova, &properties.image))
            .await?;
        let flavor = self
            .0
            .get_or_fetch(&format!("flavor {}", properties.flavor), flavor(nova, &properties.flavor))
            .await?;
        let mut networks = Vec::new();
        for name in &properties.networks {
            networks.push(self.0.get_or_fetch(&format!("network {name}"), network(nova, name)).await?);
        }
        if let Some(name) = &properties.key_name {
            self.0.get_or_fetch(&format!("key {name}"), key_pair(nova, name)).await?;
        }
        Ok(Ids { image, flavor, networks })
    }
}

async fn get(nova: &Nova, path: &str, version: &str) -> Result<Option<Value>, Error> {
    match nova.call(Method::GET, path, version, None, Instant::now() + CALL_TIMEOUT).await {
        Err(error) if error.class == Class::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn is_uuid(text: &str) -> bool {
    text.len() == 36 && text.chars().all(|c| c.is_ascii_hexdigit() || c == '-')
}

/// The ID of the one item that has this ID or name.
fn only(items: &[Value], name_field: &str, name: &str, (path, kind): (&str, &str)) -> Result<String, Error> {
    let by = |field: &str| {
        items.iter().filter(|it| it[field] == name).filter_map(|it| it["id"].as_str()).collect::<Vec<_>>()
    };
    match (&by("id")[..], &by(name_field)[..]) {
        ([id], _) | (_, [id]) => Ok((*id).to_owned()),
        (_, []) => Err(refused(
            path,
            format!("there is no {kind} `{name}`"),
            &format!("see `openstack {kind} list`"),
        )),
        (_, ids) => Err(refused(
            path,
            format!("{} {kind}s are named `{name}`", ids.len()),
            &format!("write one of the IDs: {}", ids.join(", ")),
        )),
    }
}

fn list(response: Option<Value>, field: &str) -> Vec<Value> {
    response.and_then(|it| it[field].as_array().cloned()).unwrap_or_default()
}

/// The current ID of an image.
pub(crate) async fn image(nova: &Nova, name: &str) -> Result<String, Error> {
    let found = match is_uuid(name) {
        true => get(nova, &format!("/images/{name}"), PROXY_MICROVERSION)
            .await?
            .map(|it| it["image"].clone())
            .into_iter()
            .collect(),
        false => {
            list(get(nova, &format!("/images?name={}", segment(name)), PROXY_MICROVERSION).await?, "images")
        }
    };
    only(&found, "name", name, ("Image", "image"))
}

async fn flavor(nova: &Nova, name: &str) -> Result<String, Error> {
    let all = nova.all_pages("/flavors", "flavors", Instant::now() + CALL_TIMEOUT).await?;
    only(&all, "name", name, ("Flavor", "flavor"))
}

async fn network(nova: &Nova, name: &str) -> Result<String, Error> {
    let all = list(get(nova, "/os-networks", PROXY_MICROVERSION).await?, "networks");
    only(&all, "label", name, ("Networks", "network"))
}

async fn key_pair(nova: &Nova, name: &str) -> Result<String, Error> {
    let all = list(get(nova, "/os-keypairs", MICROVERSION).await?, "keypairs");
    let found = all.iter().any(|it| it["keypair"]["name"] == name).then(|| name.to_owned());
    found.ok_or_else(|| {
        refused(
            "KeyName",
            format!("the plugin's user has no key pair `{name}`"),
            "see `openstack keypair list`",
        )
    })
}
