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
use crate::report::Failure;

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
    /// The plan with which the leader has expanded a cluster's file.
    pub(super) plan: Option<pb::ObjectsPlan>,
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
        Ok(Submission { declared, asked, client, cluster, plan: None })
    }

    /// The request has the leader's expansion, so that an apply stores what was planned. A cluster has an apply set of its own, from which
    /// a removed pool is pruned.
    async fn expand(&self, mut file: ClusterFile, global: &Global) -> Result<Submission, Failure> {
        if !self.set.name().is_empty() {
            return Err(
                Failure::usage("a cluster has its own apply set").remedy("leave out --applyset and --prune; pools that you remove from the file are pruned automatically")
            );
        }
        let client = client_of(&file.name, global.host()).await?;
        let conditions = Declared::default().request(self.allow_missing_plugins, self.if_revision);
        let (text, plan) = file.plan(&client, conditions).await?;
        let declared = Declared::in_texts(&[text], Yaml::Unsaid)?;
        let mut asked = declared.request(self.allow_missing_plugins, None);
        asked.apply_set = file.apply_set();
        asked.prune = true;
        let planned = plan.objects.iter().filter(|it| it.name == asked.apply_set);
        asked.if_revisions.extend(planned.map(|it| (it.name.clone(), it.stored_revision)));
        let cluster = ClusterUpdate::in_request(&asked, &file.path, &client).await?;
        Ok(Submission { declared, asked, client, cluster, plan: Some(plan) })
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
