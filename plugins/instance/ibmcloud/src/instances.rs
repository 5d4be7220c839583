//! The calls of the VPC API.

use std::collections::BTreeMap;
use std::time::Duration;

use cloud::json::{compact, items, non_empty, strings, text};
use cloud::paging::{self, array};
use cloud::tags::{Codec, TagList};
use cloud::{
    Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Provider, Request, async_trait, refused,
    segment,
};
use kit::memo::Memo;
use serde_json::{Value, json};
use spi::Error;
use types::tags::Tags;

use crate::properties::InstanceProperties;

/// The API behaves as it did on this day.
const VERSION: &str = "2026-06-30";
const MAX_USER_DATA: usize = 64_000;
/// IBM Cloud folds tags to lower case.
const TAGS: TagList = TagList {
    codec: Codec {
        allows: |c| matches!(c, 'a'..='z' | '0'..='9' | '_' | '-' | '.'),
        escape: '_',
        max_length: 128,
    },
    max_count: 1000,
    doubles_colons: false,
};

pub(crate) const DIALECT: Dialect = Dialect {
    quota: &["over_quota"],
    capacity: &[
        "cannot_start_capacity",
        "cannot_start_reservation_capacity",
        "cannot_start_ip_address",
        "insufficient_capacity",
    ],
    conflict: &["validation_unique_failed"],
    ..Dialect::new(|reply| {
        Some((
            reply.body["errors"][0]["code"].as_str()?.to_owned(),
            text(&reply.body["errors"][0]["message"]),
        ))
    })
};

pub(crate) struct Instances {
    api: Api,
    /// The instances that have had the status `deleting`. Any later status means that the deletion has failed.
    deleting: Memo<()>,
}

fn versioned(path: &str) -> String {
    format!("{path}?version={VERSION}&generation=2")
}

fn request(order: &Order) -> Result<Value, Error> {
    let properties: InstanceProperties = order.properties()?;
    let ids = |list: &[String]| list.iter().map(|it| json!({"id": it})).collect::<Vec<_>>();
    let attached = |volume| json!({"volume": volume, "delete_volume_on_instance_delete": false});
    Ok(compact(json!({
        "name": order.name(&properties.name_prefix),
        "profile": {"name": properties.profile},
        "image": {"id": properties.image},
        "zone": {"name": properties.zone},
        "keys": ids(&properties.keys),
        "resource_group": non_empty(&properties.resource_group).map(|it| json!({"id": it})),
        "primary_network_interface": {
            "subnet": {"id": properties.subnet},
            "security_groups": ids(&properties.security_groups),
            "primary_ip": order.address().map(|it| json!({"address": it.to_string(), "auto_delete": true})),
        },
        "boot_volume_attachment": {
            "delete_volume_on_instance_delete": true,
            "volume": {"profile": {"name": "general-purpose"}, "capacity": properties.boot_volume_size, "user_tags": TAGS.encode(&order.tags)?},
        },
        "volume_attachments": ids(&order.attachments).into_iter().map(attached).collect::<Vec<_>>(),
        "availability": properties.spot.then(|| json!({"class": "spot"})),
        "availability_policy": properties.spot.then(|| json!({"preemption": "delete"})),
        "user_data": order.user_data("UserData", &properties.user_data, MAX_USER_DATA)?,
    })))
}

fn boot_volume(instance: &Value) -> String {
    text(&instance["boot_volume_attachment"]["volume"]["id"])
}

