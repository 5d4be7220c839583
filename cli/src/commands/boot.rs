//! `infrakit boot`: fetches a new machine's boot steps from the managers, runs them, reports each, and exits.

pub(super) mod address;
pub(super) mod check;
mod directory;
pub(super) mod firewall;
mod link;
mod log;
pub(super) mod manager;
mod steps;

use std::path::PathBuf;

use api::proto as pb;
use clap::Args;
use spi::boot::BootData;
use tokio::sync::watch;

use crate::report::Failure;
use directory::{DATA, Directory, FAILED, FINISHED};
use link::Link;

pub(super) const STATE_DIR: &str = "/var/lib/infrakit-boot";
/// Marks the first machine of `cluster create`, which has got its boot data and the managers' state over SSH.
pub(super) const HANDED_OVER: &str = "step-handed-over";

#[derive(Args)]
pub(crate) struct BootArgs {
    /// Directory with the machine's token, its progress and its log
    #[arg(long, value_name = "DIR", default_value = STATE_DIR)]
    state_dir: PathBuf,
    /// Run the steps that `infrakit bootstrap` has saved, and report to no manager
    #[arg(long, hide = true)]
    seed: bool,
}

pub(crate) async fn run(args: BootArgs) -> Result<u8, Failure> {
    let directory = Directory::lock(args.state_dir)?;
    if directory.has(FINISHED) {
        return Ok(0);
    }
    if args.seed || directory.has(HANDED_OVER) {
        let failed = steps::run_all(&read_data(&directory)?, &directory, &watch::Sender::default()).await?;
        if let Some(step) = failed.as_ref().filter(|_| !args.seed) {
            // The boot data stays, because the next `cluster create` retries the step.
            return directory.write(FAILED, step).map(|()| 1);
        }
        let Err(failure) = conclude(failed, &directory).await else { return Ok(0) };
        // `infrakit bootstrap` shows the last of these lines, with a remedy of its own.
        crate::output::raw(&std::fs::read(directory.log()).unwrap_or_default())?;
        return crate::output::line(format!("infrakit: {} {}", failure.what, failure.cause).trim_end())
            .map(|()| 1);
    }
    let mut link = Link::open(&directory)?;
    if !directory.has(FAILED) {
        if !directory.has(DATA) {
            directory.write(DATA, &link.fetch().await?)?;
        }
        let data = read_data(&directory)?;
        let (current, watched) = watch::channel(String::new());
        let result = tokio::select! {
            biased;
            result = steps::run_all(&data, &directory, &current) => result,
            never = link.keep_reporting(watched) => match never {},
        };
        match result {
            Ok(None) => {}
            Ok(Some(step)) => directory.write(FAILED, &step)?,
            // The log may be unwritable too, as on a full disk.
            Err(failure) => {
                let (step, output) =
                    (current.borrow().clone(), format!("{}: {}\n", failure.what, failure.cause));
                link.report_end(pb::BootReport { step, output, failed: true, ..Default::default() }).await;
                return Err(failure);
            }
        }
    }
    let failed = directory.read(FAILED).ok();
    let step = failed.clone().unwrap_or_default();
    link.report_end(pb::BootReport {
        step,
        finished: failed.is_none(),
        failed: failed.is_some(),
        ..Default::default()
    })
    .await;
    conclude(failed, &directory).await
}

fn read_data(directory: &Directory) -> Result<BootData, Failure> {
    serde_json::from_str(&directory.read(DATA)?)
        .map_err(|it| Failure::new("the boot data in --state-dir is damaged").cause(it.to_string()))
}

/// `failed` is the name of the step that has failed.
async fn conclude(failed: Option<String>, directory: &Directory) -> Result<u8, Failure> {
    let Some(step) = failed else {
        directory.write(FINISHED, "")?;
        directory.remove_secrets();
        crate::output::line_of_work("infrakit: the boot has finished");
        return Ok(0);
    };
    steps::notify_flavors_of_failure(directory).await;
    directory.remove_secrets();
    Err(Failure::new(format!("the boot step `{step}` failed"))
        .remedy(format!("see {}", directory.log().display())))
}
