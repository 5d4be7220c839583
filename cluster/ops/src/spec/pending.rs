//! Marks an update of the running machines as unfinished, so that the next `apply` completes it.

use api::{Client, Code, proto as pb};

use crate::failure::Failure;
use crate::managers::requests::request_id;

/// The name of a variable at the managers, which exists from before the update until its end.
pub(super) struct Pending(&'static str);

impl Pending {
    /// The managers' plugins may have the `Provider.Hosts` of a change that was never stored.
    pub(super) const HOSTS: Self = Self("infrakit.hosts-pending");

    pub(super) async fn set(&self, client: &Client) -> Result<(), Failure> {
        let request = pb::SetVariableRequest {
            request_id: request_id(),
            key: self.0.to_owned(),
            value: "true".to_owned(),
        };
        client.call(async |it| it.variables().set(request.clone()).await).await?;
        Ok(())
    }

    pub(super) async fn is_set(&self, client: &Client) -> Result<bool, Failure> {
        let request = pb::GetVariableRequest { key: self.0.to_owned() };
        match client.call(async |it| it.variables().get(request.clone()).await).await {
            Ok(_) => Ok(true),
            Err(error) if error.code == Code::NotFound => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) async fn clear(&self, client: &Client) -> Result<(), Failure> {
        let request = pb::RemoveVariableRequest { request_id: request_id(), key: self.0.to_owned() };
        client.call(async |it| it.variables().remove(request.clone()).await).await?;
        Ok(())
    }
}
