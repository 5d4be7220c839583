//! Plans that are kept in a file, and committed as they were shown.

use std::path::{Path, PathBuf};

use api::{Client, PlanFile, proto as pb};
use clap::Args;
use manager::private_file::save;
use model::command::Origin;

use super::prune::ApplySet;
use super::request::apply;
use crate::commands::{client, read_file_within, request_id};
use crate::global::{Format, Global};
use crate::output;
use crate::report::{Failure, REFUSED};

/// What a plan has said already.
pub(super) const ALREADY_SAID: [&str; 8] =
    ["files", "file", "allow_missing_plugins", "if_revision", "yaml", "pretend", "prune", "recursive"];

#[derive(Args, Default)]
pub(crate) struct Out {
    /// Save the plan to a file for `group commit --plan`; `-` writes only the plan file to standard output
    #[arg(long, value_name = "PLAN")]
    out: Option<PathBuf>,
    /// Overwrite the plan file if it exists
    #[arg(long, requires = "out")]
    force: bool,
}

impl Out {
    /// Whether the plan is printed as it would be kept, and nothing else is.
    pub(super) fn is_all(&self) -> bool {
        self.out.as_deref() == Some(Path::new("-"))
    }

    pub(super) fn is_wanted(&self) -> bool {
        self.out.is_some()
    }

    /// Whether the file may be written, before anything is asked.
    pub(super) fn check(&self, set: &ApplySet) -> Result<(), Failure> {
        if set.prune && self.out.is_some() {
            return Err(Failure::usage("a saved plan cannot prune groups")
                .remedy("leave out --out, and run `infrakit apply --prune` on the same files"));
        }
        let Some(out) =
            self.out.as_ref().filter(|out| !self.is_all() && !self.force && out.symlink_metadata().is_ok())
        else {
            return Ok(());
        };
        Err(Failure::new(format!("{} already exists", out.display()))
            .remedy("choose another file name, or pass --force to overwrite the file; nothing was changed")
            .exit(REFUSED))
    }

    pub(super) fn write(
        &self,
        request: pb::CommitRequest,
        reply: pb::PlanReply,
        global: &Global,
    ) -> Result<(), Failure> {
        let Some(out) = &self.out else { return Ok(()) };
        let (name, plan) = (out.display(), PlanFile::of(request, reply).write());
        if self.is_all() {
            return output::raw(&plan);
        }
        save(out, &plan)
            .map_err(|error| Failure::new(format!("cannot write {name}")).cause(error.to_string()))?;
        if !matches!(global.output, Format::Json | Format::Yaml) {
            output::line(&format!(
                "plan saved to {name}; commit it with `infrakit group commit --plan {name}`"
            ))?;
        }
        Ok(())
    }
}

/// The size limit of a plan file, which lists every action besides the specs.
const MAX_PLAN_FILE: usize = 64 << 20;

/// Commits it; the managers that were asked, and what they have stored.
pub(super) async fn commit(
    plan: &Path,
    origin: &Origin,
    global: &Global,
) -> Result<(Client, pb::CommitReply), Failure> {
    let (name, bytes) = read_file_within(plan, MAX_PLAN_FILE)?;
    let PlanFile { cluster, lineage, allow_missing_plugins, plans, .. } = PlanFile::read(&name, &bytes)?;
    let request_id = request_id();
    let request = pb::CommitPlanRequest { request_id, cluster, lineage, plans, allow_missing_plugins };
    let client = client(global).await?;
    let reply = apply(&client, pb::apply_request::What::Plan(request), origin).await?;
    Ok((client, reply))
}
