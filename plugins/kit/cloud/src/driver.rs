//! The instance plugin that is built on a [`Provider`].

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::operations;
use kit::tags::has_all;
use model::tags::{self, Tags};
use model::{Description, InstanceId, Opaque};
use spi::{
    Call, Class, Error, Finding, InstanceSpec, Instances, LogChunk, NotMade, Plugin, Preflight, Setup,
};
use tokio::time::{Instant, timeout};

use crate::creation::{Creations, retryable};
use crate::deadline::{self, as_one_call, within};
use crate::fleet::{Fleet, Polling};
use crate::listing::{Listing, Schedule};
use crate::machine::{Machine, Phase};
use crate::order::Order;
use crate::provider::{Power, Profile, Provider};

/// `infrakit doctor` waits four seconds.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_millis(3500);

/// The plugin for a provider.
pub fn plugin(setup: &Setup, profile: &'static Profile, provider: impl Provider) -> Result<Plugin, NotMade> {
    let schedule = Schedule::new(setup, profile)?;
    let fleet = Fleet::new(Box::new(provider), profile, kit::tags::namespace(setup)?, Listing::new(schedule));
    let driver = Arc::new(Driver { fleet: Arc::new(fleet), creations: Arc::new(Creations::new()) });
    let mut plugin =
        schedule.declare(Plugin::default().with_instances("", driver.clone()).with_preflight(driver.clone()));
    if profile.serves_compute {
        plugin = plugin.with_instances("compute", driver);
    }
    if profile.class.dedupes() {
        plugin = plugin.knowing_tokens();
    }
    if profile.has_power {
        plugin = plugin.starting().restarting().stopping();
    }
    Ok(if profile.has_console { plugin.with_logs() } else { plugin })
}

struct Driver {
    fleet: Arc<Fleet>,
    creations: Arc<Creations>,
}

impl Driver {
    fn order(&self, spec: &InstanceSpec, call: &Call) -> Result<Order, Error> {
        let supported = self.fleet.profile.attachment_type;
        match (spec.attachments.iter().find(|it| Some(it.kind.as_str()) != supported), supported) {
            (None, _) => Ok(Order::new(spec, call, &self.fleet.namespace)),
            (Some(it), None) => Err(Error::invalid(format!(
                "this plugin supports no attachments; remove `{}` from the flavor's Attachments",
                it.id
            ))),
            (Some(it), Some(kind)) => Err(Error::invalid(format!(
                "the attachment `{}` has the Type `{}`; this plugin supports only `{kind}`",
                it.id, it.kind
            ))),
        }
    }

    async fn set_tags(&self, id: &InstanceId, added: &Tags) -> Result<(), Error> {
        let _turn = self.fleet.turn(id).await?;
        let mut polling = Polling::new();
        loop {
            let machine = self.fleet.existing(id).await?;
            if self.fleet.profile.reuses_ids
                && added.get(tags::INTENT).is_some_and(|it| !machine.has_token(it))
            {
                return Err(Error::invalid(format!(
                    "the tag {} is part of the ID `{id}`, and cannot be changed",
                    tags::INTENT
                )));
            }
            match deadline::as_one_change(self.fleet.provider.label(&machine, added)).await {
                // The machine is busy, or something else has changed its tags since they were read.
                Err(error) if error.class == Class::Conflict => {
                    polling.pause_in_call("").await.map_err(|_| retryable(error))?
                }
                Err(error) => return Err(error),
                Ok(()) => {
                    self.fleet.record(&Machine { tags: machine.tags_with(added), ..machine });
                    return Ok(());
                }
            }
        }
    }

    async fn power(&self, machine: Machine, change: Power) -> Result<(), Error> {
        self.fleet.provider.power(&machine, change).await.map_err(retryable)?;
        self.fleet.record(&Machine {
            phase: if change == Power::Stop { Phase::Stopping } else { Phase::Starting },
            ..machine
        });
        Ok(())
    }

