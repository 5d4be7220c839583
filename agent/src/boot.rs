//! `infrakit boot`: fetches a new machine's boot steps from the managers, runs them, reports each, and exits.

pub mod address;
mod directory;
pub mod firewall;
mod link;
mod log;
pub mod manager;
mod mesh;
mod plan;
mod steps;

use std::path::PathBuf;

use api::proto as pb;
use spi::boot::BootData;
use tokio::sync::watch;

use crate::console;
use crate::error::Error;
pub use crate::resident::STATE_DIR;
use directory::{DATA, Directory, FAILED, FINISHED};
use link::Link;

/// Marks the first machine of `cluster create`, which has received its boot data and the managers' state over SSH.
pub const HANDED_OVER: &str = "step-handed-over";
/// Exists on that machine until it lets the others join, or until `cluster create` gives it up. Both rename the file, so only one succeeds.
pub const FOUNDING_FILE: &str = "step-founding";

/// How a boot has ended, unless that is an [`Error`].
pub enum Outcome {
    Finished,
    /// A step has failed on the first machine of `cluster create`. The boot data stays, because the next `cluster create` retries the step.
    AwaitsRetry,
    /// The first machine of a cluster has failed, and has no manager to report to. `log` has the output of the steps.
    SeedFailed {
        error: Error,
        log: Vec<u8>,
    },
}

/// With `is_seed`, it runs the steps that `infrakit bootstrap` has saved, and reports to no manager.
pub async fn run(state_dir: PathBuf, is_seed: bool) -> Result<Outcome, Error> {
    let directory = Directory::lock(state_dir)?;
    if directory.has(FINISHED) {
        return Ok(Outcome::Finished);
    }
    if is_seed || directory.has(HANDED_OVER) {
        let data = read_data(&directory)?;
        let failed = steps::run_all(&data, &directory, None).await?;
        if let Some(step) = failed.as_ref().filter(|_| !is_seed) {
            if data.is_founder && directory.has(FOUNDING_FILE) {
                // It would replace the waiting machines again and again. The next `cluster create` starts it.
                let _ = tokio::process::Command::new("systemctl").args(["stop", "infrakit"]).status().await;
            }
            return directory.write(FAILED, step).map(|()| Outcome::AwaitsRetry);
        }
        let Err(error) = conclude(failed, &directory).await else { return Ok(Outcome::Finished) };
        return Ok(Outcome::SeedFailed { error, log: std::fs::read(directory.log()).unwrap_or_default() });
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
            result = steps::run_all(&data, &directory, Some(&current)) => result,
            never = link.keep_reporting(watched) => match never {},
        };
        match result {
            Ok(None) => {}
            Ok(Some(step)) => directory.write(FAILED, &step)?,
            // The log may be unwritable too, as on a full disk.
            Err(error) => {
                let step = current.borrow().clone();
                let output = format!("{error}: {}\n", error.cause_text());
                link.report_end(pb::BootReport { step, output, failed: true, ..Default::default() }).await;
                return Err(error);
            }
        }
    }
    let failed = directory.read(FAILED).ok();
    let step = failed.clone().unwrap_or_default();
    let end =
        pb::BootReport { step, finished: failed.is_none(), failed: failed.is_some(), ..Default::default() };
    link.report_end(end).await;
    conclude(failed, &directory).await
}

fn read_data(directory: &Directory) -> Result<BootData, Error> {
    serde_json::from_str(&directory.read(DATA)?).map_err(Error::DamagedBootData)
}

/// Ends the boot, and removes its secrets. `failed` is the name of the step that has failed.
async fn conclude(failed: Option<String>, directory: &Directory) -> Result<Outcome, Error> {
    let Some(step) = failed else {
        directory.write(FINISHED, "")?;
        directory.remove_secrets();
        console::line("infrakit: the boot has finished");
        return Ok(Outcome::Finished);
    };
    steps::notify_flavors_of_failure(directory).await;
    directory.remove_secrets();
    Err(Error::StepFailed { step, log: directory.log() })
}
