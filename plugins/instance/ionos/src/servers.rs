//! The calls of the IONOS Cloud API. Every change waits in a queue of the data center.

mod deletion;
mod remains;

use std::time::Duration;

use cloud::json::{compact, items, non_empty, strings, text};
use cloud::paging::{Numbered, array};
use cloud::tags::{pack, split_identity, unpack};
use cloud::{
    Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Provider, Reply, Request, Settings,
    async_trait, refused, segment,
};
use kit::memo::Memo;
use serde_json::{Value, json};
use spi::Error;
use types::tags::Tags;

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
    api: Api,
    settings: Settings,
    /// Where the status of the latest step of each server's deletion is.
    deletion_steps: Memo<String>,
    /// The volumes of failed creations that need no deletion.
    cleared: Memo<()>,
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

fn server_name(order: &Order) -> Result<String, Error> {
    Ok(order.name(&order.properties::<ServerProperties>()?.name_prefix))
}

fn tags_in_name(resource: &Value) -> Tags {
    unpack(&text(&resource["properties"]["name"]))
}

/// Whether a deletion has copied the name of the boot volume to the server.
fn is_marked(server: &Value) -> bool {
    tags_in_name(server).keys().any(|it| it.starts_with("infrakit."))
}

/// The volume or interface whose name holds tags. The boot volume of another member may be attached as well.
fn holder<'a>(server: &'a Value, kind: &str) -> Option<&'a Value> {
    let is_boot_volume = |it: &Value| it["id"] == server["properties"]["bootVolume"]["id"];
    items(&server["entities"][kind]["items"])
        .iter()
        .filter(|it| match kind {
            "volumes" => !split_identity(&tags_in_name(it)).0.is_empty(),
            _ => text(&it["properties"]["name"]).split(' ').next() == Some("infrakit"),
        })
        .min_by_key(|it| {
            (it["metadata"]["createdDate"] != server["metadata"]["createdDate"], !is_boot_volume(it))
        })
}

/// The path of the status of a request that has entered the queue.
fn status_path(reply: &Reply) -> Option<String> {
    reply.header("location").split_once("/requests/").map(|it| format!("/requests/{}", it.1))
}

fn status_of(request: &Value) -> &Value {
    &request["metadata"]["requestStatus"]["metadata"]
}

/// The ID of the server or volume in the status of a creation.
fn target(status: &Value, kind: &str) -> Option<String> {
    items(&status["targets"])
        .iter()
        .map(|it| &it["target"])
        .find(|it| it["type"] == kind)
        .map(|it| text(&it["id"]))
}