fn machine(instance: Value, volume: &Value) -> Machine {
    Machine {
        id: text(&instance["id"]),
        tags: TAGS.decode(&strings(&volume["user_tags"])),
        phase: match text(&instance["status"]).as_str() {
            "pending" | "starting" | "restarting" => Phase::Starting,
            "running" => Phase::Running,
            "stopping" => Phase::Stopping,
            "stopped" => Phase::Stopped,
            "deleting" => Phase::Deleting,
            "failed" => Phase::Failed(text(&instance["status_reasons"][0]["message"])),
            other => Phase::Unknown(other.into()),
        },
        // An address that is not yet assigned is shown as 0.0.0.0.
        addresses: vec![text(&instance["primary_network_interface"]["primary_ip"]["address"])]
            .into_iter()
            .filter(|it| it != "0.0.0.0")
            .collect(),
        zone: text(&instance["zone"]["name"]),
        details: json!({
            "Name": instance["name"], "Profile": instance["profile"]["name"], "Status": instance["status"],
            "Created": instance["created_at"], "Spot": instance["availability"]["class"] == "spot",
        }),
        raw: instance,
    }
}

/// The error for a change that has left the instance in another status than it should.
fn failure(what: &str, instance: &Value) -> Error {
    match items(&instance["status_reasons"]).iter().chain(items(&instance["lifecycle_reasons"])).next() {
        Some(reason) => DIALECT.failure(what, &text(&reason["code"]), &text(&reason["message"])),
        None => {
            DIALECT.failure(what, "", &format!("the instance has the status `{}`", text(&instance["status"])))
        }
    }
}

impl Instances {
    pub(crate) fn new(api: Api) -> Self {
        Self { api, deleting: Memo::new(Duration::from_secs(3600)) }
    }

    /// The resource that a field names.
    async fn referenced(&self, field: &str, collection: &str, id: &str) -> Result<Value, Error> {
        let request = Request::get(versioned(&format!("/{collection}/{}", segment(id))));
        self.api.item(request, "", "name").await?.ok_or_else(|| {
            let remedy = format!("see `ibmcloud is {}`", collection.replace('/', "-"));
            refused(field, format!("there is no {} `{id}` in this region", field.to_lowercase()), &remedy)
        })
    }

    /// Keeps IBM Cloud from deleting data volumes with the instance. The plugin creates none.
    async fn protect_data_volumes(&self, id: &str) -> Result<(), Error> {
        let all = self.api.json(Request::get(path(id, "/volume_attachments"))).await?;
        for it in array(&all, "/volume_attachments")? {
            if it["type"] == "data" && it["delete_volume_on_instance_delete"] == true {
                let url = path(id, &format!("/volume_attachments/{}", segment(&text(&it["id"]))));
                let body = json!({"delete_volume_on_instance_delete": false}).to_string();
                self.api.json(Request::patch(url).body("application/merge-patch+json", body)).await?;
            }
        }
        Ok(())
    }

    /// The link to the next page lacks the version, so only its marker is used.
    async fn all(&self, kind: &str, name: Option<&str>) -> Result<Vec<Value>, Error> {
        paging::by_marker(|marker: Option<String>| async move {
            let mut request =
                Request::get(versioned(&format!("/{kind}"))).query("limit", 100).optional_query("name", name);
            request.target.extend(marker.map(|it| format!("&{it}")));
            let page = self.api.json(request).await?;
            let link = page["next"]["href"].as_str();
            let marker =
                link.map(|it| it.split(['?', '&']).find(|it| it.starts_with("start=")).map(str::to_owned));
            let marker = marker
                .map(|it| it.ok_or_else(|| Error::internal("cannot read the whole list, because IBM Cloud's link to the next page has no `start` parameter")))
                .transpose()?;
            Ok((array(&page, &format!("/{kind}"))?, marker))
        })
        .await
    }

    async fn with_tags(&self, instance: Value) -> Result<Machine, Error> {
        let volume = match boot_volume(&instance).as_str() {
            "" => None,
            id => {
                self.api.item(Request::get(versioned(&format!("/volumes/{}", segment(id)))), "", "id").await?
            }
        };
        Ok(machine(instance, &volume.unwrap_or_default()))
    }
}

fn path(id: &str, rest: &str) -> String {
    versioned(&format!("/instances/{}{rest}", segment(id)))
}

