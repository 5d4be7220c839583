//! The instance plugin that is built on a [`Provider`].

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::memo::Memo;
use kit::operations::{self, Operations};
use kit::tags::has_all;
use ring::digest::{SHA256, digest};
use spi::{
    Call, Class, Creation, Error, Finding, InstanceSpec, Instances, LogChunk, NotMade, Plugin, Preflight,
    Promised, Promises, Setup,
};
use tokio::time::{Instant, timeout};
use types::tags::{self, Tags};
use types::{Description, InstanceId, Opaque};

use crate::creation::Creations;
use crate::deadline::{self, Lane, as_one_call, with_timeout, within};
use crate::deletion::Target;
use crate::errors::retryable;
use crate::fleet::{Fleet, Polling, still_running};
use crate::listing::{Listing, Schedule};
use crate::machine::{Machine, Phase};
use crate::order::Order;
use crate::provider::{Power, Profile, Provider};

/// `infrakit doctor` waits four seconds.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_millis(3500);
/// A validation also has to check the spec's sources.
const VERIFICATION_TIMEOUT: Duration = Duration::from_secs(8);
/// This covers a `plan` and its `apply`, and many polls of a log.
const CACHE_TIME: Duration = Duration::from_secs(60);

/// The plugin for a provider.
pub fn plugin(setup: &Setup, profile: &'static Profile, provider: impl Provider) -> Result<Plugin, NotMade> {
    plugin_and_preflight(setup, profile, provider).map(|(plugin, _)| plugin)
}

/// Like [`plugin`], for a plugin that adds other types. It must wrap the returned checks, which take every spec for a machine's.
pub fn plugin_and_preflight(
    setup: &Setup,
    profile: &'static Profile,
    provider: impl Provider,
) -> Result<(Plugin, Arc<dyn Preflight>), NotMade> {
    let schedule = Schedule::new(setup, profile)?;
    let driver = Driver::new(setup, profile, schedule, provider)?;
    let mut plugin = schedule
        .declare(Plugin::default())
        .with_instances("", driver.clone())
        .with_preflight(driver.clone())
        .promising(driver.clone())
        .reporting_creations();
    if profile.serves_compute {
        plugin = plugin.with_instances("compute", driver.clone());
    }
    if profile.class.dedupes() {
        plugin = plugin.knowing_tokens();
    }
    if profile.has_power {
        plugin = plugin.starting().restarting().stopping();
    }
    Ok((if profile.has_console { plugin.with_logs() } else { plugin }, driver))
}

/// The driver of a further type of a plugin, such as firewalls. The plugin's class and listing lag must hold for that type too.
pub fn further_type<P: Provider>(
    setup: &Setup,
    profile: &'static Profile,
    provider: P,
) -> Result<Arc<impl Instances + Preflight + use<P>>, NotMade> {
    Driver::new(setup, profile, Schedule::new(setup, profile)?, provider)
}

struct Driver {
    fleet: Arc<Fleet>,
    creations: Arc<Creations>,
    power_changes: Operations<()>,
    /// The digests of the properties that the provider has confirmed.
    verified: Memo<()>,
    /// The machines whose logs are being read.
    followed: Memo<Machine>,
}

