//! Expands a cluster on this machine, for its creation and its restore. The leader expands a running cluster.

use cluster_expand::Error;
use cluster_expand::resolved::{self, SSH_KEY};
use manager::cluster_file;

use super::file::ClusterFile;
use super::origin::RENDERED_SUFFIX;
use crate::console;
use crate::failure::Failure;

pub struct RenderedCluster {
    /// The name for messages, and the documents in YAML.
    pub text: (String, Vec<u8>),
    pub warnings: Vec<String>,
}

pub fn temporary_directory() -> Result<tempfile::TempDir, Failure> {
    tempfile::tempdir()
        .map_err(|it| Failure::new("cannot create a temporary directory").cause(it.to_string()))
}

impl ClusterFile {
    /// Reads the local manifests, and adds what `Resolved` lacks.
    pub async fn resolve(&mut self) -> Result<(), Failure> {
        self.read_manifests()?;
        let is_new = resolved::is_new(&self.cluster);
        if is_new {
            self.check_file_variables()?;
        }
        let key = self.cluster.resolved.get(SSH_KEY).cloned().map_or_else(|| self.authorized_keys(), Ok)?;
        let mut variables = self.plugin.variables.clone();
        variables.retain(|name| self.variable(name).is_some());
        resolved::add_defaults(&mut self.cluster, key, &variables);
        self.resolve_versions(is_new).await?;
        self.resolve_with_provider().await
    }

    pub(super) async fn resolve_versions(&mut self, is_new: bool) -> Result<(), Failure> {
        let features = self.blueprint.features();
        let warnings = cluster_file::resolve_versions(&self.name, &mut self.cluster, features, is_new).await;
        warnings.map_err(|error| self.placed(error))?.iter().for_each(|it| console::warn(it));
        Ok(())
    }

    pub(super) async fn resolve_with_provider(&mut self) -> Result<(), Failure> {
        let directory = temporary_directory()?;
        let setup = self.local_setup(directory.path())?;
        let result = self.blueprint.resolve(&self.name, &mut self.cluster, &setup).await;
        result.map_err(|it| self.refused(it))
    }

    /// See [`blueprint::Blueprint::prepare`].
    pub async fn prepare(&self) -> Result<(), Failure> {
        let directory = temporary_directory()?;
        Ok(self.blueprint.prepare(&self.name, &self.cluster, &self.local_setup(directory.path())?).await?)
    }

    /// Checks each pool's texts, `Updating` and `Healing`. Unlike the expansion, this needs no provider.
    pub fn check_policies(&self) -> Result<(), Failure> {
        self.input().check_policies().map_err(|error| self.not_expandable(error))
    }

    /// Call [`Self::resolve`] first.
    pub fn expand(&self) -> Result<RenderedCluster, Failure> {
        let input = self.input();
        // These mistakes are reported before the provider's objections.
        input.check().map_err(|error| self.not_expandable(error))?;
        let layout = self.blueprint.layout(&self.name, &self.cluster).map_err(|error| self.refused(error))?;
        let today = jiff::Timestamp::now().strftime("%F").to_string();
        let expansion = input.expand(layout, &today).map_err(|error| self.not_expandable(error))?;
        Ok(RenderedCluster {
            text: self.rendered(cluster_file::to_yaml(&expansion)),
            warnings: expansion.warnings,
        })
    }

    pub(super) fn rendered(&self, yaml: String) -> (String, Vec<u8>) {
        (format!("{}{RENDERED_SUFFIX}", self.path), yaml.into_bytes())
    }

    fn not_expandable(&self, error: Error) -> Failure {
        self.placed(cluster_file::not_expandable(error))
    }
}
