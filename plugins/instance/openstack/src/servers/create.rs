//! The request that creates a server.

use std::net::IpAddr;

use cloud::Order;
use cloud::json::compact;
use serde_json::{Value, json};
use spi::Error;
use types::tags;

use crate::lookups::Ids;
use crate::properties::{self, MAX_USER_DATA, ServerProperties, refused};

/// The name becomes the host name, which has 63 characters, and must leave room for a number of 19 digits.
const MAX_NAME_PREFIX: usize = 40;

/// The hyphen and the number with which a server's name ends. They follow from the token.
pub(super) fn name_suffix(order: &Order) -> String {
    order.name("instance").replacen("instance", "", 1)
}

/// The request for a server, without what has to be looked up.
pub(super) fn request(read: &ServerProperties, order: &Order) -> Result<Value, Error> {
    if order.address().is_some() && read.networks.is_empty() {
        return Err(refused(
            "Networks",
            "a member whose logical ID is an IP address needs a network",
            "name the network that has the address",
        ));
    }
    let mut all = read.tags.clone();
    all.extend(order.tags.clone());
    let group = order.tags.get(tags::GROUP).map_or("instance", String::as_str);
    let prefix: String = group.chars().take(MAX_NAME_PREFIX).collect();
    let groups: Vec<Value> = read.security_groups.iter().map(|name| json!({"name": name})).collect();
    Ok(compact(json!({
        "server": {
            "name": format!("{prefix}{}", name_suffix(order)),
            "metadata": properties::metadata(&all, 0)?,
            "user_data": order.user_data_base64("UserData", &read.user_data, MAX_USER_DATA)?,
            "security_groups": groups,
            "key_name": read.key_name,
            "availability_zone": read.availability_zone,
            "config_drive": read.config_drive.then_some(true),
        },
        "os:scheduler_hints": read.server_group.as_ref().map(|id| json!({"group": id})),
    })))
}

pub(super) fn add_ids(server: &mut Value, read: &ServerProperties, ids: Ids, address: Option<IpAddr>) {
    server["flavorRef"] = ids.flavor.into();
    match read.boot_volume_size {
        None => server["imageRef"] = ids.image.into(),
        Some(size) => {
            server["block_device_mapping_v2"] = json!([{
                "boot_index": 0, "source_type": "image", "uuid": ids.image,
                "destination_type": "volume", "volume_size": size, "delete_on_termination": true,
            }]);
        }
    }
    let mut networks: Vec<Value> = ids.networks.iter().map(|id| json!({"uuid": id})).collect();
    if let Some((first, address)) = networks.first_mut().zip(address) {
        first["fixed_ip"] = address.to_string().into();
    }
    server["networks"] = if networks.is_empty() { "auto".into() } else { networks.into() };
}
