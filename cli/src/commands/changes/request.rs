//! What requests about groups and objects have in common.

use std::time::Duration;

use api::{Client, Code, proto as pb};
use clap::Args;

use super::validation::validated;
use crate::commands::{duration, request_id};
use crate::report::Failure;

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

/// The same request for the calls that managers before 0.4.0 know too, if they can express it.
fn only_groups(request: &pb::ApplyObjectsRequest) -> Option<&pb::CommitRequest> {
    let is_plain = request.objects.is_empty() && request.apply_set.is_empty() && request.note.is_empty();
    request.commit.as_ref().filter(|_| {
        is_plain && request.if_plan.is_none() && request.takeovers.is_empty() && !request.allow_data_loss
    })
}

/// A manager before 0.5.0 ignores `prune`.
fn cannot_prune(outcome: &str) -> api::Error {
    api::Error::new(
        Code::Conflict,
        "the leader runs a release before 0.5.0, which cannot prune for this client",
    )
    .remedy(format!("upgrade the managers, or use the `infrakit` of their release; {outcome}"))
}

pub(super) async fn plan(
    client: &Client,
    request: &pb::ApplyObjectsRequest,
) -> Result<pb::ObjectsPlan, api::Error> {
    let call = async |c: api::Services| match only_groups(request) {
        Some(groups) => Ok(c
            .groups()
            .plan(groups.clone())
            .await?
            .map(|it| pb::ObjectsPlan { groups: Some(it), ..Default::default() })),
        None => c.objects().plan(request.clone()).await,
    };
    let plan = validated(async || client.call(&call).await).await?;
    if !request.takeovers.is_empty() && plan.takeovers.is_none() {
        return Err(api::Error::new(
            Code::Conflict,
            "the leader runs a release before 0.5.0, which cannot rename or import",
        )
        .remedy("upgrade the managers; nothing was changed"));
    }
    if request.prune && plan.pruned.is_none() { Err(cannot_prune("nothing was changed")) } else { Ok(plan) }
}

pub(super) async fn apply(
    client: &Client,
    request: &pb::ApplyObjectsRequest,
) -> Result<pb::ObjectsApplied, api::Error> {
    // A manager before 0.5.0 would ignore them, and create new instances.
    if !request.takeovers.is_empty() && request.if_plan.is_none() {
        plan(client, request).await?;
    }
    let call = async |c: api::Services| match only_groups(request) {
        Some(groups) => Ok(c
            .groups()
            .commit(groups.clone())
            .await?
            .map(|it| pb::ObjectsApplied { groups: Some(it), ..Default::default() })),
        None => c.objects().apply(request.clone()).await,
    };
    let applied = validated(async || client.call(&call).await).await?;
    if request.prune && applied.pruned.is_none() {
        Err(cannot_prune("the specs were applied"))
    } else {
        Ok(applied)
    }
}

/// What the user adds to the specs or the saved plan.
pub(super) struct Consent {
    pub(super) note: String,
    pub(super) yes: bool,
    pub(super) allow_data_loss: bool,
}
