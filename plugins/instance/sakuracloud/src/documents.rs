//! Translates between orders, Sakura Cloud's documents, and machines.

use cloud::json::{compact, items, non_empty, text};
use cloud::tags::{pack, unpack};
use cloud::{Machine, Order, Phase};
use serde_json::{Value, json};
use spi::Error;

use crate::properties::{DiskMode, DiskPlan, NetworkMode, ServerProperties};

pub(crate) const MAX_DESCRIPTION: usize = 512;
/// Sakura documents no limit. This is that of the other clouds.
const MAX_USER_DATA: usize = 64 << 10;
/// The Sakura Cloud tag of a disk that the plugin created, and of its server. Before 0.5.0, only the server had it.
pub(crate) const OWN_DISK: &str = "infrakit-disk";

pub(crate) fn reference(id: u64) -> Option<Value> {
    (id > 0).then(|| json!({"ID": id.to_string()}))
}

pub(crate) fn user_data(order: &Order, properties: &ServerProperties) -> Result<Option<String>, Error> {
    order.user_data("StartupScripts", &properties.startup_scripts.join("\n"), MAX_USER_DATA)
}

pub(crate) fn server(order: &Order, properties: &ServerProperties) -> Result<Value, Error> {
    if properties.network_mode != NetworkMode::Switch {
        order.refuse_address()?;
    }
    let switches = match properties.network_mode {
        NetworkMode::Shared => json!([{"Scope": "shared"}]),
        NetworkMode::Switch => json!([reference(properties.switch)]),
        NetworkMode::Disconnect => json!([null]),
        NetworkMode::None => json!([]),
    };
    let keyboard = properties.us_keyboard.then_some("@keyboard-us");
    let own_disk = (properties.disk_mode == DiskMode::Create).then_some(OWN_DISK);
    Ok(compact(json!({"Server": {
        "Name": order.name(&properties.name_prefix),
        "Description": pack(&order.tags, MAX_DESCRIPTION)?,
        "ServerPlan": {"CPU": properties.core.unwrap_or(1), "MemoryMB": u64::from(properties.memory.unwrap_or(1)) * 1024},
        "ConnectedSwitches": switches,
        "InterfaceDriver": if properties.use_virtio == Some(false) { "e1000" } else { "virtio" },
        "Tags": properties.tags.iter().map(String::as_str).chain(keyboard).chain(own_disk).collect::<Vec<_>>(),
        "Icon": reference(properties.icon),
    }})))
}

/// What Sakura Cloud writes to the new disk. None if there is nothing, because not every archive allows it.
fn disk_settings(order: &Order, properties: &ServerProperties) -> Option<Value> {
    let address =
        order.address().map(|it| it.to_string()).or(non_empty(&properties.address).map(str::to_owned));
    let subnet = json!({"DefaultRoute": non_empty(&properties.default_route), "NetworkMaskLen": properties.nw_masklen.unwrap_or(24)});
    let keys = properties
        .key_ids
        .iter()
        .filter_map(|it| reference(*it))
        .chain(properties.public_keys.iter().map(|it| json!({"PublicKey": it})));
    let all = compact(json!({
        "HostName": non_empty(&properties.hostname),
        "Password": non_empty(&properties.password),
        "DisablePWAuth": properties.disable_password_auth.then_some(true),
        "SSHKeys": keys.collect::<Vec<_>>(),
        "Notes": properties.script_ids.iter().filter_map(|it| reference(*it)).collect::<Vec<_>>(),
        "UserSubnet": address.is_some().then_some(subnet),
        "UserIPAddress": address,
    }));
    (all != json!({})).then_some(all)
}

pub(crate) fn disk(order: &Order, properties: &ServerProperties, server: &str, archive: u64) -> Value {
    compact(json!({
        "Disk": {
            "Name": order.name(&properties.name_prefix),
            "Description": non_empty(&properties.description),
            "Plan": {"ID": if properties.disk_plan == DiskPlan::Ssd { 4 } else { 2 }},
            "Connection": non_empty(&properties.disk_connection).unwrap_or("virtio"),
            "SizeMB": u64::from(properties.disk_size.unwrap_or(20)) * 1024,
            "SourceArchive": reference(archive),
            "SourceDisk": reference(properties.source_disk),
            "Server": {"ID": server},
            "Tags": [OWN_DISK],
        },
        "DistantFrom": properties.distant_from,
        "Config": disk_settings(order, properties),
    }))
}

/// Whether the server has never been started.
pub(crate) fn is_new(server: &Value) -> bool {
    server["Instance"]["Status"] != "up" && server["Instance"]["StatusChangedAt"].is_null()
}

pub(crate) fn machine(server: Value) -> Machine {
    let (status, plan) = (text(&server["Instance"]["Status"]), &server["ServerPlan"]);
    Machine {
        id: text(&server["ID"]),
        tags: unpack(&text(&server["Description"])),
        phase: match status.as_str() {
            _ if server["Availability"] == "failed" => Phase::Failed(
                "the server has failed: Sakura Cloud reports its Availability as `failed`".into(),
            ),
            _ if is_new(&server) => Phase::Starting,
            "up" => Phase::Running,
            "cleaning" => Phase::Stopping,
            "down" => Phase::Stopped,
            other => Phase::Unknown(other.into()),
        },
        addresses: items(&server["Interfaces"])
            .iter()
            .flat_map(|it| [text(&it["UserIPAddress"]), text(&it["IPAddress"])])
            .collect(),
        zone: text(&server["Zone"]["Name"]),
        details: json!({"Name": server["Name"], "Core": plan["CPU"], "MemoryMB": plan["MemoryMB"], "Status": status, "Created": server["CreatedAt"]}),
        raw: server,
    }
}
