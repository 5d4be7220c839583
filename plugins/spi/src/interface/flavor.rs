//! `Flavor/0.1.1`: the interface of plugins that prepare, check and drain instances.

mod client;
mod messages;
pub(crate) mod server;

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use types::{Allocation, Description, GroupId, Health, Opaque};

use super::instance::InstanceSpec;
use crate::context::{Context, CredentialsRequest, Grants, Review, Scope};
use crate::error::{Class, Error};
use crate::object::{Interface, Method};
use crate::powers::{LOST, MAINTENANCE, SCOPES, SOURCES, STEPS, UPDATE, VOLUMES, WORKLOADS};
use crate::steps::Step;
use crate::volumes::{VolumeQuery, VolumeReport};
use crate::workloads::Snapshot;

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
        Method::extension("Lost", LOST),
        Method::extension("Scopes", SCOPES),
        Method::extension("Review", SCOPES),
        Method::extension("Credentials", SCOPES),
        Method::extension("Authorize", SCOPES),
        Method::extension("Workloads", WORKLOADS),
        Method::extension("Volumes", VOLUMES),
        Method::extension("Steps", STEPS),
        Method::extension("CheckWorkloads", STEPS),
        Method::extension("Warnings", STEPS),
        Method::extension("Upkeep", STEPS),
    ],
};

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
    const IMPAIRED: &str = "impaired: ";

    /// Healthy, but with a fault that an operator should see, and that a replacement would not cure.
    pub fn impaired(what: &str) -> Self {
        Self::new(Health::Healthy, format!("{}{what}", Self::IMPAIRED))
    }

    /// The fault of a verdict that [`Verdict::impaired`] has made.
    pub fn impairment(&self) -> Option<&str> {
        self.message.strip_prefix(Self::IMPAIRED).filter(|_| self.health == Health::Healthy)
    }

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

    /// What the agent on each member maintains for these properties. Besides them, the result may depend only on secrets of
    /// the context that never change. Only for plugins that list `Steps/0.1.0`.
    ///
    /// [`can_update`](Self::can_update) may accept a change that the steps carry out. The managers replace members without an agent.
    async fn steps(&self, properties: &Opaque) -> Result<Vec<Step>, Error> {
        let _ = properties;
        Ok(Vec::new())
    }

    /// Fails while a workload that ran on the instance before its latest maintenance does not run again. Changes nothing. Only for
    /// plugins that list `Steps/0.1.0`.
    async fn check_workloads(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let _ = (properties, instance);
        Ok(())
    }

    /// What a plan should tell the user before the running members get these properties. Changes nothing. Only for plugins that list
    /// `Steps/0.1.0`.
    async fn warnings(&self, properties: &Opaque) -> Result<Vec<String>, Error> {
        let _ = properties;
        Ok(Vec::new())
    }

    /// Shell scripts that the agent on each member runs every five minutes. They may depend on the system's current state, and must not
    /// disrupt any workload. Only for plugins that list `Steps/0.1.0`.
    async fn upkeep(&self, properties: &Opaque) -> Result<Vec<String>, Error> {
        let _ = properties;
        Ok(Vec::new())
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

    /// Cleans up after an instance that no longer exists, because it was lost or destroyed. `instance` is its last description.
    /// Only for plugins that list `Lost/0.1.0`.
    ///
    /// The call may be repeated, may arrive after a successor has started, and is missed if the leader fails at that moment.
    async fn lost(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let _ = (properties, instance);
        Ok(())
    }

    /// Describes the orchestrator that `members` are nodes of. An autoscaler calls it about once a second. A partial answer must
    /// be an error, because a node without workloads may be removed. Only for plugins that list `Workloads/0.1.0`.
    async fn workloads(&self, properties: &Opaque, members: &[Description]) -> Result<Snapshot, Error> {
        let _ = (properties, members);
        Err(Error::new(Class::InvalidSpec, "this flavor does not report workloads"))
    }

    /// Reports what these members hold on their own disks. Changes nothing. `None` if the flavor reports no volumes, as with every
    /// plugin that does not list `Volumes/0.1.0`.
    ///
    /// A report without volumes allows the managers to destroy its member, so it must come from a complete and current read. Leave
    /// out a member that has no node, and fail if the orchestrator does not answer. Without members, do not contact the orchestrator.
    async fn volumes(
        &self,
        properties: &Opaque,
        members: &[VolumeQuery],
    ) -> Result<Option<Vec<VolumeReport>>, Error> {
        let _ = (properties, members);
        Ok(None)
    }

    /// The scopes of these properties. The result must depend on nothing else. This method and the following ones are only for
    /// plugins that list `Scopes/0.1.0`.
    async fn scopes(&self, properties: &Opaque) -> Result<Vec<Scope>, Error> {
        let _ = properties;
        Ok(Vec::new())
    }

    /// Returns the flavor that answers one call with this context, or `None` to answer without the context.
    fn with_context(&self, context: &Arc<Context>) -> Option<Arc<dyn Flavors>> {
        let _ = context;
        None
    }

    /// Looks at a whole group, and does its housekeeping. The leader calls it every few seconds for each group that has a scope.
    async fn review(&self, properties: &Opaque, allocation: &Allocation) -> Result<Review, Error> {
        let _ = (properties, allocation);
        Ok(Review::default())
    }

    /// Issues credentials to a user, as the text of a file. `None` if the flavor does not have the requested format.
    async fn credentials(
        &self,
        properties: &Opaque,
        request: &CredentialsRequest,
    ) -> Result<Option<String>, Error> {
        let _ = (properties, request);
        Ok(None)
    }

    /// Gives exactly these logins access. The leader calls it for a cluster's control plane, after each change and periodically.
    async fn authorize(&self, properties: &Opaque, grants: &Grants) -> Result<(), Error> {
        let _ = (properties, grants);
        Ok(())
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
