//! What a cloud controller creates at its provider.

use async_trait::async_trait;
use spi::Error;
use types::{Description, InstanceId};

/// A load balancer that the cloud controller has created for a Service, or a part of such a load balancer.
#[derive(Clone)]
pub struct ServiceResource {
    /// Such as `aws/service-targetgroup`. It must not be a type of the plugin.
    pub kind: &'static str,
    /// The plugin's type before which the resource is deleted.
    pub deleted_before: &'static str,
    /// The provider's ID.
    pub id: InstanceId,
    /// For people.
    pub name: String,
}

/// A cloud controller cannot be told to set the cluster's tag, so the plugin neither lists nor deletes these resources.
#[async_trait]
pub trait ServiceResources: Send + Sync {
    /// The resources in the cluster's network, in the order of deletion. `machines` are those of the cluster.
    async fn list(
        &self,
        network: &InstanceId,
        machines: &[&Description],
    ) -> Result<Vec<ServiceResource>, Error>;

    /// Begins to delete a listed resource. It succeeds if the resource is gone.
    async fn delete(&self, kind: &str, id: &InstanceId) -> Result<(), Error>;
}
