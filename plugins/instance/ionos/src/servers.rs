//! The calls of the IONOS Cloud API. Every change waits in a queue of the data center.

use cloud::json::{compact, items, non_empty, strings, text};
use cloud::paging::{Numbered, array};
use cloud::tags::{pack, split_identity, unpack};
use cloud::{
    Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Provider, Request, Settings, async_trait,
    segment,
};
use model::tags::Tags;
use serde_json::{Value, json};
use spi::Error;

use crate::properties::ServerProperties;

const MAX_NAME: usize = 255;
/// IONOS documents no limit. This is that of the other clouds.
const MAX_USER_DATA: usize = 64 << 10;
/// Includes the properties of volumes and network interfaces.
const DEPTH: u32 = 3;
const SERVERS: Numbered = Numbered { size: 100, items: "/items", total: None, id: "id" };

pub(crate) const DIALECT: Dialect = Dialect {
    quota: &["contract limit", "personal limit"],
    capacity: &["not enough resources", "no resources available"],
    ..Dialect::new(|reply| {
        let first = &reply.body["messages"][0];
        Some((text(&first["errorCode"]), first["message"].as_str()?.to_owned()))
    })
};

pub(crate) struct Servers {
    pub(crate) api: Api,
    pub(crate) settings: Settings,
}

/// The names of the boot volume, with the tags that identify the member, and of the network interface, with the others.
fn names(tags: &Tags) -> Result<[String; 2], Error> {
    let (identity, others) = split_identity(tags);
    Ok([pack(&identity, MAX_NAME)?, pack(&others, MAX_NAME)?])
}

fn request(order: &Order) -> Result<Value, Error> {
    let properties: ServerProperties = order.properties()?;
    let ([cores, memory, disk], [volume_name, interface_name]) = (properties.size()?, names(&order.tags)?);
    let is_alias = properties.image.contains(':');
    Ok(compact(json!({
        "properties": {
            "name": order.name(&properties.name_prefix),
            "cores": cores,
            "ram": memory,
            "availabilityZone": non_empty(&properties.availability_zone),
        },
        "entities": {
            "volumes": {"items": [{"properties": {
                "name": volume_name,
                "size": disk,
                "type": non_empty(&properties.disk_type).unwrap_or("SSD Standard"),
                "imageAlias": is_alias.then_some(&properties.image),
                "image": (!is_alias).then_some(&properties.image),
                "imagePassword": non_empty(&properties.password),
                "sshKeys": non_empty(&properties.ssh_key).map(|it| [it]),
                "userData": order.user_data_base64("UserData", &properties.user_data, MAX_USER_DATA)?,
            }}]},
            "nics": {"items": [{"properties": {
                "name": interface_name,
                "lan": properties.lan.unwrap_or(1),
                "ips": order.address().map(|it| [it.to_string()]),
            }}]},
        },
    })))
}

/// The volume or interface whose name holds tags.
fn holder<'a>(server: &'a Value, kind: &str) -> Option<&'a Value> {
    items(&server["entities"][kind]["items"])
        .iter()
        .find(|it| text(&it["properties"]["name"]).split(' ').next() == Some("infrakit"))
}

fn machine(server: Value) -> Machine {
    let tags_of =
        |kind| holder(&server, kind).map(|it| unpack(&text(&it["properties"]["name"]))).unwrap_or_default();
    let (state, properties) = (text(&server["metadata"]["state"]), &server["properties"]);
    Machine {
        id: text(&server["id"]),
        tags: tags_of("nics").into_iter().chain(tags_of("volumes")).collect(),
        phase: match (state.as_str(), text(&properties["vmState"]).as_str()) {
            ("DESTROYING", _) => Phase::Deleting,
            ("FAILED", _) | (_, "CRASHED") => Phase::Failed("the server has failed".into()),
            (_, "RUNNING") => Phase::Running,
            (_, "SHUTDOWN") => Phase::Stopping,
            ("BUSY" | "DEPLOYING", _) => Phase::Starting,
            (_, "SHUTOFF") => Phase::Stopped,
            (_, "PAUSED" | "SUSPENDED") => Phase::Paused,
            (_, other) => Phase::Unknown(other.into()),
        },
        addresses: items(&server["entities"]["nics"]["items"])
            .iter()
            .flat_map(|it| strings(&it["properties"]["ips"]))
            .collect(),
        zone: text(&properties["availabilityZone"]).replace("AUTO", ""),
        details: json!({"Name": properties["name"], "Cores": properties["cores"], "Memory": properties["ram"], "State": state}),
        raw: server,
    }
}

