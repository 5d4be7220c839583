//! `infrakit plan`, `apply`, `edit`, `scale`, `wait` and `delete`, which work for every kind.

mod apply;
mod deadline;
mod declared;
pub(crate) mod delete;
pub(crate) mod deletion;
pub(crate) mod edit;
mod fields;
pub(crate) mod history;
pub(crate) mod manifests;
pub(crate) mod masks;
pub(crate) mod names;
mod objects;
mod planned;
mod prune;
mod request;
mod saved;
pub(crate) mod scale;
pub(crate) mod summaries;
pub(crate) mod switch;
mod takeovers;
pub(crate) mod wait;
mod wait_group;
pub(crate) mod wait_object;

use std::path::PathBuf;

use clap::Args;

use crate::global::Global;
use crate::report::Failure;
use apply::{commit, plan};
use declared::Files;
use request::Consent;
use saved::Out;

pub(crate) use apply::{
    commit_declared, commit_if_revision, commit_quietly, commit_text, finish, finish_commit,
};
pub(crate) use deadline::Deadline;
pub(crate) use declared::Named;
pub(crate) use names::{Target, group_name, is_object, key};
pub(crate) use request::{DryRun, Wait, about, briefly};
pub(crate) use wait_group::{wait_for, wait_for_rollout, wait_until_destroyed};

#[derive(Args)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    files: Files,
    /// Exit with code 2 if the plan contains changes
    #[arg(long)]
    detailed_exitcode: bool,
    #[command(flatten)]
    out: Out,
}

#[derive(Args)]
pub(crate) struct CommitArgs {
    #[command(flatten)]
    files: Files,
    /// Apply a plan saved by `infrakit plan --out PLAN`
    ///
    /// If the plan is out of date because the objects have changed, nothing is applied and the exit code
    /// is 5.
    #[arg(long, value_name = "PLAN", group = "declared", conflicts_with_all = saved::ALREADY_SAID)]
    plan: Option<PathBuf>,
    #[command(flatten)]
    dry_run: DryRun,
    #[arg(long, hide = true)]
    pretend: bool,
    /// Reason for the change; shown by `rollout history` and in events
    #[arg(long, short = 'm', value_name = "TEXT")]
    note: Option<String>,
    /// Confirm that resources which hold data, such as volumes, may be replaced or removed
    #[arg(long)]
    allow_data_loss: bool,
    /// Do not ask for confirmation before pruning, or before a risky change of a cluster
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    wait: Wait,
}

impl PlanArgs {
    pub(crate) async fn run(self, global: &Global) -> Result<u8, Failure> {
        plan(&self.files, self.detailed_exitcode, &self.out, global).await
    }
}

impl CommitArgs {
    pub(crate) async fn run(self, global: &Global) -> Result<u8, Failure> {
        let Self { files, plan: saved, dry_run, pretend, note, allow_data_loss, yes, wait } = self;
        let consent = Consent { note: note.unwrap_or_default(), yes, allow_data_loss };
        match saved {
            _ if pretend || dry_run.is_set() => plan(&files, false, &Out::default(), global).await,
            Some(path) => {
                let (client, applied) = saved::commit(&path, files.set.name(), consent, global).await?;
                finish(&client, &applied, &wait, global).await
            }
            None => commit(&files, consent, &wait, global).await,
        }
    }
}
