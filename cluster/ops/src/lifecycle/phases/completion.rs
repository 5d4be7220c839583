//! The phases from the first running manager to a tested cluster.

use crate::access::credentials;
use crate::control_plane::repair;
use crate::lifecycle::growth;
use crate::lifecycle::run::{Run, provided};
use crate::lifecycle::runner::{Phase, PhaseResult, Progress};
use crate::login::session::Session;
use crate::managers::requests;
use crate::spec::update::stored;
use crate::{backups, console};

/// Saving the context stores `Running`.
pub(super) const LOG_IN: Phase<Run> = Phase::new("logging in", |run| Box::pin(log_in(run)));

/// The managers take their first backup before the cluster is complete.
pub(super) const SAVE_BACKUP_KEY: Phase<Run> =
    Phase::new("fetching the key of the backups", |run| Box::pin(save_backup_key(run)))
        .done_if(|progress| progress.file.cluster.backups.is_none());

pub(super) const AWAIT_MACHINES: Phase<Run> =
    Phase::new("waiting for the other machines", |run| Box::pin(await_machines(run))).done_if(is_observed);

/// This precedes the test, because the operator needs access to examine a failure.
pub(super) const SAVE_ACCESS: Phase<Run> =
    Phase::new("configuring the clients on this machine", |run| Box::pin(save_access(run)));

pub(super) const TEST: Phase<Run> =
    Phase::new("running a test workload", |run| Box::pin(test(run))).done_if(is_observed);

/// After a restore too: if it went back to an earlier backup, the latest one has the data that the operator discarded.
pub(super) const BACK_UP: Phase<Run> = Phase::new("taking a backup", |run| Box::pin(back_up(run)))
    .done_if(|progress| progress.applied.cluster.backups.is_none());

/// This comes last, so that a broken service keeps no other phase from running.
pub(super) const AWAIT_SERVICES: Phase<Run> =
    Phase::new("waiting for the services", |run| Box::pin(await_services(run))).done_if(is_observed);

/// A recovery of such a cluster only repairs its quorums.
fn is_observed(progress: &Progress<'_>) -> bool {
    progress.applied.cluster.is_observed()
}

async fn await_services(run: &mut Run) -> PhaseResult {
    Ok(growth::await_services(&provided(run.session.as_ref()).client, &run.file, run.until, &mut run.steps)
        .await?)
}

async fn log_in(run: &mut Run) -> PhaseResult {
    let Run { file, account, record, steps, has_replaced_seed, .. } = run;
    let mut machines = account.machines().await?;
    machines.retain(|machine| machine.owner() == record.id);
    machines.sort_by_key(|machine| machine.instance.id.as_str() != record.seed);
    let session = Session::open(file, &account.control_plane_in(&machines)).await.map_err(|failure| {
        let remedy = "the first machine is gone; if it was lost before it had finished its boot, the other machines cannot form a cluster";
        if *has_replaced_seed { failure.remedy(remedy) } else { failure }
    })?;
    let command = session.save_context(file, record).await?;
    steps.done(&format!("the first manager runs; see `{command}`"));
    let (applied, _) = stored(&session.client, &file.name).await?;
    let written = requests::comparable(&session.client, file.properties.clone(), &applied.properties).await?;
    if written != applied.properties {
        console::warn(&format!(
            "the cluster differs from the file; run `infrakit apply {}` to change it",
            file.argument()
        ));
    }
    run.machines = machines;
    run.session = Some(session);
    run.applied = Some(applied);
    Ok(())
}

async fn save_backup_key(run: &mut Run) -> PhaseResult {
    let sentence = credentials::save_key(&provided(run.session.as_ref()).client, &run.file.name).await?;
    run.commands = format!("\n{sentence}");
    Ok(())
}

async fn await_machines(run: &mut Run) -> PhaseResult {
    Ok(growth::follow(&provided(run.session.as_ref()).client, &run.file, run.until, &mut run.steps).await?)
}

async fn save_access(run: &mut Run) -> PhaseResult {
    let commands = provided(run.session.as_ref()).save_all(&run.file, &mut run.record).await?;
    run.commands.insert_str(0, &commands);
    Ok(())
}

async fn test(run: &mut Run) -> PhaseResult {
    let remote = &provided(run.session.as_ref()).remote;
    let tested = growth::test_network(&run.file, remote).await.map(|reached| run.steps.done(&reached));
    // A restore lets the system bypass the admission webhooks, and a creation may be completing an interrupted restore.
    if run.file.cluster.is_kubernetes() && run.recovery.is_none() {
        remote.run(&repair::script(&run.file, "end_webhook_exemption")).await?;
    }
    Ok(tested?)
}

async fn back_up(run: &mut Run) -> PhaseResult {
    let session = provided(run.session.as_ref());
    let applied = provided(run.applied.as_ref());
    if !backups::can_be_taken(&applied.cluster, &session.client).await? {
        return Ok(());
    }
    match backups::take_on(&session.remote).await {
        Ok(taken) => {
            run.steps.done(&backups::describe(&taken));
            if run.declared.is_some() && run.restore.is_none() {
                backups::check_outlives_machine(applied, &taken)?;
            }
        }
        // The restore has succeeded, and a script that repeated it would destroy the new control plane.
        Err(failure) if run.restore.is_some() => console::warn(&format!(
            "cannot back up the restored cluster, so the latest backup may have other data: {}; repair the storage, and run `infrakit cluster backup {}`",
            failure.cause,
            run.file.argument()
        )),
        Err(failure) => return Err(failure.into()),
    }
    Ok(())
}
