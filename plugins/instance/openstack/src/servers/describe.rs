//! Turns a server of Nova into a description.

use kit::listing::state;
use model::{Description, InstanceState, Opaque, RunStatus, tags};
use serde_json::{Value, json};
use spi::Location;

use crate::properties;

pub(super) fn fault(server: &Value) -> String {
    server["fault"]["message"].as_str().unwrap_or("Nova reports no cause").trim().to_owned()
}

pub(super) fn lacks_capacity(fault: &str) -> bool {
    ["No valid host", "Exceeded maximum number of retries", "No more IP addresses"]
        .iter()
        .any(|it| fault.contains(it))
}

pub(super) fn is_unreadable(server: &Description) -> bool {
    server.tags.is_empty() && server.state.as_ref().is_some_and(|it| it.status == RunStatus::Unknown)
}

/// None for a server that is deleted, or being deleted.
pub(super) fn described(server: &Value) -> Option<Description> {
    if server["OS-EXT-STS:task_state"] == "deleting" {
        return None;
    }
    let state = match server["status"].as_str().unwrap_or_default() {
        "DELETED" | "SOFT_DELETED" => return None,
        "ACTIVE" | "MIGRATING" | "PASSWORD" | "VERIFY_RESIZE" => state(RunStatus::Running, ""),
        "BUILD" | "REBUILD" | "REBOOT" | "HARD_REBOOT" | "RESIZE" | "REVERT_RESIZE" => {
            state(RunStatus::Starting, "")
        }
        "SHUTOFF" => state(RunStatus::Stopped, ""),
        status @ ("PAUSED" | "SUSPENDED" | "SHELVED" | "SHELVED_OFFLOADED" | "RESCUE") => {
            state(RunStatus::Paused, status.to_lowercase())
        }
        "ERROR" => {
            let fault = fault(server);
            let message = if lacks_capacity(&fault) { format!("{fault} (out of capacity)") } else { fault };
            // A server that was never launched will not recover, so the managers need not wait for its boot deadline.
            InstanceState {
                ended: server["OS-SRV-USG:launched_at"].is_null(),
                ..state(RunStatus::Failed, message)
            }
        }
        other => state(RunStatus::Unknown, format!("Nova reports the status {other}")),
    };
    let tags = properties::tags(&server["metadata"]);
    let mut addresses: Vec<&Value> = server["addresses"]
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(_, it)| it.as_array())
        .flatten()
        .collect();
    addresses.sort_by_key(|it| (it["version"] != 4, it["OS-EXT-IPS:type"] == "floating"));
    let mut properties = json!({
        "Name": server["name"], "Image": server["image"]["id"], "Flavor": server["flavor"]["original_name"],
        "HostID": server["hostId"], "Created": server["created"], "Status": server["status"],
    });
    let zone = server["OS-EXT-AZ:availability_zone"].as_str().unwrap_or_default();
    Location::new(addresses.iter().filter_map(|it| it["addr"].as_str()), zone).add_to(&mut properties);
    Some(Description {
        id: server["id"].as_str()?.into(),
        logical_id: tags.get(tags::LOGICAL_ID).map(|it| it.as_str().into()),
        tags,
        properties: Some(Opaque::from_json(properties.to_string())),
        state: Some(state),
    })
}
