//! Reads Nova's servers.

use std::fmt;
use std::net::IpAddr;

use cloud::auth::unavailable;
use cloud::json::text;
use cloud::{Machine, Phase, Reply};
use serde::de::{DeserializeOwned, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value, json};
use spi::{Error, Shortage};
use types::tags;

use crate::nova::DIALECT;
use crate::properties;

#[derive(Deserialize)]
struct Server {
    id: String,
    /// The addresses in each network.
    #[serde(default, deserialize_with = "in_order")]
    addresses: Vec<Vec<Value>>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

/// Nova writes the networks in the order of the server's interfaces. A `Value` would sort them by name.
fn in_order<'de, D: Deserializer<'de>>(object: D) -> Result<Vec<Vec<Value>>, D::Error> {
    struct Networks;
    impl<'de> Visitor<'de> for Networks {
        type Value = Vec<Vec<Value>>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("addresses by network")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut all = Vec::new();
            while let Some((_, addresses)) = map.next_entry::<IgnoredAny, Vec<Value>>()? {
                all.push(addresses);
            }
            Ok(all)
        }
    }
    object.deserialize_map(Networks)
}

fn parse<T: DeserializeOwned>(reply: &Reply) -> Result<T, Error> {
    serde_json::from_slice(&reply.bytes).map_err(|it| {
        unavailable(format!("the reply does not describe a server: {it}; check the URL of Nova"))
    })
}

pub(super) fn page(reply: &Reply) -> Result<Vec<Machine>, Error> {
    #[derive(Deserialize)]
    struct Page {
        servers: Vec<Server>,
    }
    Ok(parse::<Page>(reply)?.servers.into_iter().filter_map(machine).collect())
}

pub(super) fn single(reply: &Reply) -> Result<Option<Machine>, Error> {
    #[derive(Deserialize)]
    struct Single {
        server: Server,
    }
    Ok(machine(parse::<Single>(reply)?.server))
}

pub(super) fn fault(server: &Value) -> &str {
    server["fault"]["message"].as_str().unwrap_or("Nova reports no cause").trim()
}

/// None for a deleted server. Nova may keep it for days, so that it can be restored.
fn phase(server: &Value) -> Option<Phase> {
    let [status, task] =
        ["status", "OS-EXT-STS:task_state"].map(|it| server[it].as_str().unwrap_or_default());
    Some(match (status, task) {
        ("DELETED" | "SOFT_DELETED", _) => return None,
        (_, "deleting" | "soft-deleting") => Phase::Deleting,
        (_, "powering-off") => Phase::Stopping,
        ("BUILD" | "REBUILD" | "REBOOT" | "HARD_REBOOT" | "RESIZE" | "REVERT_RESIZE", _)
        | (_, "powering-on") => Phase::Starting,
        ("ACTIVE" | "MIGRATING" | "PASSWORD" | "VERIFY_RESIZE", _) => Phase::Running,
        ("SHUTOFF", _) => Phase::Stopped,
        ("PAUSED" | "SUSPENDED" | "SHELVED" | "SHELVED_OFFLOADED" | "RESCUE", _) => Phase::Paused,
        ("ERROR", _) => Phase::Failed(match DIALECT.failure("", "", fault(server)).shortage() {
            Some(Shortage::Capacity) => format!("{} (out of capacity)", fault(server)),
            _ => fault(server).to_owned(),
        }),
        (other, _) => Phase::Unknown(other.to_owned()),
    })
}

/// The logical ID comes first, and then the addresses of the first network.
fn main_first(mut networks: Vec<Vec<Value>>, logical_id: Option<IpAddr>) -> Vec<String> {
    for network in &mut networks {
        network.sort_by_key(|it| (it["version"] != 4, it["OS-EXT-IPS:type"] == "floating"));
    }
    let mut all: Vec<String> = networks.iter().flatten().map(|it| text(&it["addr"])).collect();
    all.sort_by_key(|it| it.parse::<IpAddr>().ok() != logical_id);
    all
}

fn machine(Server { id, addresses, rest }: Server) -> Option<Machine> {
    let server = Value::Object(rest);
    let tags = properties::tags(&server["metadata"]);
    Some(Machine {
        id,
        phase: phase(&server)?,
        addresses: main_first(addresses, tags.get(tags::LOGICAL_ID).and_then(|it| it.parse().ok())),
        tags,
        zone: text(&server["OS-EXT-AZ:availability_zone"]),
        details: json!({
            "Name": server["name"], "Image": server["image"]["id"], "Flavor": server["flavor"]["original_name"],
            "HostID": server["hostId"], "Created": server["created"], "Status": server["status"],
        }),
        raw: server,
    })
}
