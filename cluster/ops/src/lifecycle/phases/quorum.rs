//! The phases of a recovery that make the survivor the only voter. They store no progress, because each run examines the machines.

use std::time::Instant;

use api::proto::member_request::Order;

use crate::control_plane::old_machines::{self, Access, Fate};
use crate::control_plane::repair;
use crate::exit;
use crate::failure::Failure;
use crate::lifecycle::run::{Run, provided};
use crate::lifecycle::runner::{Phase, PhaseResult};
use crate::login::check_is_founded;
use crate::login::session::Session;
use crate::spec::update::stored;

pub(super) const REMOVE_OTHERS: Phase<Run> =
    Phase::new("removing the other control-plane machines", |run| Box::pin(remove_others(run)));

pub(super) const REPAIR: Phase<Run> =
    Phase::new("making the survivor the only voter", |run| Box::pin(repair_quorums(run)));

pub(super) const LOG_IN: Phase<Run> = Phase::new("logging in", |run| Box::pin(log_in(run)));

async fn remove_others(run: &mut Run) -> PhaseResult {
    let Run { file, account, until, steps, .. } = run;
    let recovery = provided(run.recovery.as_mut());
    let remaining =
        old_machines::remove(file, account, &recovery.others, recovery.consent(), |_| false, *until, steps)
            .await?;
    let fates = Vec::from_iter(recovery.others.iter().map(|machine| machine.fate(recovery.consent())));
    let mut retired = 0;
    for (machine, _) in recovery.others.iter_mut().zip(fates).filter(|(_, fate)| *fate == Fate::Retire) {
        machine.access = Access::Retired;
        retired += 1;
    }
    if account.control_plane_in(&remaining).len() > 1 + retired {
        let failure = Failure::new(
            "the recovery stopped, because the provider now lists another control-plane machine",
        );
        return Err(failure.remedy("run the command again").exit(exit::CONFLICT).into());
    }
    Ok(())
}

async fn repair_quorums(run: &mut Run) -> PhaseResult {
    let survivor = &provided(run.recovery.as_ref()).survivor;
    run.steps.done(&format!("repairing the quorums on {}", survivor.id));
    let repaired = repair::call(&run.file, survivor, "recover").await;
    repaired
        .map_err(|failure| failure.remedy("run the command again; the machine keeps its earlier data"))?;
    Ok(())
}

/// Also keeps the managers from destroying the retired machines.
async fn log_in(run: &mut Run) -> PhaseResult {
    let recovery = provided(run.recovery.as_ref());
    let session = Session::open(&run.file, std::slice::from_ref(&recovery.survivor)).await?;
    check_is_founded(&run.file, &session).await?;
    session.save_context(&run.file, &mut run.record).await?;
    let slots = diagnosis::reads::group(&session.client, &run.file.control_plane()).await?.slots;
    for machine in recovery.others.iter().filter(|machine| machine.access == Access::Retired) {
        let id = machine.instance.id.as_str();
        if slots.iter().any(|slot| slot.instance == id) {
            session.order(id, Order::Preserve).await?;
        }
    }
    run.applied = Some(stored(&session.client, &run.file.name).await?.0);
    run.session = Some(session);
    // The new machines get the whole timeout.
    run.until = Instant::now() + run.timeout;
    Ok(())
}