impl Servers {
    fn path(&self, rest: &str) -> Result<String, Error> {
        Ok(format!("/datacenters/{}/{rest}", segment(&self.settings.require("datacenter")?)))
    }

    fn of_server(&self, id: &str, rest: &str) -> Result<String, Error> {
        self.path(&format!("servers/{}{rest}", segment(id)))
    }

    /// The filter also matches a part of a name.
    async fn named(&self, name: &str) -> Result<Option<Machine>, Error> {
        let found = self
            .api
            .json(Request::get(self.path("servers")?).query("depth", DEPTH).query("filter.name", name))
            .await?;
        Ok(array(&found, "/items")?
            .into_iter()
            .filter(|it| it["properties"]["name"] == name)
            .map(machine)
            .find(|it| it.phase != Phase::Deleting))
    }

    /// The ID of the server with this name whose creation has not finished.
    async fn ordered(&self, name: &str) -> Result<Option<String>, Error> {
        for status in ["QUEUED", "RUNNING"] {
            let request = Request::get("/requests")
                .query("depth", 2)
                .query("filter.method", "POST")
                .query("filter.status", status);
            let found = array(&self.api.json(request.query("filter.body", name)).await?, "/items")?;
            let targets =
                found.iter().flat_map(|it| items(&it["metadata"]["requestStatus"]["metadata"]["targets"]));
            if let Some(server) = targets.map(|it| &it["target"]).find(|it| it["type"] == "server") {
                return Ok(Some(text(&server["id"])));
            }
        }
        Ok(None)
    }
}

#[async_trait]
impl Provider for Servers {
    fn check(&self, order: &Order) -> Result<(), Error> {
        request(order).map(drop)
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let reply = self.api.send(Request::post(self.path("servers")?).json(&request(order)?)).await?;
        let status =
            reply.header("location").split_once("/requests/").map(|it| format!("/requests/{}", it.1));
        Ok(Created { operation: status, ..Created::complete(&reply.body["id"])? })
    }

    /// The queue is read first, so that a server that leaves it in between is found in the list.
    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let name = order.name(&order.properties::<ServerProperties>()?.name_prefix);
        match self.ordered(&name).await? {
            Some(id) => Ok(Some(Machine { tags: order.tags.clone(), ..machine(json!({"id": id})) })),
            None => self.named(&name).await,
        }
    }

    async fn advance(&self, _: &Order, status: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        if status.is_empty() {
            return Ok(if machine.is_some() { Progress::Done } else { Progress::Pending });
        }
        let status = &self.api.json(Request::get(status)).await?["metadata"];
        Ok(match status["status"].as_str() {
            Some("DONE") => Progress::Done,
            Some("FAILED") => {
                Progress::Failed(DIALECT.failure("the creation", "", &text(&status["message"])))
            }
            _ => Progress::Pending,
        })
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let first = Request::get(self.path("servers")?)
            .query("depth", DEPTH)
            .query("orderBy", "createdDate")
            .query("limit", SERVERS.size);
        Ok(SERVERS
            .read(&self.api, |page| first.clone().query("offset", page * SERVERS.size))
            .await?
            .into_iter()
            .map(machine)
            .collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        Ok(self
            .api
            .item(Request::get(self.of_server(id, "")?).query("depth", DEPTH), "", "id")
            .await?
            .map(machine))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        // A server that is busy may have an earlier change of the names in the queue.
        if machine.raw["metadata"]["state"] == "BUSY" {
            return Err(Error::new(spi::Class::Conflict, format!("the server `{}` is busy", machine.id)));
        }
        let collections = [self.path("volumes")?, self.of_server(&machine.id, "/nics")?];
        for ((kind, name), collection) in
            ["volumes", "nics"].into_iter().zip(names(&machine.tags_with(added))?).zip(collections)
        {
            let part = holder(&machine.raw, kind).unwrap_or(&machine.raw["entities"][kind]["items"][0]);
            if part["properties"]["name"] != name {
                self.api
                    .json(
                        Request::patch(format!("{collection}/{}", segment(&text(&part["id"]))))
                            .json(&json!({"name": name})),
                    )
                    .await?;
            }
        }
        Ok(())
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        // The queue of a busy server may have its deletion already.
        if !matches!(machine.raw["metadata"]["state"].as_str(), Some("BUSY" | "DESTROYING")) {
            self.api
                .send(Request::delete(self.of_server(&machine.id, "")?).query("deleteVolumes", true))
                .await?;
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        self.api
            .send(Request::post(self.of_server(&machine.id, change.named("/start", "/stop", "/reboot"))?))
            .await
            .map(drop)
    }
}
