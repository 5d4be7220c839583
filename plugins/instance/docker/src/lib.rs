//! Containers as instances, through the Docker Engine's API.
//!
//! Tags are labels, set when the container is created. The engine cannot change labels, so those that
//! [`Instances::label`] adds are kept as labels of small volumes. They last as long as the container, and
//! survive restarts of the container, the plugin and the engine, but not `docker volume prune`.
//!
//! Three things may take longer than a call, and go on without one: the pull of an image ([`pull`]), Init
//! ([`boot`]) and the end of a container ([`stop`]). The next call, or listing, finds how far they are.

mod archive;
mod boot;
mod check;
mod cluster;
mod config;
mod credentials;
mod engine;
#[cfg(test)]
mod fake;
mod follow;
mod image;
mod labels;
mod listing;
mod logs;
mod make;
mod making;
mod network;
mod properties;
mod pull;
mod reflect;
mod resources;
mod state;
mod static_address;
mod stop;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bollard::Docker;
use bollard::models::ContainerSummaryStateEnum as Status;
use futures_util::StreamExt;
use spi::{
    Call, Class, Error, Events, InstanceSpec, Instances, Kind, KindOption, LogChunk, NotMade, Plugin, Schema,
    Setup, Turns,
};
use types::tags::{self, Tags};
use types::{Description, InstanceId, Opaque};

use boot::Boot;
pub use cluster::ClusterBlueprint;
pub use config::{Config, configure};
use engine::Engine;
use listing::{Found, Listing};
use make::Maker;
use properties::PullPolicy;
use pull::Pulls;
use resources::Resources;
use state::States;
use stop::Stops;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "docker",
    summary: "runs instances as containers, using the Docker Engine API",
    options: &[
        KindOption {
            key: "host",
            summary: "address of Docker Engine: unix://PATH or tcp://HOST:PORT [default: \
                      unix:///var/run/docker.sock]",
            variable: Some("DOCKER_HOST"),
        },
        KindOption {
            key: "namespace",
            summary: "tags added to every container, as KEY=VALUE,...; the plugin lists only containers \
                      that have these tags",
            variable: Some("INFRAKIT_DOCKER_NAMESPACE_TAGS"),
        },
    ],
    schema: Schema::of::<properties::Written>("1.0.0")
        .with_types(reflect::resources)
        .with_check(check::warnings),
    make: |setup| Box::pin(make_plugin(setup)),
};

async fn make_plugin(setup: Setup) -> Result<Plugin, NotMade> {
    let var = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let config = configure(&setup.options, var).map_err(NotMade::Options)?;
    plugin(&config).await.map_err(NotMade::Failed)
}

/// The plugin. The engine need not be there yet.
pub async fn plugin(config: &Config) -> Result<Plugin, String> {
    let events = Events::new(follow::TOPICS);
    let containers = Containers { events: events.clone(), ..Containers::new(config) };
    let (engine, states) = (Arc::clone(&containers.engine), Arc::clone(&containers.states));
    tokio::spawn(follow::follow(engine, states, events.clone()));
    let of = |of| {
        Arc::new(Resources {
            of,
            engine: Arc::clone(&containers.engine),
            namespace: config.namespace.clone(),
        })
    };
    Ok(Plugin::default()
        .with_instances("network", of(resources::Type::Network))
        .with_instances("volume", of(resources::Type::Volume))
        .holding_data_in("volume")
        .with_reconfigure(Arc::new(resources::Replacements))
        .with_instances("", Arc::new(containers))
        .with_events(events)
        .knowing_tokens()
        .starting()
        .restarting()
        .stopping()
        .with_logs())
}

struct Containers {
    engine: Arc<Engine>,
    listing: Listing,
    states: Arc<States>,
    maker: Arc<Maker>,
    turns: Turns,
    stops: Stops,
    events: Events,
}

/// How long Provision waits for an image or for Init: callers wait for 15 s, and it does more than that.
const PATIENCE: Duration = Duration::from_secs(10);
/// What remains of the caller's time for the rest of Provision.
const REST: Duration = Duration::from_secs(3);
/// How long Destroy waits at most.
const LONGEST_DESTROY: Duration = Duration::from_secs(30);
/// How long Stop waits. Callers wait for 15 s, and a container has 10 s by default.
const STOP_TIMEOUT: Duration = Duration::from_secs(12);
/// What remains of the caller's time for the reply.
const REPLY: Duration = Duration::from_secs(1);
/// How many containers are asked for their state at once.
const AT_ONCE: usize = 8;

impl Containers {
    fn new(config: &Config) -> Self {
        Self {
            engine: Arc::new(Engine::at(config.host.as_deref())),
            listing: Listing { namespace: config.namespace.clone() },
            states: Arc::default(),
            maker: Arc::new(Maker::new(Pulls::with(config.docker_config.clone()))),
            turns: Turns::default(),
            stops: Stops::default(),
            events: Events::new(follow::TOPICS),
        }
    }

    /// The container of an earlier attempt with this token. One that was left half made is removed.
    async fn earlier(&self, docker: &Docker, token: &str) -> Result<Option<InstanceId>, Error> {
        for found in self.listing.tagged(docker, tags::INTENT, token).await? {
            let is_begun = match state::status(&found.summary) {
                Status::CREATED | Status::REMOVING | Status::DEAD => false,
                // Once Init has begun, it never begins again, whatever has become of it.
                Status::RUNNING
                | Status::PAUSED
                | Status::RESTARTING
                | Status::EXITED
                | Status::STOPPED
                | Status::STOPPING
                | Status::EMPTY => {
                    let has_init = found.tags.contains_key(boot::LABEL);
                    !has_init || boot::look(docker, &found.id).await? != Boot::Never
                }
            };
            if is_begun {
                return Ok(Some(listing::short(&found.id)));
            }
            engine::remove(docker, &found.id).await?;
        }
        Ok(None)
    }

