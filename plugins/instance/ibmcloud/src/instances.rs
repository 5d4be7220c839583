//! The calls of the VPC API.

use std::collections::BTreeMap;

use cloud::json::{compact, non_empty, strings, text};
use cloud::paging::{self, array};
use cloud::tags::{Codec, TagList};
use cloud::{
    Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Provider, Request, async_trait, segment,
};
use model::tags::Tags;
use serde_json::{Value, json};
use spi::Error;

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

pub(crate) struct Instances(pub(crate) Api);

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

impl Instances {
    /// The link to the next page lacks the version, so only its marker is used.
    async fn all(&self, kind: &str, name: Option<&str>) -> Result<Vec<Value>, Error> {
        paging::by_marker(|marker: Option<String>| async move {
            let mut request =
                Request::get(versioned(&format!("/{kind}"))).query("limit", 100).optional_query("name", name);
            request.target.extend(marker.map(|it| format!("&{it}")));
            let page = self.0.json(request).await?;
            let link = page["next"]["href"].as_str();
            let marker =
                link.map(|it| it.split(['?', '&']).find(|it| it.starts_with("start=")).map(str::to_owned));
            let marker = marker
                .map(|it| it.ok_or_else(|| Error::internal("the link to the next page has no `start`")))
                .transpose()?;
            Ok((array(&page, &format!("/{kind}"))?, marker))
        })
        .await
    }

    async fn with_tags(&self, instance: Value) -> Result<Machine, Error> {
        let volume = match boot_volume(&instance).as_str() {
            "" => None,
            id => {
                self.0.item(Request::get(versioned(&format!("/volumes/{}", segment(id)))), "", "id").await?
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

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let instance = self.0.json(Request::post(versioned("/instances")).json(&request(order)?)).await?;
        Ok(Created::with_steps(Created::complete(&instance["id"])?.id))
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        match self
            .all("instances", Some(&order.name(&order.properties::<InstanceProperties>()?.name_prefix)))
            .await?
            .pop()
        {
            Some(instance) => Ok(match self.with_tags(instance).await? {
                // It has failed before it had a volume, and only its name shows whose it is.
                it if it.tags.is_empty() && matches!(it.phase, Phase::Failed(_)) => {
                    Some(Machine { tags: order.tags.clone(), ..it })
                }
                // An instance whose volume is not shown yet is not known to be another's.
                it => Some(it).filter(|it| !it.tags.is_empty()),
            }),
            None => Ok(None),
        }
    }

    async fn advance(&self, _: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        Ok(match machine.map(|it| (&it.phase, &it.raw["status_reasons"][0]["code"])) {
            None | Some((Phase::Starting, _)) => Progress::Pending,
            Some((Phase::Failed(why), code)) => {
                Progress::Failed(DIALECT.failure("the creation", &text(code), why))
            }
            Some(_) => Progress::Done,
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
        match self.0.item(Request::get(path(id, "")), "", "id").await? {
            Some(instance) => self.with_tags(instance).await.map(Some),
            None => Ok(None),
        }
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let url = versioned(&format!("/volumes/{}", segment(&boot_volume(&machine.raw))));
        let volume = self.0.send(Request::get(&url)).await?;
        let body =
            json!({"user_tags": TAGS.merge(&strings(&array(&volume.body, "/user_tags")?.into()), added)?});
        let request = Request::patch(url).header("if-match", volume.header("etag"));
        self.0.json(request.body("application/merge-patch+json", body.to_string())).await.map(drop)
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        if machine.phase != Phase::Deleting {
            self.0.send(Request::delete(path(&machine.id, ""))).await?;
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let action =
            json!({"type": change.named("start", "stop", "reboot"), "force": change == Power::Restart});
        self.0.json(Request::post(path(&machine.id, "/actions")).json(&action)).await.map(drop)
    }
}
