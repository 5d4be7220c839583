//! The scripts that restore an orchestrator's data on a machine, or repair its quorum there.

use blueprint::{Orchestrator, group_name};
use futures_util::{StreamExt, stream};
use model::{Description, GroupId, InstanceRef, State};
use spi::Location;
use template::shell_quote;

use super::account::Asset;
use super::local_backup::LocalBackup;
use crate::commands::cluster_spec::file::ClusterFile;
use crate::report::{self, Failure};

const NODE_TAG: &str = "infrakit.kubernetes.node";
/// sshd refuses more than ten concurrent logins.
const MAX_CONCURRENT_LOGINS: usize = 8;

/// The functions `has_data`, `has_quorum`, `rehearse`, `try_snapshot`, `force_quorum` and `restore`, followed by these commands.
pub(super) fn script(file: &ClusterFile, commands: &str) -> String {
    let functions = match &file.cluster.orchestrator {
        Orchestrator::Kubernetes { .. } => include_str!("repair/kubernetes.sh").to_owned(),
        Orchestrator::Swarm { address_pool, .. } => {
            format!("pool={address_pool}\n{}", include_str!("repair/swarm.sh"))
        }
    };
    format!("{}{functions}{commands}\n", include_str!("repair/common.sh"))
}

fn groups(file: &ClusterFile) -> Vec<String> {
    file.cluster.pools().map(|it| group_name(&file.name, &it.name)).collect()
}

/// A provider destroys a machine whether it answers or not. An existing host that is only cut off would keep running the old cluster.
pub(super) async fn check_can_fence(
    file: &ClusterFile,
    machines: &[Description],
    are_off: bool,
) -> Result<(), Failure> {
    for machine in machines.iter().filter(|_| file.blueprint.features().hosts && !are_off) {
        file.logins().remote(machine, None)?.run(":").await.map_err(|it| {
            Failure::new(format!("cannot stop `{}`, which may still run the old control plane", machine.id))
                .cause(it.cause)
                .remedy("switch the unreachable hosts off, and pass --hosts-are-off; nothing was changed")
                .exit(report::REFUSED)
        })?;
    }
    Ok(())
}

/// A control plane that still works is destroyed only for a snapshot that one of its machines can load. A failure on a broken machine
/// would prove nothing.
pub(super) async fn try_snapshot(
    file: &ClusterFile,
    control_plane: &[Description],
    backup: &LocalBackup,
) -> Result<(), Failure> {
    const PATH: &str = "/var/lib/infrakit-boot/trial-snapshot";
    for remote in control_plane.iter().filter_map(|it| file.logins().remote(it, None).ok()) {
        if remote.run(&script(file, "has_quorum")).await.is_err() {
            continue;
        }
        report::note(&format!("trying the snapshot on {}", remote.login.address));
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

/// The script that the flavor runs on the seed. `machines` are those that exist.
pub(super) fn restore_script(file: &ClusterFile, machines: &[Asset]) -> String {
    let nodes = Vec::from_iter(machines.iter().map(|it| it.tag(NODE_TAG))).join(" ");
    script(
        file,
        &format!(
            "groups={} existing={}\nrestore \"$@\"",
            shell_quote(&groups(file).join(",")),
            shell_quote(&nodes)
        ),
    )
}

/// A running Swarm worker calls only the managers that it knows. A Kubernetes worker finds the new ones by itself.
pub(super) async fn reconnect_workers(file: &ClusterFile, machines: &[Asset], seed: &str, backup: &State) {
    let seed = machines.iter().map(|it| &it.instance).find(|it| it.id.as_str() == seed);
    let Some(seed) = seed.filter(|_| !file.cluster.is_kubernetes()) else { return };
    let address = Location::of(seed).addresses.into_iter().next().unwrap_or_default();
    let (script, logins, groups) =
        (script(file, &format!("reconnect {}", shell_quote(&address))), file.logins(), groups(file));
    let reconnect = async |it: &Asset| {
        if let Err(failure) = async { logins.remote(&it.instance, Some(seed))?.run(&script).await }.await {
            report::warn(&format!(
                "the worker {} will be replaced unless its Docker Engine restarts: {}",
                it.instance.id, failure.cause
            ));
        }
    };
    let workers = machines.iter().filter(|it| {
        let member = InstanceRef::new(&it.plugin, &it.instance.id);
        groups[1..]
            .iter()
            .filter_map(|it| backup.group(&GroupId::new(it)))
            .any(|it| it.occupied(&member).is_some())
    });
    stream::iter(workers).for_each_concurrent(MAX_CONCURRENT_LOGINS, reconnect).await;
}
