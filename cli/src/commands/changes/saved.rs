//! Plans that are saved in a file, and applied as they were shown.

use std::path::{Path, PathBuf};

use api::{Client, PlanFile, proto as pb};
use clap::Args;
use cluster_ops::managers::requests;
use cluster_ops::spec::update::ClusterUpdate;

use super::request::{Consent, apply};
use crate::commands::{client, request_id};
use crate::global::{Format, Global};
use crate::input::{decode, read_file_within};
use crate::output;
use crate::report::{self, Failure, REFUSED};

/// What a plan has said already.
pub(super) const ALREADY_SAID: [&str; 9] = [
    "files",
    "file",
    "allow_missing_plugins",
    "if_revision",
    "yaml",
    "pretend",
    "dry_run",
    "prune",
    "recursive",
];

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

    /// Whether the file may be written, before anything is asked.
    pub(super) fn check(&self) -> Result<(), Failure> {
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
        request: pb::ApplyObjectsRequest,
        reply: pb::ObjectsPlan,
        global: &Global,
    ) -> Result<(), Failure> {
        let Some(out) = &self.out else { return Ok(()) };
        let (name, plan) = (out.display(), PlanFile::of_objects(request, reply).write());
        if self.is_all() {
            return output::raw(&plan);
        }
        spi::write_atomically(out, &plan, 0o600)
            .map_err(|error| Failure::new(format!("cannot write {name}")).cause(error.to_string()))?;
        if !matches!(global.output, Format::Json | Format::Yaml) {
            let argument = report::argument(&name);
            output::line(&format!("plan saved to {name}; apply it with `infrakit apply --plan {argument}`"))?;
        }
        Ok(())
    }
}

/// The size limit of a plan file, which lists every action besides the specs.
const MAX_PLAN_FILE: usize = 64 << 20;

/// The plan itself is the confirmation of its prune. A loss of data still needs its own.
pub(super) async fn commit(
    path: &Path,
    apply_set: String,
    consent: Consent,
    global: &Global,
) -> Result<(Client, pb::ObjectsApplied), Failure> {
    let (name, bytes) = read_file_within(path, MAX_PLAN_FILE)?;
    let plan = PlanFile::read(&name, decode(name.clone(), &bytes)?.as_bytes())?;
    let client = client(global).await?;
    let mut request = plan.into_request(request_id());
    if !apply_set.is_empty() && apply_set != request.apply_set {
        if request.prune {
            return Err(Failure::usage(format!(
                "{name} prunes the apply set `{}`, but --applyset names `{apply_set}`",
                request.apply_set
            ))
            .remedy("leave out --applyset; nothing was changed"));
        }
        request.apply_set = apply_set;
    }
    request.note = consent.note;
    request.allow_data_loss = consent.allow_data_loss;
    if let Some(update) = Box::pin(ClusterUpdate::in_request(&request, &name, &client)).await? {
        match requests::plan(&client, &request).await {
            // The apply explains why the plan is out of date.
            Err(error) if error.code == api::Code::Conflict => {}
            plan => Box::pin(update.prepare(&client, &plan?.needs, &mut request, consent.yes)).await?,
        }
    }
    let applied = apply(&client, &request).await?;
    Ok((client, applied))
}
