//! An instance plugin that simulates instances in memory or in files, with delays, fault injection and a
//! history of every call for tests; and three load balancers.

mod balancer;
mod faults;
mod states;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use parking_lot::Mutex;
use schemars::JsonSchema;
use spi::{
    Call, Changes, Class, Error, Event, Events, InstanceSpec, Instances, Kind, KindOption, LogChunk, NotMade,
    Plugin, Schema, Setup, Shortage,
};
use types::tags::{self, Tags};
use types::{Description, InstanceId, Opaque};

use balancer::Balancer;
use faults::{Fault, Faults};
use states::States;
use store::{Kept, Power, Store};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "simulator",
    summary: "simulates instances for testing, with optional delays and injected faults",
    options: &[
        KindOption {
            key: "types",
            summary: "instance types to serve, separated by commas; each is available as simulator/TYPE \
                      [default: compute,disk,net]",
            variable: Some("INFRAKIT_SIMULATOR_INSTANCE_TYPES"),
        },
        KindOption {
            key: "store",
            summary: "where instances are stored: `mem` (lost when the plugin stops) or `file` (in \
                      `dir`) [default: mem, or file if dir is given]",
            variable: Some("INFRAKIT_SIMULATOR_STORE"),
        },
        KindOption {
            key: "dir",
            summary: "directory for the instance files; required for store=file",
            variable: Some("INFRAKIT_SIMULATOR_DIR"),
        },
        KindOption {
            key: "lab",
            summary: "directory with files that inject faults and set instance states; the call history is also \
             written there",
            variable: None,
        },
        KindOption {
            key: "describe-delay",
            summary: "delay added to each instance listing, such as 200ms [default: 0s]",
            variable: Some("INFRAKIT_SIMULATOR_DESCRIBE_DELAY"),
        },
        KindOption {
            key: "provision-delay",
            summary: "delay added to the creation of each instance [default: 0s]",
            variable: Some("INFRAKIT_SIMULATOR_PROVISION_DELAY"),
        },
    ],
    schema: Schema::of::<Wishes>("1.0.0").with_check(|properties, _| wishes(properties).map(|_| Vec::new())),
    make: |setup| Box::pin(async move { make(&setup) }),
};

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let config = configure(&setup.name, &setup.options).map_err(NotMade::Options)?;
    plugin(&config).map_err(|error| NotMade::Failed(error.to_string()))
}

/// The options of a simulator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// The name that it is served under, which every instance has as the tag `simulator`.
    pub name: String,
    /// The types it serves.
    pub types: Vec<String>,
    /// The directory of the instances; without it they are kept in memory.
    pub store: Option<PathBuf>,
    /// The directory of injected faults (`faults/<call>`), of states (`states/<instance id>`: `stopped`,
    /// `paused`, `starting`, `failed 137`; without a file, an instance runs) and of the history; none for
    /// none of them.
    pub lab: Option<PathBuf>,
    pub describe_delay: Duration,
    pub provision_delay: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            name: "simulator".into(),
            types: ["compute", "disk", "net"].map(String::from).into(),
            store: None,
            lab: None,
            describe_delay: Duration::ZERO,
            provision_delay: Duration::ZERO,
        }
    }
}

/// The plugin, ready to be served.
pub fn plugin(config: &Config) -> std::io::Result<Plugin> {
    let topics = config
        .types
        .iter()
        .flat_map(|kind| ["found", "lost", "changed"].map(|what| format!("{kind}/{what}")));
    let events = Events::new(topics);
    let history = match &config.lab {
        None => None,
        Some(lab) => {
            std::fs::create_dir_all(lab)?;
            Some(std::fs::File::options().create(true).append(true).open(lab.join("history.jsonl"))?)
        }
    };
    let history = Arc::new(Mutex::new(history));
    let mut plugin = Plugin::default()
        .with_events(events.clone())
        .knowing_tokens()
        .starting()
        .restarting()
        .stopping()
        .with_logs()
        .telling_changes();
    for kind in &config.types {
        let store = match &config.store {
            None => Store::memory(),
            Some(dir) => Store::files(&dir.join(kind))?,
        };
        let simulator = Simulator {
            kind: kind.clone(),
            config: config.clone(),
            store: Arc::new(Mutex::new(store)),
            faults: Faults::new(config.lab.as_ref().map(|lab| lab.join("faults"))),
            states: States::new(config.lab.as_ref().map(|lab| lab.join("states"))),
            history: history.clone(),
            events: events.clone(),
        };
        if config.lab.is_some() {
            let store = Arc::downgrade(&simulator.store);
            tokio::spawn(publish_states(kind.clone(), simulator.states.clone(), store, events.clone()));
        }
        plugin = plugin.with_instances(kind, Arc::new(simulator));
    }
    for name in balancer::NAMES {
        plugin = plugin.with_load_balancer(name, Arc::new(Balancer::new(name)));
    }
    Ok(plugin.with_reconfigure(Arc::new(Replacements)))
}

