//! `Flavor/0.1.1`: prepares, checks and drains instances. The contract, its messages, and both
//! ends of the wire.

use std::sync::Arc;

use async_trait::async_trait;
use model::spec::GroupSpec;
use model::{Allocation, Description, GroupId, Health, LogicalId, Opaque};
use serde::{Deserialize, Serialize};

use super::instance::{Described, InstanceSpec, Spec};
use crate::bounds;
use crate::call::Call;
use crate::client::{Client, Remote};
use crate::error::{Class, Error};
use crate::json::{Any, any, opaque};
use crate::object::{Interface, Method, Object};
use crate::powers::{MAINTENANCE, SOURCES, UPDATE};
use crate::rpc::{self, Request, Typed};

/// Its name and version.
pub const ID: &str = "Flavor/0.1.1";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &["Flavor/0.1.0"],
    methods: &[
        Method::plain("Validate"),
        Method::plain("Prepare"),
        Method::plain("Healthy"),
        Method::plain("Drain"),
        Method::extension("CanUpdate", UPDATE),
        Method::extension("Update", UPDATE),
        Method::extension("EnterMaintenance", MAINTENANCE),
        Method::extension("LeaveMaintenance", MAINTENANCE),
        Method::extension("Sources", SOURCES),
    ],
};

/// How many sources are taken from a plugin: nobody reads more.
const MOST_SOURCES: usize = 1000;

/// The group that a flavor prepares for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Index {
    /// Its id.
    pub group: GroupId,
    /// Its size, as in Docker's InfraKit.
    pub sequence: u32,
}

/// A text from elsewhere that a script is made from, as it is at the moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(default)]
pub struct Source {
    /// Where it is.
    #[serde(rename = "URL")]
    pub url: String,
    /// How long it is.
    #[serde(rename = "Bytes")]
    pub bytes: u64,
    /// The SHA-256 of it, in hexadecimal.
    #[serde(rename = "SHA256")]
    pub sha256: String,
}

impl Source {
    /// Tags that record what a new instance's boot script was rendered from. A plan compares them with the current sources. Only
    /// the first eight sources get a tag, because providers limit the number of tags.
    pub fn tags(sources: &[Source]) -> impl Iterator<Item = (String, String)> {
        sources.iter().take(8).map(|it| {
            let key = format!("infrakit.source.{}", &blake3::hash(it.url.as_bytes()).to_hex()[..8]);
            (key, it.sha256.chars().take(12).collect())
        })
    }
}

/// The health of an instance as its flavor sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// Healthy, unhealthy or unknown.
    pub health: Health,
    /// The reason; may be empty.
    pub message: String,
    /// Whether it leads the other members of its group. A rollout replaces it last, so that they elect only once.
    pub leads: bool,
}

impl Verdict {
    /// Of a member that does not lead.
    pub fn new(health: Health, message: String) -> Self {
        Self { health, message, leads: false }
    }

    /// Healthy, without a message.
    pub fn healthy() -> Self {
        Self::new(Health::Healthy, String::new())
    }
}

/// The interface of flavor plugins: prepares, checks and drains instances.
#[async_trait]
pub trait Flavors: Send + Sync + 'static {
    /// Validates the properties.
    async fn validate(&self, properties: &Opaque, allocation: &Allocation) -> Result<(), Error>;

    /// Returns the spec to provision. Idempotent.
    async fn prepare(
        &self,
        properties: &Opaque,
        spec: InstanceSpec,
        allocation: &Allocation,
        index: &Index,
    ) -> Result<InstanceSpec, Error>;

    /// Checks the health of an instance.
    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error>;

    /// Drains an instance before it is destroyed. Idempotent.
    async fn drain(&self, properties: &Opaque, instance: &Description) -> Result<(), Error>;

    /// Whether an instance that was prepared with the properties `from` can get those of `to` while it runs, so that
    /// none has to be made in its place. Changes nothing. The default is that it cannot, as of every plugin that does
    /// not list `Update/0.1.0`.
    async fn can_update(&self, from: &Opaque, to: &Opaque) -> Result<bool, Error> {
        let _ = (from, to);
        Ok(false)
    }

    /// Brings an instance that runs to what these properties say, after [`can_update`](Self::can_update) has said that
    /// it can. Idempotent: it is repeated until it succeeds.
    async fn update(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let _ = properties;
        Err(Error::new(Class::InvalidSpec, format!("this flavor cannot update `{}` in place", instance.id)))
    }

    /// Moves the work of an instance away, which stays: ends when it has none. Idempotent: it is repeated until it succeeds.
    /// Only for plugins that list `Maintenance/0.1.0`.
    async fn enter_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let _ = properties;
        Err(no_maintenance(instance))
    }

    /// Lets an instance have work again. Idempotent: it is repeated until it succeeds, also for one that has all of its work.
    async fn leave_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let _ = properties;
        Err(no_maintenance(instance))
    }

    /// What the scripts of new instances are made from, beside these properties: the templates, and what they read. Changes
    /// nothing. Only for plugins that list `Sources/0.1.0`.
    async fn sources(&self, properties: &Opaque, allocation: &Allocation) -> Result<Vec<Source>, Error> {
        let _ = (properties, allocation);
        Ok(Vec::new())
    }
}

