//! The calls of the MAAS API.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cloud::json::{strings, text};
use cloud::paging::array;
use cloud::tags::{pack, unpack};
use cloud::{
    Api, Created, Machine, Order, Phase, Power, Progress, Provider, Request, async_trait, refused, segment,
};
use model::tags::Tags;
use serde_json::{Value, json};
use spi::Error;
use tokio::time::sleep;

use crate::properties::MachineProperties;

const AGENT: &str = "infrakit";
/// The workload annotation that holds the tags.
const TAGS_KEY: &str = "infrakit-tags";
const MAX_TAGS: usize = 16 << 10;
const MAX_USER_DATA: usize = 512 << 10;
/// An allocation is abandoned if it has no tags for 30 s, because the call that sets them ends within 12 s.
const ABANDONMENT_CHECKS: u32 = 6;
const ABANDONMENT_INTERVAL: Duration = Duration::from_secs(5);
const POWER_POLLS: u32 = 12;
const POWER_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Machines {
    pub(crate) api: Arc<Api>,
    /// The allocations without tags that are being watched.
    pub(crate) watched: Arc<Mutex<BTreeSet<String>>>,
}

fn machine(document: Value) -> Machine {
    let (status, message) = (text(&document["status_name"]), text(&document["status_message"]));
    let annotations = [&document["workload_annotations"], &document["owner_data"]];
    Machine {
        id: text(&document["system_id"]),
        tags: unpack(annotations.iter().find_map(|it| it[TAGS_KEY].as_str()).unwrap_or_default()),
        phase: match (status.as_str(), text(&document["power_state"]).as_str()) {
            ("Allocated" | "Deploying", _) => Phase::Starting,
            ("Deployed", "on") => Phase::Running,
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

impl Machines {
    fn watch(&self, id: String) {
        let (api, watched) = (Arc::clone(&self.api), Arc::clone(&self.watched));
        if self.watched.lock().unwrap_or_else(PoisonError::into_inner).insert(id.clone()) {
            tokio::spawn(async move {
                if let Err(error) = release_if_abandoned(&api, &id).await {
                    tracing::debug!(id, %error, "cannot check an allocation; the next listing tries again");
                }
                watched.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
            });
        }
    }

    /// The ID of the machine that has the member's address.
    async fn with_address(&self, order: &Order) -> Result<String, Error> {
        let Some(address) = order.address().map(|it| it.to_string()) else { return Ok(String::new()) };
        let all = array(&self.api.json(Request::get("/machines/")).await?, "")?;
        let missing = || {
            refused(
                "LogicalIDs",
                format!("no machine has the address {address}"),
                "give a machine this static address in MAAS",
            )
        };
        all.into_iter()
            .map(machine)
            .find(|it| it.addresses.contains(&address))
            .map(|it| it.id)
            .ok_or_else(missing)
    }

    async fn annotate(&self, id: &str, tags: &Tags) -> Result<(), Error> {
        operate(&self.api, &path(id), "set_workload_annotations", &[(TAGS_KEY, pack(tags, MAX_TAGS)?)])
            .await
            .map(drop)
    }
}

fn deployment(order: &Order) -> Result<[(&'static str, String); 3], Error> {
    let properties: MachineProperties = order.properties()?;
    let data = order.user_data_base64("UserData", &properties.user_data, MAX_USER_DATA)?.unwrap_or_default();
    Ok([("distro_series", properties.distro_series), ("hwe_kernel", properties.kernel), ("user_data", data)])
}

#[async_trait]
impl Provider for Machines {
    fn check(&self, order: &Order) -> Result<(), Error> {
        pack(&order.tags, MAX_TAGS).and(deployment(order)).map(drop)
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let properties: MachineProperties = order.properties()?;
        let number = |it: Option<u32>| it.map(|it| it.to_string()).unwrap_or_default();
        let mut constraints = vec![
            ("agent_name", AGENT.to_owned()),
            ("system_id", self.with_address(order).await?),
            ("zone", properties.zone),
            ("pool", properties.pool),
            ("arch", properties.architecture),
            ("cpu_count", number(properties.min_cpus)),
            ("mem", number(properties.min_memory)),
        ];
        constraints.extend(properties.tags.into_iter().map(|it| ("tags", it)));
        constraints.extend(properties.not_tags.into_iter().map(|it| ("not_tags", it)));
        let id = Created::complete(&operate(&self.api, "", "allocate", &constraints).await?["system_id"])?.id;
        self.annotate(&id, &order.tags).await.map_err(Error::unsure)?;
        Ok(Created::with_steps(id))
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        Ok(self
            .list()
            .await?
            .into_iter()
            .find(|it| it.has_token(&order.token) && it.phase != Phase::Deleting))
    }

    async fn advance(&self, order: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(machine) = machine.filter(|it| is_undeployed(it)) else { return Ok(Progress::Done) };
        Progress::after_last(operate(&self.api, &path(&machine.id), "deploy", &deployment(order)?).await)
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
        if machine.phase != Phase::Deleting {
            operate(&self.api, &path(&machine.id), "release", &[]).await?;
        }
        Ok(Progress::Done)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let path = path(&machine.id);
        if change != Power::Start {
            let mode = if change == Power::Stop { "soft" } else { "hard" };
            operate(&self.api, &path, "power_off", &[("stop_mode", mode.into())]).await?;
        }
        // Not every version of MAAS has an operation to restart.
        for _ in (0..POWER_POLLS).filter(|_| change == Power::Restart) {
            match self.get(&machine.id).await.map_err(Error::unsure)? {
                Some(it) if it.phase == Phase::Running => sleep(POWER_POLL_INTERVAL).await,
                _ => break,
            }
        }
        if change != Power::Stop {
            operate(&self.api, &path, "power_on", &[])
                .await
                .map_err(|it| if change == Power::Restart { Error::unsure(it) } else { it })?;
        }
        Ok(())
    }
}
