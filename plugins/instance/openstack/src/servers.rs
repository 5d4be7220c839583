//! Creates, lists, changes and deletes servers.

mod create;
mod describe;
mod volumes;

use std::time::Duration;

use cloud::json::text;
use cloud::{
    Created, Machine, Order, Phase, Power, Progress, Properties, Provider, Request, async_trait, segment,
    unless_missing,
};
use kit::memo::Memo;
use kit::rate_limit::RateLimiter;
use serde_json::{Value, json};
use spi::{Class, Error};
use tokio::time::Instant;
use types::Opaque;
use types::tags::Tags;

use crate::lookups::{self, Lookups};
use crate::nova::{DIALECT, Nova};
use crate::properties::{self, ServerProperties};

/// More lines than one chunk of a log can hold.
const CONSOLE_LINES: u32 = 5000;
/// Nova asks several other services before it accepts a server, so that request is not sent with less time left.
const CREATION_TIME: Duration = Duration::from_secs(6);
/// A Nova with few workers queues its requests. One that times out there may still create a server, whereas one that waits in the
/// plugin is safe to repeat.
const MAX_CONCURRENT_CREATIONS: usize = 2;
/// A deletion hangs if the server's host fails. Nova completes it without the host when the request is repeated.
const DELETE_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct Servers {
    nova: Nova,
    lookups: Lookups,
    creations: RateLimiter,
    /// When Nova last accepted the deletion of each server.
    deletions: Memo<Instant>,
}

fn path_of(id: &str, rest: &str) -> String {
    format!("/servers/{}{rest}", segment(id))
}

/// Nova reports a lock as a conflict, but waiting does not resolve it.
fn lock_as_refusal(error: Error) -> Error {
    match error.class == Class::Conflict && error.message.contains("is locked") {
        true => Error::internal(format!("{error}; run `openstack server unlock`")),
        false => error,
    }
}

impl Servers {
    pub(crate) fn new(nova: Nova) -> Self {
        Self {
            nova,
            lookups: Lookups::default(),
            creations: RateLimiter::new(1.0).with_concurrency(MAX_CONCURRENT_CREATIONS),
            deletions: Memo::new(10 * DELETE_INTERVAL),
        }
    }

    async fn search(&self, name: Option<&str>) -> Result<Vec<Machine>, Error> {
        let mut all = Vec::new();
        for page in
            self.nova.pages(&Request::get("/servers/detail").optional_query("name", name), "servers").await?
        {
            all.extend(describe::page(&page)?);
        }
        Ok(all)
    }

    async fn change(&self, request: Request) -> Result<(), Error> {
        self.nova.send(request).await.map(drop).map_err(lock_as_refusal)
    }
}

#[async_trait]
impl Provider for Servers {
    fn check(&self, order: &Order) -> Result<(), Error> {
        create::request(&order.properties()?, order).map(drop)
    }

