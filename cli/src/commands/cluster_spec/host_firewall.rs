//! Gives the running machines the rules of their own firewall, over SSH. New machines get them from the managers.

use api::{Client, Code, proto as pb};
use futures_util::{StreamExt, stream};

use super::file::ClusterFile;
use crate::commands::boot::firewall::update_script;
use crate::commands::cluster_access::members;
use crate::commands::request_id;
use crate::report::Failure;

/// This variable exists from before a change until every machine has the stored cluster's rules, so that the next `apply` completes an
/// update that was interrupted or has missed a machine.
const PENDING: &str = "infrakit.firewall-pending";
const MAX_CONCURRENT_LOGINS: usize = 8;

pub(crate) async fn mark_pending(client: &Client) -> Result<(), Failure> {
    let request = pb::SetVariableRequest {
        request_id: request_id(),
        key: PENDING.to_owned(),
        value: "true".to_owned(),
    };
    client.call(async |it| it.variables().set(request.clone()).await).await?;
    Ok(())
}

/// Updates every machine that it reaches, and then fails if it has missed one.
pub(crate) async fn update(file: &ClusterFile, client: &Client) -> Result<(), Failure> {
    let mut targets = Vec::new();
    // A worker has no API, so only declared hosts change its rules.
    for pool in file.cluster.pools().filter(|it| it.is_control_plane() || file.blueprint.features().hosts) {
        let script = update_script(&file.cluster.host_firewall_rules(pool.is_control_plane()));
        let machines = members::of_group(client, &blueprint::group_name(&file.name, &pool.name)).await?;
        targets.extend(machines.into_iter().map(|it| (it, script.clone())));
    }
    let logins = &file.logins();
    let updates = stream::iter(targets).map(|(machine, script)| async move {
        let result = async { logins.remote(&machine, None)?.run(&script).await }.await;
        result.err().map(|it| format!("{}: {}", machine.id, it.cause))
    });
    let results: Vec<Option<String>> = updates.buffered(MAX_CONCURRENT_LOGINS).collect().await;
    let missed = Vec::from_iter(results.into_iter().flatten());
    if missed.is_empty() {
        return Ok(());
    }
    Err(Failure::new("some machines still have the old firewall rules")
        .cause(missed.join("\n"))
        .remedy("apply the cluster's file again when they are reachable by SSH, or replace them"))
}

async fn try_to_complete(file: &ClusterFile, client: &Client) -> Result<(), Failure> {
    if !file.cluster.has_host_firewall() {
        return Ok(());
    }
    let request = pb::GetVariableRequest { key: PENDING.to_owned() };
    match client.call(async |it| it.variables().get(request.clone()).await).await {
        Err(error) if matches!(error.code, Code::NotFound) => return Ok(()),
        found => found?,
    };
    update(file, client).await?;
    let request = pb::RemoveVariableRequest { request_id: request_id(), key: PENDING.to_owned() };
    client.call(async |it| it.variables().remove(request.clone()).await).await?;
    Ok(())
}

/// `file` must be what the managers have stored. This only warns, because a dead machine must not fail the change that adds its
/// replacement.
pub(crate) async fn complete_pending(file: &ClusterFile, client: &Client) {
    if let Err(failure) = try_to_complete(file, client).await {
        crate::report::warn(&format!(
            "the firewall's update is incomplete; apply the cluster's file again to complete it: {}\n{}",
            failure.what, failure.cause
        ));
    }
}
