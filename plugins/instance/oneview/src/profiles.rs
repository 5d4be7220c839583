//! The calls of the OneView API.

use std::collections::BTreeMap;

use cloud::json::text;
use cloud::paging::{self, array};
use cloud::tags::{pack, unpack};
use cloud::{Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Properties, Provider, Request};
use cloud::{async_trait, refused, require, segment};
use model::tags::Tags;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::{Class, Error, Shortage};

const PROFILES: &str = "/rest/server-profiles";
const MAX_DESCRIPTION: usize = 1000;

pub(crate) const DIALECT: Dialect = Dialect {
    // Another profile was faster to take the hardware.
    capacity: &["AssignProfileToDeviceBayError", "already assigned"],
    conflict: &["DuplicateProfileName", "name already exists"],
    ..Dialect::new(|reply| Some((reply.body["errorCode"].as_str()?.to_owned(), text(&reply.body["message"]))))
};

/// The server profile to create for each member.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ProfileProperties {
    /// The name of the server profile template.
    template_name: String,
    /// The beginning of the profile's name. Defaults to the name of the group.
    #[serde(default)]
    profile_name: String,
    /// Leaves the server off once its profile is applied.
    #[serde(default)]
    power_off: bool,
}

impl Properties for ProfileProperties {
    const KIND: &'static str = "oneview";

    fn check(&self) -> Result<(), Error> {
        require(&[("TemplateName", &self.template_name)])
    }
}

pub(crate) struct Profiles(pub(crate) Api);

fn machine(profile: Value, hardware: &Value) -> Machine {
    let (state, power) = (text(&profile["state"]), text(&hardware["powerState"]));
    Machine {
        id: text(&profile["name"]),
        tags: unpack(&text(&profile["description"])),
        phase: match (state.as_str(), power.as_str()) {
            ("Deleting", _) => Phase::Deleting,
            ("CreateFailed", _) => Phase::Failed("the profile could not be applied".into()),
            ("Creating", _) | (_, "PoweringOn" | "Resetting") => Phase::Starting,
            (_, "On") => Phase::Running,
            (_, "PoweringOff") => Phase::Stopping,
            (_, "Off") => Phase::Stopped,
            _ => Phase::Unknown(format!("{state}, power {power}")),
        },
        addresses: Vec::new(),
        zone: text(&profile["enclosureUri"]).rsplit('/').next().unwrap_or_default().into(),
        details: json!({"Hardware": hardware["name"], "SerialNumber": profile["serialNumber"], "State": state, "Status": profile["status"]}),
        raw: profile,
    }
}

impl Profiles {
    async fn all(&self, collection: &str) -> Result<Vec<Value>, Error> {
        paging::by_link(&self.0, Request::get(collection).query("count", 100), "/members", "/nextPageUri")
            .await
    }

    /// The filter cannot express a name with a quotation mark.
    async fn named(&self, collection: &str, name: &str) -> Result<Option<Value>, Error> {
        let found = match name.contains(['\'', '"', '\\']) {
            true => self.all(collection).await?,
            false => array(
                &self.0.json(Request::get(collection).query("filter", format!("\"name='{name}'\""))).await?,
                "/members",
            )?,
        };
        Ok(found.into_iter().find(|it| it["name"] == name))
    }

    /// Hardware that fits the profile, has none, and is off. A server that runs without a profile is someone else's.
    async fn free_hardware(&self, order: &Order, profile: &Value) -> Result<Value, Error> {
        let of_profile = |request: Request, key| request.optional_query(key, profile[key].as_str());
        let request = ["serverHardwareTypeUri", "enclosureGroupUri"]
            .into_iter()
            .fold(Request::get(format!("{PROFILES}/available-targets")), of_profile);
        let mut free = array(&self.0.json(request).await?, "/targets")?;
        free.retain(|it| it["powerState"] == "Off" && it["serverHardwareUri"].is_string());
        let none = || {
            Error::exhausted(
                Shortage::Capacity,
                None,
                "no server that fits the template is unassigned and powered off",
            )
        };
        free.get(order.pick(free.len())).map(|it| it["serverHardwareUri"].clone()).ok_or_else(none)
    }

    /// The failure of a task, if it has failed. OneView's own tools count a warning as one.
    async fn failure(&self, task: &str) -> Result<Option<Error>, Error> {
        let task = self.0.json(Request::get(format!("/rest/tasks/{}", segment(task)))).await?;
        let (has_failed, first) = (
            matches!(task["taskState"].as_str(), Some("Error" | "Warning" | "Terminated" | "Killed")),
            &task["taskErrors"][0],
        );
        Ok(has_failed
            .then(|| DIALECT.failure("the creation", &text(&first["errorCode"]), &text(&first["message"]))))
    }

