//! The phases that create the seed, and give it the state of the temporary manager.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::access::home::{Record, StoredPhase};
use crate::exit;
use crate::failure::Failure;
use crate::lifecycle::handover::Seed;
use crate::lifecycle::run::{Run, provided};
use crate::lifecycle::runner::{Operation, Phase, PhaseError, PhaseResult, Progress};
use crate::lifecycle::{restore_steps, seed};
use crate::provider::account::{Account, Asset, POLL_INTERVAL};
use crate::provider::teardown;

/// How long a concurrent creation gets to withdraw.
const RIVAL_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) const DISCARD_EARLIER_ATTEMPT: Phase<Run> =
    Phase::new("removing the earlier attempt", |run| Box::pin(discard(run)))
        .done_if(|progress| progress.record.phase != StoredPhase::Discarding);

/// The temporary manager runs only within this phase. It stores `Creating` as soon as it knows the cluster's ID, before it gets any spec.
pub(super) const CREATE: Phase<Run> = Phase::new("preparing the first machine", |run| Box::pin(create(run)))
    .done_if(|progress| progress.record.phase.has_created_seed())
    .stores_after(StoredPhase::Seeded)
    .reports(|progress| format!("created the first machine, instance {}", progress.record.seed));

pub(super) const BOOT: Phase<Run> =
    Phase::new("connecting to the first machine", |run| Box::pin(boot(run))).done_if(has_booted);

pub(super) const HAND_OVER: Phase<Run> =
    Phase::new("finishing the boot of the first machine", |run| Box::pin(hand_over(run)))
        .done_if(has_booted)
        .stores_before(StoredPhase::HandingOver);

pub(super) const REMOVE_ABANDONED: Phase<Run> =
    Phase::new("removing the abandoned attempts", |run| Box::pin(remove_abandoned(run)))
        .done_if(|progress| progress.record.abandoned.is_empty());

pub(super) fn has_booted(progress: &Progress<'_>) -> bool {
    progress.record.phase == StoredPhase::Running || progress.has_replaced_seed
}

async fn discard(run: &mut Run) -> PhaseResult {
    Ok(run.discard().await?)
}

async fn create(run: &mut Run) -> PhaseResult {
    let Run { file, account, record, until, steps, .. } = run;
    steps.waits("preparing", "an image is built only once, and takes minutes");
    file.prepare().await?;
    let seed = seed::create(file, provided(run.declared.as_ref()), account, record, *until, steps).await?;
    if run.restore.is_some() {
        restore_steps::check_is_own_seed(account, record, &seed).await?;
    }
    record.seed = seed;
    Ok(())
}

async fn boot(run: &mut Run) -> PhaseResult {
    let Run { file, account, record, restore, until, steps, .. } = run;
    let may_have_state = record.phase == StoredPhase::HandingOver;
    if may_have_state
        && account.machines().await?.iter().all(|machine| machine.instance.id.as_str() != record.seed)
    {
        run.has_replaced_seed = true;
        return Ok(());
    }
    let start = async {
        let mut seed = Seed::connect(file, account, record, *until, steps).await?;
        if seed.is_unusable().await? {
            let failure = Failure::new(
                "the first control-plane machine could no longer finish its boot, and was removed",
            )
            .cause("the attempt was too old for its boot tokens, or the upload of the cluster's state was cancelled");
            return Err(PhaseError::Discard(failure.remedy("run this command again")));
        }
        seed.verify_host_key().await?;
        seed.check_address()?;
        if let Some(restore) = restore {
            let mut machines = account.machines().await?;
            machines.retain(|machine| !record.replaces.contains(&machine.instance.id.to_string()));
            seed.load(&restore.backup, &machines, steps).await?;
        }
        seed.start_boot(steps).await?;
        if seed.is_founder().await? {
            seed.upload_state(steps).await?;
        }
        steps.waits("booting the first machine, and checking that no other command creates this cluster", "");
        Ok(seed)
    };
    // The machines can boot meanwhile, because none joins before the seed is released. Until then they hold no data.
    let check = async {
        if !may_have_state && has_rival(account, record).await? {
            let failure = Failure::new(format!("another command is creating a cluster named `{}`", file.name))
                .remedy("this command has removed what it had created; log in to the other cluster, or use another name");
            return Err(PhaseError::Discard(failure.exit(exit::CONFLICT)));
        }
        Ok(())
    };
    let (seed, ()) = tokio::try_join!(start, check)?;
    run.seed = Some(seed);
    Ok(())
}

/// Each creation first creates its seed, and then looks for other machines for the listing lag, so at least one of two sees the other.
/// None continues while it sees another. The one with the lower ID waits for the other to withdraw.
///
/// Two restores have the same owner, so they compare the IDs of their seeds.
async fn has_rival(account: &Account, record: &Record) -> Result<bool, Failure> {
    let began = Instant::now();
    loop {
        let waited = began.elapsed();
        let lag = account.lag().await?;
        let mut machines = account.machines().await?;
        // A provider may add a new machine's tags one by one.
        machines.retain(|it| !it.owner().is_empty() && !record.has_abandoned(it.owner()));
        let (own, all): (_, Vec<_>) = match record.restores {
            None => (&record.id, machines.iter().map(|it| it.owner().to_owned()).collect()),
            Some(_) => (
                &record.seed,
                account
                    .control_plane_in(&machines)
                    .iter()
                    .map(|it| it.id.to_string())
                    .filter(|it| !record.replaces.contains(it))
                    .collect(),
            ),
        };
        match all.iter().filter(|it| *it != own).min() {
            None if waited >= lag => return Ok(false),
            Some(other) if other < own || waited > lag + RIVAL_TIMEOUT => return Ok(true),
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

async fn hand_over(run: &mut Run) -> PhaseResult {
    let seed = provided(run.seed.take());
    if !seed.is_founder().await? {
        seed.upload_state(&mut run.steps).await?;
    }
    seed.release(&mut run.steps).await?;
    let booted = seed.follow(run.until, &mut run.steps).await;
    classify_boot(&seed, booted).await
}

/// A boot that has failed because a download site blocks the seed's address can succeed on another machine.
pub(super) async fn classify_boot(seed: &Seed, result: Result<(), Failure>) -> PhaseResult {
    let Err(failure) = result else { return Ok(()) };
    if !seed.is_blocked().await {
        return Err(PhaseError::Failed(failure));
    }
    let remedy =
        "run this command again, or set Install.Mirror and Install.RegistryMirrors in Kubernetes.Properties";
    Err(PhaseError::Retry(failure.remedy(remedy)))
}

async fn remove_abandoned(run: &mut Run) -> PhaseResult {
    let is_abandoned = |asset: &Asset| run.record.has_abandoned(asset.owner()) && !asset.holds_data;
    teardown::destroy(&run.account, is_abandoned, run.until, &mut run.steps).await?;
    run.record.abandoned.clear();
    Ok(run.record.save(&run.file.name)?)
}