    async fn verify(&self, order: &Order) -> Result<(), Error> {
        self.lookups.verify(&self.nova, &order.properties()?).await
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let read: ServerProperties = order.properties()?;
        let (mut body, ids) = (create::request(&read, order)?, self.lookups.ids(&self.nova, &read).await?);
        create::add_ids(&mut body["server"], &read, ids, order.address());
        let _turn =
            self.creations.acquire("the new server", cloud::current_deadline() - CREATION_TIME).await?;
        match self.nova.send(Request::post("/servers").json(&body)).await {
            Ok(reply) => Created::complete(&reply.body["server"]["id"]).map(|it| Created::with_steps(it.id)),
            Err(error) if error.message.contains("Multiple possible networks") => {
                Err(Error::internal(format!("{error}; set `Networks` in the group's properties")))
            }
            Err(error) => Err(error),
        }
    }

    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        // The filter is a regular expression, so the group's name is left out.
        let found = self.search(Some(&create::name_suffix(order))).await?;
        Ok(found.into_iter().find(|it| it.has_token(&order.token) && it.phase != Phase::Deleting))
    }

    /// Nova accepts a server before it knows whether any host has room. Callers of `Instance.Provision` wait for that answer too.
    async fn advance(&self, order: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        match machine {
            Some(it) if it.raw["status"] != "BUILD" || !text(&it.raw["hostId"]).is_empty() => {
                self.outcome(order, &it.id, machine).await
            }
            _ => Ok(Progress::Pending),
        }
    }

    async fn outcome(&self, _: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        Ok(match machine.map(|it| (&it.phase, &it.raw)) {
            Some((Phase::Failed(_), server)) => {
                Progress::Failed(DIALECT.failure("the build of the server", "", describe::fault(server)))
            }
            Some((Phase::Unknown(_), _)) => Progress::Pending,
            _ => Progress::Done,
        })
    }

    /// With any parameter, even a page size, Nova would leave out the servers of an unreachable cell.
    async fn list(&self) -> Result<Vec<Machine>, Error> {
        self.search(None).await
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        let reply = unless_missing(self.nova.send(Request::get(path_of(id, ""))).await)?;
        reply.map_or(Ok(None), |it| describe::single(&it))
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        let body = json!({"metadata": properties::metadata(added, 0)?});
        self.change(Request::post(path_of(&machine.id, "/metadata")).json(&body)).await
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        match (self.deletions.get(&machine.id), &machine.phase) {
            (Some(_), Phase::Failed(why)) => {
                self.deletions.remove(&machine.id);
                return Ok(Progress::Failed(Error::internal(format!(
                    "Nova could not delete the server: {why}"
                ))));
            }
            (Some(at), _) if at.elapsed() < DELETE_INTERVAL => {}
            _ => {
                let path = path_of(&machine.id, "");
                volumes::keep_foreign(&self.nova, &path, &machine.raw).await?;
                self.change(Request::delete(path)).await?;
                self.deletions.insert(&machine.id, Instant::now());
            }
        }
        Ok(Progress::Pending)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        let body = match (change, machine.raw["status"].as_str().unwrap_or_default()) {
            (Power::Stop, _) => json!({"os-stop": null}),
            // A soft reboot shuts the guest down first, and is possible only while the server runs.
            (Power::Restart, "ACTIVE") => json!({"reboot": {"type": "SOFT"}}),
            (Power::Restart, _) | (Power::Start, "ERROR") => json!({"reboot": {"type": "HARD"}}),
            (Power::Start, "PAUSED") => json!({"unpause": null}),
            (Power::Start, "SUSPENDED") => json!({"resume": null}),
            (Power::Start, _) => json!({"os-start": null}),
        };
        self.change(Request::post(path_of(&machine.id, "/action")).json(&body)).await
    }

    async fn console(&self, machine: &Machine) -> Result<Vec<u8>, Error> {
        let body = json!({"os-getConsoleOutput": {"length": CONSOLE_LINES}});
        let reply =
            self.nova.send(Request::post(path_of(&machine.id, "/action")).json(&body).reading()).await?;
        Ok(text(&reply.body["output"]).into_bytes())
    }

    async fn resolve(&self, properties: &Opaque) -> Result<Opaque, Error> {
        // Properties that cannot be read without their secrets are left to the validation.
        let Ok(read) = ServerProperties::read(properties) else { return Ok(properties.clone()) };
        if read.image.contains("secret://") {
            return Ok(properties.clone());
        }
        let id = lookups::image(&self.nova, &read.image).await?;
        let mut all: serde_json::Map<String, Value> =
            serde_json::from_str(properties.as_json()).map_err(Error::internal)?;
        all.iter_mut()
            .filter(|(key, _)| key.eq_ignore_ascii_case("Image"))
            .for_each(|(_, it)| *it = id.clone().into());
        Ok(if id == read.image {
            properties.clone()
        } else {
            Opaque::from_json(Value::from(all).to_string())
        })
    }
}