/// Simulated instances compete for nothing.
struct Replacements;

#[async_trait]
impl spi::Reconfigure for Replacements {
    async fn plan_change(
        &self,
        _: &str,
        _: &InstanceSpec,
        _: &InstanceSpec,
    ) -> Result<spi::ChangeMethod, Error> {
        Ok(spi::ChangeMethod::CreateFirst)
    }
}

/// One type of instance.
#[derive(Clone)]
struct Simulator {
    kind: String,
    config: Config,
    store: Arc<Mutex<Store>>,
    faults: Faults,
    states: States,
    history: Arc<Mutex<Option<std::fs::File>>>,
    events: Events,
}

fn event(kind: &str, what: &str, id: &InstanceId) -> Event {
    let topic = format!("{kind}/{what}");
    Event { topic, kind: what.to_owned(), id: id.to_string(), message: String::new() }
}

/// Publishes the changes of states that a test makes, for as long as the simulator exists.
async fn publish_states(kind: String, states: States, store: Weak<Mutex<Store>>, events: Events) {
    let mut before = states.all();
    loop {
        tokio::time::sleep(States::EVERY).await;
        let Some(store) = store.upgrade() else { return };
        let now = states.all();
        let store = store.lock();
        let either: BTreeSet<&InstanceId> = before.keys().chain(now.keys()).collect();
        for id in either.into_iter().filter(|id| before.get(*id) != now.get(*id) && store.has(id)) {
            events.publish(event(&kind, "changed", id));
        }
        drop(store);
        before = now;
    }
}

/// A simulated instance. Any other properties are accepted, stored with the instance and shown when it is
/// listed.
#[derive(serde::Deserialize, JsonSchema, Default)]
#[serde(default)]
#[schemars(extend("additionalProperties" = true))]
struct Wishes {
    /// The maximum number of instances of this type, across all groups. At the limit, provisioning fails with
    /// an out-of-capacity error. By default, there is no limit.
    simulator_cap: Option<usize>,
    /// How long creating an instance takes, such as `200ms`. Defaults to the plugin's `provision-delay`
    /// option.
    simulator_delay: Option<String>,
    /// The initial state of each instance: `running`, `starting`, `stopped`, `paused`, `failed` or `unknown`,
    /// optionally followed by an exit code, as in `failed 137`.
    #[schemars(extend("default" = "running"))]
    simulator_state: Option<String>,
}

