//! The phases in which a restore differs from a creation.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::last_backup::cluster_in;
use blueprint::group_name;
use model::objects::owned;
use model::secret::SecretName;
use model::state::Rebuild;
use model::{Description, Generation, GroupId, InstanceRef, ObjectKey, State, tags};

use super::first_machine::{classify_boot, has_booted};
use crate::access::home::{self, StoredPhase};
use crate::backups::local_backup::LocalBackup;
use crate::console;
use crate::control_plane::{newer_volumes, repair};
use crate::failure::Failure;
use crate::lifecycle::run::{Run, provided};
use crate::lifecycle::runner::{Phase, PhaseResult, Progress};
use crate::lifecycle::{restore_steps, seed};
use crate::provider::account::Asset;
use crate::provider::teardown;
use crate::spec::file::ClusterFile;
use crate::spec::host_firewall;

pub(super) const PREPARE_STATE: Phase<Run> =
    Phase::new("preparing the state from the backup", |run| Box::pin(prepare_state(run)))
        .done_if(|progress| progress.record.phase != StoredPhase::Fencing)
        .stores_before(StoredPhase::Fencing)
        .stores_after(StoredPhase::Creating);

pub(super) const END_OLD_CONTROL_PLANE: Phase<Run> =
    Phase::new("ending the old control plane once the first machine has its packages", |run| {
        Box::pin(end_old_control_plane(run))
    })
    .done_if(has_no_old_control_plane);

pub(super) const INSPECT_SURVIVORS: Phase<Run> =
    Phase::new("inspecting the surviving machines", |run| Box::pin(inspect_survivors(run)))
        .done_if(has_booted);

pub(super) const RECONNECT_WORKERS: Phase<Run> =
    Phase::new("connecting the surviving workers", |run| Box::pin(reconnect_workers(run)));

pub(super) const END_RESTORE: Phase<Run> =
    Phase::new("completing the restore", |run| Box::pin(end_restore(run))).done_if(|progress| {
        progress.restore.is_none()
            && progress.record.restores.is_none()
            && !progress.record.has_pending_protections()
    });

pub(super) const PROTECT_WORKERS: Phase<Run> =
    Phase::new("protecting the adopted workers again", |run| Box::pin(protect_workers(run)))
        .done_if(|progress| !progress.record.has_pending_protections());

/// Only for existing hosts. At another provider, a new machine may have the address of an old one, but not its volumes.
pub(super) const RESTORE_LABELS: Phase<Run> = Phase::new("labelling the hosts' nodes", |run| {
    Box::pin(restore_labels(run))
})
.done_if(|progress| !progress.file.blueprint.features().hosts || progress.file.cluster.is_kubernetes());

/// Destroys the seed of an earlier attempt, and the old control plane if the seed needs one of its hosts. Then writes the data directory of
/// the temporary manager.
async fn prepare_state(run: &mut Run) -> PhaseResult {
    let Run { file, account, record, until, steps, .. } = run;
    let restore = provided(run.restore.as_mut());
    let is_abandoned = |asset: &Asset| {
        asset.tag(tags::GROUP) == account.control_plane && restore_steps::is_own_seed(record, asset)
    };
    let mut survivors = teardown::destroy(&*account, is_abandoned, *until, steps).await?;
    // The first listing may have been incomplete.
    let is_known = |machine: &Description| record.replaces.contains(&machine.id.to_string());
    if let Some(late) = account.control_plane_in(&survivors).into_iter().find(|machine| !is_known(machine)) {
        return Err(restore_steps::foreign_machine(late.id.as_str()).into());
    }
    if restore.is_in_place(file) {
        restore.fence(file, account, record, *until, steps).await?;
        restore.old.clear();
        survivors = account.list().await?;
    }
    record.lineage =
        write_state(file, restore.backup.managers.clone(), &survivors, restore.is_moving).await?;
    Ok(())
}

/// Creates the temporary manager's data directory. Returns that manager's lineage.
async fn write_state(
    file: &ClusterFile,
    mut backup: raft::Backup,
    survivors: &[Asset],
    is_moving: bool,
) -> Result<u32, Failure> {
    let reference = |it: &Asset| InstanceRef::new(&it.plugin, &it.instance.id);
    let listed = BTreeSet::from_iter(survivors.iter().map(reference));
    let is_gone = |it: &InstanceRef| {
        file.plugin.types.iter().any(|name| name == it.plugin.as_str()) && !listed.contains(it)
    };
    let resources = model::objects::key(&format!("resource/{}", file.name)).map_err(Failure::new)?;
    let control_plane = GroupId::new(file.control_plane());
    // A repeated restore finds what the first one has created in the new location, and adopts it.
    if is_moving && let Some((object, cluster)) = cluster_in(&backup.state) {
        let pools = cluster
            .workers
            .iter()
            .map(|it| ObjectKey::group(&GroupId::new(group_name(&file.name, &it.name))));
        let keys = Vec::from_iter(pools.chain([object.spec.key.clone(), resources.clone()]));
        backup.state.forget_for_relocation(&keys, survivors.iter().all(|it| it.holds_data));
    }
    let old = survivors.iter().filter(|it| it.tag(tags::GROUP) == control_plane.as_str());
    let generation = |it: &Asset| Generation(it.tag(tags::GENERATION).parse().unwrap_or_default());
    let old_machines = Vec::from_iter(old.map(|it| (reference(it), generation(it))));
    let rebuild = Rebuild {
        control_plane: &control_plane,
        old_machines: &old_machines,
        resources: &resources,
        is_gone: &is_gone,
    };
    backup.state.begin_rebuild(&rebuild, backup.head.last);
    forget_lost_outputs(&mut backup.state, &resources);
    // Without its record, the Kubernetes flavor lets one machine run `kubeadm init` again, with the cluster's keys.
    backup.state.secrets.remove(&SecretName::new(format!("kubernetes.{}.state", file.name)));
    let directory = seed::data_directory(&file.name)?;
    home::remove_directory(&directory)?;
    home::create_directory(&directory)?;
    Ok(manager::recovery::restore(backup, &directory, seed::MANAGER_NAME, "127.0.0.1:1").await?.lineage)
}

