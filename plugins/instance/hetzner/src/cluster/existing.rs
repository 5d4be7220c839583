//! The servers of a project, for the file of an adopted cluster.

use blueprint::ExistingMachine;
use cloud::json::{compact, items, text};
use serde_json::{Value, json};
use spi::Error;

use crate::project::{Project, SERVERS, SSH_KEYS};

/// Without a key, Hetzner gives root a password, and sends it by mail. The operator's own key gives nobody else access.
pub(super) async fn machines(project: &Project, operator_key: &str) -> Result<Vec<ExistingMachine>, Error> {
    let (servers, keys) =
        tokio::try_join!(project.list(SERVERS, &[("sort", "id:asc")]), project.list(SSH_KEYS, &[]))?;
    let own_key =
        keys.iter().find(|it| text(&it["public_key"]).split_whitespace().nth(1) == Some(operator_key));
    Ok(servers.iter().map(|it| machine(it, own_key)).collect())
}

fn machine(server: &Value, key: Option<&Value>) -> ExistingMachine {
    let networks = items(&server["private_net"]);
    let public = &server["public_net"];
    let addresses = networks.iter().map(|it| &it["ip"]).chain([&public["ipv4"]["ip"]]);
    let [has_ipv4, has_ipv6] = ["ipv4", "ipv6"].map(|it| !public[it].is_null());
    let image = &server["image"];
    ExistingMachine {
        id: text(&server["id"]),
        addresses: addresses.map(text).filter(|it| !it.is_empty()).collect(),
        network: text(&server["private_net"][0]["network"]),
        location: text(&server["location"]["name"]),
        machine_type: text(&server["server_type"]["name"]),
        // A snapshot of a node has that node's identity, and an app image has other software.
        image: image["name"].as_str().filter(|_| image["type"] == "system").map(str::to_owned),
        properties: compact(json!({
            "networks": Vec::from_iter(networks.iter().map(|it| &it["network"])),
            "require_private_address": (!networks.is_empty()).then_some(true),
            "firewalls": Vec::from_iter(items(&public["firewalls"]).iter().map(|it| &it["id"])),
            "placement_group": server["placement_group"]["id"],
            "public_net": (!has_ipv4 || !has_ipv6).then(|| json!({"enable_ipv4": has_ipv4, "enable_ipv6": has_ipv6})),
            "ssh_keys": Vec::from_iter(key.map(|it| &it["name"])),
        })),
        ..ExistingMachine::default()
    }
}
