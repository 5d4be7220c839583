//! Creates a server. Nova accepts a request before it knows whether any host has room, so the call waits for that answer.

use std::net::IpAddr;
use std::time::Duration;

use kit::operations;
use model::{InstanceId, tags};
use serde_json::{Value, json};
use spi::{Call, Class, Error, InstanceSpec, Shortage};
use tokio::time::{Instant, sleep};

use super::{POLL_INTERVAL, Servers, describe};
use crate::lookups::Ids;
use crate::properties::{self, ServerProperties, refused};

/// The part of a call's time that is left after waiting for its turn.
const CREATION_TIME: Duration = Duration::from_secs(8);
/// The part of a call's time that is left for deleting a failed server.
const CLEAN_UP_TIME: Duration = Duration::from_secs(5);
/// The name becomes the host name, which has 63 characters, and must leave room for a number of 19 digits.
const MAX_NAME_PREFIX: usize = 40;

impl Servers {
    /// The request for a server, without what has to be looked up.
    pub(super) fn request(
        &self,
        read: &ServerProperties,
        spec: &InstanceSpec,
        call: &Call,
    ) -> Result<Value, Error> {
        if let Some(it) = spec.attachments.first() {
            return Err(Error::invalid(format!(
                "the openstack plugin supports no attachments; remove `{}` from the flavor's Attachments",
                it.id
            )));
        }
        if address_of(spec).is_some() && read.networks.is_empty() {
            return Err(refused(
                "Networks",
                "a member whose logical ID is an IP address needs a network",
                "name the network that has the address",
            ));
        }
        let mut all = read.tags.clone();
        all.extend(spec.tags.clone());
        all.extend(self.namespace.clone());
        all.extend(spec.logical_id.iter().map(|id| (tags::LOGICAL_ID.to_owned(), id.to_string())));
        let group: String = spec
            .tags
            .get(tags::GROUP)
            .map_or("instance", String::as_str)
            .chars()
            .take(MAX_NAME_PREFIX)
            .collect();
        let groups: Vec<Value> = read.security_groups.iter().map(|name| json!({"name": name})).collect();
        let mut server = json!({
            "name": spec.name(call).as_str().replacen("instance", &group, 1),
            "metadata": properties::metadata(&all, 0)?,
            "user_data": Some(read.user_data(&spec.init)?).filter(|it| !it.is_empty()),
            "security_groups": Some(groups).filter(|it| !it.is_empty()),
            "key_name": read.key_name,
            "availability_zone": read.availability_zone,
            "config_drive": read.config_drive.then_some(true),
        });
        server.as_object_mut().into_iter().for_each(|it| it.retain(|_, value| !value.is_null()));
        let mut request = json!({"server": server});
        read.server_group.iter().for_each(|id| request["os:scheduler_hints"] = json!({"group": id}));
        Ok(request)
    }

    pub(super) async fn create(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let (read, until) = (ServerProperties::read(&spec.properties)?, operations::deadline(call));
        let mut request = self.request(&read, spec, call)?;
        add_ids(&mut request["server"], &read, self.lookups.ids(&self.nova, &read).await?, address_of(spec));
        let _turn = self.scheduling.acquire("the new server", until - CREATION_TIME).await?;
        let result = self.nova.post("/servers", &request, until).await;
        self.listing.invalidate();
        // What is in the way, such as the address of a server that is being deleted, may go.
        let response = result.map_err(|it| {
            if matches!(it.class, Class::Conflict | Class::NotFound) { Error::internal(it) } else { it }
        })?;
        let id = response["server"]["id"]
            .as_str()
            .ok_or_else(|| Error::unsure("the response to POST /servers names no server"))?
            .into();
        let Some(fault) = self.early_fault(&id, until - CLEAN_UP_TIME).await else { return Ok(id) };
        // A server that cannot be deleted now is listed as failed, and the managers replace it.
        if self.delete(&id, Instant::now() + CLEAN_UP_TIME).await.is_err() {
            return Ok(id);
        }
        let message = format!("Nova could not build the server, so it was deleted: {fault}");
        Err(if describe::lacks_capacity(&fault) {
            Error::exhausted(Shortage::Capacity, None, message)
        } else {
            Error::internal(message)
        })
    }

    /// Waits until Nova has found a host for the server, and returns the fault if it failed instead.
    async fn early_fault(&self, id: &InstanceId, until: Instant) -> Option<String> {
        while Instant::now() < until {
            sleep(POLL_INTERVAL).await;
            let Ok(server) = self.server(id, until + CLEAN_UP_TIME).await else { continue };
            match server["status"].as_str() {
                Some("ERROR") => return Some(describe::fault(&server)),
                Some("BUILD") if server["hostId"].as_str().is_none_or(str::is_empty) => {}
                _ => break,
            }
        }
        None
    }
}

fn address_of(spec: &InstanceSpec) -> Option<IpAddr> {
    spec.logical_id.as_ref()?.as_str().parse().ok()
}

fn add_ids(server: &mut Value, read: &ServerProperties, ids: Ids, address: Option<IpAddr>) {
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