impl Driver {
    fn new(
        setup: &Setup,
        profile: &'static Profile,
        schedule: Schedule,
        provider: impl Provider,
    ) -> Result<Arc<Self>, NotMade> {
        let fleet =
            Fleet::new(Box::new(provider), profile, kit::tags::namespace(setup)?, Listing::new(schedule));
        Ok(Arc::new(Self {
            fleet: Arc::new(fleet),
            creations: Arc::new(Creations::new()),
            power_changes: Operations::default(),
            verified: Memo::new(CACHE_TIME),
            followed: Memo::new(CACHE_TIME),
        }))
    }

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
                    if !polling.pause_in_call().await {
                        return Err(retryable(error));
                    }
                }
                Err(error) => return Err(error),
                Ok(()) => {
                    self.fleet.record(&Machine { tags: machine.tags_with(added), ..machine });
                    return Ok(());
                }
            }
        }
    }

    /// A restart of several requests must not be cut off with the machine off, so the work outlives the call.
    async fn power(&self, id: &InstanceId, wanted: Power) -> Result<(), Error> {
        let name = |change: Power| format!("the {} of `{id}`", change.named("start", "shutdown", "restart"));
        for other in [Power::Start, Power::Stop, Power::Restart].into_iter().filter(|it| *it != wanted) {
            self.power_changes.discard_result(&name(other));
        }
        let (what, fleet, id) = (name(wanted), Arc::clone(&self.fleet), id.clone());
        let work = with_timeout(fleet.profile.step_timeout, async move {
            let _turn = fleet.turn(&id).await?;
            let machine = fleet.existing(&id).await?;
            let change = match (wanted, &machine.phase) {
                (Power::Start, Phase::Running | Phase::Starting)
                | (Power::Stop, Phase::Stopped | Phase::Stopping) => {
                    return Ok(());
                }
                (Power::Restart, Phase::Stopped | Phase::Paused) => Power::Start,
                _ => wanted,
            };
            fleet.provider.power(&machine, change).await.map_err(retryable)?;
            fleet.record(&Machine {
                phase: change.named(Phase::Starting, Phase::Stopping, Phase::Starting),
                ..machine
            });
            Ok(())
        });
        self.power_changes.run(&what, &what, deadline::current(), work).await
    }

    async fn shut_down(&self, id: &InstanceId) -> Result<(), Error> {
        self.power(id, Power::Stop).await?;
        let (_turn, mut polling) = (self.fleet.turn(id).await.map_err(Error::unsure)?, Polling::new());
        while polling.pause_in_call().await {
            let machine = self.fleet.existing(id).await.map_err(Error::unsure)?;
            if machine.phase == Phase::Stopped {
                self.fleet.record(&machine);
                return Ok(());
            }
        }
        Err(still_running("shutdown", id))
    }

    /// Asks the provider about the properties of a spec.
    async fn verify(&self, properties: &Opaque, order: &Order) -> Result<(), Error> {
        let asked = with_timeout(VERIFICATION_TIMEOUT, self.fleet.provider.verify(order));
        let key = data_encoding::HEXLOWER.encode(digest(&SHA256, properties.as_json().as_bytes()).as_ref());
        match self.verified.get_or_fetch(&key, asked).await {
            Err(error) if error.class != Class::InvalidSpec => {
                tracing::warn!(%error, "cannot check the spec at the provider");
                Ok(())
            }
            result => result,
        }
    }
}

#[async_trait]
impl Promises for Driver {
    async fn promised(&self, _: &Call) -> Promised {
        let Profile { class, has_power, .. } = *self.fleet.profile;
        Promised {
            class,
            lists_within: self.fleet.listing.declared_lag(),
            starts: has_power,
            restarts: has_power,
        }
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
        tokio::try_join!(self.fleet.provider.check_sources(&order), self.verify(properties, &order)).map(drop)
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        within(operations::deadline(call), self.creations.provision(&self.fleet, self.order(spec, call)?))
            .await
    }

    async fn begin_creation(&self, spec: &InstanceSpec, call: &Call) -> Result<Creation, Error> {
        within(operations::deadline(call), self.creations.begin(&self.fleet, self.order(spec, call)?)).await
    }

    async fn poll_creation(&self, _: &InstanceId, token: &str, call: &Call) -> Result<Creation, Error> {
        within(operations::deadline(call), self.creations.poll(&self.fleet, token)).await
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        within(operations::deadline(call), self.set_tags(id, labels)).await
    }

    async fn destroy(&self, id: &InstanceId, _reason: &str, call: &Call) -> Result<(), Error> {
        let has_ended = within(operations::deadline(call), self.fleet.delete(id, Target::Instance)).await?;
        if has_ended { Ok(()) } else { Err(still_running("deletion", id)) }
    }

    async fn start(&self, id: &InstanceId) -> Result<(), Error> {
        self.power(id, Power::Start).await
    }

    async fn restart(&self, id: &InstanceId) -> Result<(), Error> {
        self.power(id, Power::Restart).await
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
        let read = async {
            let machine = self.followed.get_or_fetch(id.as_str(), self.fleet.existing(id)).await?;
            self.fleet.provider.console(&machine).await
        };
        let output = deadline::in_lane(Lane::Logs, as_one_call(read)).await?;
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