impl Simulator {
    fn store(&self) -> parking_lot::MutexGuard<'_, Store> {
        self.store.lock()
    }

    fn publish(&self, what: &str, id: &InstanceId) {
        self.events.publish(event(&self.kind, what, id));
    }

    /// Appends a call and its outcome to the history.
    fn record(&self, call: &str, id: &str, tags: &Tags, outcome: &str) {
        let mut history = self.history.lock();
        let Some(file) = history.as_mut() else { return };
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let tag = |name: &str| tags.get(name).map_or("", String::as_str);
        let line = serde_json::json!({
            "at": now.as_millis() as u64,
            "type": self.kind,
            "call": call,
            "id": id,
            "group": tag(tags::GROUP),
            "slot": tag(tags::SLOT),
            "token": tag(tags::INTENT),
            "hash": tag(tags::CONFIG_HASH),
            "outcome": outcome,
        });
        if let Err(error) = writeln!(file, "{line}") {
            tracing::warn!(%error, "cannot write the call history");
        }
    }

    /// Creates an instance, or returns the one with the same token.
    fn make(&self, spec: &InstanceSpec, call: &Call, wishes: &Wishes) -> Result<InstanceId, Error> {
        let token = spec.token(call);
        let (id, fresh) = {
            let mut store = self.store();
            match token.and_then(|token| store.by_token(token)) {
                Some(known) => (known, false),
                None => {
                    if wishes.simulator_cap.is_some_and(|cap| store.len() >= cap) {
                        let why = "the simulator is full (simulator_cap)";
                        return Err(Error::exhausted(Shortage::Capacity, None, why));
                    }
                    let id = InstanceId::new(format!("sim-{:015x}", rand::random::<u64>() >> 4));
                    let mut tags = spec.tags.clone();
                    tags.insert("simulator".into(), self.config.name.clone());
                    let spec = InstanceSpec { tags, ..spec.clone() };
                    store.insert(id.clone(), Kept::new(&id, spec))?;
                    (id, true)
                }
            }
        };
        self.record("provision", id.as_str(), &spec.tags, if fresh { "made" } else { "known" });
        self.publish("found", &id);
        Ok(id)
    }

    /// The part of a fault before the work.
    async fn before(&self, fault: &Option<Fault>) -> Result<(), Error> {
        match fault {
            Some(Fault::Refuse) => Err(Error::new(Class::Exhausted, "simulated: out of capacity")),
            Some(Fault::Full) => Err(Error::exhausted(Shortage::Capacity, None, "the simulator is full")),
            Some(Fault::Error) => Err(Error::unsure("simulated: failed with an unknown outcome")),
            Some(Fault::Hang) => std::future::pending().await,
            Some(Fault::Slow(span)) => {
                tokio::time::sleep(*span).await;
                Ok(())
            }
            Some(Fault::Late(_) | Fault::Lose | Fault::Empty | Fault::Partial) | None => Ok(()),
        }
    }

    /// The part of a fault after the work: the reply is lost.
    async fn after(&self, fault: &Option<Fault>) {
        if fault == &Some(Fault::Lose) {
            std::future::pending::<()>().await;
        }
    }
}

fn wishes(properties: &Opaque) -> Result<Wishes, Error> {
    let mut value: serde_json::Value =
        serde_json::from_str(properties.as_json()).map_err(|error| Error::invalid(error.to_string()))?;
    if value.is_null() {
        return Ok(Wishes::default());
    }
    let Some(fields) = value.as_object_mut() else {
        return Err(Error::invalid("the properties must be a map"));
    };
    // The others mean nothing here.
    let known = spi::properties::fields_of::<Wishes>();
    fields.retain(|name, _| known.contains(&name.as_str()));
    let wishes: Wishes = spi::properties::read(value, &|_, _| None)
        .map_err(|problems| Error::in_properties("simulator properties", problems))?;
    if let Some(Err(why)) = wishes.simulator_state.as_deref().map(states::parse) {
        return Err(Error::invalid(format!("simulator_state: {why}")));
    }
    Ok(wishes)
}

#[async_trait]
impl Instances for Simulator {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        self.before(&self.faults.take("validate")).await?;
        let wishes = wishes(properties)?;
        match wishes.simulator_delay.as_deref().map(types::Millis::parse_go) {
            Some(Err(why)) => Err(Error::invalid(format!("simulator_delay: {why}"))),
            Some(Ok(_)) | None => Ok(()),
        }
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let fault = self.faults.take("provision");
        self.record("provision-asked", "", &spec.tags, "");
        self.before(&fault).await?;
        let wishes = wishes(&spec.properties)?;
        let delay = match wishes.simulator_delay.as_deref().map(types::Millis::parse_go) {
            Some(Ok(span)) => Duration::from_millis(span.0),
            Some(Err(why)) => return Err(Error::invalid(format!("simulator_delay: {why}"))),
            None => self.config.provision_delay,
        };
        if let Some(Fault::Late(span)) = fault {
            let (late, spec, call) = (self.clone(), spec.clone(), call.clone());
            tokio::spawn(async move {
                tokio::time::sleep(span).await;
                // The caller is gone; the history has the outcome.
                let _ = late.make(&spec, &call, &wishes);
            });
            return std::future::pending().await;
        }
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        let id = self.make(spec, call, &wishes)?;
        self.after(&fault).await;
        Ok(id)
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        let fault = self.faults.take("label");
        self.before(&fault).await?;
        self.store().label(instance, labels)?;
        self.record("label", instance.as_str(), labels, "");
        self.publish("changed", instance);
        self.after(&fault).await;
        Ok(())
    }

    async fn destroy(&self, instance: &InstanceId, reason: &str, _: &Call) -> Result<(), Error> {
        let fault = self.faults.take("destroy");
        self.before(&fault).await?;
        let gone = self.store().remove(instance)?;
        if gone.is_some() {
            self.states.forget(instance);
        }
        let tags = gone.map(|kept| kept.spec.tags);
        self.record("destroy", instance.as_str(), tags.as_ref().unwrap_or(&Tags::new()), reason);
        if tags.is_some() {
            self.publish("lost", instance);
        }
        self.after(&fault).await;
        Ok(())
    }

    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        self.set_power("start", instance, Power::On).await
    }

    async fn restart(&self, instance: &InstanceId) -> Result<(), Error> {
        self.set_power("restart", instance, Power::On).await
    }

    async fn stop(&self, instance: &InstanceId) -> Result<(), Error> {
        self.set_power("stop", instance, Power::Off).await
    }

    async fn logs(&self, instance: &InstanceId, cursor: &str) -> Result<LogChunk, Error> {
        self.before(&self.faults.take("logs")).await?;
        let console = self.store().console(instance);
        let console = console.ok_or_else(|| Error::not_found(format!("instance `{instance}` not found")))?;
        Ok(kit::instance_log::of_buffer(console.as_bytes(), cursor))
    }

    async fn describe(&self, tags: &Tags, _: bool) -> Result<Vec<Description>, Error> {
        self.list(|store, fault| cut_short(store.matching(tags), fault)).await
    }

    async fn changes(&self, cursor: &str) -> Result<Changes, Error> {
        self.list(|store, fault| match fault {
            Some(Fault::Empty | Fault::Partial) => {
                let changed = cut_short(store.matching(&Tags::new()), fault);
                Changes { reset: true, total: changed.len(), changed, ..Changes::default() }
            }
            Some(_) | None => store.changes(cursor),
        })
        .await
    }
}