    async fn shut_down(&self, id: &InstanceId) -> Result<(), Error> {
        let _turn = self.fleet.turn(id).await?;
        let (mut machine, mut polling) = (self.fleet.existing(id).await?, Polling::new());
        if !matches!(machine.phase, Phase::Stopped | Phase::Stopping) {
            self.power(machine.clone(), Power::Stop).await?;
        }
        while machine.phase != Phase::Stopped {
            polling.pause_in_call(&format!("the shutdown of `{id}`")).await?;
            machine = self.fleet.existing(id).await.map_err(Error::unsure)?;
        }
        self.fleet.record(&machine);
        Ok(())
    }
}

#[async_trait]
impl Instances for Driver {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        let spec = InstanceSpec {
            properties: properties.clone(),
            tags: Tags::new(),
            init: String::new(),
            logical_id: None,
            attachments: Vec::new(),
        };
        let order = self.order(&spec, &Call::default())?;
        self.fleet.provider.check(&order)?;
        self.fleet.provider.check_sources(&order).await
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        within(operations::deadline(call), self.creations.provision(&self.fleet, self.order(spec, call)?))
            .await
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        within(operations::deadline(call), self.set_tags(id, labels)).await
    }

    async fn destroy(&self, id: &InstanceId, _reason: &str, call: &Call) -> Result<(), Error> {
        within(operations::deadline(call), self.fleet.destroy(id)).await
    }

    async fn start(&self, id: &InstanceId) -> Result<(), Error> {
        as_one_call(async {
            let _turn = self.fleet.turn(id).await?;
            match self.fleet.existing(id).await? {
                machine if matches!(machine.phase, Phase::Running | Phase::Starting) => Ok(()),
                machine => self.power(machine, Power::Start).await,
            }
        })
        .await
    }

    async fn restart(&self, id: &InstanceId) -> Result<(), Error> {
        as_one_call(async {
            let _turn = self.fleet.turn(id).await?;
            let machine = self.fleet.existing(id).await?;
            let change = if matches!(machine.phase, Phase::Stopped | Phase::Paused) {
                Power::Start
            } else {
                Power::Restart
            };
            self.power(machine, change).await
        })
        .await
    }

    async fn stop(&self, id: &InstanceId) -> Result<(), Error> {
        as_one_call(self.shut_down(id)).await
    }

    async fn describe(&self, wanted: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let found = as_one_call(self.fleet.instances())
            .await
            .map_err(retryable)?
            .into_values()
            .filter(|it| has_all(&it.tags, wanted));
        Ok(found.map(|it| Description { properties: it.properties.filter(|_| properties), ..it }).collect())
    }

    async fn logs(&self, id: &InstanceId, cursor: &str) -> Result<LogChunk, Error> {
        let output =
            as_one_call(async { self.fleet.provider.console(&self.fleet.existing(id).await?).await }).await?;
        Ok(kit::instance_log::of_buffer(&output, cursor))
    }
}

#[async_trait]
impl Preflight for Driver {
    async fn resolve(&self, _: &str, properties: &Opaque) -> Result<Opaque, Error> {
        as_one_call(self.fleet.provider.resolve(properties)).await
    }

    async fn check(&self, _: &str, spec: &InstanceSpec) -> Result<(), Error> {
        self.fleet.provider.check(&self.order(spec, &Call::default())?)
    }

    async fn diagnose(&self) -> Result<Vec<Finding>, Error> {
        let listed = timeout(
            DIAGNOSIS_TIMEOUT,
            within(Instant::now() + operations::CALL_TIMEOUT, self.fleet.instances()),
        )
        .await;
        Ok(vec![match listed
            .unwrap_or_else(|_| Err(Error::internal("the provider did not list its machines within 3.5 s")))
        {
            Ok(all) => {
                Finding::good(format!("the provider accepts the credentials; machines listed: {}", all.len()))
            }
            Err(error) => {
                let (what, remedy) = error
                    .message
                    .rsplit_once("; ")
                    .unwrap_or((&error.message, "check the plugin's access to the provider"));
                Finding::bad(what, remedy)
            }
        }])
    }
}
