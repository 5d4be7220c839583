//! The calls of Packet's API.

use cloud::json::{compact, items, non_empty, strings, text};
use cloud::paging::{Numbered, array};
use cloud::tags::{Codec, TagList};
use cloud::{
    Api, Created, Machine, Order, Phase, Power, Progress, Provider, Request, Settings, async_trait, refused,
    segment,
};
use images::Images;
use images::netboot::{self, Netboot};
use serde_json::{Value, json};
use spi::Error;
use types::Opaque;
use types::tags::{self, Tags};

use crate::properties::DeviceProperties;

/// The API documents no limits. These are those of the other clouds.
const MAX_USER_DATA: usize = 64 << 10;
const TAGS: TagList = TagList {
    codec: Codec {
        allows: |c| c.is_ascii_alphanumeric() || "-_./~".contains(c),
        escape: '~',
        max_length: 255,
    },
    max_count: 50,
    doubles_colons: false,
};
const DEVICES: Numbered = Numbered { size: 100, items: "/devices", total: Some("/meta/total"), id: "id" };

pub(crate) struct Devices {
    pub(crate) api: Api,
    pub(crate) settings: Settings,
    pub(crate) images: Images,
    pub(crate) netboot: Netboot,
}

fn machine(device: Value) -> Machine {
    let mut addresses = items(&device["ip_addresses"]).to_vec();
    addresses.sort_by_key(|it| it["public"] == true);
    Machine {
        id: text(&device["id"]),
        tags: TAGS.decode(&strings(&device["tags"])),
        phase: match text(&device["state"]).as_str() {
            "queued" | "provisioning" | "reinstalling" | "powering_on" => Phase::Starting,
            "active" => Phase::Running,
            "powering_off" => Phase::Stopping,
            "inactive" => Phase::Stopped,
            "failed" => Phase::Failed("the device could not be provisioned".into()),
            "deprovisioning" | "deleted" => Phase::Deleting,
            other => Phase::Unknown(other.into()),
        },
        addresses: addresses.iter().map(|it| text(&it["address"])).collect(),
        zone: text(&device["facility"]["code"]),
        details: json!({"Hostname": device["hostname"], "Plan": device["plan"]["slug"], "State": device["state"], "Created": device["created_at"]}),
        raw: device,
    }
}

fn path(id: &str) -> String {
    format!("/devices/{}", segment(id))
}

/// The key of the device's registration for network boot.
fn token(machine: &Machine) -> &str {
    machine.tags.get(tags::INTENT).map_or("", String::as_str)
}

impl Devices {
    fn collection(&self) -> Result<String, Error> {
        Ok(format!("/projects/{}/devices", segment(&self.settings.require("project")?)))
    }

    fn request(&self, order: &Order, properties: &DeviceProperties) -> Result<Value, Error> {
        order.refuse_address()?;
        if let Some(own) = self
            .settings
            .get("project")
            .filter(|it| !properties.project_id.is_empty() && *it != properties.project_id)
        {
            return Err(refused(
                "project_id",
                format!("this plugin serves the project {own}"),
                "remove this field, or start another plugin with --set project=ID",
            ));
        }
        Ok(compact(json!({
            "hostname": order.name(&properties.hostname_prefix),
            "plan": properties.plan,
            "metro": non_empty(&properties.metro),
            "facility": non_empty(&properties.facility).map(|it| [it]),
            "operating_system": non_empty(&properties.operating_system).unwrap_or("custom_ipxe"),
            "billing_cycle": non_empty(&properties.billing_cycle),
            "userdata": order.user_data("userdata", &properties.userdata, MAX_USER_DATA)?,
            "tags": ([TAGS.encode(&order.tags)?, properties.tags.clone()].concat()),
        })))
    }
}

#[async_trait]
impl Provider for Devices {
    fn check(&self, order: &Order) -> Result<(), Error> {
        self.request(order, &order.properties()?).map(drop)
    }

