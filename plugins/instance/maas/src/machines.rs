//! The calls of the MAAS API.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cloud::json::{strings, text};
use cloud::paging::array;
use cloud::tags::{pack, unpack};
use cloud::{
    Api, Created, Machine, Order, Phase, Power, Progress, Provider, Request, async_trait, current_deadline,
    segment,
};
use kit::memo::Memo;
use parking_lot::Mutex;
use serde_json::{Value, json};
use spi::{Class, Error};
use tokio::time::{Instant, sleep};
use types::tags::{self, Tags};

use crate::properties::MachineProperties;

const AGENT: &str = "infrakit";
/// The workload annotation that holds the tags.
const TAGS_KEY: &str = "infrakit-tags";
const MAX_TAGS: usize = 16 << 10;
const MAX_USER_DATA: usize = 512 << 10;
/// An allocation is abandoned if it has no tags for 30 s, because the call that sets them ends within 12 s.
const ABANDONMENT_CHECKS: u32 = 6;
const ABANDONMENT_INTERVAL: Duration = Duration::from_secs(5);
const POWER_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The part of a restart's time that is reserved for powering on.
const POWER_ON_TIME: Duration = Duration::from_secs(120);
/// Long enough for an operator to notice a machine that fails its deployments.
const AVOIDANCE_TIME: Duration = Duration::from_secs(24 * 3600);
/// The part of a call's time that is reserved for storing the tags.
const TAGGING_TIME: Duration = Duration::from_secs(5);

pub(crate) struct Machines {
    api: Arc<Api>,
    /// The allocations without tags that are being watched.
    watched: Arc<Mutex<BTreeSet<String>>>,
    /// When each machine was released after an unsuccessful deployment.
    failed: Memo<Instant>,
    /// By token. `power_on` replaces a machine's user data, which the API does not return.
    user_data: Memo<String>,
}

fn machine(document: Value) -> Machine {
    let (status, message) = (text(&document["status_name"]), text(&document["status_message"]));
    let annotations = [&document["workload_annotations"], &document["owner_data"]];
    Machine {
        id: text(&document["system_id"]),
        tags: unpack(annotations.iter().find_map(|it| it[TAGS_KEY].as_str()).unwrap_or_default()),
        phase: match (status.as_str(), text(&document["power_state"]).as_str()) {
            ("Allocated" | "Deploying", _) => Phase::Starting,
            // MAAS cannot query some power types, such as `manual`.
            ("Deployed", "on" | "unknown") => Phase::Running,
            ("Deployed", "off") => Phase::Stopped,
            ("Deployed", other) => Phase::Unknown(format!("power {other}")),
            ("Failed deployment" | "Broken", _) => Phase::Failed(format!("{status}: {message}")),
            // A machine that cannot be released is the operator's to repair, and no longer a member.
            ("Releasing" | "Disk erasing" | "Releasing failed" | "Failed disk erasing" | "Ready", _) => {
                Phase::Deleting
            }
            _ => Phase::Unknown(status.clone()),
        },
        addresses: strings(&document["ip_addresses"]),
        zone: text(&document["zone"]["name"]),
        details: json!({"Hostname": document["hostname"], "Status": status, "Pool": document["pool"]["name"]}),
        raw: document,
    }
}

fn is_undeployed(machine: &Machine) -> bool {
    machine.raw["status_name"] == "Allocated"
}

/// The plugin's machines, or the one with this ID.
async fn allocated(api: &Api, id: Option<&str>) -> Result<Vec<Machine>, Error> {
    let reply =
        api.json(Request::get("/machines/").query("agent_name", AGENT).optional_query("id", id)).await?;
    Ok(array(&reply, "")?.into_iter().map(machine).filter(|it| id.is_none_or(|id| it.id == id)).collect())
}

/// Fields that are empty are left out.
async fn operate(api: &Api, path: &str, operation: &str, fields: &[(&str, String)]) -> Result<Value, Error> {
    let fields: Vec<_> = fields.iter().filter(|it| !it.1.is_empty()).cloned().collect();
    api.json(Request::post(format!("/machines/{path}")).query("op", operation).named(operation).form(&fields))
        .await
}

fn path(id: &str) -> String {
    format!("{}/", segment(id))
}

