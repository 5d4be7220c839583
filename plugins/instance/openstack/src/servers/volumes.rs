//! Keeps the volumes that were attached after a server's creation from being deleted with that server.

use cloud::json::{items, text};
use cloud::{Request, segment};
use serde_json::{Value, json};
use spi::Error;

use crate::nova::Nova;

/// Of the Ussuri release (2020), the first in which an attachment can be changed.
const UPDATE_MICROVERSION: &str = "compute 2.85";
/// The first disk of each bus. By default, Nova shows the name of the root device only to administrators.
const ROOT_DEVICES: [&str; 4] = ["/dev/vda", "/dev/sda", "/dev/xvda", "/dev/hda"];

/// Clears `delete_on_termination` of those volumes. `path` is that of the server.
pub(super) async fn keep_foreign(nova: &Nova, path: &str, server: &Value) -> Result<(), Error> {
    for id in endangered(nova, path, server).await? {
        let request = Request::put(format!("{path}/os-volume_attachments/{}", segment(&id)))
            .json(&json!({"volumeAttachment": {"volumeId": id, "delete_on_termination": false}}));
        nova.send_as(UPDATE_MICROVERSION, request).await.map_err(|mut error| {
            error.message = format!(
                "the volume {id} would be deleted with the server, because clearing its delete_on_termination failed; detach the volume, or fix the cause: {}",
                error.message
            );
            error
        })?;
    }
    Ok(())
}

async fn endangered(nova: &Nova, path: &str, server: &Value) -> Result<Vec<String>, Error> {
    let all = items(&server["os-extended-volumes:volumes_attached"]);
    let mut marked: Vec<String> =
        all.iter().filter(|it| it["delete_on_termination"] == true).map(|it| text(&it["id"])).collect();
    let has_only_boot_volume = all.len() == 1 && server["image"] == "";
    if marked.is_empty() || has_only_boot_volume {
        return Ok(Vec::new());
    }
    let attached = nova.send(Request::get(format!("{path}/os-volume_attachments"))).await?.body;
    let is_root = |it: &&Value| ROOT_DEVICES.iter().any(|name| it["device"] == *name);
    if let Some(root) = items(&attached["volumeAttachments"]).iter().find(is_root) {
        marked.retain(|id| root["volumeId"] != id.as_str());
    }
    if marked.is_empty() {
        return Ok(marked);
    }
    // An image can define further volumes, which Nova creates with the server. A link leads to older actions.
    let history = nova.send(Request::get(format!("{path}/os-instance-actions"))).await?.body;
    let may_have_foreign = !items(&history["links"]).is_empty()
        || items(&history["instanceActions"]).iter().any(|it| it["action"] == "attach_volume");
    Ok(if may_have_foreign { marked } else { Vec::new() })
}
