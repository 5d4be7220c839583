//! What requests about groups and objects have in common.

use std::time::Duration;

use api::proto as pb;
use clap::Args;

use crate::commands::{duration, request_id};
use crate::report::Failure;

pub(super) use cluster_ops::managers::requests::{apply, plan};

#[derive(Args)]
pub(crate) struct Wait {
    /// Wait for the operation to complete, and show progress
    #[arg(long)]
    pub(crate) wait: bool,
    /// How long --wait waits for each object before exiting with code 3, such as 30s or 10m
    #[arg(long, default_value = "10m", value_name = "TIME")]
    pub(crate) timeout: String,
}

impl Default for Wait {
    fn default() -> Self {
        Self { wait: false, timeout: "10m".to_owned() }
    }
}

impl Wait {
    /// `None` without `--wait`. Call it before the change, so that an invalid timeout changes nothing.
    pub(crate) fn timeout(&self) -> Result<Option<Duration>, Failure> {
        duration(&self.timeout).map(|it| self.wait.then_some(it))
    }
}

#[derive(Args)]
pub(crate) struct DryRun {
    /// Show what would happen, and change nothing
    // The values are kubectl's. Both `client` and `server` ask the managers.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "server", value_name = "server",
          value_parser = ["server", "client", "true", "none", "false"], hide_possible_values = true)]
    dry_run: Option<String>,
}

impl DryRun {
    pub(crate) fn is_set(&self) -> bool {
        !matches!(self.dry_run.as_deref(), None | Some("none" | "false"))
    }
}

pub(crate) fn about(name: &str) -> pb::GroupRequest {
    pb::GroupRequest { request_id: request_id(), group: name.to_owned(), ..Default::default() }
}

/// Asks for a group without its slots, which may be a hundred thousand.
pub(crate) fn briefly(name: &str) -> pb::GroupRequest {
    pb::GroupRequest { brief: true, ..about(name) }
}

/// What the user adds to the specs or the saved plan.
pub(super) struct Consent {
    pub(super) note: String,
    pub(super) yes: bool,
    pub(super) allow_data_loss: bool,
}
