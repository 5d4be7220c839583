//! The scripts that restore an orchestrator's data on a machine, or repair its quorum there.

use blueprint::{CLUSTER_TAG, Orchestrator, group_name};
use futures_util::{StreamExt, stream};
use model::objects::owned::NO_FLAVOR;
use model::{Description, State, tags};
use spi::Location;
use template::shell_quote;

use crate::access::host_keys;
use crate::access::ssh::MAX_CONCURRENT_LOGINS;
use crate::backups::local_backup::LocalBackup;
use crate::failure::Failure;
use crate::provider::account::Asset;
use crate::spec::file::ClusterFile;
use crate::{console, exit};

const NODE_TAG: &str = "infrakit.kubernetes.node";
const LINK_TAG: &str = "infrakit_link";

/// The functions in the folder `repair`, followed by these commands.
pub(crate) fn script(file: &ClusterFile, commands: &str) -> String {
    let functions = match &file.cluster.orchestrator {
        Orchestrator::Kubernetes { .. } => include_str!("repair/kubernetes.sh").to_owned(),
        Orchestrator::Swarm { address_pool, .. } => {
            format!("pool={address_pool}\n{}", include_str!("repair/swarm.sh"))
        }
    };
    format!("{}{functions}{commands}\n", include_str!("repair/common.sh"))
}

/// Runs one of those functions on a control-plane machine, and returns its output.
pub(crate) async fn call(
    file: &ClusterFile,
    machine: &Description,
    function: &str,
) -> Result<String, Failure> {
    file.logins().remote(machine, None)?.run(&script(file, function)).await
}

pub(crate) fn groups(file: &ClusterFile) -> Vec<String> {
    file.cluster.pools().map(|it| group_name(&file.name, &it.name)).collect()
}

/// A control plane that still works is destroyed only for a snapshot that one of its machines can load. A failure on a broken machine
/// would prove nothing.
pub(crate) async fn try_snapshot(
    file: &ClusterFile,
    control_plane: &[Description],
    backup: &LocalBackup,
) -> Result<(), Failure> {
    const PATH: &str = "/var/lib/infrakit-boot/trial-snapshot";
    for remote in control_plane.iter().filter_map(|it| file.logins().remote(it, None).ok()) {
        if remote.run(&script(file, "has_quorum")).await.is_err() {
            continue;
        }
        console::note(&format!("trying the snapshot on {}", remote.login.address));
        let trial = async {
            remote.upload_stream(backup.snapshot_bytes, backup.snapshot().await?, PATH).await?;
            remote.run(&script(file, &format!("snapshot={PATH}\ntry_snapshot"))).await
        };
        return trial.await.map(drop).map_err(|it| {
            Failure::new("a trial restore has failed, so the running control plane was not touched").cause(it.cause).remedy(
                "choose another backup with --from; if the control-plane machine that ran the trial is faulty, switch it off; nothing was changed",
            )
        });
    }
    Ok(())
}

/// The script that the flavor runs on the seed. `machines` are those that the restored cluster has.
pub(crate) fn restore_script(file: &ClusterFile, machines: &[Asset], backup: &State) -> String {
    let tag = if file.cluster.is_kubernetes() { NODE_TAG } else { LINK_TAG };
    let nodes = Vec::from_iter(machines.iter().map(|it| it.tag(tag))).join(" ");
    let groups = groups(file);
    // A host may only be unreachable, and the machines of other groups are not listed.
    let mut flavored =
        backup.groups.iter().filter(|(_, it)| it.spec.template.flavor.plugin.as_str() != NO_FLAVOR);
    let is_complete =
        !file.blueprint.features().hosts && flavored.all(|(id, _)| groups.contains(&id.to_string()));
    script(
        file,
        &format!(
            "groups={} existing={} is_complete={is_complete}\nrestore \"$@\"",
            shell_quote(&groups.join(",")),
            shell_quote(&nodes)
        ),
    )
}

pub(crate) fn is_worker(file: &ClusterFile, asset: &Asset) -> bool {
    asset.plugin.as_str() == file.plugin.types[0]
        && asset.tag(CLUSTER_TAG) == file.name
        && asset.tag(tags::GROUP) != file.control_plane()
}

/// Whether the machine is a worker that the managers of this lineage have not created.
pub(crate) fn is_surviving_worker(file: &ClusterFile, machine: &Asset, lineage: u32) -> bool {
    is_worker(file, machine) && machine.lineage() != Some(lineage)
}

/// Connects the surviving workers to the restored control plane, also those that are newer than the backup. `lineage` is that of the
/// restored managers, whose own workers need no help. It fails for workers whose host keys the operator has yet to confirm.
pub(crate) async fn reconnect_workers(
    file: &ClusterFile,
    machines: &[Asset],
    seed: &str,
    lineage: u32,
) -> Result<(), Failure> {
    let Some(seed) = machines.iter().map(|it| &it.instance).find(|it| it.id.as_str() == seed) else {
        return Ok(());
    };
    let logins = file.logins();
    let manager = logins.remote(seed, None)?;
    let address = Location::of(seed).addresses.into_iter().next().unwrap_or_default();
    let nodes = manager.run(&script(file, "list_nodes")).await?;
    let reconnect = async |worker: &Description| {
        // The flavor replaces the token whenever a new machine has joined.
        let token = manager.run(&script(file, "join_token")).await?;
        let arguments = [&address, &nodes, &token].map(|it| shell_quote(it)).join(" ");
        let commands = format!("redirect_agent {}\nreconnect {arguments}", shell_quote(&address));
        logins.remote(worker, Some(seed))?.run(&script(file, &commands)).await
    };
    let reconnect_or_warn = async |worker: &Asset| {
        if reconnect(&worker.instance).await.is_err()
            && let Err(failure) = reconnect(&worker.instance).await
        {
            if failure.cause.contains(host_keys::REFUSAL) && !logins.knows_host_key(&worker.instance) {
                return Some(failure.cause);
            }
            console::warn(&format!(
                "cannot connect the worker {} to the restored cluster, so it may stay unhealthy: {}",
                worker.instance.id, failure.cause
            ));
        }
        None
    };
    let workers = machines.iter().filter(|it| is_surviving_worker(file, it, lineage));
    let results = stream::iter(workers).map(reconnect_or_warn).buffer_unordered(MAX_CONCURRENT_LOGINS);
    let refusals: Vec<String> = results.filter_map(std::future::ready).collect().await;
    if refusals.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        "cannot connect some workers to the restored cluster, because their SSH host keys are unknown",
    )
    .cause(refusals.join("\n"))
    .remedy("confirm their keys before healing replaces these workers")
    .exit(exit::UNREACHABLE))
}
