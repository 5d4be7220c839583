//! EC2 instances: the types `ec2-instance` and `ec2-spot-instance`.

mod changes;
mod creations;
mod interruptions;
mod launch;
mod listing;
mod lookups;
mod properties;
mod refusals;
mod volumes;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use kit::memo::Memo;
use kit::operations::{self, CALL_TIMEOUT};
use parking_lot::Mutex;
use serde_json::{Value, json};
use spi::{Call, Creation, Error, Events, InstanceSpec, Instances, LogChunk};
use tokio::time::Instant;
use types::tags::Tags;
use types::{Description, InstanceId, Opaque};

use crate::account::Account;
use crate::inventory::Inventory;
use crate::wire::text;
pub(crate) use interruptions::follow_interruptions;
pub(crate) use properties::{InstanceProperties, Launch};
pub(crate) use volumes::VOLUME_NAME_TAG;

/// Marks the instances of `ec2-spot-instance`, so that no instance is listed by both types.
const TYPE_TAG: &str = "infrakit.aws.type";

/// Longer than any creation.
const MEMORY: Duration = Duration::from_secs(2 * 3600);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InstanceType {
    Plain,
    Spot,
}

impl InstanceType {
    pub(crate) const ALL: [Self; 2] = [Self::Plain, Self::Spot];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Plain => "ec2-instance",
            Self::Spot => "ec2-spot-instance",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// Identifies a creation. A selector gives both types the same token.
    fn key(self, token: &str) -> String {
        format!("{token}-{}", self.name())
    }

    /// The topic of its interruption events.
    pub(crate) fn topic(self) -> String {
        format!("{}/interrupted", self.name())
    }
}

/// What both types share.
pub(crate) struct Ec2 {
    pub(crate) account: Arc<Account>,
    pub(crate) inventory: Arc<Inventory>,
    /// Held during a listing in the background, and the pause after it.
    watcher: Arc<tokio::sync::Mutex<()>>,
    /// By [`InstanceType::key`].
    creations: Memo<Job>,
    /// The instances that the plugin has just created or changed, with the labels that EC2 may not show yet.
    changed: Memo<(InstanceId, Tags)>,
    /// The instances that EC2 has shown as terminated. That state is final, whatever a later reply says.
    terminated: Memo<()>,
    /// When a caller last asked for the instances.
    listed_at: Mutex<Option<Instant>>,
    /// What AWS said about subnets, keys, security groups and dry runs. The managers validate every group every five minutes.
    lookups: Memo<Value>,
    /// The same for images and instance types, which AWS can publish or withdraw at any time. Only a burst of calls shares an answer.
    catalog: Memo<Value>,
    refusals: refusals::Refusals,
    /// The volumes that are being attached, and when and why the last attempt failed for an instance.
    attaching: spi::Turns,
    attach_errors: Memo<(Instant, String)>,
    events: Events,
    interruption_queue: Option<String>,
}

/// The creation of one token.
#[derive(Clone)]
struct Job {
    key: String,
    id: InstanceId,
    since: Instant,
    /// The name of the instance's offering, and those of all offerings in its subnet.
    offerings: Option<(String, Vec<String>)>,
    state: Creation,
}

impl Ec2 {
    pub(crate) fn new(account: Arc<Account>, events: Events, interruption_queue: Option<String>) -> Self {
        Self {
            inventory: Inventory::new(account.freshness),
            watcher: Arc::default(),
            creations: Memo::new(MEMORY),
            changed: Memo::new(account.freshness.lag + CALL_TIMEOUT),
            terminated: Memo::new(MEMORY),
            account,
            listed_at: Mutex::default(),
            lookups: Memo::new(Duration::from_secs(3600)),
            catalog: Memo::new(Duration::from_secs(10)),
            refusals: refusals::Refusals::default(),
            attaching: spi::Turns::default(),
            attach_errors: Memo::new(Duration::from_secs(120)),
            events,
            interruption_queue,
        }
    }
}

/// One of the two types.
pub(crate) struct Typed {
    pub(crate) ec2: Arc<Ec2>,
    pub(crate) kind: InstanceType,
}

/// `CreateTags` accepts the ID of any resource.
fn checked(id: &InstanceId) -> Result<&str, Error> {
    let is_instance = id.as_str().starts_with("i-");
    is_instance
        .then(|| id.as_str())
        .ok_or_else(|| Error::not_found(format!("`{id}` is not the ID of an EC2 instance")))
}

#[async_trait]
impl Instances for Typed {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        cloud::at_most(CALL_TIMEOUT, self.ec2.validate(self.kind, properties)).await
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        self.ec2.provision(self.kind, spec, call).await
    }

    async fn begin_creation(&self, spec: &InstanceSpec, call: &Call) -> Result<Creation, Error> {
        self.ec2.begin_creation(self.kind, spec, call).await
    }

    async fn poll_creation(&self, _: &InstanceId, token: &str, _: &Call) -> Result<Creation, Error> {
        self.ec2.poll_creation(&self.kind.key(token))
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        self.ec2.label(id, labels, operations::deadline(call)).await
    }

    async fn destroy(&self, id: &InstanceId, _reason: &str, call: &Call) -> Result<(), Error> {
        self.ec2.destroy(id, operations::deadline(call)).await
    }

    async fn start(&self, id: &InstanceId) -> Result<(), Error> {
        self.ec2.start(id, false).await
    }

    async fn restart(&self, id: &InstanceId) -> Result<(), Error> {
        self.ec2.start(id, true).await
    }

    async fn stop(&self, id: &InstanceId) -> Result<(), Error> {
        self.ec2.stop(id).await
    }

    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let mut found = self.ec2.describe(tags, properties).await?;
        found.retain(|it| it.tags.contains_key(TYPE_TAG) == (self.kind == InstanceType::Spot));
        Ok(found)
    }

    async fn logs(&self, id: &InstanceId, cursor: &str) -> Result<LogChunk, Error> {
        let id = checked(id)?;
        let read = |latest: bool| {
            self.ec2.account.api.call("ec2:GetConsoleOutput", json!({"InstanceId": id, "Latest": latest}))
        };
        let console = match read(true).await {
            // Only Nitro instances have their latest output.
            Err(it) if it.code.starts_with("Unsupported") => read(false).await?,
            console => console?,
        };
        let encoded: String = text(&console["Output"]).split_whitespace().collect();
        let output = data_encoding::BASE64.decode(encoded.as_bytes());
        let output =
            output.map_err(|_| Error::internal(format!("the console output of {id} is not valid base64")))?;
        Ok(kit::instance_log::of_buffer(&output, cursor))
    }
}
