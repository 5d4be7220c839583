//! Calls an instance plugin in another process.

use async_trait::async_trait;
use serde_json::value::RawValue;
use types::tags::Tags;
use types::{Description, InstanceId, Opaque};

use super::creation::{Creation, CreationReply, PollCreation};
use super::logs::{LogChunk, LogsRequest};
use super::messages::{
    Context, DescribeInstances, Destroy, Label, Provision, Provisioned, ReadDescriptions, Start,
    ValidateInstance,
};
use super::{InstanceSpec, Instances, listing};
use crate::bounds;
use crate::call::Call;
use crate::client::{Client, Remote};
use crate::error::{Class, Error};
use crate::json::any;
use crate::rpc::Typed;

impl Client {
    /// The instance plugin at `subtype` (empty for the base object).
    pub fn instances(&self, subtype: &str) -> impl Instances + use<> {
        Remote { client: self.clone(), subtype: subtype.to_owned() }
    }

    /// A listing, as its items come.
    pub(crate) async fn listed(
        &self,
        subtype: &str,
        tags: &Tags,
        properties: bool,
    ) -> Result<Vec<Box<RawValue>>, Error> {
        let params = DescribeInstances {
            r#type: subtype.to_owned(),
            tags: Some(tags.clone()),
            properties,
            partial: false,
        };
        let reply: ReadDescriptions = self
            .call("Instance.DescribeInstances", &params, &Call::default())
            .await
            .map_err(|fault| fault.into_error(Class::Internal))?;
        reply.items()
    }
}

#[async_trait]
impl Instances for Remote {
    async fn validate(&self, properties: &Opaque) -> Result<(), Error> {
        let properties = &self.with_secrets(properties).await?;
        let params = ValidateInstance { r#type: self.subtype.clone(), properties: any(properties) };
        let reply: Result<Typed, _> = self.client.call("Instance.Validate", &params, &Call::default()).await;
        // `OK: false` counts as success, as in every client of InfraKit.
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::InvalidSpec))
    }

    async fn provision(&self, spec: &InstanceSpec, call: &Call) -> Result<InstanceId, Error> {
        let spec = &InstanceSpec { properties: self.with_secrets(&spec.properties).await?, ..spec.clone() };
        let params = Provision { r#type: self.subtype.clone(), spec: spec.into() };
        let reply: Provisioned = self
            .client
            .call("Instance.Provision", &params, call)
            .await
            // Many plugins create before they fail.
            .map_err(|fault| fault.into_error(Class::Unsure))?;
        bounds::id(reply.id.unwrap_or_default())
            .map_err(|why| Error::unsure(format!("invalid Provision reply: {why}")))
    }

    async fn begin_creation(&self, spec: &InstanceSpec, call: &Call) -> Result<Creation, Error> {
        let spec = &InstanceSpec { properties: self.with_secrets(&spec.properties).await?, ..spec.clone() };
        let params = Provision { r#type: self.subtype.clone(), spec: spec.into() };
        let reply: Result<CreationReply, _> = self.client.call("Instance.BeginCreation", &params, call).await;
        reply.map_err(|fault| fault.into_error(Class::Unsure))?.try_into()
    }

    async fn poll_creation(
        &self,
        instance: &InstanceId,
        token: &str,
        call: &Call,
    ) -> Result<Creation, Error> {
        let (r#type, instance) = (self.subtype.clone(), instance.to_string());
        let params = PollCreation { r#type, instance, token: token.to_owned() };
        let reply: Result<CreationReply, _> = self.client.call("Instance.PollCreation", &params, call).await;
        reply.map_err(|fault| fault.into_error(Class::Unsure))?.try_into()
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, call: &Call) -> Result<(), Error> {
        let params = Label {
            r#type: self.subtype.clone(),
            instance: instance.to_string(),
            labels: Some(labels.clone()),
        };
        let reply: Result<Typed, _> = self.client.call("Instance.Label", &params, call).await;
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::Unsure))
    }

    async fn destroy(&self, instance: &InstanceId, reason: &str, call: &Call) -> Result<(), Error> {
        let params = Destroy {
            r#type: self.subtype.clone(),
            instance: instance.to_string(),
            context: Context { reason: reason.to_owned() },
        };
        let reply: Result<Typed, _> = self.client.call("Instance.Destroy", &params, call).await;
        match reply.map_err(|fault| fault.into_error(Class::Unsure)) {
            Ok(_) | Err(Error { class: Class::NotFound, .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn start(&self, instance: &InstanceId) -> Result<(), Error> {
        let params = Start { r#type: self.subtype.clone(), instance: instance.to_string() };
        let reply: Result<Typed, _> = self.client.call("Instance.Start", &params, &Call::default()).await;
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::Unsure))
    }

    async fn restart(&self, instance: &InstanceId) -> Result<(), Error> {
        let params = Start { r#type: self.subtype.clone(), instance: instance.to_string() };
        let reply: Result<Typed, _> = self.client.call("Instance.Restart", &params, &Call::default()).await;
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::Unsure))
    }

    async fn stop(&self, instance: &InstanceId) -> Result<(), Error> {
        let params = Start { r#type: self.subtype.clone(), instance: instance.to_string() };
        let reply: Result<Typed, _> = self.client.call("Instance.Stop", &params, &Call::default()).await;
        reply.map(|_| ()).map_err(|fault| fault.into_error(Class::Unsure))
    }

    async fn logs(&self, instance: &InstanceId, cursor: &str) -> Result<LogChunk, Error> {
        let (r#type, instance) = (self.subtype.clone(), instance.to_string());
        let params = LogsRequest { r#type, instance, cursor: cursor.to_owned() };
        let reply: Result<LogChunk, _> = self.client.call("Instance.Logs", &params, &Call::default()).await;
        let chunk = reply.map_err(|fault| fault.into_error(Class::Internal))?;
        // Invalid UTF-8 triples in size when it is replaced.
        if chunk.text.len() > 3 * LogChunk::MAX_BYTES || chunk.cursor.len() > bounds::LONGEST_ID {
            let limits =
                format!("{} bytes of text or {} bytes of cursor", LogChunk::MAX_BYTES, bounds::LONGEST_ID);
            return Err(Error::internal(format!("the reply to Instance.Logs has more than {limits}")));
        }
        Ok(chunk)
    }

    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let items = self.client.listed(&self.subtype, tags, properties).await?;
        let listing::Instances { known, without_id } = listing::read(&items);
        self.client.warn_without_id(&self.subtype, &without_id);
        Ok(known)
    }
}
