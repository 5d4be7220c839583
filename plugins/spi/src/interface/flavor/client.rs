//! Calls a flavor in another process.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::value::to_raw_value;
use types::{Allocation, Description, Opaque};

use super::messages::{
    AboutInstance, AboutMembers, AboutVolumes, Authorize, CanUpdate, Credentials, GroupIndex, Healthy,
    IssueCredentials, Prepare, Prepared, QueriedMember, Reviewed, Scopes, Sources, Steps, Texts,
    ValidateFlavor, Volumes, health_of,
};
use super::{Flavors, Index, Source, Verdict, no_maintenance};
use crate::bounds;
use crate::call::Call;
use crate::client::{Client, Remote};
use crate::context::{AddOnStatus, Context, CredentialsRequest, Grants, Review, Scope, SecretValues};
use crate::error::{Class, Error};
use crate::finding::Finding;
use crate::interface::instance::{InstanceSpec, Spec};
use crate::json::{Any, any};
use crate::powers::{LOST, MAINTENANCE, SCOPES, SOURCES, STEPS, UPDATE, VOLUMES};
use crate::rpc::Typed;
use crate::steps::Step;
use crate::volumes::{VolumeQuery, VolumeReport};
use crate::workloads::Snapshot;

/// Further sources of one plugin are dropped.
const MAX_SOURCES: usize = 1000;

impl Client {
    /// A client that sends this context to flavors with `Scopes/0.1.0`, and collects in it what they ask to store.
    #[must_use]
    pub fn with_context(mut self, context: Option<Arc<Context>>) -> Self {
        self.context = context;
        self
    }

    /// The flavor plugin at `subtype`.
    pub fn flavors(&self, subtype: &str) -> impl Flavors + use<> {
        Remote { client: self.clone(), subtype: subtype.to_owned() }
    }
}