fn no_maintenance(instance: &Description) -> Error {
    Error::new(
        Class::InvalidSpec,
        format!(
            "this flavor does not support maintenance mode, so it cannot move workloads off `{}`",
            instance.id
        ),
    )
}

/// A flavor plugin, as it is served.
pub(crate) struct Served(pub(crate) Arc<dyn Flavors>);

#[async_trait]
impl Object for Served {
    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        match method {
            "Validate" => {
                let it: ValidateFlavor = request.params()?;
                let allocation = it.allocation.into();
                self.0.validate(&opaque(it.properties), &allocation).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "Prepare" => {
                let it: Prepare = request.params()?;
                let allocation = it.allocation.into();
                let index = Index { group: it.index.group.into(), sequence: it.index.sequence };
                let spec =
                    self.0.prepare(&opaque(it.properties), it.spec.into(), &allocation, &index).await?;
                rpc::done(&Prepared { r#type: it.r#type, spec: Spec::from(&spec) })
            }
            "Healthy" => {
                let it: AboutInstance = request.params()?;
                let verdict = self.0.healthy(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Healthy {
                    r#type: it.r#type,
                    health: number_of(verdict.health),
                    message: verdict.message,
                    leads: verdict.leads,
                })
            }
            "Drain" => {
                let it: AboutInstance = request.params()?;
                self.0.drain(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "CanUpdate" => {
                let it: CanUpdate = request.params()?;
                let ok = self.0.can_update(&opaque(it.from), &opaque(it.to)).await?;
                rpc::done(&Typed { r#type: it.r#type, ok })
            }
            "Update" => {
                let it: AboutInstance = request.params()?;
                self.0.update(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "EnterMaintenance" => {
                let it: AboutInstance = request.params()?;
                self.0.enter_maintenance(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "LeaveMaintenance" => {
                let it: AboutInstance = request.params()?;
                self.0.leave_maintenance(&opaque(it.properties), &it.instance.into()).await?;
                rpc::done(&Typed { r#type: it.r#type, ok: true })
            }
            "Sources" => {
                let it: ValidateFlavor = request.params()?;
                let sources = self.0.sources(&opaque(it.properties), &it.allocation.into()).await?;
                rpc::done(&Sources { r#type: it.r#type, sources })
            }
            _ => Err(request.no_method()),
        }
    }
}

impl Client {
    /// The flavor plugin at `subtype`.
    pub fn flavors(&self, subtype: &str) -> impl Flavors + use<> {
        Remote { client: self.clone(), subtype: subtype.to_owned() }
    }
}

#[async_trait]
impl Flavors for Remote {
    async fn validate(&self, properties: &Opaque, allocation: &Allocation) -> Result<(), Error> {
        let properties = &self.with_secrets(properties).await?;
        let params = ValidateFlavor {
            r#type: self.subtype.clone(),
            properties: any(properties),
            allocation: allocation.into(),
        };
        let reply: Result<Typed, _> = self.client.call("Flavor.Validate", &params, &Call::default()).await;
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::InvalidSpec))
    }

    async fn prepare(
        &self,
        properties: &Opaque,
        spec: InstanceSpec,
        allocation: &Allocation,
        index: &Index,
    ) -> Result<InstanceSpec, Error> {
        let properties = &self.with_secrets(properties).await?;
        let params = Prepare {
            r#type: self.subtype.clone(),
            properties: any(properties),
            spec: Spec::from(&spec),
            allocation: allocation.into(),
            index: GroupIndex { group: index.group.to_string(), sequence: index.sequence },
        };
        let reply: Prepared = self
            .client
            .call("Flavor.Prepare", &params, &Call::default())
            .await
            .map_err(|fault| fault.into_error(Class::Internal))?;
        Ok(reply.spec.into())
    }

    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error> {
        let params = self.about(properties, instance);
        let reply: Healthy = self
            .client
            .call("Flavor.Healthy", &params, &Call::default())
            .await
            .map_err(|fault| fault.into_error(Class::Internal))?;
        let message = bounds::shorten(reply.message);
        Ok(Verdict { health: health_of(reply.health), message, leads: reply.leads })
    }

    async fn drain(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let params = self.about(properties, instance);
        let reply: Result<Typed, _> = self.client.call("Flavor.Drain", &params, &Call::default()).await;
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::Internal))
    }

    async fn can_update(&self, from: &Opaque, to: &Opaque) -> Result<bool, Error> {
        // It is asked once for each change of a spec.
        if !self.client.hello().await?.serves(UPDATE, &self.subtype) {
            return Ok(false);
        }
        let params = CanUpdate { r#type: self.subtype.clone(), from: any(from), to: any(to) };
        let reply: Result<Typed, _> = self.client.call("Flavor.CanUpdate", &params, &Call::default()).await;
        reply.map(|it| it.ok).map_err(|fault| fault.into_error(Class::Internal))
    }

    async fn update(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let params = self.about(properties, instance);
        let reply: Result<Typed, _> = self.client.call("Flavor.Update", &params, &Call::default()).await;
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::Internal))
    }

    async fn enter_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        self.maintain("Flavor.EnterMaintenance", properties, instance).await
    }

    async fn leave_maintenance(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        self.maintain("Flavor.LeaveMaintenance", properties, instance).await
    }

    async fn sources(&self, properties: &Opaque, allocation: &Allocation) -> Result<Vec<Source>, Error> {
        if !self.client.hello().await?.serves(SOURCES, &self.subtype) {
            return Ok(Vec::new());
        }
        let properties = &self.with_secrets(properties).await?;
        let params = ValidateFlavor {
            r#type: self.subtype.clone(),
            properties: any(properties),
            allocation: allocation.into(),
        };
        let reply: Result<Sources, _> = self.client.call("Flavor.Sources", &params, &Call::default()).await;
        let sources = reply.map_err(|fault| fault.into_error(Class::Internal))?.sources;
        let short =
            |it: Source| Source { url: bounds::shorten(it.url), sha256: bounds::shorten(it.sha256), ..it };
        Ok(sources.into_iter().take(MOST_SOURCES).map(short).collect())
    }
}

impl Remote {
    async fn maintain(&self, method: &str, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        if !self.client.hello().await?.serves(MAINTENANCE, &self.subtype) {
            return Err(no_maintenance(instance));
        }
        let reply: Result<Typed, _> =
            self.client.call(method, &self.about(properties, instance), &Call::default()).await;
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::Internal))
    }

    fn about(&self, properties: &Opaque, instance: &Description) -> AboutInstance {
        AboutInstance { r#type: self.subtype.clone(), properties: any(properties), instance: instance.into() }
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
struct AllocationMethod {
    #[serde(rename = "Size")]
    size: u32,
    #[serde(rename = "LogicalIDs")]
    logical_ids: Option<Vec<String>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct GroupIndex {
    group: String,
    sequence: u32,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ValidateFlavor {
    r#type: String,
    properties: Any,
    allocation: AllocationMethod,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Prepare {
    r#type: String,
    properties: Any,
    spec: Spec,
    allocation: AllocationMethod,
    index: GroupIndex,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Prepared {
    r#type: String,
    spec: Spec,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Sources {
    r#type: String,
    sources: Vec<Source>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct CanUpdate {
    r#type: String,
    from: Any,
    to: Any,
}

/// Parameters of `Flavor.Healthy` and of all methods that do something to an instance.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct AboutInstance {
    r#type: String,
    properties: Any,
    instance: Described,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Healthy {
    r#type: String,
    health: i64,
    /// An extension: the reason. Clients of Docker's InfraKit ignore it.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[serde(rename = "Because")]
    message: String,
    /// An extension, too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    leads: bool,
}

impl From<&Allocation> for AllocationMethod {
    fn from(allocation: &Allocation) -> Self {
        match allocation {
            Allocation::Size(size) => AllocationMethod { size: *size, logical_ids: None },
            Allocation::LogicalIds(ids) => AllocationMethod {
                size: 0,
                logical_ids: Some(ids.iter().map(LogicalId::to_string).collect()),
            },
        }
    }
}

impl From<AllocationMethod> for Allocation {
    fn from(allocation: AllocationMethod) -> Self {
        match allocation.logical_ids {
            Some(ids) if !ids.is_empty() => {
                Allocation::LogicalIds(ids.into_iter().map(LogicalId::from).collect())
            }
            Some(_) | None => Allocation::Size(allocation.size.min(GroupSpec::MOST_MEMBERS)),
        }
    }
}

fn number_of(health: Health) -> i64 {
    match health {
        Health::Unknown => 0,
        Health::Healthy => 1,
        Health::Unhealthy => 2,
    }
}

fn health_of(number: i64) -> Health {
    match number {
        1 => Health::Healthy,
        2 => Health::Unhealthy,
        _ => Health::Unknown,
    }
}
