//! Gathers what the expansion of a cluster needs from this machine and from the provider, and renders the result.

use cluster_expand::Error;
use cluster_expand::resolved::{self, SSH_KEY};

use super::file::ClusterFile;
use super::origin::RENDERED_SUFFIX;
use crate::exit;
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
        if !resolved::has_known_layout(&self.cluster) {
            return Err(Failure::new(format!(
                "a later release of InfraKit has created cluster `{}`",
                self.name
            ))
            .remedy("upgrade `infrakit` on this machine; nothing was changed")
            .exit(exit::CONFLICT));
        }
        self.resolve_release(is_new).await?;
        resolved::select_layout(&mut self.cluster, self.blueprint.features(), is_new);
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
        let documents = expansion.documents.iter().map(|it| format!("{}\n", api::yaml::write(it).trim_end()));
        let text = Vec::from_iter(documents).join("---\n");
        Ok(RenderedCluster {
            text: (format!("{}{RENDERED_SUFFIX}", self.path), text.into_bytes()),
            warnings: expansion.warnings,
        })
    }

    fn not_expandable(&self, error: Error) -> Failure {
        match error {
            Error::InvalidPolicies(problems) => {
                let lines = problems.iter().map(|problem| kit::escape::line(&problem.to_string()));
                self.invalid(Vec::from_iter(lines).join(&format!("\n{}: ", self.path)))
            }
            Error::NoFirewall { .. } => self
                .invalid(error.to_string())
                .remedy("add `Hardened: true`, or remove the field; nothing was changed"),
            _ => self.invalid(error.to_string()),
        }
    }
}