#[async_trait]
impl Provider for Instances {
    fn check(&self, order: &Order) -> Result<(), Error> {
        request(order).map(drop)
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let properties: InstanceProperties = order.properties()?;
        self.referenced("Image", "images", &properties.image).await?;
        self.referenced("Profile", "instance/profiles", &properties.profile).await?;
        let subnet = self.referenced("Subnet", "subnets", &properties.subnet).await?;
        match subnet["zone"]["name"].as_str() {
            Some(zone) if zone != properties.zone => Err(refused(
                "Zone",
                format!("the subnet is in {zone}, and not in `{}`", properties.zone),
                "use that zone, or another Subnet",
            )),
            _ => Ok(()),
        }
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let instance = self.api.json(Request::post(versioned("/instances")).json(&request(order)?)).await?;
        Ok(Created::with_steps(Created::complete(&instance["id"])?.id))
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        match self
            .all("instances", Some(&order.name(&order.properties::<InstanceProperties>()?.name_prefix)))
            .await?
            .pop()
        {
            Some(instance) => Ok(match self.with_tags(instance).await? {
                // It may have no volume in these phases, and then only its name shows whose it is.
                it if it.tags.is_empty()
                    && matches!(it.phase, Phase::Starting | Phase::Failed(_) | Phase::Deleting) =>
                {
                    Some(Machine { tags: order.tags.clone(), ..it })
                }
                // An instance whose volume is not shown yet is not known to be another's.
                it => Some(it).filter(|it| !it.tags.is_empty()),
            }),
            None => Ok(None),
        }
    }

    async fn advance(&self, _: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(Machine { phase, raw, .. }) = machine else { return Ok(Progress::Pending) };
        let cannot_start = text(&raw["status_reasons"][0]["code"]).starts_with("cannot_start");
        Ok(match phase {
            Phase::Starting => Progress::Pending,
            Phase::Failed(_) => Progress::Failed(failure("the creation", raw)),
            Phase::Stopped if cannot_start => Progress::Failed(failure("the creation", raw)),
            Phase::Stopped if raw["lifecycle_state"] == "pending" => Progress::Pending,
            _ => Progress::Done,
        })
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let (instances, mut all) = (self.all("instances", None).await?, Vec::new());
        let volumes: BTreeMap<String, Value> =
            self.all("volumes", None).await?.into_iter().map(|it| (text(&it["id"]), it)).collect();
        for instance in instances {
            all.push(match volumes.get(&boot_volume(&instance)) {
                Some(volume) => machine(instance, volume),
                None => self.with_tags(instance).await?,
            });
        }
        Ok(all)
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        match self.api.item(Request::get(path(id, "")), "", "id").await? {
            Some(instance) => self.with_tags(instance).await.map(Some),
            None => Ok(None),
        }
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let url = versioned(&format!("/volumes/{}", segment(&boot_volume(&machine.raw))));
        let volume = self.api.send(Request::get(&url)).await?;
        let body =
            json!({"user_tags": TAGS.merge(&strings(&array(&volume.body, "/user_tags")?.into()), added)?});
        let request = Request::patch(url).header("if-match", volume.header("etag"));
        self.api.json(request.body("application/merge-patch+json", body.to_string())).await.map(drop)
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        if machine.phase == Phase::Deleting {
            self.deleting.insert(&machine.id, ());
        } else if self.deleting.get(&machine.id).is_some() {
            self.deleting.remove(&machine.id);
            return Ok(Progress::Failed(failure("the deletion", &machine.raw)));
        } else {
            self.protect_data_volumes(&machine.id).await?;
            self.api.send(Request::delete(path(&machine.id, ""))).await?;
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let action =
            json!({"type": change.named("start", "stop", "reboot"), "force": change == Power::Restart});
        self.api.json(Request::post(path(&machine.id, "/actions")).json(&action)).await.map(drop)
    }
}