    async fn known(&self, docker: &Docker, instance: &InstanceId) -> Result<Found, Error> {
        let found = self.listing.find(docker, instance).await?;
        found.ok_or_else(|| Error::not_found(format!("container `{instance}` not found")))
    }
}

#[async_trait]
impl Instances for Containers {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        let properties = check::valid(properties)?;
        if properties.pull_policy == PullPolicy::Never {
            return Ok(());
        }
        // What an engine that is not there would say, nobody knows: Provision asks again.
        let Ok(docker) = self.engine.docker().await else { return Ok(()) };
        self.maker.pulls.check(&docker, properties.config.image.as_deref().unwrap_or_default()).await
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let until = call.until(PATIENCE, REST);
        let properties = properties::read(&spec.properties)?;
        let docker = self.engine.docker().await?;
        let token = spec.token(call);
        let mut own = properties.tags.clone();
        own.extend(self.listing.namespace.clone());
        own.extend(spec.tags.clone());
        if let Some(logical_id) = &spec.logical_id {
            own.entry(tags::LOGICAL_ID.to_owned()).or_insert_with(|| logical_id.to_string());
        }
        let mut turn = None;
        if let Some(token) = token {
            own.entry(tags::INTENT.to_owned()).or_insert_with(|| token.clone());
            turn = self.turns.turn(token, until).await;
            if turn.is_none() {
                return Err(Error::unsure(
                    "docker: another Provision call with the same idempotency token is still in progress",
                ));
            }
            if let Some(known) = self.earlier(&docker, token).await? {
                return Ok(known);
            }
        }
        let (maker, spec, events) = (Arc::clone(&self.maker), spec.clone(), self.events.clone());
        // A task of its own, which ends by `until` and some calls: a caller who hangs up ends this one, and
        // would leave something half made.
        let made = tokio::spawn(async move {
            let _turn = turn;
            let made = maker.make(&docker, &spec, properties, own, until).await;
            if let Ok(id) = &made {
                // Until now listings have said that it is being made.
                follow::publish(&events, "changed", id.to_string(), "created");
            }
            made
        });
        made.await.unwrap_or_else(|_| Err(Error::unsure("docker: creating the container was interrupted")))
    }

    async fn label(&self, instance: &InstanceId, added: &Tags, _: &Call) -> Result<(), Error> {
        let docker = self.engine.docker().await?;
        let found = self.known(&docker, instance).await?;
        labels::add(&docker, &found.id, added).await
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, call: &Call) -> Result<(), Error> {
        let until = call.until(LONGEST_DESTROY, REPLY);
        let docker = self.engine.docker().await?;
        // Looked up first, so that only containers of this plugin are removed.
        match self.listing.find(&docker, instance).await? {
            Some(found) => self.stops.destroy(&docker, &found.id, until).await,
            None => Ok(()),
        }
    }

    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        let docker = self.engine.docker().await?;
        let found = self.known(&docker, instance).await?;
        let code = match self.states.restarted(&found.id) {
            None => state::restarts(&docker, &found.id).await?,
            known => known,
        };
        if let Some(code) = code {
            // The engine would say that it is started already.
            let why = format!(
                "docker: cannot start `{instance}`: the container is in a restart loop and exits with \
                 code {code}"
            );
            return Err(Error::new(Class::Conflict, why));
        }
        // Starting a running container is a no-op.
        network::start(&docker, &found.id).await
    }

    async fn restart(&self, instance: &InstanceId) -> Result<(), Error> {
        let docker = self.engine.docker().await?;
        let found = self.known(&docker, instance).await?;
        // It may take longer than the call, and must not be broken off between its end and its start.
        let restarting = tokio::spawn(async move { stop::restart(&docker, &found.id).await });
        restarting.await.unwrap_or_else(|error| Err(Error::internal(error.to_string())))
    }

    async fn stop(&self, instance: &InstanceId) -> Result<(), Error> {
        let until = tokio::time::Instant::now() + STOP_TIMEOUT;
        let docker = self.engine.docker().await?;
        let found = self.known(&docker, instance).await?;
        self.stops.stop(&docker, &found.id, until).await
    }

    async fn logs(&self, instance: &InstanceId, cursor: &str) -> Result<LogChunk, Error> {
        let docker = self.engine.docker().await?;
        let found = self.known(&docker, instance).await?;
        logs::next_chunk(&docker, &found.id, cursor).await
    }

    async fn describe(&self, wanted: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        let docker = self.engine.docker().await?;
        let all = self.listing.all(&docker).await?;
        self.states.keep(all.iter().map(|found| &found.summary));
        let matches = |tags: &Tags| wanted.iter().all(|(key, value)| tags.get(key) == Some(value));
        let looked = all.into_iter().filter(|found| matches(&found.tags)).map(|found| {
            let (docker, making) = (&docker, self.maker.attempts.has(&found.tags));
            async move {
                let state = self.states.look(docker, &found, making).await;
                listing::describe(found, state)
            }
        });
        Ok(futures_util::stream::iter(looked).buffered(AT_ONCE).collect().await)
    }
}

#[cfg(test)]
mod tests;