/// The provider would reject groups whose references still resolve to a deleted network.
fn forget_lost_outputs(state: &mut State, resources: &ObjectKey) {
    let Some(object) = state.objects.get_mut(resources).map(Arc::make_mut) else { return };
    for (name, record) in object.records.clone() {
        if state.groups.get(&owned::group_id(resources, &name)).is_some_and(|it| it.running() == 0) {
            let mut record: serde_json::Value = serde_json::from_str(&record).unwrap_or_default();
            record["Output"].take();
            object.records.insert(name, record.to_string().into());
        }
    }
}

fn has_no_old_control_plane(progress: &Progress<'_>) -> bool {
    let Some(restore) = progress.restore.filter(|restore| !restore.old.is_empty()) else { return true };
    match progress.record.phase {
        StoredPhase::HandingOver | StoredPhase::Running => true,
        // In place, `PREPARE_STATE` ends the old control plane.
        StoredPhase::Fencing => restore.is_in_place(progress.file),
        _ => false,
    }
}

/// The old machines stay untouched until the seed has proved that it can install the orchestrator.
async fn end_old_control_plane(run: &mut Run) -> PhaseResult {
    let Run { file, account, record, until, steps, .. } = run;
    let seed = provided(run.seed.as_ref());
    let installed = seed.await_installation(*until, steps).await;
    classify_boot(seed, installed).await?;
    Ok(provided(run.restore.as_ref()).fence(file, account, record, *until, steps).await?)
}

/// Finds the retired machines and the workers with newer volumes, which the state for the seed has to name.
async fn inspect_survivors(run: &mut Run) -> PhaseResult {
    let Run { file, account, record, .. } = run;
    let seed = provided(run.seed.as_mut());
    let backup = &provided(run.restore.as_ref()).backup.managers.state;
    let machines = account.machines().await?;
    let listed = account.control_plane_in(&machines).into_iter().map(|machine| machine.id);
    seed.retired = listed.filter(|id| record.replaces.contains(&id.to_string())).collect();
    seed.newer_holders = newer_volumes::find(file, record, &machines, &seed.machine, backup).await;
    Ok(())
}

async fn reconnect_workers(run: &mut Run) -> PhaseResult {
    let Run { file, record, machines, .. } = run;
    let session = provided(run.session.as_ref());
    if file.cluster.has_host_firewall() {
        // The surviving workers may not admit the hosts that the file has now.
        let pools = Vec::from_iter(&file.cluster.workers);
        if let Err(failure) = host_firewall::update(file, &pools, &session.client).await {
            console::warn(&format!("{}: {}", failure.what, failure.cause));
        }
    }
    let lineage = session.client.status().await?.lineage;
    let reconnected = repair::reconnect_workers(file, machines, &record.seed, lineage).await;
    // Healing must not replace a protected worker while the operator confirms its host key.
    if reconnected.is_err() {
        restore_steps::protect_again(file, session, record).await?;
    }
    Ok(reconnected?)
}

async fn end_restore(run: &mut Run) -> PhaseResult {
    let Run { file, record, .. } = run;
    restore_steps::protect_again(file, provided(run.session.as_ref()), record).await?;
    // The data is back, so a later restore is a new one.
    if record.restores.take().is_some() {
        record.save(&file.name)?;
        LocalBackup::remove(&file.name)?;
    }
    Ok(())
}

async fn protect_workers(run: &mut Run) -> PhaseResult {
    restore_steps::protect_again(&run.file, provided(run.session.as_ref()), &mut run.record).await?;
    for member in std::mem::take(&mut run.record.protected_members) {
        console::warn(&format!("{member} was protected, and is no member of the restored cluster"));
    }
    Ok(())
}

async fn restore_labels(run: &mut Run) -> PhaseResult {
    provided(run.session.as_ref()).remote.run(&repair::script(&run.file, "restore_labels")).await?;
    Ok(())
}
