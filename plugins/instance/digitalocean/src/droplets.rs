//! The calls of DigitalOcean's API.

use std::time::Duration;

use cloud::json::{compact, items, non_empty, strings, text};
use cloud::paging::Numbered;
use cloud::tags::{Codec, TagList};
use cloud::{Api, Created, Machine, Order, Phase, Power, Progress, Provider, Request};
use cloud::{async_trait, refused, segment, unless_missing};
use kit::memo::Memo;
use model::tags::{self, Tags};
use serde_json::{Value, json};
use spi::Error;

use crate::properties::{DropletProperties, Reference};

const MAX_USER_DATA: usize = 64 << 10;
/// The first spelling of a tag fixes its case for the whole account, so upper case is escaped.
const TAGS: TagList = TagList {
    codec: Codec { allows: |c| matches!(c, 'a'..='z' | '0'..='9' | '_' | '-'), escape: '_', max_length: 255 },
    max_count: 50,
    doubles_colons: true,
};
const DROPLETS: Numbered = Numbered { size: 200, items: "/droplets", total: Some("/meta/total"), id: "id" };
const KEYS: Numbered = Numbered { items: "/ssh_keys", ..DROPLETS };

pub(crate) struct Droplets {
    api: Api,
    /// The IDs of SSH keys by name. Keys can be listed only ten times a minute.
    keys: Memo<Value>,
}

impl Droplets {
    pub(crate) fn new(api: Api) -> Self {
        Self { api, keys: Memo::new(Duration::from_secs(300)) }
    }

    async fn all(&self, list: &Numbered, request: Request) -> Result<Vec<Value>, Error> {
        list.read(&self.api, |page| request.clone().query("per_page", list.size).query("page", page + 1))
            .await
    }

    async fn key_id(&self, name: &str) -> Result<Value, Error> {
        if self.keys.get(name).is_none() {
            for key in self.all(&KEYS, Request::get("/v2/account/keys")).await? {
                self.keys.insert(&text(&key["name"]), key["id"].clone());
            }
        }
        let missing = || {
            refused(
                "SSHKeyNames",
                format!("there is no SSH key `{name}`"),
                "see `doctl compute ssh-key list`",
            )
        };
        self.keys.get(name).ok_or_else(missing)
    }
}

fn request(order: &Order, properties: &DropletProperties, named_keys: Vec<Value>) -> Result<Value, Error> {
    order.refuse_address()?;
    let values = |list: &[Reference]| list.iter().map(Reference::value).collect::<Vec<_>>();
    Ok(compact(json!({
        "name": order.name(&properties.name_prefix),
        "region": properties.region,
        "size": properties.size,
        "image": properties.image.value(),
        "ssh_keys": ([values(&properties.ssh_keys), named_keys].concat()),
        "backups": properties.backups,
        "ipv6": properties.ipv6,
        "private_networking": properties.private_networking.then_some(true),
        "vpc_uuid": non_empty(&properties.vpc_uuid),
        "monitoring": properties.monitoring,
        "user_data": order.user_data("user_data", &properties.user_data, MAX_USER_DATA)?,
        "volumes": ([values(&properties.volumes), order.attachments.iter().map(|it| json!(it)).collect()].concat()),
        "tags": ([TAGS.encode(&order.tags)?, properties.tags.clone()].concat()),
    })))
}

fn machine(droplet: Value) -> Machine {
    let mut all = TAGS.decode(&strings(&droplet["tags"]));
    // The name of this tag in Docker's InfraKit.
    if let Some(id) = all.remove("infrakit-logical-id") {
        all.entry(tags::LOGICAL_ID.into()).or_insert(id);
    }
    let mut networks = [items(&droplet["networks"]["v4"]), items(&droplet["networks"]["v6"])].concat();
    networks.sort_by_key(|it| it["type"] != "private");
    Machine {
        id: text(&droplet["id"]),
        tags: all,
        phase: match text(&droplet["status"]).as_str() {
            "new" => Phase::Starting,
            "active" => Phase::Running,
            "off" => Phase::Stopped,
            "archive" => Phase::Deleting,
            other => Phase::Unknown(other.into()),
        },
        addresses: networks.iter().map(|it| text(&it["ip_address"])).collect(),
        zone: text(&droplet["region"]["slug"]),
        details: json!({"Name": droplet["name"], "Size": droplet["size_slug"], "Status": droplet["status"], "Created": droplet["created_at"]}),
        raw: droplet,
    }
}

#[async_trait]
impl Provider for Droplets {
    fn check(&self, order: &Order) -> Result<(), Error> {
        request(order, &order.properties()?, Vec::new()).map(drop)
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let (properties, mut keys) = (order.properties::<DropletProperties>()?, Vec::new());
        for name in &properties.ssh_key_names {
            keys.push(self.key_id(name).await?);
        }
        let reply =
            self.api.json(Request::post("/v2/droplets").json(&request(order, &properties, keys)?)).await?;
        Created::complete(&reply["droplet"]["id"])
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let properties: DropletProperties = order.properties()?;
        let request = Request::get("/v2/droplets").query("name", order.name(&properties.name_prefix));
        let found = self
            .all(
                &DROPLETS,
                request.optional_query("type", properties.size.starts_with("gpu-").then_some("gpus")),
            )
            .await?;
        // The name follows from the token, and is there before the tags are.
        Ok(found
            .into_iter()
            .map(machine)
            .next()
            .map(|it| Machine { tags: order.tags.clone().into_iter().chain(it.tags).collect(), ..it }))
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let plain = self.all(&DROPLETS, Request::get("/v2/droplets")).await?;
        // The plain list omits GPU Droplets.
        let with_gpus = self.all(&DROPLETS, Request::get("/v2/droplets").query("type", "gpus")).await?;
        Ok(plain.into_iter().chain(with_gpus).map(machine).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let Ok(id) = id.parse::<u64>() else { return Ok(None) };
        Ok(self.api.item(Request::get(format!("/v2/droplets/{id}")), "/droplet", "id").await?.map(machine))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let stored = strings(&machine.raw["tags"]);
        let droplet = json!({"resources": [{"resource_id": machine.id, "resource_type": "droplet"}]});
        let path = |tag: &str| format!("/v2/tags/{}/resources", segment(tag));
        for tag in TAGS.encode(added)?.iter().filter(|it| !stored.contains(it)) {
            self.api.send(Request::post("/v2/tags").json(&json!({"name": tag}))).await?;
            self.api.send(Request::post(path(tag)).json(&droplet)).await?;
        }
        for tag in TAGS.outdated(&stored, added) {
            self.api.send(Request::delete(path(&tag)).json(&droplet)).await?;
        }
        Ok(())
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        // A tag outlives its Droplets, so the account would collect one for every token. A duplicate shares the tag, and keeps it.
        let mut own_tag = None;
        if let Some(token) = machine.tags.get(tags::INTENT) {
            let path = format!("/v2/tags/{}", segment(&TAGS.encode_one(tags::INTENT, token)?));
            let tag = unless_missing(self.api.json(Request::get(&path)).await)?;
            own_tag = tag.filter(|it| it["tag"]["resources"]["count"] == 1).map(|_| path);
        }
        self.api.send(Request::delete(format!("/v2/droplets/{}", machine.id))).await?;
        if let Some(path) = own_tag {
            // An unused tag does no harm, so the deletion does not depend on this.
            let _ = self.api.send(Request::delete(path)).await;
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let action = json!({"type": change.named("power_on", "shutdown", "power_cycle")});
        self.api
            .json(Request::post(format!("/v2/droplets/{}/actions", machine.id)).json(&action))
            .await
            .map(drop)
    }
}
