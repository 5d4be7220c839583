//! The machines of a cluster, as its managers know them.

use api::Client;
use model::tags::{self, Tags};
use model::{Description, Opaque};
use serde_json::json;
use spi::ssh_keys::Fingerprint;

use crate::failure::Failure;

/// The IDs, addresses and host keys of a group's members, the ready ones first. This works while the provider cannot be listed.
pub async fn of_group(client: &Client, group: &str) -> Result<Vec<Description>, Failure> {
    Ok(by_slot(client, group).await?.into_iter().map(|(_, machine)| machine).collect())
}

/// The same, each with its slot.
pub(crate) async fn by_slot(client: &Client, group: &str) -> Result<Vec<(String, Description)>, Failure> {
    let mut slots = diagnosis::reads::group(client, group).await?.slots;
    slots.retain(|it| !it.instance.is_empty());
    slots.sort_by_key(|it| it.state != "Ready");
    let as_tag = |it: Fingerprint| (tags::HOST_KEY.to_owned(), it.to_tag());
    let members = slots.into_iter().map(|it| {
        (
            it.slot,
            Description {
                id: it.instance.as_str().into(),
                logical_id: None,
                tags: Tags::from_iter(it.host_key.as_deref().and_then(Fingerprint::parse).map(as_tag)),
                properties: Some(Opaque::from_json(json!({"Addresses": it.addresses}).to_string())),
                state: None,
            },
        )
    });
    Ok(members.collect())
}

/// The name of the `cluster` that these managers run, if they run one.
pub async fn cluster_name(client: &Client) -> Result<Option<String>, api::Error> {
    let clusters = diagnosis::reads::objects(client, "cluster").await?;
    Ok(clusters.first().and_then(|it| it.name.strip_prefix("cluster/")).map(str::to_owned))
}

/// Whether another object has created this group for its own instances.
pub fn is_owned(group: &api::proto::Group) -> bool {
    group.flavor_plugin == model::objects::owned::NO_FLAVOR
}
