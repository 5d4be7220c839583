//! What requests about groups and objects have in common.

use std::time::Duration;

use api::{Client, proto as pb};
use clap::Args;

use super::validation::validated;
use crate::commands::{duration, request_id};
use crate::feature_level;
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

/// The part of a request that a manager before 0.5.0 would ignore, while it applies the rest.
fn newer_feature(request: &pb::ApplyObjectsRequest) -> Option<&'static str> {
    if request.if_plan.is_some() {
        Some("a saved plan")
    } else if request.prune {
        Some("--prune")
    } else if !request.takeovers.is_empty() {
        Some("imports and renames")
    } else {
        None
    }
}

async fn check_level(client: &Client, request: &pb::ApplyObjectsRequest) -> Result<(), api::Error> {
    match newer_feature(request) {
        Some(feature) => feature_level::require(client, feature).await,
        None => Ok(()),
    }
}

pub(super) async fn plan(
    client: &Client,
    request: &pb::ApplyObjectsRequest,
) -> Result<pb::ObjectsPlan, api::Error> {
    check_level(client, request).await?;
    let call = async |c: api::Services| c.objects().plan(request.clone()).await;
    validated(async || client.call(&call).await).await
}

pub(super) async fn apply(
    client: &Client,
    request: &pb::ApplyObjectsRequest,
) -> Result<pb::ObjectsApplied, api::Error> {
    check_level(client, request).await?;
    let call = async |c: api::Services| c.objects().apply(request.clone()).await;
    validated(async || client.call(&call).await).await
}

/// What the user adds to the specs or the saved plan.
pub(super) struct Consent {
    pub(super) note: String,
    pub(super) yes: bool,
    pub(super) allow_data_loss: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_that_0_4_0_would_misread_need_the_feature_level() {
        let plain = pb::ApplyObjectsRequest {
            objects: vec![pb::ObjectSpec::default()],
            apply_set: "prod".to_owned(),
            note: "why".to_owned(),
            allow_data_loss: true,
            ..pb::CommitRequest::default().into()
        };
        assert_eq!(newer_feature(&plain), None);
        for request in [
            pb::ApplyObjectsRequest { prune: true, ..plain.clone() },
            pb::ApplyObjectsRequest { takeovers: vec![pb::Takeover::default()], ..plain.clone() },
            api::PlanFile::default().into_request(Vec::new()),
        ] {
            assert!(newer_feature(&request).is_some(), "{request:?}");
        }
    }
}