    async fn press(&self, machine: &Machine, state: &str, control: &str) -> Result<(), Error> {
        let request = Request::put(format!("{}/powerState", text(&machine.raw["serverHardwareUri"])));
        self.0.send(request.json(&json!({"powerState": state, "powerControl": control}))).await.map(drop)
    }
}

#[async_trait]
impl Provider for Profiles {
    fn check(&self, order: &Order) -> Result<(), Error> {
        order.properties::<ProfileProperties>()?;
        order.refuse_address()?;
        order.refuse_user_data(
            "remove the flavor's Init, and configure the machine through the image that the template boots",
        )?;
        pack(&order.tags, MAX_DESCRIPTION).map(drop)
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: ProfileProperties = order.properties()?;
        let missing = || {
            refused(
                "TemplateName",
                format!("there is no server profile template `{}`", properties.template_name),
                "create it first",
            )
        };
        let template = self
            .named("/rest/server-profile-templates", &properties.template_name)
            .await?
            .ok_or_else(missing)?;
        let mut profile =
            self.0.json(Request::get(format!("{}/new-profile", text(&template["uri"])))).await?;
        let (name, hardware) =
            (order.name(&properties.profile_name), self.free_hardware(order, &profile).await?);
        let own = [
            ("name", json!(name)),
            ("description", json!(pack(&order.tags, MAX_DESCRIPTION)?)),
            ("serverHardwareUri", hardware),
        ];
        profile
            .as_object_mut()
            .into_iter()
            .for_each(|it| it.extend(own.clone().map(|(key, value)| (key.to_owned(), value))));
        let reply = self.0.send(Request::post(PROFILES).json(&profile)).await?;
        Ok(Created { id: name, operation: reply.header("location").rsplit('/').next().map(str::to_owned) })
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        self.get(&order.name(&order.properties::<ProfileProperties>()?.profile_name)).await
    }

    async fn advance(&self, order: &Order, task: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let stays_off = order.properties::<ProfileProperties>()?.power_off;
        // The profile decides before the task does: the task of a repeated call fails although the profile is fine.
        let failure = match machine.map(|it| (it, &it.phase)) {
            Some((it, Phase::Stopped)) if !stays_off => {
                return Progress::after_last(self.power(it, Power::Start).await);
            }
            Some((_, Phase::Starting)) => return Ok(Progress::Pending),
            Some((_, Phase::Failed(why))) => Some(Error::internal(why)),
            Some(_) => return Ok(Progress::Done),
            None => None,
        };
        let reported = if task.is_empty() {
            None
        } else {
            self.failure(task).await?.filter(|it| it.class != Class::Conflict)
        };
        Ok(reported.or(failure).map_or(Progress::Pending, Progress::Failed))
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let pages = paging::Numbered { size: 100, items: "/members", total: Some("/total"), id: "uri" };
        let page = |number| {
            Request::get(PROFILES)
                .query("sort", "created:ascending")
                .query("count", pages.size)
                .query("start", number * pages.size)
        };
        let profiles = pages.read(&self.0, page).await?;
        let hardware: BTreeMap<String, Value> =
            self.all("/rest/server-hardware").await?.into_iter().map(|it| (text(&it["uri"]), it)).collect();
        let of = |profile: &Value| hardware.get(&text(&profile["serverHardwareUri"])).unwrap_or(&Value::Null);
        Ok(profiles.iter().map(|it| machine(it.clone(), of(it))).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let Some(profile) = self.named(PROFILES, id).await? else { return Ok(None) };
        let hardware = match profile["serverHardwareUri"].as_str() {
            Some(uri) => self.0.item(Request::get(uri), "", "uri").await?,
            None => None,
        };
        Ok(Some(machine(profile, &hardware.unwrap_or_default())))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let mut profile = machine.raw.clone();
        profile["description"] = json!(pack(&machine.tags_with(added), MAX_DESCRIPTION)?);
        self.0
            .send(
                Request::put(text(&profile["uri"])).header("if-match", text(&profile["eTag"])).json(&profile),
            )
            .await
            .map(drop)
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        match machine.phase {
            Phase::Deleting | Phase::Starting | Phase::Stopping => {}
            Phase::Running => self.press(machine, "Off", "PressAndHold").await?,
            _ => drop(self.0.send(Request::delete(text(&machine.raw["uri"]))).await?),
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let (state, control) =
            change.named(("On", "MomentaryPress"), ("Off", "MomentaryPress"), ("On", "Reset"));
        self.press(machine, state, control).await
    }
}
