//! What requests about groups have in common.

use api::proto as pb;
use clap::Args;

use crate::commands::request_id;

#[derive(Args)]
pub(crate) struct Wait {
    /// Wait for the operation to complete, and show progress
    #[arg(long)]
    pub(crate) wait: bool,
    /// How long --wait waits before exiting with code 3, such as 30s or 10m
    #[arg(long, default_value = "10m", value_name = "TIME")]
    pub(crate) timeout: String,
}

pub(crate) fn about(name: &str) -> pb::GroupRequest {
    pb::GroupRequest { request_id: request_id(), group: name.to_owned(), ..Default::default() }
}

/// Asks for a group without its slots, which may be a hundred thousand.
pub(crate) fn briefly(name: &str) -> pb::GroupRequest {
    pb::GroupRequest { brief: true, ..about(name) }
}
