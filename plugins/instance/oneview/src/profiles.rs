//! The calls of the OneView API.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cloud::json::text;
use cloud::paging::{self, array};
use cloud::tags::{pack, unpack};
use cloud::{Api, Created, Dialect, Machine, Order, Phase, Power, Progress, Properties, Provider, Request};
use cloud::{async_trait, refused, require, segment, unless_missing};
use kit::memo::Memo;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::{Class, Error, Shortage};
use types::tags::Tags;

const PROFILES: &str = "/rest/server-profiles";
const MAX_DESCRIPTION: usize = 1000;
const PAGE_SIZE: usize = 100;
/// Longer than any task.
const TASK_MEMORY: Duration = Duration::from_secs(2 * 3600);

pub(crate) const DIALECT: Dialect = Dialect {
    // Another profile was faster to take the hardware.
    capacity: &[
        "AssignProfileToDeviceBayError",
        "EnclosureBayUnavailableForProfile",
        "ProfileAlreadyExistsInServer",
        "already assigned",
    ],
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

pub(crate) struct Profiles {
    api: Api,
    /// When each server was last chosen for a profile.
    chosen: Mutex<BTreeMap<String, Instant>>,
    /// The running tasks, by their purpose and profile.
    tasks: Memo<String>,
    /// The creation tasks whose profile OneView has shown.
    appeared: Memo<()>,
}

fn task_failure(what: &str, task: &Value) -> Error {
    let first = &task["taskErrors"][0];
    let message = first["message"]
        .as_str()
        .map_or_else(|| format!("the task has the state {}", task["taskState"]), str::to_owned);
    DIALECT.failure(what, &text(&first["errorCode"]), &message)
}

fn has_failed(task: &Value) -> bool {
    matches!(task["taskState"].as_str(), Some("Error" | "Terminated" | "Killed" | "Cancelled"))
}

fn press(machine: &Machine, state: &str, control: &str) -> Request {
    Request::put(format!("{}/powerState", text(&machine.raw["serverHardwareUri"])))
        .json(&json!({"powerState": state, "powerControl": control}))
}

fn machine(profile: Value, hardware: &Value) -> Machine {
    let (state, power) = (text(&profile["state"]), text(&hardware["powerState"]));
    Machine {
        id: text(&profile["name"]),
        tags: unpack(&text(&profile["description"])),
        phase: match (state.as_str(), power.as_str()) {
            // The deletion can still fail, so the member must stay listed.
            ("Deleting", _) => Phase::Stopping,
            ("CreateFailed", _) => Phase::Failed(
                "the profile could not be applied to the server (state CreateFailed); see the \
                 server profile in OneView"
                    .into(),
            ),
            ("Creating", _) | (_, "PoweringOn" | "Resetting") => Phase::Starting,
            (_, "On") => Phase::Running,
            (_, "PoweringOff") => Phase::Stopping,
            (_, "Off") => Phase::Stopped,
            _ => Phase::Unknown(format!("{state}, power {power}")),
        },
        addresses: Vec::new(),
        zone: text(&profile["enclosureUri"]).rsplit('/').next().unwrap_or_default().into(),
        details: json!({"Hardware": hardware["name"], "SerialNumber": profile["serialNumber"], "State": state, "PowerState": power, "Status": profile["status"]}),
        raw: profile,
    }
}

impl Profiles {
    pub(crate) fn new(api: Api) -> Self {
        Self {
            api,
            chosen: Mutex::default(),
            tasks: Memo::new(TASK_MEMORY),
            appeared: Memo::new(TASK_MEMORY),
        }
    }

    /// The profiles from position `start` on, and the number of all profiles. OneView may return fewer than `count`.
    async fn page(&self, start: usize, count: usize) -> Result<(Vec<Value>, usize), Error> {
        let request = Request::get(PROFILES)
            .query("sort", "created:ascending")
            .query("count", count)
            .query("start", start);
        let incomplete = request.unanswered("the list of profiles is incomplete");
        let reply = self.api.json(request).await?;
        let (members, total) = (array(&reply, "/members")?, reply["total"].as_u64().map(|it| it as usize));
        let total = total.filter(|total| !members.is_empty() || *total <= start).ok_or(incomplete)?;
        Ok((members, total))
    }

    /// The pages are read backwards, so that a deletion can move a profile only to a page that is still to come.
    async fn profiles(&self) -> Result<Vec<Value>, Error> {
        let (first, total) = self.page(0, PAGE_SIZE).await?;
        if first.len() >= total {
            return Ok(first);
        }
        let mut all = BTreeMap::new();
        for mut start in (0..total).step_by(first.len()).rev() {
            let mut end = start + first.len();
            while start < end {
                let (members, total) = self.page(start, end - start).await?;
                (start, end) = (start + members.len(), end.min(total));
                all.extend(members.into_iter().map(|it| (text(&it["uri"]), it)));
            }
        }
        Ok(all.into_values().collect())
    }

    async fn template(&self, name: &str) -> Result<Value, Error> {
        let missing = || {
            refused(
                "TemplateName",
                format!("there is no server profile template `{name}`"),
                "create it first",
            )
        };
        self.named("/rest/server-profile-templates", name).await?.ok_or_else(missing)
    }

    async fn all(&self, collection: &str) -> Result<Vec<Value>, Error> {
        paging::by_link(
            &self.api,
            Request::get(collection).query("count", PAGE_SIZE),
            "/members",
            "/nextPageUri",
        )
        .await
    }

    /// The filter cannot express a name with a quotation mark.
    async fn named(&self, collection: &str, name: &str) -> Result<Option<Value>, Error> {
        let found = match name.contains(['\'', '"', '\\']) {
            true => self.all(collection).await?,
            false => array(
                &self
                    .api
                    .json(Request::get(collection).query("filter", format!("\"name='{name}'\"")))
                    .await?,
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
        let mut free = array(&self.api.json(request).await?, "/targets")?;
        free.retain(|it| it["powerState"] == "Off" && it["serverHardwareUri"].is_string());
        let none = || {
            Error::exhausted(
                Shortage::Capacity,
                None,
                "no server is free; a free server fits the server profile template, has no profile, and is powered off",
            )
        };
        let start = order.pick(free.len());
        free.rotate_left(start);
        // A server is offered until its profile's task has claimed it, and again after that profile has failed.
        let mut chosen = self.chosen.lock();
        let uris = free.iter().map(|it| text(&it["serverHardwareUri"]));
        let uri = uris.min_by_key(|it| chosen.get(it).copied()).ok_or_else(none)?;
        chosen.insert(uri.clone(), Instant::now());
        Ok(uri.into())
    }

    /// The task with this ID or URI, or null if there is none.
    async fn task(&self, uri: &str) -> Result<Value, Error> {
        let Some(id) = uri.rsplit('/').next().filter(|it| !it.is_empty()) else { return Ok(Value::Null) };
        let task = self.api.json(Request::get(format!("/rest/tasks/{}", segment(id)))).await;
        Ok(unless_missing(task)?.unwrap_or_default())
    }

    /// Sends the request, or follows the task that it began in an earlier step. OneView reports most refusals only in the task.
    async fn follow(&self, what: &str, machine: &Machine, request: Request) -> Result<Progress, Error> {
        let key = format!("{what} {}", machine.raw["uri"]);
        let Some(uri) = self.tasks.get(&key) else {
            let reply = self.api.send(request).await;
            return Progress::after(
                reply.map(|it| self.tasks.insert(&key, it.header("location").to_owned())),
            );
        };
        let task = self.task(&uri).await?;
        let end = match task["taskState"].as_str() {
            _ if has_failed(&task) => Progress::Failed(task_failure(what, &task)),
            Some("Completed" | "Warning") | None => Progress::Done,
            Some(_) => return Ok(Progress::Pending),
        };
        self.tasks.remove(&key);
        Ok(end)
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

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        self.template(&order.properties::<ProfileProperties>()?.template_name).await.map(drop)
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: ProfileProperties = order.properties()?;
        let template = self.template(&properties.template_name).await?;
        let mut profile =
            self.api.json(Request::get(format!("{}/new-profile", text(&template["uri"])))).await?;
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
        let reply = self.api.send(Request::post(PROFILES).json(&profile)).await?;
        Ok(Created { id: name, operation: reply.header("location").rsplit('/').next().map(str::to_owned) })
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        self.get(&order.name(&order.properties::<ProfileProperties>()?.profile_name)).await
    }

    async fn advance(&self, order: &Order, task: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let stays_off = order.properties::<ProfileProperties>()?.power_off;
        if machine.is_some() {
            self.appeared.insert(task, ());
        }
        let is_awaited = !task.is_empty() && self.appeared.get(task).is_none();
        // The profile decides before the task does: the task of a repeated call fails although the profile is fine.
        let (task, failure) = match machine.map(|it| (it, &it.phase)) {
            Some((it, Phase::Stopped)) if !stays_off => {
                return self.follow("powering on", it, press(it, "On", "MomentaryPress")).await;
            }
            Some((it, Phase::Failed(why))) => {
                (it.raw["taskUri"].as_str().unwrap_or(task), Some(Error::internal(why)))
            }
            Some((_, Phase::Running | Phase::Stopped)) => return Ok(Progress::Done),
            Some(_) => return Ok(Progress::Pending),
            None => (task, None),
        };
        let task = self.task(task).await?;
        // OneView's own tools count a warning as a failure.
        let reported = (has_failed(&task) || task["taskState"] == "Warning")
            .then(|| task_failure("the creation", &task));
        let has_ended = reported.is_some() || task["taskState"] == "Completed";
        match reported.filter(|it| it.class != Class::Conflict).or(failure) {
            Some(error) => Ok(Progress::Failed(error)),
            // `Pending` would mean that the task still runs, and the driver would not order the profile again.
            None if has_ended && is_awaited => Err(Error::unsure(
                "the creation task has ended, but OneView does not show the server profile yet",
            )),
            None => Ok(Progress::Pending),
        }
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let profiles = self.profiles().await?;
        let hardware: BTreeMap<String, Value> =
            self.all("/rest/server-hardware").await?.into_iter().map(|it| (text(&it["uri"]), it)).collect();
        let of = |profile: &Value| hardware.get(&text(&profile["serverHardwareUri"])).unwrap_or(&Value::Null);
        Ok(profiles.iter().map(|it| machine(it.clone(), of(it))).collect())
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let Some(profile) = self.named(PROFILES, id).await? else { return Ok(None) };
        let hardware = match profile["serverHardwareUri"].as_str() {
            Some(uri) => self.api.item(Request::get(uri), "", "uri").await?,
            None => None,
        };
        Ok(Some(machine(profile, &hardware.unwrap_or_default())))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let mut profile = machine.raw.clone();
        profile["description"] = json!(pack(&machine.tags_with(added), MAX_DESCRIPTION)?);
        self.api
            .send(
                Request::put(text(&profile["uri"])).header("if-match", text(&profile["eTag"])).json(&profile),
            )
            .await
            .map(drop)
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        let (what, request) = match machine.phase {
            Phase::Starting | Phase::Stopping => return Ok(Progress::Pending),
            _ if machine.details["PowerState"] == "On" => {
                ("powering off", press(machine, "Off", "PressAndHold"))
            }
            _ => ("the deletion", Request::delete(text(&machine.raw["uri"]))),
        };
        Ok(match self.follow(what, machine, request).await? {
            Progress::Done => Progress::Pending,
            other => other,
        })
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let (state, control) =
            change.named(("On", "MomentaryPress"), ("Off", "MomentaryPress"), ("On", "Reset"));
        self.api.send(press(machine, state, control)).await.map(drop)
    }
}