    async fn check_sources(&self, order: &Order) -> Result<(), Error> {
        match order.properties::<DeviceProperties>()?.boot {
            Some(boot) => self.netboot.check(&boot).await,
            None => Ok(()),
        }
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        let properties: DeviceProperties = order.properties()?;
        let project = format!("/projects/{}", segment(&self.settings.require("project")?));
        for (field, value, path, list) in [
            (
                "operating_system",
                properties.operating_system,
                "/operating-systems".to_owned(),
                "operating_systems",
            ),
            ("plan", properties.plan, format!("{project}/plans"), "plans"),
            ("metro", properties.metro, "/locations/metros".to_owned(), "metros"),
            ("facility", properties.facility, format!("{project}/facilities"), "facilities"),
        ] {
            if matches!(value.as_str(), "" | "any" | "custom_ipxe") {
                continue;
            }
            let reply = self.api.json(Request::get(&path)).await?;
            let is_named = |it: &Value| {
                ["id", "slug", "code", "name"].iter().any(|key| text(&it[*key]).eq_ignore_ascii_case(&value))
            };
            let all = items(&reply[list]);
            if !all.is_empty() && reply["meta"]["next"].is_null() && !all.iter().any(is_named) {
                return Err(refused(
                    field,
                    format!("the service does not offer `{value}`"),
                    &format!("see its list at {path}"),
                ));
            }
        }
        Ok(())
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: DeviceProperties = order.properties()?;
        let (collection, mut body) = (self.collection()?, self.request(order, &properties)?);
        if let Some(boot) = &properties.boot {
            // The boot server hands the data out once, so the provider does not get a copy.
            let user_data =
                &text(&body.as_object_mut().and_then(|it| it.remove("userdata")).unwrap_or_default());
            let machine = netboot::Machine {
                key: &order.token,
                hostname: &text(&body["hostname"]),
                macs: &[],
                boot,
                user_data,
            };
            (body["ipxe_script_url"], body["always_pxe"]) =
                (json!(self.netboot.register(machine).await?), json!(true));
        }
        match self.api.json(Request::post(collection).json(&body)).await {
            Ok(device) => Created::complete(&device["id"]),
            Err(error) if error.class.is_refusal() && properties.boot.is_some() => {
                self.netboot.forget(&order.token).and(Err(error))
            }
            Err(error) => Err(error),
        }
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let name = order.name(&order.properties::<DeviceProperties>()?.hostname_prefix);
        let found = array(
            &self.api.json(Request::get(self.collection()?).query("hostname", name)).await?,
            DEVICES.items,
        )?;
        Ok(found
            .into_iter()
            .map(machine)
            .find(|it| it.has_token(&order.token) && it.phase != Phase::Deleting))
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let first = Request::get(self.collection()?).query("per_page", DEVICES.size);
        Ok(DEVICES
            .read(&self.api, |page| first.clone().query("page", page + 1))
            .await?
            .into_iter()
            .map(machine)
            .collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        match self.api.item(Request::get(path(id)), "", "id").await {
            // A device that has failed or was deleted leaves the project, and is then forbidden instead of missing.
            Err(error) if error.message.contains("not authorized") => {
                Ok(self.list().await?.into_iter().find(|it| it.id == id))
            }
            found => Ok(found?.map(machine)),
        }
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let tags = TAGS.merge(&strings(&machine.raw["tags"]), added)?;
        self.api.json(Request::put(path(&machine.id)).json(&json!({"tags": tags}))).await.map(drop)
    }

    /// Does not wait, because deprovisioning takes long, and a successor needs nothing of the device.
    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        let deleted = match machine.phase {
            Phase::Deleting => Ok(()),
            _ => self.api.send(Request::delete(path(&machine.id))).await.map(drop),
        };
        // A device that stays must be able to boot.
        if !deleted.as_ref().is_err_and(|it| it.class.is_refusal()) {
            self.netboot.forget(token(machine))?;
        }
        deleted.map(|()| Progress::Done)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let action = json!({"type": change.named("power_on", "power_off", "reboot")});
        let sent = async {
            self.api.send(Request::post(path(&machine.id) + "/actions").json(&action)).await.map(drop)
        };
        if change == Power::Stop { sent.await } else { self.netboot.restarting(token(machine), sent).await }
    }

    async fn resolve(&self, properties: &Opaque) -> Result<Opaque, Error> {
        self.images.pin(properties).await
    }
}