/// The tags cannot be part of the allocation, so a call that is interrupted in between leaves a machine that no group knows.
async fn release_if_abandoned(api: &Api, id: &str) -> Result<(), Error> {
    for _ in 0..ABANDONMENT_CHECKS {
        sleep(ABANDONMENT_INTERVAL).await;
        if !allocated(api, Some(id)).await?.iter().any(|it| is_undeployed(it) && it.tags.is_empty()) {
            return Ok(());
        }
    }
    tracing::warn!(id, "releasing a machine whose allocation was interrupted");
    operate(api, &path(id), "release", &[]).await.map(drop)
}

/// A machine that runs from memory fetches its user data at every boot.
fn is_ephemeral(machine: &Machine) -> bool {
    machine.raw["ephemeral_deploy"] == true
        || machine.raw["physicalblockdevice_set"].as_array().is_some_and(Vec::is_empty)
}

fn token(machine: &Machine) -> &str {
    machine.tags.get(tags::INTENT).map_or("", String::as_str)
}

impl Machines {
    pub(crate) fn new(api: Api) -> Self {
        Self {
            api: Arc::new(api),
            watched: Arc::default(),
            failed: Memo::new(AVOIDANCE_TIME),
            user_data: Memo::new(Duration::MAX),
        }
    }

    fn watch(&self, id: String) {
        let (api, watched) = (Arc::clone(&self.api), Arc::clone(&self.watched));
        if self.watched.lock().insert(id.clone()) {
            tokio::spawn(async move {
                if let Err(error) = release_if_abandoned(&api, &id).await {
                    tracing::debug!(id, %error, "cannot check an allocation; the next listing tries again");
                }
                watched.lock().remove(&id);
            });
        }
    }

    async fn allocate(&self, constraints: &[(&str, String)]) -> Result<String, Error> {
        Ok(Created::complete(&operate(&self.api, "", "allocate", constraints).await?["system_id"])?.id)
    }

    /// No constraint excludes a machine, so machines that have failed are held until MAAS offers another. If there is no other, the
    /// one with the oldest failure is used, because the cause may have been the image or the network. Returns the chosen and the held machines.
    async fn allocate_avoiding_failures(
        &self,
        constraints: &[(&str, String)],
    ) -> Result<(String, Vec<String>), Error> {
        let (mut best, mut held) = (self.allocate(constraints).await?, Vec::new());
        while self.failed.get(&best).is_some() {
            let limit = (current_deadline() - TAGGING_TIME).saturating_duration_since(Instant::now());
            if limit < TAGGING_TIME / 2 {
                break;
            }
            let Ok(next) = cloud::at_most(limit, self.allocate(constraints)).await else { break };
            let is_better = self.failed.get(&next) < self.failed.get(&best);
            held.push(if is_better { std::mem::replace(&mut best, next) } else { next });
        }
        Ok((best, held))
    }

    async fn switch(
        &self,
        machine: &Machine,
        operation: &str,
        field: &str,
        value: &str,
    ) -> Result<(), Error> {
        operate(&self.api, &path(&machine.id), operation, &[(field, value.to_owned())]).await.map(drop)
    }

    /// The API has no operation to restart. Once the power may be off, no passing error keeps the plugin from turning it on.
    async fn restart(&self, machine: &Machine, user_data: &str) -> Result<(), Error> {
        let until = current_deadline() - POWER_ON_TIME;
        let off = self.switch(machine, "power_off", "stop_mode", "hard");
        match cloud::at_most(until.saturating_duration_since(Instant::now()), off).await {
            Err(error) if error.class != Class::Unsure => return Err(error),
            _ => {}
        }
        // Before version 3.5, MAAS answers without waiting for the BMC.
        let mut went_off = false;
        while !went_off && Instant::now() < until {
            sleep(POWER_POLL_INTERVAL).await;
            let Ok(current) = self.get(&machine.id).await else { continue };
            let current = current.filter(|it| it.has_token(token(machine)));
            let released = || {
                Error::unsure(format!(
                    "the MAAS machine `{}` was released during its restart, so the plugin did not \
                     power it on again",
                    machine.id
                ))
            };
            went_off = current.ok_or_else(released)?.raw["power_state"] != "on";
        }
        while let Err(error) = self.switch(machine, "power_on", "user_data", user_data).await {
            if error.class == Class::Internal || Instant::now() > until + POWER_ON_TIME / 2 {
                return Err(Error::unsure(error));
            }
            sleep(POWER_POLL_INTERVAL).await;
        }
        let stayed_on = || {
            Error::unsure(format!("MAAS did not confirm that `{}` powered off; check its BMC", machine.id))
        };
        if went_off { Ok(()) } else { Err(stayed_on()) }
    }

