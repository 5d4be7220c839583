//! `Blueprint/0.1.0`, an extension for instance plugins: the provider's part of the kind `cluster`. With it, the leader expands a
//! cluster without knowing any provider. None of its methods changes anything.

mod features;
mod layout;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::cluster::Cluster;
use types::{Description, InstanceId};

pub use features::Features;
pub use layout::{Layout, Machines};

use super::instance::Described;
use crate::call::Call;
use crate::client::Client;
use crate::error::{Class, Error};
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Request};

/// Its name and version.
pub const ID: &str = "Blueprint/0.1.0";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &[],
    methods: &[
        Method::plain("Describe"),
        Method::plain("Resolve"),
        Method::plain("Layout"),
        Method::plain("Unreachable"),
    ],
};

/// A provider's part of a cluster.
#[async_trait]
pub trait ClusterProvider: Send + Sync {
    /// A pure function. It refuses the fields that the provider does not support with [`Class::InvalidSpec`], and with one problem on
    /// each line of the message.
    async fn describe(&self, query: &ClusterQuery) -> Result<ProviderProfile, Error>;

    /// Returns the complete `Resolved`: the query's entries unchanged, and those that [`Self::layout`] still needs. It calls the
    /// provider only if an entry is missing.
    async fn resolve(&self, query: &ClusterQuery) -> Result<BTreeMap<String, String>, Error>;

    /// A pure function, which fails if `Resolved` lacks an entry. For the same query, every later release must return the same
    /// machines, or an `apply` would replace them.
    async fn layout(&self, query: &ClusterQuery) -> Result<Layout, Error>;

    /// The members whose host is missing from `Provider.Hosts`. Without [`Features::hosts`], there are none.
    async fn unreachable(
        &self,
        query: &ClusterQuery,
        members: &[Description],
    ) -> Result<Vec<InstanceId>, Error>;
}

/// The cluster that a call is about.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterQuery {
    /// The name of the cluster.
    pub name: String,
    /// The `properties` of its file, which the caller has checked.
    pub properties: Value,
    /// The values that have been resolved so far.
    pub resolved: BTreeMap<String, String>,
}

impl ClusterQuery {
    /// The properties after reading, with the resolved values.
    pub fn cluster(&self) -> Cluster {
        Cluster { resolved: self.resolved.clone(), ..Cluster::from_properties(&self.properties) }
    }
}

/// The result of [`ClusterProvider::describe`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ProviderProfile {
    /// What the provider supports.
    pub features: Features,
    /// How its plugin runs.
    pub plugin: PluginSettings,
    /// Whether its plugin has the option `namespace`.
    pub takes_namespace: bool,
}

/// How the provider's plugin runs, both on the operator's machine and beside the managers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct PluginSettings {
    /// The instance types, such as `aws/ec2-vpc`, in the order of deletion. The first is that of the machines.
    pub types: Vec<String>,
    /// Options without the plugin's name. `Provider.Options` overrides them.
    pub options: BTreeMap<String, String>,
    /// Options that only the managers get. They override the others, and an empty value removes an option.
    pub manager_options: BTreeMap<String, String>,
    /// Options whose value is a file, with that file's content. Changing the content replaces no machine.
    pub files: BTreeMap<String, String>,
    /// The environment variables that the managers get, as secrets, if they are set at the creation.
    pub variables: Vec<String>,
}

/// Stands in for a plugin that does not serve this interface: machines in an existing network, with the properties from the file.
#[derive(Debug, Clone, Copy)]
pub struct GenericProvider;

#[async_trait]
impl ClusterProvider for GenericProvider {
    async fn describe(&self, query: &ClusterQuery) -> Result<ProviderProfile, Error> {
        let cluster = query.cluster();
        let problems = Features::default().unsupported_fields(&cluster);
        if !problems.is_empty() {
            return Err(Error::invalid(problems.join("\n")));
        }
        let types = vec![cluster.provider.plugin.to_string()];
        let plugin = PluginSettings { types, ..PluginSettings::default() };
        Ok(ProviderProfile { plugin, ..ProviderProfile::default() })
    }

    async fn resolve(&self, query: &ClusterQuery) -> Result<BTreeMap<String, String>, Error> {
        Ok(query.resolved.clone())
    }