impl Remote {
    /// A plugin without the extension has an empty result.
    async fn ask_about_steps<T: serde::de::DeserializeOwned + Default>(
        &self,
        method: &'static str,
        properties: &Opaque,
    ) -> Result<T, Error> {
        if !self.serves(STEPS).await? {
            return Ok(T::default());
        }
        let params = ValidateFlavor {
            r#type: self.subtype.clone(),
            properties: any(properties),
            context: self.context().await?,
            ..Default::default()
        };
        self.ask(method, &params).await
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
            context: self.context().await?,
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
            context: self.context().await?,
            index: GroupIndex { group: index.group.to_string(), sequence: index.sequence },
        };
        let reply: Prepared = self
            .client
            .call("Flavor.Prepare", &params, &Call::default())
            .await
            .map_err(|fault| fault.into_error(Class::Internal))?;
        self.pass_on(reply.store);
        Ok(reply.spec.into())
    }

    async fn healthy(&self, properties: &Opaque, instance: &Description) -> Result<Verdict, Error> {
        let params = self.about(properties, instance).await?;
        let reply: Healthy = self
            .client
            .call("Flavor.Healthy", &params, &Call::default())
            .await
            .map_err(|fault| fault.into_error(Class::Internal))?;
        let message = bounds::shorten(reply.message);
        Ok(Verdict { health: health_of(reply.health), message, leads: reply.leads })
    }

    async fn drain(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        let params = self.about(properties, instance).await?;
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
        let params = self.about(properties, instance).await?;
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
            context: self.context().await?,
        };
        let reply: Result<Sources, _> = self.client.call("Flavor.Sources", &params, &Call::default()).await;
        let sources = reply.map_err(|fault| fault.into_error(Class::Internal))?.sources;
        let short =
            |it: Source| Source { url: bounds::shorten(it.url), sha256: bounds::shorten(it.sha256), ..it };
        Ok(sources.into_iter().take(MAX_SOURCES).map(short).collect())
    }

    async fn lost(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        if !self.serves(LOST).await? {
            return Ok(());
        }
        self.ask::<_, Typed>("Flavor.Lost", &self.about(properties, instance).await?).await.map(drop)
    }

    async fn workloads(&self, properties: &Opaque, members: &[Description]) -> Result<Snapshot, Error> {
        let params = AboutMembers {
            r#type: self.subtype.clone(),
            properties: any(properties),
            instances: members.iter().map(Into::into).collect(),
            context: self.context().await?,
        };
        self.ask("Flavor.Workloads", &params).await
    }

    async fn volumes(
        &self,
        properties: &Opaque,
        members: &[VolumeQuery],
    ) -> Result<Option<Vec<VolumeReport>>, Error> {
        if !self.serves(VOLUMES).await? {
            return Ok(None);
        }
        let member =
            |it: &VolumeQuery| QueriedMember { instance: (&it.instance).into(), known: it.known.clone() };
        let params = AboutVolumes {
            r#type: self.subtype.clone(),
            properties: any(properties),
            members: members.iter().map(member).collect(),
            context: self.context().await?,
        };
        Ok(self.ask::<_, Volumes>("Flavor.Volumes", &params).await?.reports)
    }

    async fn steps(&self, properties: &Opaque) -> Result<Vec<Step>, Error> {
        Ok(self.ask_about_steps::<Steps>("Flavor.Steps", properties).await?.steps)
    }

    async fn warnings(&self, properties: &Opaque) -> Result<Vec<String>, Error> {
        Ok(self.ask_about_steps::<Texts>("Flavor.Warnings", properties).await?.texts)
    }

    async fn upkeep(&self, properties: &Opaque) -> Result<Vec<String>, Error> {
        Ok(self.ask_about_steps::<Texts>("Flavor.Upkeep", properties).await?.texts)
    }

    async fn check_workloads(&self, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        if !self.serves(STEPS).await? {
            return Ok(());
        }
        self.ask::<_, Typed>("Flavor.CheckWorkloads", &self.about(properties, instance).await?)
            .await
            .map(drop)
    }

    async fn scopes(&self, properties: &Opaque) -> Result<Vec<Scope>, Error> {
        if !self.serves(SCOPES).await? {
            return Ok(Vec::new());
        }
        let params = ValidateFlavor {
            r#type: self.subtype.clone(),
            properties: any(properties),
            ..Default::default()
        };
        Ok(self.ask::<_, Scopes>("Flavor.Scopes", &params).await?.scopes)
    }

    async fn review(&self, properties: &Opaque, allocation: &Allocation) -> Result<Review, Error> {
        if !self.serves(SCOPES).await? {
            return Ok(Review::default());
        }
        let params = ValidateFlavor {
            r#type: self.subtype.clone(),
            properties: any(properties),
            allocation: allocation.into(),
            context: self.context().await?,
        };
        let Reviewed { review, store, .. } = self.ask("Flavor.Review", &params).await?;
        self.pass_on(store);
        Ok(Review {
            hold: bounds::shorten(review.hold),
            findings: Finding::bounded(review.findings),
            add_ons: AddOnStatus::bounded(&review.add_ons),
            ..review
        })
    }

    async fn credentials(
        &self,
        properties: &Opaque,
        request: &CredentialsRequest,
    ) -> Result<Option<String>, Error> {
        if !self.serves(SCOPES).await? {
            return Ok(None);
        }
        let params = IssueCredentials {
            r#type: self.subtype.clone(),
            properties: any(properties),
            request: request.clone(),
            context: self.context().await?,
        };
        Ok(self.ask::<_, Credentials>("Flavor.Credentials", &params).await?.text)
    }

    async fn authorize(&self, properties: &Opaque, grants: &Grants) -> Result<(), Error> {
        if !self.serves(SCOPES).await? {
            return Ok(());
        }
        let params = Authorize {
            r#type: self.subtype.clone(),
            properties: any(properties),
            grants: grants.clone(),
            context: self.context().await?,
        };
        self.ask::<_, Typed>("Flavor.Authorize", &params).await.map(drop)
    }
}

impl Remote {
    async fn maintain(&self, method: &str, properties: &Opaque, instance: &Description) -> Result<(), Error> {
        if !self.client.hello().await?.serves(MAINTENANCE, &self.subtype) {
            return Err(no_maintenance(instance));
        }
        let reply: Result<Typed, _> =
            self.client.call(method, &self.about(properties, instance).await?, &Call::default()).await;
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::Internal))
    }

    async fn about(&self, properties: &Opaque, instance: &Description) -> Result<AboutInstance, Error> {
        let (r#type, context) = (self.subtype.clone(), self.context().await?);
        Ok(AboutInstance { r#type, properties: any(properties), instance: instance.into(), context })
    }

    async fn serves(&self, extension: &str) -> Result<bool, Error> {
        // The call itself has not been sent.
        let hello =
            self.client.hello().await.map_err(|error| Error { class: Class::Unavailable, ..error })?;
        Ok(hello.serves(extension, &self.subtype))
    }

    /// The context contains secrets, so only a flavor that uses contexts gets it.
    async fn context(&self) -> Result<Any, Error> {
        match &self.client.context {
            Some(context) if self.serves(SCOPES).await? => {
                to_raw_value(&**context).map(Some).map_err(Error::internal)
            }
            _ => Ok(None),
        }
    }

    fn pass_on(&self, store: SecretValues) {
        let Some(context) = &self.client.context else { return };
        store.into_iter().for_each(|(name, value)| context.store(name, value));
    }
}