fn machine(server: Value) -> Machine {
    let tags_of = |kind| holder(&server, kind).map(tags_in_name).unwrap_or_default();
    let identity = if is_marked(&server) { tags_in_name(&server) } else { tags_of("volumes") };
    let (state, properties) = (text(&server["metadata"]["state"]), &server["properties"]);
    Machine {
        id: text(&server["id"]),
        tags: tags_of("nics").into_iter().chain(identity).collect(),
        phase: match (state.as_str(), text(&properties["vmState"]).as_str()) {
            ("DESTROYING", _) => Phase::Deleting,
            _ if is_marked(&server) => {
                Phase::Failed("the deletion of this server has begun, but has not finished".into())
            }
            ("FAILED", _) | (_, "CRASHED") => {
                Phase::Failed("the server has failed: IONOS Cloud reports it as FAILED or CRASHED".into())
            }
            (_, "RUNNING") => Phase::Running,
            (_, "SHUTDOWN") => Phase::Stopping,
            ("BUSY" | "DEPLOYING", _) => Phase::Starting,
            (_, "SHUTOFF") => Phase::Stopped,
            (_, "PAUSED" | "SUSPENDED") => Phase::Paused,
            // What a failed creation leaves. As unknown, it would keep the managers from resuming any creation.
            ("AVAILABLE", "NOSTATE") if holder(&server, "volumes").is_none() => {
                Phase::Failed("the server was never started".into())
            }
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
    pub(crate) fn new(api: Api, settings: Settings) -> Self {
        Self {
            api,
            settings,
            deletion_steps: Memo::new(Duration::from_secs(3600)),
            cleared: Memo::new(Duration::from_secs(24 * 3600)),
        }
    }

    async fn read(&self, path: &str) -> Result<Option<Value>, Error> {
        self.api.item(Request::get(path), "", "id").await
    }

    fn path(&self, rest: &str) -> Result<String, Error> {
        Ok(format!("/datacenters/{}/{rest}", segment(&self.settings.require("datacenter")?)))
    }

    fn of_server(&self, id: &str, rest: &str) -> Result<String, Error> {
        self.path(&format!("servers/{}{rest}", segment(id)))
    }

    async fn server(&self, id: &str) -> Result<Option<Machine>, Error> {
        Ok(self
            .api
            .item(Request::get(self.of_server(id, "")?).query("depth", DEPTH), "", "id")
            .await?
            .map(machine))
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

    /// The requests that create a server, and have this text in their body.
    async fn creation_requests(&self, part: &str, status: &str) -> Result<Vec<Value>, Error> {
        let request = Request::get("/requests")
            .query("depth", 2)
            .query("filter.method", "POST")
            .query("filter.status", status)
            .query("filter.body", part);
        let path = self.path("servers")?;
        // The filter also matches other requests, such as one that attaches a volume with a similar name.
        Ok(array(&self.api.json(request).await?, "/items")?
            .into_iter()
            .filter(|it| text(&it["properties"]["url"]).ends_with(&path))
            .collect())
    }

    /// The statuses of the requests that create a server with this name.
    async fn creations(&self, name: &str, status: &str) -> Result<Vec<Value>, Error> {
        let quoted = json!(name).to_string();
        Ok(self
            .creation_requests(name, status)
            .await?
            .iter()
            .filter(|it| text(&it["properties"]["body"]).contains(&quoted))
            .map(|it| status_of(it).clone())
            .collect())
    }

    /// The ID of the server with this name whose creation has not finished.
    async fn ordered(&self, name: &str) -> Result<Option<String>, Error> {
        for status in ["QUEUED", "RUNNING"] {
            if let Some(id) = self.creations(name, status).await?.iter().find_map(|it| target(it, "server")) {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// The ID of the server of an order, if any part of it exists or is in the queue. The queue is read first, so that a server
    /// that leaves it in between is found afterwards.
    async fn server_of(&self, order: &Order) -> Result<Option<String>, Error> {
        let name = server_name(order)?;
        if let Some(id) = self.ordered(&name).await? {
            return Ok(Some(id));
        }
        if let Some(server) = self.named(&name).await?.filter(|it| it.has_token(&order.token)) {
            return Ok(Some(server.id));
        }
        for status in self.creations(&name, "FAILED").await? {
            let Some(id) = target(&status, "server") else { continue };
            if self.server(&id).await?.is_some() || self.created_volume(order, &status).await?.is_some() {
                return Ok(Some(id));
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

    /// The LAN is not checked, because IONOS creates one that is missing.
    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let (image, id) =
            (order.properties::<ServerProperties>()?.image, self.settings.require("datacenter")?);
        let Some(center) = self.read(&format!("/datacenters/{}", segment(&id))).await? else {
            return Err(Error::invalid(format!(
                "there is no data center `{id}`; check the plugin's option `datacenter`"
            )));
        };
        let location = text(&center["properties"]["location"]);
        let is_missing = if image.contains(':') {
            let found = self.api.json(Request::get(format!("/locations/{location}"))).await?;
            let aliases = strings(&found["properties"]["imageAliases"]);
            !aliases.is_empty() && !aliases.iter().any(|it| it.eq_ignore_ascii_case(&image))
        } else {
            self.read(&format!("/images/{}", segment(&image))).await?.is_none()
                && self.read(&format!("/snapshots/{}", segment(&image))).await?.is_none()
        };
        if is_missing {
            return Err(refused(
                "Image",
                format!("there is no image `{image}` in {location}"),
                "see `ionosctl image list`",
            ));
        }
        Ok(())
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let reply = self.api.send(Request::post(self.path("servers")?).json(&request(order)?)).await?;
        Ok(Created { operation: status_path(&reply), ..Created::complete(&reply.body["id"])? })
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        Ok(self
            .server_of(order)
            .await?
            .map(|id| Machine { tags: order.tags.clone(), ..machine(json!({"id": id})) }))
    }

    async fn advance(&self, order: &Order, path: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        if !path.is_empty() {
            let status = &self.api.json(Request::get(path)).await?["metadata"];
            return match status["status"].as_str() {
                Some("DONE") => Ok(Progress::Done),
                Some("FAILED") => self.end_failed_creation(order, status).await,
                _ => Ok(Progress::Pending),
            };
        }
        let name = server_name(order)?;
        if self.ordered(&name).await?.is_some() {
            return Ok(Progress::Pending);
        }
        if let Some(server) = machine {
            return self.outcome(order, &server.id, machine).await;
        }
        // An earlier attempt with this token may have failed, too.
        let (failed, id) = (self.creations(&name, "FAILED").await?, self.server_of(order).await?);
        match failed.iter().find(|it| id.is_none() || target(it, "server") == id) {
            Some(status) => self.end_failed_creation(order, status).await,
            None => Ok(Progress::Pending),
        }
    }

    async fn outcome(&self, order: &Order, id: &str, _: Option<&Machine>) -> Result<Progress, Error> {
        let failed = self.creations(&server_name(order)?, "FAILED").await?;
        match failed.iter().find(|it| target(it, "server").as_deref() == Some(id)) {
            Some(status) => self.end_failed_creation(order, status).await,
            None => Ok(Progress::Done),
        }
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let first = Request::get(self.path("servers")?)
            .query("depth", DEPTH)
            .query("orderBy", "createdDate")
            .query("limit", SERVERS.size);
        let servers =
            SERVERS.read(&self.api, |page| first.clone().query("offset", page * SERVERS.size)).await?;
        self.with_remains(servers.into_iter().map(machine).collect()).await
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        match self.server(id).await? {
            None => Ok(self.remains_of(id).await?.map(|(_, machine)| machine)),
            found => Ok(found),
        }
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        if is_marked(&machine.raw) {
            return Err(Error::internal(format!(
                "cannot change the tags of `{}`, because it is being deleted",
                machine.id
            )));
        }
        // A server that is busy may have an earlier change of the names in the queue.
        if machine.raw["metadata"]["state"] == "BUSY" {
            return Err(Error::new(
                spi::Class::Conflict,
                format!(
                    "the server `{}` is busy with another IONOS Cloud request, so its tags cannot \
                     be changed yet",
                    machine.id
                ),
            ));
        }
        let collections = [self.path("volumes")?, self.of_server(&machine.id, "/nics")?];
        for ((kind, name), collection) in
            ["volumes", "nics"].into_iter().zip(names(&machine.tags_with(added))?).zip(collections)
        {
            // The volume that gets the tags is deleted with the server, so it must not be a data volume.
            let unnamed = match kind {
                "volumes" => &machine.raw["properties"]["bootVolume"],
                _ => &machine.raw["entities"][kind]["items"][0],
            };
            let part = holder(&machine.raw, kind).unwrap_or(unnamed);
            if part.is_null() {
                return Err(Error::internal(format!(
                    "cannot store the tags of `{}`; give the server a boot volume and a network interface",
                    machine.id
                )));
            }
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
        self.deletion_step(machine).await
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        self.api
            .send(Request::post(self.of_server(&machine.id, change.named("/start", "/stop", "/reboot"))?))
            .await
            .map(drop)
    }
}
