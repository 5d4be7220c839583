//! The calls of `Blueprint/0.1.0`, with which the leader expands a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use model::redaction::Redactor;
use model::{Description, InstanceId, PluginName};
use spi::blueprint::{ClusterProvider, ClusterQuery, Layout, ProviderProfile};
use spi::{Call, Error, interface};

use super::Plugins;
use super::redact::redacted_error;

impl Plugins {
    /// The provider's part of a cluster. `None` if the plugin does not serve the interface. Fails if it does not answer.
    pub(crate) async fn cluster_provider(
        &self,
        plugin: &PluginName,
    ) -> Result<Option<Arc<dyn ClusterProvider>>, Error> {
        // An outdated handshake could select the generic layout, which would replace the machines.
        let session = self.greet(plugin, &Call::default()).await?;
        if !session.hello.serves(interface::BLUEPRINT, "") {
            return Ok(None);
        }
        let provider = session.client.cluster_provider();
        Ok(Some(Arc::new(RedactingProvider { provider, redactor: self.redactor() })))
    }
}

/// Redacts the provider's errors. Its results become specs, so they must stay unchanged.
struct RedactingProvider<P> {
    provider: P,
    redactor: Arc<Redactor>,
}

#[async_trait]
impl<P: ClusterProvider> ClusterProvider for RedactingProvider<P> {
    async fn describe(&self, query: &ClusterQuery) -> Result<ProviderProfile, Error> {
        self.provider.describe(query).await.map_err(|error| redacted_error(&self.redactor, error))
    }

    async fn resolve(&self, query: &ClusterQuery) -> Result<BTreeMap<String, String>, Error> {
        self.provider.resolve(query).await.map_err(|error| redacted_error(&self.redactor, error))
    }

    async fn layout(&self, query: &ClusterQuery) -> Result<Layout, Error> {
        self.provider.layout(query).await.map_err(|error| redacted_error(&self.redactor, error))
    }

    async fn unreachable(
        &self,
        query: &ClusterQuery,
        members: &[Description],
    ) -> Result<Vec<InstanceId>, Error> {
        self.provider.unreachable(query, members).await.map_err(|error| redacted_error(&self.redactor, error))
    }
}
