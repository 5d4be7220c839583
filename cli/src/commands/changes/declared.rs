//! Reads what spec files declare.

use std::path::PathBuf;

use api::{Client, proto as pb};
use clap::Args;
use cluster_ops::spec::declared::{Declared, Text};
use cluster_ops::spec::file::ClusterFile;
use cluster_ops::spec::update::{ClusterUpdate, client_of};
use model::draft::Yaml;

use super::prune::ApplySet;
use crate::commands::client;
use crate::files::{self, Reading};
use crate::global::Global;
use crate::report::{self, Failure};

/// Spec files and directories.
#[derive(Args)]
pub(crate) struct Named {
    #[command(flatten)]
    paths: Paths,
    /// Also read the subdirectories of a directory
    #[arg(short = 'R', long)]
    recursive: bool,
}

/// At least one of these is required, or a saved plan where a command takes one.
#[derive(Args)]
#[group(id = "declared", required = true, multiple = true)]
struct Paths {
    /// Spec files in JSON or YAML, directories of spec files, URLs, or `-` for standard input
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Same as the FILE argument, for kubectl-style usage (repeatable)
    #[arg(short, long, value_name = "FILE")]
    file: Vec<PathBuf>,
}

#[derive(Args)]
pub(crate) struct Files {
    #[command(flatten)]
    named: Named,
    /// Accept groups whose plugins are not running
    ///
    /// The managers store such a spec, and roll it out once its plugins have started and validated it.
    #[arg(long)]
    pub(crate) allow_missing_plugins: bool,
    /// Fail unless each object's current revision is N; use 0 to require that it does not exist
    #[arg(long, value_name = "N")]
    pub(crate) if_revision: Option<u64>,
    #[command(flatten)]
    pub(super) set: ApplySet,
    #[command(flatten)]
    reading: Reading,
}

/// What files declare, the request that applies it, and the managers that it is for.
pub(super) struct Submission {
    pub(super) declared: Declared,
    pub(super) asked: pb::ApplyObjectsRequest,
    pub(super) client: Client,
    pub(super) cluster: Option<ClusterUpdate>,
}

impl Files {
    pub(super) async fn read(&self, global: &Global) -> Result<Submission, Failure> {
        let declared = Declared::in_texts(
            &self.named.texts_for(&self.reading, self.set.prune).await?,
            self.reading.version(),
        )?;
        if let Some(file) = declared.cluster()? {
            return Box::pin(self.expand(file, global)).await;
        }
        let mut asked = declared.request(self.allow_missing_plugins, self.if_revision);
        (asked.apply_set, asked.prune) = (self.set.name(), self.set.prune);
        let client = client(global).await?;
        let cluster = Box::pin(ClusterUpdate::in_request(&asked, &declared.cluster_path, &client)).await?;
        Ok(Submission { declared, asked, client, cluster })
    }

    /// A cluster has an apply set of its own, so a removed pool is pruned.
    async fn expand(&self, file: ClusterFile, global: &Global) -> Result<Submission, Failure> {
        if !self.set.name().is_empty() {
            return Err(
                Failure::usage("a cluster has its own apply set").remedy("leave out --applyset and --prune; pools that you remove from the file are pruned automatically")
            );
        }
        let client = client_of(&file.name, global.host()).await?;
        let update = ClusterUpdate::new(file, &client).await?;
        let expansion = update.file.expand()?;
        expansion.warnings.iter().for_each(|it| report::warn(it));
        let declared = Declared::in_texts(&[expansion.text], Yaml::Unsaid)?;
        let mut asked = declared.request(self.allow_missing_plugins, None);
        (asked.apply_set, asked.prune) = (update.file.apply_set(), true);
        asked
            .if_revisions
            .insert(declared.objects[0].key.path(), self.if_revision.unwrap_or(update.revision));
        Ok(Submission { declared, asked, client, cluster: Some(update) })
    }
}

impl Named {
    pub(crate) fn of(files: Vec<PathBuf>) -> Self {
        Self { paths: Paths { files, file: Vec::new() }, recursive: false }
    }

    pub(crate) fn recursive(self, recursive: bool) -> Self {
        Self { recursive, ..self }
    }

    /// The name and the text of every file, templates rendered.
    pub(crate) async fn texts(&self, reading: &Reading) -> Result<Vec<Text>, Failure> {
        self.texts_for(reading, false).await
    }

    async fn texts_for(&self, reading: &Reading, prunes: bool) -> Result<Vec<Text>, Failure> {
        let mut texts = Vec::new();
        for path in self.paths.files.iter().chain(&self.paths.file) {
            for path in files::expanded(path, self.recursive, prunes)? {
                texts.push(reading.read(&path).await?);
            }
        }
        Ok(texts)
    }

    pub(crate) async fn read(&self, reading: &Reading) -> Result<Declared, Failure> {
        Declared::in_texts(&self.texts(reading).await?, reading.version())
    }
}
