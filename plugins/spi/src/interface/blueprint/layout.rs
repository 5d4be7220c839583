//! What a cluster consists of at its provider.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use types::cluster::{Cluster, ImageSource};

/// What a cluster consists of at its provider. The caller adds [`CLUSTER_TAG`](types::cluster::CLUSTER_TAG), and applies the file's `Properties`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Layout {
    /// The `properties` of the `resource` object, which has the cluster's name. Two concurrent creations must not share a resource.
    pub resources: Map<String, Value>,
    /// By the name of the pool.
    pub machines: BTreeMap<String, Machines>,
    /// By the name of the pool, if the provider publishes updates of its image under new IDs.
    #[serde(with = "image_sources")]
    pub images: BTreeMap<String, ImageSource>,
    /// Further documents, such as an ingress.
    pub objects: Vec<Value>,
    /// What the operator should know before the creation.
    pub warnings: Vec<String>,
}

impl Layout {
    /// Machines in a network that the user has created, with the properties from the file.
    pub fn in_existing_network(cluster: &Cluster) -> Self {
        let machines = Machines { properties: json!({}), ..Machines::default() };
        let warning =
            "no firewall is created: make sure that only ports 22, 6443 and 7701 are reachable from outside";
        Self {
            machines: cluster.pools().map(|pool| (pool.name.clone(), machines.clone())).collect(),
            warnings: Vec::from_iter((!cluster.is_hardened()).then(|| warning.to_owned())),
            ..Self::default()
        }
    }

    /// The name of a resource to which the caller cannot add a tag.
    pub(super) fn malformed_resource(&self) -> Option<&str> {
        let takes_tags = |resource: &Value| {
            resource.is_object() && (resource["tags"].is_null() || resource["tags"].is_object())
        };
        self.resources.iter().find(|(_, resource)| !takes_tags(resource)).map(|(name, _)| name.as_str())
    }
}

/// The machines of one pool.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Machines {
    /// The properties of the instance plugin. They must not depend on sizes, on other pools or on `Access`.
    pub properties: Value,
    /// A merge patch for the flavor's properties, such as `BootService.Architecture`, or null.
    pub flavor: Value,
}

/// The wire format of [`Layout::images`]. The crate `types` has no serialization formats.
mod image_sources {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use types::cluster::ImageSource;

    type ByPool<T> = BTreeMap<String, T>;

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Message {
        field: String,
        newest: String,
    }

    pub(super) fn serialize<S: Serializer>(
        images: &ByPool<ImageSource>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let message = |(pool, ImageSource { field, newest })| (pool, Message { field, newest });
        serializer.collect_map(images.clone().into_iter().map(message))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<ByPool<ImageSource>, D::Error> {
        let source = |(pool, Message { field, newest })| (pool, ImageSource { field, newest });
        Ok(ByPool::deserialize(deserializer)?.into_iter().map(source).collect())
    }
}
