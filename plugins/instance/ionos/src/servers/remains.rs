//! Finds the boot volume that a failed creation has left detached, without the order.
//!
//! The managers do not resume a creation that has become surplus. They destroy its instance, or forget it once it is no longer
//! listed. A volume whose server is gone is therefore shown as a failed machine with the server's ID.

use cloud::json::text;
use cloud::{Machine, Phase};
use serde_json::{Value, json};
use spi::Error;
use types::tags::{self, Tags};

use super::{Servers, machine, status_of, tags_in_name, target};

/// A new process spreads a long history of failures over several listings.
const MAX_CHECKS: usize = 20;

struct Failure {
    server: String,
    volume: String,
    tags: Tags,
}

impl Failure {
    fn of(request: &Value) -> Option<Self> {
        let body: Value = serde_json::from_str(request["properties"]["body"].as_str()?).ok()?;
        let tags_of = |kind| tags_in_name(&body["entities"][kind]["items"][0]);
        Some(Self {
            server: target(status_of(request), "server")?,
            volume: target(status_of(request), "volume")?,
            tags: tags_of("nics").into_iter().chain(tags_of("volumes")).collect(),
        })
    }

    /// A volume that someone has renamed, or attached to another server, is theirs.
    fn owns(&self, volume: &Value) -> bool {
        let server = text(&volume["properties"]["bootServer"]);
        (server.is_empty() || server == self.server)
            && self
                .tags
                .get(tags::INTENT)
                .is_some_and(|it| tags_in_name(volume).get(tags::INTENT) == Some(it))
    }

    fn into_machine(self) -> Machine {
        Machine {
            tags: self.tags,
            phase: Phase::Failed("its creation has failed, and only its boot volume is left".into()),
            ..machine(json!({"id": self.server}))
        }
    }
}

impl Servers {
    /// The failed creations that may still have a volume.
    async fn failures(&self) -> Result<Vec<Failure>, Error> {
        let requests = self.creation_requests("infrakit", "FAILED").await?;
        Ok(requests
            .iter()
            .filter_map(Failure::of)
            .filter(|it| self.cleared.get(&it.volume).is_none())
            .collect())
    }

    async fn volume_of(&self, failure: &Failure) -> Result<Option<Value>, Error> {
        let volume = self.read(&self.of_volume(&failure.volume)?).await?.filter(|it| failure.owns(it));
        if volume.is_none() {
            self.cleared.insert(&failure.volume, ());
        }
        Ok(volume)
    }

    /// The volume that the failed creation of this server has left, and the machine that stands for it.
    pub(super) async fn remains_of(&self, id: &str) -> Result<Option<(Value, Machine)>, Error> {
        let Some(failure) = self.failures().await?.into_iter().find(|it| it.server == id) else {
            return Ok(None);
        };
        Ok(self.volume_of(&failure).await?.map(|it| (it, failure.into_machine())))
    }

    /// Adds a machine for each volume that is left without its server.
    pub(super) async fn with_remains(&self, mut listed: Vec<Machine>) -> Result<Vec<Machine>, Error> {
        let mut failures = self.failures().await?;
        failures.retain(|failure| listed.iter().all(|it| it.id != failure.server));
        for failure in failures.into_iter().take(MAX_CHECKS) {
            if self.volume_of(&failure).await?.is_some() {
                listed.push(self.server(&failure.server).await?.unwrap_or_else(|| failure.into_machine()));
            }
        }
        Ok(listed)
    }
}
