//! Gives the running machines the rules of their own firewall, over SSH. New machines get them from the managers.

use agent::boot::firewall::update_script;
use api::Client;
use blueprint::NodePool;
use futures_util::{StreamExt, stream};

use super::file::ClusterFile;
use super::pending::Pending;
use crate::access::ssh::MAX_CONCURRENT_LOGINS;
use crate::console;
use crate::failure::Failure;
use crate::managers::members;

pub async fn mark_pending(client: &Client) -> Result<(), Failure> {
    Pending::FIREWALL.set(client).await
}

/// Updates every machine of these pools that it reaches, and then fails if it has missed one.
pub async fn update(file: &ClusterFile, pools: &[&NodePool], client: &Client) -> Result<(), Failure> {
    let mut targets = Vec::new();
    for pool in pools {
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
    if !file.cluster.has_host_firewall() || !Pending::FIREWALL.is_set(client).await? {
        return Ok(());
    }
    // A worker has no API, so only the nodes' addresses change its rules.
    let has_ranges = file.blueprint.features().hosts || file.cluster.provider.range.is_some();
    update(
        file,
        &Vec::from_iter(file.cluster.pools().filter(|it| it.is_control_plane() || has_ranges)),
        client,
    )
    .await?;
    Pending::FIREWALL.clear(client).await
}

/// `file` must be what the managers have stored. This only warns, because a dead machine must not fail the change that adds its
/// replacement.
pub async fn complete_pending(file: &ClusterFile, client: &Client) {
    if let Err(failure) = try_to_complete(file, client).await {
        console::warn(&format!(
            "the firewall's update is incomplete; apply the cluster's file again to complete it: {}\n{}",
            failure.what, failure.cause
        ));
    }
}