fn cut_short(mut found: Vec<Description>, fault: Option<&Fault>) -> Vec<Description> {
    match fault {
        Some(Fault::Empty) => found.clear(),
        Some(Fault::Partial) => found.truncate(found.len() / 2),
        Some(_) | None => {}
    }
    found
}

impl Simulator {
    /// A listing of either kind, with its delay and its faults.
    async fn list<T>(&self, read: impl FnOnce(&Store, Option<&Fault>) -> T) -> Result<T, Error> {
        let fault = self.faults.take("describe");
        self.before(&fault).await?;
        if !self.config.describe_delay.is_zero() {
            tokio::time::sleep(self.config.describe_delay).await;
        }
        let found = {
            let mut store = self.store();
            store.give(self.states.all());
            read(&store, fault.as_ref())
        };
        self.after(&fault).await;
        Ok(found)
    }

    /// Starts or stops an instance. This overrides a state that the lab has set.
    async fn set_power(&self, verb: &str, instance: &InstanceId, power: Power) -> Result<(), Error> {
        let fault = self.faults.take(verb);
        self.before(&fault).await?;
        self.store().set_power(instance, power)?;
        self.states.forget(instance);
        let found = self.store().describe(instance);
        self.record(verb, instance.as_str(), &found.map(|it| it.tags).unwrap_or_default(), "");
        self.publish("changed", instance);
        self.after(&fault).await;
        Ok(())
    }
}

fn configure(name: &str, options: &BTreeMap<String, String>) -> Result<Config, String> {
    let mut config = Config { name: name.to_owned(), ..Config::default() };
    let delay = |key: &str| match options.get(key) {
        None => Ok(Duration::ZERO),
        Some(text) => types::Millis::parse_go(text)
            .map(|span| Duration::from_millis(span.0))
            .map_err(|why| format!("{key}: {why}")),
    };
    if let Some(types) = options.get("types") {
        config.types =
            types.split(',').map(|kind| kind.trim().to_owned()).filter(|kind| !kind.is_empty()).collect();
    }
    config.describe_delay = delay("describe-delay")?;
    config.provision_delay = delay("provision-delay")?;
    config.lab = options.get("lab").map(PathBuf::from);
    config.store = match (options.get("store").map(String::as_str), options.get("dir")) {
        (Some("mem") | None, None) | (Some("mem"), Some(_)) => None,
        (Some("file") | None, Some(dir)) => Some(PathBuf::from(dir).join(name)),
        (Some("file"), None) => return Err("store=file requires dir=DIRECTORY".into()),
        (Some(other), _) => return Err(format!("store: `{other}` is not valid; use mem or file")),
    };
    Ok(config)
}

#[cfg(test)]
mod tests;
