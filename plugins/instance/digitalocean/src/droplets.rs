//! The calls of DigitalOcean's API.

use std::time::Duration;

use cloud::json::{compact, items, non_empty, strings, text};
use cloud::paging::Numbered;
use cloud::tags::{Codec, TagList};
use cloud::{Api, Created, Machine, Order, Phase, Power, Progress, Provider, Request};
use cloud::{async_trait, refused, segment, unless_missing};
use kit::memo::Memo;
use serde_json::{Value, json};
use spi::{Class, Error};
use types::tags::{self, Tags};

use crate::locked_key;
use crate::properties::{DropletProperties, Reference};

const MAX_USER_DATA: usize = 64 << 10;
/// The first spelling of a tag fixes its case for the whole account, so upper case is escaped.
pub(crate) const TAGS: TagList = TagList {
    codec: Codec { allows: |c| matches!(c, 'a'..='z' | '0'..='9' | '_' | '-'), escape: '_', max_length: 255 },
    max_count: 50,
    doubles_colons: true,
};
const DROPLETS: Numbered = Numbered { size: 200, items: "/droplets", total: Some("/meta/total"), id: "id" };
const KEYS: Numbered = Numbered { items: "/ssh_keys", ..DROPLETS };
const REGIONS: Numbered = Numbered { items: "/regions", id: "slug", ..DROPLETS };
const SIZES: Numbered = Numbered { items: "/sizes", id: "slug", ..DROPLETS };
const ACTIONS: Numbered = Numbered { items: "/actions", ..DROPLETS };

pub(crate) struct Droplets {
    api: Api,
    /// The IDs of SSH keys by name. Keys can be listed only ten times a minute.
    keys: Memo<Value>,
    /// The ID of the [`locked_key`], or why the account refuses it.
    locked_key: Memo<Result<Value, String>>,
    /// The ID of the action that creates each Droplet. It outlives a Droplet that fails.
    creations: Memo<u64>,
}

impl Droplets {
    pub(crate) fn new(api: Api) -> Self {
        Self {
            api,
            keys: Memo::new(Duration::from_secs(300)),
            locked_key: Memo::new(Duration::from_secs(60)),
            creations: Memo::new(Duration::from_secs(3600)),
        }
    }

    async fn all(&self, list: &Numbered, request: Request) -> Result<Vec<Value>, Error> {
        list.read(&self.api, |page| request.clone().query("per_page", list.size).query("page", page + 1))
            .await
    }

    pub(crate) async fn sizes(&self) -> Result<Vec<Value>, Error> {
        self.all(&SIZES, Request::get("/v2/sizes")).await
    }

    /// It is found by its content, because anyone in the team can give another key its name.
    async fn register_locked_key(&self) -> Result<Value, Error> {
        let public_key = locked_key::public_key();
        let all = self.all(&KEYS, Request::get("/v2/account/keys")).await?;
        if let Some(key) = all.iter().find(|it| text(&it["public_key"]).starts_with(&public_key)) {
            return Ok(key["id"].clone());
        }
        let key = json!({"name": locked_key::NAME, "public_key": public_key});
        Ok(self.api.json(Request::post("/v2/account/keys").json(&key)).await?["ssh_key"]["id"].take())
    }

    /// The inner error is a refusal, as for a token without the scopes for keys. Some images can then still be ordered.
    async fn locked_key(&self) -> Result<Result<Value, String>, Error> {
        let fetch = async {
            match self.register_locked_key().await {
                Err(error) if error.class == Class::Internal => Ok(Err(error.message)),
                // No Droplet was ordered, whatever has become of the key.
                Err(error) if error.class == Class::Unsure => {
                    Err(Error::new(Class::Unavailable, error.message))
                }
                other => other.map(Ok),
            }
        };
        self.locked_key.get_or_fetch("", fetch).await
    }

    async fn is_missing(&self, collection: &str, id: &str) -> Result<bool, Error> {
        let request = Request::get(format!("/v2/{collection}/{}", segment(id)));
        Ok(unless_missing(self.api.json(request).await)?.is_none())
    }

    async fn is_unlisted(&self, list: &Numbered, slug: &str) -> Result<bool, Error> {
        let all = self.all(list, Request::get(format!("/v2{}", list.items))).await?;
        Ok(!all.is_empty() && !all.iter().any(|it| text(&it["slug"]).eq_ignore_ascii_case(slug)))
    }

