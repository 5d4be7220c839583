//! What an expansion depends on, besides the provider's layout.

use std::collections::BTreeMap;

use model::Opaque;
use model::objects::cluster::Cluster;
use serde_json::Value;
use spi::PluginSchemas;
use spi::blueprint::{Features, PluginSettings};

/// A cluster, and what its provider and the running groups contribute to it. All of it is data, so a provider may be in another process.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    /// The name of the cluster.
    pub name: &'a str,
    /// The cluster's `properties`, as they were written.
    pub properties: &'a Value,
    /// The same properties after reading, with the values in `Resolved`.
    pub cluster: &'a Cluster,
    /// What the provider supports.
    pub features: Features,
    /// How the provider's plugin runs.
    pub plugin: &'a PluginSettings,
    /// Whether the provider's plugin has the option `namespace`.
    pub takes_namespace: bool,
    /// The schemas of the provider's plugin and of the flavors. With these, an override matches a generated field in any letter case.
    pub schemas: PluginSchemas,
    /// The cluster's groups, by name. Renewals may have updated their images since those were resolved.
    pub existing_groups: &'a BTreeMap<String, ExistingGroup>,
    /// The objects of the add-ons whose `Manifest` is a path, by the name of the add-on.
    pub packed_manifests: &'a BTreeMap<String, Value>,
}

/// A group that the managers already store.
pub struct ExistingGroup {
    /// The instance properties of its template.
    pub instance_properties: Opaque,
    /// Whether machines run with these properties.
    pub is_proven: bool,
}

impl Input<'_> {
    /// The kind of the provider's plugin.
    pub(crate) fn kind(&self) -> &str {
        self.cluster.provider.plugin.lookup()
    }
}
