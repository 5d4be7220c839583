//! The calls of the Hetzner Cloud API.

use cloud::json::{compact, items, non_empty, text, texts};
use cloud::paging::{Numbered, array};
use cloud::tags::{Codec, TagMap};
use cloud::{Api, Created, Machine, Order, Phase, Power, Progress, Provider, Request, async_trait};
use model::tags::Tags;
use serde_json::{Value, json};
use spi::Error;

use crate::properties::ServerProperties;

const MAX_USER_DATA: usize = 32 << 10;
const LABEL: Codec =
    Codec { allows: |c| c.is_ascii_alphanumeric() || "-_.".contains(c), escape: 'Z', max_length: 63 };
const LABELS: TagMap = TagMap { keys: LABEL, values: LABEL, max_count: 64, padding: Some("Zz") };
const SERVERS: Numbered =
    Numbered { size: 50, items: "/servers", total: Some("/meta/pagination/total_entries"), id: "id" };

pub(crate) struct Servers(pub(crate) Api);

fn request(order: &Order) -> Result<Value, Error> {
    let properties: ServerProperties = order.properties()?;
    order.refuse_address()?;
    let volume = |id: &String| {
        id.parse().map_err(|_| {
            Error::invalid(format!("the attachment `{id}` is not a number; use the volume's ID"))
        })
    };
    Ok(compact(json!({
        "name": order.name(&properties.name_prefix),
        "server_type": properties.server_type,
        "image": properties.image,
        "location": non_empty(&properties.location),
        "ssh_keys": properties.ssh_keys,
        "networks": properties.networks,
        "firewalls": properties.firewalls.iter().map(|it| json!({"firewall": it})).collect::<Vec<_>>(),
        "placement_group": properties.placement_group,
        "public_net": properties.public_net,
        "volumes": order.attachments.iter().map(volume).collect::<Result<Vec<u64>, _>>()?,
        "user_data": order.user_data("user_data", &properties.user_data, MAX_USER_DATA)?,
        "labels": LABELS.encode(&order.tags)?,
    })))
}

fn machine(server: Value) -> Machine {
    let private = items(&server["private_net"]).iter().map(|it| text(&it["ip"]));
    // The API shows the server's IPv6 network, whose first address the standard images use.
    let public = [
        text(&server["public_net"]["ipv4"]["ip"]),
        text(&server["public_net"]["ipv6"]["ip"]).replace("::/64", "::1"),
    ];
    Machine {
        id: text(&server["id"]),
        tags: LABELS.decode(&texts(&server["labels"])),
        phase: match text(&server["status"]).as_str() {
            "initializing" | "starting" | "rebuilding" => Phase::Starting,
            "running" => Phase::Running,
            "stopping" => Phase::Stopping,
            "off" => Phase::Stopped,
            "deleting" => Phase::Deleting,
            other => Phase::Unknown(other.into()),
        },
        addresses: private.chain(public).collect(),
        zone: text(&server["location"]["name"]),
        details: json!({"Name": server["name"], "ServerType": server["server_type"]["name"], "Status": server["status"], "Created": server["created"]}),
        raw: server,
    }
}

#[async_trait]
impl Provider for Servers {
    fn check(&self, order: &Order) -> Result<(), Error> {
        request(order).map(drop)
    }

    /// Following the creation's action would use much of the rate limit. Hetzner removes a server that it cannot create.
    async fn create(&self, order: &Order) -> Result<Created, Error> {
        Created::complete(
            &self.0.json(Request::post("/servers").json(&request(order)?)).await?["server"]["id"],
        )
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let name = order.name(&order.properties::<ServerProperties>()?.name_prefix);
        Ok(array(&self.0.json(Request::get("/servers").query("name", name)).await?, SERVERS.items)?
            .pop()
            .map(machine))
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let page = |number| {
            Request::get("/servers")
                .query("sort", "id:asc")
                .query("per_page", SERVERS.size)
                .query("page", number + 1)
        };
        Ok(SERVERS.read(&self.0, page).await?.into_iter().map(machine).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let Ok(id) = id.parse::<u64>() else { return Ok(None) };
        Ok(self.0.item(Request::get(format!("/servers/{id}")), "/server", "id").await?.map(machine))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let labels = LABELS.merge(texts(&machine.raw["labels"]), added)?;
        self.0
            .json(Request::put(format!("/servers/{}", machine.id)).json(&json!({"labels": labels})))
            .await
            .map(drop)
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        if machine.phase != Phase::Deleting {
            self.0.json(Request::delete(format!("/servers/{}", machine.id))).await?;
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let action = change.named("poweron", "shutdown", "reset");
        self.0.json(Request::post(format!("/servers/{}/actions/{action}", machine.id))).await.map(drop)
    }
}
