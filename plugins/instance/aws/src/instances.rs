//! EC2 instances: the types `ec2-instance` and `ec2-spot-instance`.

mod interruptions;
mod launch;
mod listing;
mod lookups;
mod properties;
mod refusals;
mod volumes;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use kit::listing::SharedListing;
use kit::memo::Memo;
use kit::operations::{self, CALL_TIMEOUT};
use model::tags::Tags;
use model::{Description, InstanceId, Opaque};
use serde_json::{Value, json};
use spi::{Call, Error, Events, InstanceSpec, Instances, LogChunk};
use tokio::time::Instant;

use crate::account::Account;
use crate::tags;
use crate::wire::text;
pub(crate) use interruptions::follow_interruptions;
pub(crate) use properties::{InstanceProperties, Launch};
pub(crate) use volumes::VOLUME_NAME_TAG;

/// Marks the instances of `ec2-spot-instance`, so that no instance is listed by both types.
const TYPE_TAG: &str = "infrakit.aws.type";

/// How long one `Stop` call waits. Most instances need longer, and the managers repeat the call.
const STOP_WAIT: Duration = Duration::from_secs(6);
const STOP_POLL_INTERVAL: Duration = Duration::from_secs(2);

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

    /// The topic of its interruption events.
    pub(crate) fn topic(self) -> String {
        format!("{}/interrupted", self.name())
    }
}

/// What both types share.
pub(crate) struct Ec2 {
    pub(crate) account: Arc<Account>,
    listing: SharedListing,
    /// When a caller last asked for the instances.
    listed_at: Mutex<Option<Instant>>,
    /// What AWS said about images, instance types, subnets and dry runs. The managers validate every group every five minutes.
    lookups: Memo<Value>,
    refusals: refusals::Refusals,
    /// The volumes that are being attached, and when and why the last attempt failed for an instance.
    attaching: spi::Turns,
    attach_errors: Memo<(Instant, String)>,
    events: Events,
    interruption_queue: Option<String>,
}

impl Ec2 {
    pub(crate) fn new(account: Arc<Account>, events: Events, interruption_queue: Option<String>) -> Self {
        Self {
            listing: SharedListing::new(account.freshness),
            account,
            listed_at: Mutex::default(),
            lookups: Memo::new(Duration::from_secs(3600)),
            refusals: refusals::Refusals::default(),
            attaching: spi::Turns::default(),
            attach_errors: Memo::new(Duration::from_secs(120)),
            events,
            interruption_queue,
        }
    }

    async fn change(
        &self,
        operation: &'static str,
        input: Value,
        until: Instant,
    ) -> Result<(), crate::errors::Failure> {
        let result = self.account.call_on_new(operation, &input, until).await;
        self.listing.invalidate();
        result.map(drop)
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
        self.ec2.validate(self.kind, properties).await
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        self.ec2.provision(self.kind, spec, call).await
    }

    async fn label(&self, id: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        tags::checked(labels)?;
        let input = json!({"Resources": [checked(id)?], "Tags": tags::list(labels)});
        Ok(self.ec2.change("ec2:CreateTags", input, operations::deadline(call)).await?)
    }

    /// EC2 detaches the volumes that were attached after the launch, and does not delete them.
    async fn destroy(&self, id: &InstanceId, _reason: &str, call: &Call) -> Result<(), Error> {
        let Ok(plain) = checked(id) else { return Ok(()) };
        let result = self
            .ec2
            .change("ec2:TerminateInstances", json!({"InstanceIds": [plain]}), operations::deadline(call))
            .await;
        self.ec2.account.deleted(plain, result).inspect(|()| self.ec2.listing.forget(id))
    }

    async fn start(&self, id: &InstanceId) -> Result<(), Error> {
        let input = json!({"InstanceIds": [checked(id)?]});
        Ok(self.ec2.change("ec2:StartInstances", input, Instant::now() + CALL_TIMEOUT).await?)
    }

    async fn restart(&self, id: &InstanceId) -> Result<(), Error> {
        let (input, until) = (json!({"InstanceIds": [checked(id)?]}), Instant::now() + CALL_TIMEOUT);
        let is_stopped = self
            .ec2
            .instances(input.clone())
            .await?
            .iter()
            .any(|it| it["InstanceState"]["Name"] == "stopped");
        Ok(self
            .ec2
            .change(if is_stopped { "ec2:StartInstances" } else { "ec2:RebootInstances" }, input, until)
            .await?)
    }

    async fn stop(&self, id: &InstanceId) -> Result<(), Error> {
        let (input, began) = (json!({"InstanceIds": [checked(id)?]}), Instant::now());
        match self.ec2.change("ec2:StopInstances", input.clone(), began + CALL_TIMEOUT).await {
            // One-time spot instances, and instances without an EBS root volume.
            Err(it) if it.code == "UnsupportedOperation" => return Err(Error::invalid(it.error.message)),
            result => result?,
        }
        loop {
            let found = self.ec2.instances(input.clone()).await.map_err(Error::unsure)?;
            if found.iter().any(|it| it["InstanceState"]["Name"] == "stopped") {
                self.ec2.listing.invalidate();
                return Ok(());
            }
            if began.elapsed() >= STOP_WAIT {
                return Err(Error::unsure(format!("{id} is still stopping")));
            }
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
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
