//! Serves the blueprints of the built-in plugins as `Blueprint/0.1.0`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use blueprint::{Blueprint, Layout, async_trait};
use spi::blueprint::{ClusterProvider, ClusterQuery, ProviderProfile};
use spi::{Error, Kind, NotMade, Plugin, Setup};
use types::{Description, InstanceId};

use crate::blueprints::{blueprint_of, unsupported_fields};
use crate::kinds;

/// Like [`Kind::plugin`], and a plugin that can run a cluster also serves its blueprint.
pub async fn plugin(
    kind: &Kind,
    name: &str,
    directory: &Path,
    given: BTreeMap<String, String>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Plugin, NotMade> {
    let setup = kind.setup(name, directory, given.clone(), &variable)?;
    let plugin = kind.plugin(name, directory, given, variable).await?;
    Ok(match cluster_provider(kind.name, setup) {
        Ok(provider) => plugin.with_cluster_provider(provider),
        Err(_) => plugin,
    })
}

/// The blueprint of a plugin with these options. The error says why the plugin cannot run a cluster.
pub fn cluster_provider(kind: &str, setup: Setup) -> Result<Arc<dyn ClusterProvider>, &'static str> {
    let blueprint = blueprint_of(kind)?;
    let takes_namespace = kinds::kind(kind).is_some_and(|kind| kind.takes("namespace"));
    Ok(Arc::new(BuiltInProvider { blueprint, setup, takes_namespace }))
}

struct BuiltInProvider {
    blueprint: &'static dyn Blueprint,
    setup: Setup,
    takes_namespace: bool,
}

#[async_trait]
impl ClusterProvider for BuiltInProvider {
    async fn describe(&self, query: &ClusterQuery) -> Result<ProviderProfile, Error> {
        let cluster = query.cluster();
        let problems = unsupported_fields(&cluster, self.blueprint);
        if !problems.is_empty() {
            return Err(Error::invalid(problems.join("\n")));
        }
        Ok(ProviderProfile {
            features: self.blueprint.features(),
            plugin: self.blueprint.plugin(&query.name, &cluster)?,
            takes_namespace: self.takes_namespace,
        })
    }

    async fn resolve(&self, query: &ClusterQuery) -> Result<BTreeMap<String, String>, Error> {
        let mut cluster = query.cluster();
        self.blueprint.resolve(&query.name, &mut cluster, &self.setup).await?;
        Ok(cluster.resolved)
    }

    async fn layout(&self, query: &ClusterQuery) -> Result<Layout, Error> {
        self.blueprint.layout(&query.name, &query.cluster())
    }

    async fn unreachable(
        &self,
        query: &ClusterQuery,
        members: &[Description],
    ) -> Result<Vec<InstanceId>, Error> {
        if !self.blueprint.features().hosts {
            return Ok(Vec::new());
        }
        let cluster = query.cluster();
        let without_host = members.iter().filter(|member| self.blueprint.login(&cluster, member).is_none());
        Ok(without_host.map(|member| member.id.clone()).collect())
    }
}

#[cfg(test)]
mod tests;
