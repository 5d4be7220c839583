//! Creates, lists, changes and destroys servers.

mod create;
mod describe;

use std::time::Duration;

use async_trait::async_trait;
use kit::http::Method;
use kit::listing::{Freshness, SharedListing};
use kit::operations::{self, CALL_TIMEOUT};
use kit::rate_limit::RateLimiter;
use model::tags::Tags;
use model::{Description, InstanceId, Opaque};
use serde_json::{Value, json};
use spi::{Call, Class, Error, Finding, InstanceSpec, Instances, LogChunk, Preflight};
use tokio::time::{Instant, sleep, timeout};

use crate::lookups::{self, Lookups};
use crate::nova::{MICROVERSION, Nova, segment};
use crate::properties::{self, ServerProperties};

/// How often a server is asked for while a call waits for it.
const POLL_INTERVAL: Duration = Duration::from_millis(700);
/// More lines than one chunk of a log can hold.
const CONSOLE_LINES: u32 = 5000;

pub(crate) struct Servers {
    nova: Nova,
    namespace: Tags,
    listing: SharedListing,
    lookups: Lookups,
    /// Held until Nova has found a host. Nova accepts any number of requests, and schedules slower the more it has.
    scheduling: RateLimiter,
}

fn path_of(id: &InstanceId, rest: &str) -> String {
    format!("/servers/{}{rest}", segment(id.as_str()))
}

impl Servers {
    pub(crate) fn new(nova: Nova, namespace: Tags, freshness: Freshness) -> Self {
        Self {
            nova,
            namespace,
            listing: SharedListing::new(freshness),
            lookups: Lookups::default(),
            scheduling: RateLimiter::new(1.0),
        }
    }

    async fn server(&self, id: &InstanceId, until: Instant) -> Result<Value, Error> {
        Ok(self.nova.get(&path_of(id, ""), until).await?["server"].clone())
    }

    async fn change(&self, id: &InstanceId, rest: &str, body: &Value, until: Instant) -> Result<(), Error> {
        let result = self.nova.post(&path_of(id, rest), body, until).await;
        self.listing.invalidate();
        result.map(drop)
    }

    async fn delete(&self, id: &InstanceId, until: Instant) -> Result<(), Error> {
        match self.nova.call(Method::DELETE, &path_of(id, ""), MICROVERSION, None, until).await {
            Err(error) if error.class != Class::NotFound => return Err(error),
            Ok(_) | Err(_) => self.listing.forget(id),
        }
        Ok(())
    }
}

#[async_trait]
impl Instances for Servers {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        self.lookups.ids(&self.nova, &ServerProperties::read(properties)?).await.map(drop)
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        self.create(spec, call).await
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        let (body, until) =
            (json!({"metadata": properties::metadata(labels, 0)?}), operations::deadline(call));
        loop {
            match self.change(id, "/metadata", &body, until).await {
                // Nova refuses while it builds the server.
                Err(it) if it.class == Class::Conflict && Instant::now() + CALL_TIMEOUT / 2 < until => {
                    sleep(POLL_INTERVAL).await
                }
                Err(it) if it.class == Class::Conflict => return Err(Error::internal(it)),
                result => return result,
            }
        }
    }

    async fn destroy(&self, id: &InstanceId, _reason: &str, call: &Call) -> Result<(), Error> {
        self.delete(id, operations::deadline(call)).await
    }

    async fn start(&self, id: &InstanceId) -> Result<(), Error> {
        let until = Instant::now() + CALL_TIMEOUT;
        let server = self.server(id, until).await?;
        if server["status"] == "ACTIVE" || server["OS-EXT-STS:task_state"] == "powering-on" {
            return Ok(());
        }
        self.change(id, "/action", &json!({"os-start": null}), until).await
    }

    async fn restart(&self, id: &InstanceId) -> Result<(), Error> {
        let until = Instant::now() + CALL_TIMEOUT;
        // A soft reboot shuts the guest down first, and is possible only while the server runs.
        let kind = if self.server(id, until).await?["status"] == "ACTIVE" { "SOFT" } else { "HARD" };
        self.change(id, "/action", &json!({"reboot": {"type": kind}}), until).await
    }

    async fn stop(&self, id: &InstanceId) -> Result<(), Error> {
        let until = Instant::now() + CALL_TIMEOUT;
        let mut server = self.server(id, until).await?;
        if server["status"] != "SHUTOFF" && server["OS-EXT-STS:task_state"] != "powering-off" {
            self.change(id, "/action", &json!({"os-stop": null}), until).await?;
        }
        // A server that is being started still has the status SHUTOFF.
        while server["status"] != "SHUTOFF" || !server["OS-EXT-STS:task_state"].is_null() {
            if Instant::now() + CALL_TIMEOUT / 2 >= until {
                return Err(Error::unsure(format!("server {id} is still stopping")));
            }
            sleep(POLL_INTERVAL).await;
            server = self.server(id, until).await.map_err(Error::unsure)?;
        }
        self.listing.invalidate();
        Ok(())
    }

    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let fetch = async {
            let all =
                self.nova.all_pages("/servers/detail", "servers", Instant::now() + CALL_TIMEOUT).await?;
            let all = all.iter().filter_map(describe::described);
            // A server in an unreachable cell is listed without its metadata, and may be one of the namespace.
            Ok(all
                .filter(|it| kit::tags::has_all(&it.tags, &self.namespace) || describe::is_unreadable(it))
                .collect())
        };
        self.listing.describe(tags, properties, fetch).await
    }

    async fn logs(&self, id: &InstanceId, cursor: &str) -> Result<LogChunk, Error> {
        let body = json!({"os-getConsoleOutput": {"length": CONSOLE_LINES}});
        let console = self.nova.post(&path_of(id, "/action"), &body, Instant::now() + CALL_TIMEOUT).await?;
        Ok(kit::instance_log::of_buffer(console["output"].as_str().unwrap_or_default().as_bytes(), cursor))
    }
}

#[async_trait]
impl Preflight for Servers {
    async fn resolve(&self, _: &str, properties: &Opaque) -> Result<Opaque, Error> {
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

    async fn check(&self, _: &str, spec: &InstanceSpec) -> Result<(), Error> {
        self.request(&ServerProperties::read(&spec.properties)?, spec, &Call::default()).map(drop)
    }

    async fn diagnose(&self) -> Result<Vec<Finding>, Error> {
        let until = Instant::now() + CALL_TIMEOUT;
        let checked = async {
            let session = self.nova.session(None, until).await?;
            self.nova.get("/servers?limit=1", until).await?;
            Ok::<_, Error>(format!(
                "signed in as {}, and Nova answers at {}",
                session.identity, session.compute_url
            ))
        };
        let late = |_| Err(Error::internal("OpenStack did not answer within four seconds"));
        Ok(vec![timeout(Duration::from_secs(4), checked).await.unwrap_or_else(late).map_or_else(
            |error| {
                let (what, remedy) = error
                    .message
                    .rsplit_once("; ")
                    .unwrap_or((&error.message, "check the plugin's access to OpenStack"));
                Finding::bad(what, remedy)
            },
            Finding::good,
        )])
    }
}
