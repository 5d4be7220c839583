//! Gives the running machines the rules of their own firewall, over SSH. New machines get them from the managers.

use std::net::IpAddr;

use agent::boot::firewall::update_script;
use api::{Client, Code, proto as pb};
use blueprint::NodePool;
use futures_util::{StreamExt, stream};
use model::GroupId;
use spi::Location;

use super::file::ClusterFile;
use crate::console;
use crate::failure::Failure;
use crate::managers::members;
use crate::managers::requests::request_id;

/// This variable exists from before a change until every machine has the stored cluster's rules, so that the next `apply` completes an
/// update that was interrupted or has missed a machine.
const PENDING: &str = "infrakit.firewall-pending";
const MAX_CONCURRENT_LOGINS: usize = 8;

pub async fn mark_pending(client: &Client) -> Result<(), Failure> {
    let request = pb::SetVariableRequest {
        request_id: request_id(),
        key: PENDING.to_owned(),
        value: "true".to_owned(),
    };
    client.call(async |it| it.variables().set(request.clone()).await).await?;
    Ok(())
}

/// Refuses rules that would block the running machines, and with them every successor in the same network.
pub(super) async fn check_members_are_nodes(
    file: &ClusterFile,
    groups: &[GroupId],
    client: &Client,
) -> Result<(), Failure> {
    if file.blueprint.features().hosts || file.cluster.flavor["BootService"]["Firewall"] == false {
        return Ok(());
    }
    let ranges = file.cluster.node_ranges();
    let is_node = |address: &String| {
        address.parse::<IpAddr>().is_ok_and(|it| ranges.iter().any(|range| range.contains(&it)))
    };
    for group in groups {
        for member in members::of_group(client, group.as_str()).await? {
            let addresses = Location::of(&member).addresses;
            if !addresses.is_empty() && !addresses.iter().any(is_node) {
                let what = format!(
                    "Provider.Network: the firewall would block the member `{}`, which has {}",
                    member.id,
                    addresses.join(" and ")
                );
                return Err(file
                    .invalid(what)
                    .remedy("set that field to the machines' range; nothing was changed"));
            }
        }
    }
    Ok(())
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
    if !file.cluster.has_host_firewall() {
        return Ok(());
    }
    let request = pb::GetVariableRequest { key: PENDING.to_owned() };
    match client.call(async |it| it.variables().get(request.clone()).await).await {
        Err(error) if matches!(error.code, Code::NotFound) => return Ok(()),
        found => found?,
    };
    // A worker has no API, so only the nodes' addresses change its rules.
    let has_ranges = file.blueprint.features().hosts || file.cluster.provider.range.is_some();
    update(
        file,
        &Vec::from_iter(file.cluster.pools().filter(|it| it.is_control_plane() || has_ranges)),
        client,
    )
    .await?;
    let request = pb::RemoveVariableRequest { request_id: request_id(), key: PENDING.to_owned() };
    client.call(async |it| it.variables().remove(request.clone()).await).await?;
    Ok(())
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
