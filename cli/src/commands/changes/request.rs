//! What requests about groups have in common.

use api::proto::apply_request::What;
use api::{Client, proto as pb};
use clap::Args;
use model::ObjectKey;
use model::command::Origin;

use super::validation::validated;
use crate::commands::request_id;
use crate::report::Failure;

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

/// Commits specs or a saved plan. Without an origin it uses the calls that managers before 0.4.0 know too.
pub(super) async fn apply(
    client: &Client,
    what: What,
    origin: &Origin,
) -> Result<pb::CommitReply, api::Error> {
    let call = async |c: api::Services| match what.clone() {
        what if *origin != Origin::default() => {
            let Origin { note, apply_set } = origin.clone();
            c.groups().apply(pb::ApplyRequest { what: Some(what), note, apply_set }).await
        }
        What::Specs(request) => c.groups().commit(request).await,
        What::Plan(request) => c.groups().commit_plan(request).await,
    };
    validated(async || client.call(&call).await).await
}

/// Reads `KIND/NAME`. A name alone is that of a group.
pub(crate) fn key(text: &str) -> Result<ObjectKey, Failure> {
    let whole = if text.contains('/') { text.to_owned() } else { format!("group/{text}") };
    model::objects::key(&whole).map_err(Failure::usage)
}