    async fn annotate(&self, id: &str, tags: &Tags) -> Result<(), Error> {
        operate(&self.api, &path(id), "set_workload_annotations", &[(TAGS_KEY, pack(tags, MAX_TAGS)?)])
            .await
            .map(drop)
    }
}

fn user_data(order: &Order) -> Result<String, Error> {
    let own = order.properties::<MachineProperties>()?.user_data;
    Ok(order.user_data_base64("UserData", &own, MAX_USER_DATA)?.unwrap_or_default())
}

#[async_trait]
impl Provider for Machines {
    fn check(&self, order: &Order) -> Result<(), Error> {
        pack(&order.tags, MAX_TAGS).and(user_data(order)).map(drop)
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: MachineProperties = order.properties()?;
        let number = |it: Option<u32>| it.map(|it| it.to_string()).unwrap_or_default();
        let mut constraints = vec![
            ("agent_name", AGENT.to_owned()),
            ("interfaces", order.address().map(|it| format!("member:ip={it}")).unwrap_or_default()),
            ("zone", properties.zone),
            ("pool", properties.pool),
            ("arch", properties.architecture),
            ("cpu_count", number(properties.min_cpus)),
            ("mem", number(properties.min_memory)),
        ];
        constraints.extend(properties.tags.into_iter().map(|it| ("tags", it)));
        constraints.extend(properties.not_tags.into_iter().map(|it| ("not_tags", it)));
        let (id, held) = if order.address().is_some() {
            (self.allocate(&constraints).await?, Vec::new())
        } else {
            self.allocate_avoiding_failures(&constraints).await?
        };
        self.annotate(&id, &order.tags).await.map_err(Error::unsure)?;
        for other in held {
            let api = Arc::clone(&self.api);
            // After an error, the machine is released as an abandoned allocation.
            tokio::spawn(async move { operate(&api, &path(&other), "release", &[]).await });
        }
        Ok(Created::with_steps(id))
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        crate::references::verify(&self.api, &order.properties()?).await
    }

    async fn advance(&self, order: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(machine) = machine else { return Ok(Progress::Pending) };
        let (properties, data) = (order.properties::<MachineProperties>()?, user_data(order)?);
        self.user_data.insert(&order.token, data.clone());
        if !is_undeployed(machine) {
            return Ok(Progress::Done);
        }
        let fields = [
            ("distro_series", properties.distro_series),
            ("hwe_kernel", properties.kernel),
            ("user_data", data),
        ];
        Progress::after_last(operate(&self.api, &path(&machine.id), "deploy", &fields).await)
    }

    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let all = allocated(&self.api, None).await?;
        all.iter()
            .filter(|it| is_undeployed(it) && it.tags.is_empty())
            .for_each(|it| self.watch(it.id.clone()));
        Ok(all)
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        Ok(allocated(&self.api, Some(id)).await?.pop())
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        self.annotate(&machine.id, &machine.tags_with(added)).await
    }

    /// Does not wait for the release, because erasing the disks can take hours.
    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        // A machine that never boots is still deploying at its member's boot deadline.
        if matches!(machine.phase, Phase::Failed(_)) || machine.raw["status_name"] == "Deploying" {
            self.failed.insert(&machine.id, Instant::now());
        }
        if machine.phase != Phase::Deleting {
            operate(&self.api, &path(&machine.id), "release", &[]).await?;
        }
        self.user_data.remove(token(machine));
        Ok(Progress::Done)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let id = &machine.id;
        if machine.raw["power_type"] == "manual" {
            return Err(Error::internal(format!(
                "`{id}` has the power type `manual`, which MAAS cannot control; use the machine's power switch"
            )));
        }
        match (change, self.user_data.get(token(machine))) {
            (Power::Stop, _) => self.switch(machine, "power_off", "stop_mode", "soft").await,
            (_, None) if is_ephemeral(machine) => Err(Error::internal(format!(
                "`{id}` is an ephemeral (in-memory) deployment and would start without its boot data, which only the plugin process that deployed it has; replace the member"
            ))),
            (Power::Start, data) => {
                self.switch(machine, "power_on", "user_data", &data.unwrap_or_default()).await
            }
            (Power::Restart, data) => self.restart(machine, &data.unwrap_or_default()).await,
        }
    }
}
