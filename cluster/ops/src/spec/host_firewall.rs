//! Loads firewall rules over SSH where no agent can do it: for an operator who is locked out, and for workers that survive a restore.

use agent::boot::firewall::update_script;
use api::Client;
use blueprint::NodePool;
use futures_util::{StreamExt, stream};

use super::file::ClusterFile;
use crate::access::ssh::MAX_CONCURRENT_LOGINS;
use crate::failure::Failure;
use crate::managers::members;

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
    Err(Failure::new("some machines still have the old firewall rules").cause(missed.join("\n")))
}