    async fn layout(&self, query: &ClusterQuery) -> Result<Layout, Error> {
        Ok(Layout::in_existing_network(&query.cluster()))
    }

    async fn unreachable(&self, _: &ClusterQuery, _: &[Description]) -> Result<Vec<InstanceId>, Error> {
        Ok(Vec::new())
    }
}

/// The parameters of every method.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Params {
    name: String,
    properties: Value,
    resolved: BTreeMap<String, String>,
    /// Only for `Blueprint.Unreachable`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    members: Vec<Described>,
}

/// `Resolved` is required: an empty map in its place would discard the stored values.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ResolveReply {
    resolved: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
struct UnreachableReply {
    #[serde(rename = "IDs")]
    ids: Vec<String>,
}

pub(crate) struct Served(pub(crate) Arc<dyn ClusterProvider>);

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned()]
    }

    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        let Params { name, properties, resolved, members } = request.params()?;
        let query = ClusterQuery { name, properties, resolved };
        match method {
            "Describe" => rpc::done(&self.0.describe(&query).await?),
            "Resolve" => rpc::done(&ResolveReply { resolved: self.0.resolve(&query).await? }),
            "Layout" => rpc::done(&self.0.layout(&query).await?),
            "Unreachable" => {
                let members = Vec::from_iter(members.into_iter().map(Description::from));
                let ids = self.0.unreachable(&query, &members).await?;
                rpc::done(&UnreachableReply { ids: ids.iter().map(InstanceId::to_string).collect() })
            }
            _ => Err(request.no_method()),
        }
    }
}

impl Client {
    /// The plugin's part of the kind `cluster`, if its handshake lists `Blueprint/0.1.0`.
    pub fn cluster_provider(&self) -> impl ClusterProvider + use<> {
        RemoteProvider(self.clone())
    }
}

/// Refuses the replies that the expansion of a cluster could not use, because any program may have sent them.
struct RemoteProvider(Client);

impl RemoteProvider {
    async fn call<R: DeserializeOwned>(
        &self,
        method: &str,
        query: &ClusterQuery,
        members: &[Description],
    ) -> Result<R, Error> {
        let ClusterQuery { name, properties, resolved } = query.clone();
        let params =
            Params { name, properties, resolved, members: members.iter().map(Described::from).collect() };
        let reply = self.0.call(method, &params, &Call::default()).await;
        reply.map_err(|fault| fault.into_error(Class::Internal))
    }
}

#[async_trait]
impl ClusterProvider for RemoteProvider {
    async fn describe(&self, query: &ClusterQuery) -> Result<ProviderProfile, Error> {
        let profile: ProviderProfile = self.call("Blueprint.Describe", query, &[]).await?;
        if profile.plugin.types.is_empty() {
            return Err(Error::internal("the reply to Blueprint.Describe has no entry in Plugin.Types"));
        }
        Ok(profile)
    }

    async fn resolve(&self, query: &ClusterQuery) -> Result<BTreeMap<String, String>, Error> {
        let ResolveReply { resolved } = self.call("Blueprint.Resolve", query, &[]).await?;
        match query.resolved.iter().find(|(key, value)| resolved.get(*key) != Some(value)) {
            Some((key, _)) => Err(Error::internal(format!(
                "the reply to Blueprint.Resolve changes or lacks the entry `{key}`"
            ))),
            None => Ok(resolved),
        }
    }

    async fn layout(&self, query: &ClusterQuery) -> Result<Layout, Error> {
        let layout: Layout = self.call("Blueprint.Layout", query, &[]).await?;
        if let Some(name) = layout.malformed_resource().map(types::problem::excerpt) {
            return Err(Error::internal(format!(
                "in the reply to Blueprint.Layout, the resource `{name}` or its `tags` is not an object"
            )));
        }
        Ok(layout)
    }

    async fn unreachable(
        &self,
        query: &ClusterQuery,
        members: &[Description],
    ) -> Result<Vec<InstanceId>, Error> {
        let reply: UnreachableReply = self.call("Blueprint.Unreachable", query, members).await?;
        Ok(reply.ids.into_iter().map(InstanceId::from).collect())
    }
}