    /// The path of a token's tag, if exactly `count` resources have that tag.
    async fn tag_with(&self, key: &str, value: &str, count: u64) -> Result<Option<String>, Error> {
        let path = format!("/v2/tags/{}", segment(&TAGS.encode_one(key, value)?));
        let tag = unless_missing(self.api.json(Request::get(&path)).await)?;
        Ok(tag.filter(|it| it["tag"]["resources"]["count"] == count).map(|_| path))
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

/// A destroyed Droplet can stay in the archive indefinitely.
fn exists(droplet: &Value) -> bool {
    droplet["status"] != "archive"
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

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let DropletProperties { image, region, size, vpc_uuid, .. } = order.properties()?;
        let image = text(&image.value());
        // A region such as `nyc` stands for any of its data centers. Contracted GPU sizes and old ones such as `1gb` may be unlisted.
        let is_data_center = region.ends_with(|c: char| c.is_ascii_digit());
        let is_public_size = size.contains('-') && !size.starts_with("gpu-");
        let (field, value, command) = if self.is_missing("images", &image).await? {
            ("image", image, "compute image list --public")
        } else if is_data_center && self.is_unlisted(&REGIONS, &region).await? {
            ("region", region, "compute region list")
        } else if is_public_size && self.is_unlisted(&SIZES, &size).await? {
            ("size", size, "compute size list")
        } else if !vpc_uuid.is_empty() && self.is_missing("vpcs", &vpc_uuid).await? {
            ("vpc_uuid", vpc_uuid, "vpcs list")
        } else {
            return Ok(());
        };
        Err(refused(
            field,
            format!("DigitalOcean does not know `{value}`"),
            &format!("see `doctl {command}`"),
        ))
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let (properties, mut keys) = (order.properties::<DropletProperties>()?, Vec::new());
        for name in &properties.ssh_key_names {
            keys.push(self.key_id(name).await?);
        }
        let mut hint = String::new();
        if keys.is_empty() && properties.ssh_keys.is_empty() {
            match self.locked_key().await? {
                Ok(id) => keys.push(id),
                Err(why) => {
                    hint = format!(
                        "; the Droplet has no SSH key, because {why}; give the token the scopes ssh_key:read and ssh_key:create"
                    );
                }
            }
        }
        let result =
            self.api.json(Request::post("/v2/droplets").json(&request(order, &properties, keys)?)).await;
        let reply = result.map_err(|it| match it.class {
            Class::Internal => Error::internal(it.message + &hint),
            _ => it,
        })?;
        let created = Created::complete(&reply["droplet"]["id"])?;
        if let Some(action) = reply["links"]["actions"][0]["id"].as_u64() {
            self.creations.insert(&created.id, action);
        }
        Ok(created)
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
            .find(exists)
            .map(machine)
            .map(|it| Machine { tags: order.tags.clone().into_iter().chain(it.tags).collect(), ..it }))
    }

    async fn outcome(&self, order: &Order, id: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let action = match self.creations.get(id) {
            Some(action) => {
                self.api.item(Request::get(format!("/v2/actions/{action}")), "/action", "id").await?
            }
            None => {
                let all = self.all(&ACTIONS, Request::get(format!("/v2/droplets/{id}/actions"))).await;
                unless_missing(all)?.unwrap_or_default().into_iter().find(|it| it["type"] == "create")
            }
        };
        match text(&action.unwrap_or_default()["status"]).as_str() {
            "in-progress" => return Ok(Progress::Pending),
            "errored" => {}
            _ => return Ok(Progress::Done),
        }
        if machine.is_none()
            && let Ok(Some(path)) = self.tag_with(tags::INTENT, &order.token, 0).await
        {
            // An unused tag does no harm, so the result does not depend on this.
            let _ = self.api.send(Request::delete(path)).await;
        }
        Ok(Progress::Failed(Error::internal(format!(
            "the creation of `{id}` has the status `errored`, for which DigitalOcean gives no reason; \
             if this repeats, try another size or region"
        ))))
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let plain = self.all(&DROPLETS, Request::get("/v2/droplets")).await?;
        // The plain list omits GPU Droplets.
        let with_gpus = self.all(&DROPLETS, Request::get("/v2/droplets").query("type", "gpus")).await?;
        Ok(plain.into_iter().chain(with_gpus).filter(exists).map(machine).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let Ok(id) = id.parse::<u64>() else { return Ok(None) };
        Ok(self
            .api
            .item(Request::get(format!("/v2/droplets/{id}")), "/droplet", "id")
            .await?
            .filter(exists)
            .map(machine))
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
        // A tag outlives its Droplets, so the account would collect one for every token and host key. A duplicate shares the tag, and keeps it.
        let mut own_tags = Vec::new();
        for key in [tags::INTENT, tags::HOST_KEY] {
            if let Some(value) = machine.tags.get(key) {
                own_tags.extend(self.tag_with(key, value, 1).await?);
            }
        }
        self.api.send(Request::delete(format!("/v2/droplets/{}", machine.id))).await?;
        for path in own_tags {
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
