//! Stops managers while their machines are destroyed. A timer on each machine starts its manager again, so even a command that is killed
//! does not leave a cluster without healing, backups and alerts.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use model::{Description, tags};
use tokio::time::{sleep, timeout};

use super::account::{Account, Asset};
use super::teardown;
use crate::console::{self, Steps};
use crate::exit;
use crate::failure::Failure;
use crate::spec::file::ClusterFile;

/// A dead cluster must not delay its deletion for long.
pub(crate) const CONTACT_TIMEOUT: Duration = Duration::from_secs(45);
/// With [`CONTACT_TIMEOUT`], this is shorter than the timer in `fencing.sh`.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(30);

/// Returns on how many machines the function has succeeded.
async fn call(file: &ClusterFile, machines: &[Description], function: &str) -> usize {
    let script = format!("{}\n{function}", include_str!("fencing.sh"));
    let run = async |it: &Description| file.logins().remote(it, None)?.run(&script).await;
    let results = join_all(machines.iter().map(|it| timeout(CONTACT_TIMEOUT, run(it)))).await;
    results.iter().filter(|it| matches!(it, Ok(Ok(_)))).count()
}

/// Starts the managers on those of the machines that still exist.
pub(crate) async fn resume_managers(file: &ClusterFile, machines: &[Description]) {
    if call(file, machines, "resume").await > 0 {
        console::note("started the remaining managers again");
    }
}

/// Stops the managers on `control_plane`, and destroys the selected assets. Returns the others.
pub(crate) async fn tear_down(
    file: &ClusterFile,
    account: &Account,
    control_plane: &[Description],
    selects: impl Fn(&Asset) -> bool,
    until: Instant,
    steps: &mut Steps,
) -> Result<Vec<Asset>, Failure> {
    if !control_plane.is_empty() {
        steps.waits("stopping the managers", "");
    }
    // A manager that cannot be stopped ends with its machine.
    call(file, control_plane, "stop").await;
    let keep_stopped = async {
        loop {
            sleep(RENEWAL_INTERVAL).await;
            let mut remaining = control_plane.to_vec();
            // The provider may have given a destroyed machine's address to another machine.
            if let Ok(Ok(listed)) = timeout(Duration::from_secs(5), account.machines()).await {
                remaining.retain(|it| listed.iter().any(|listed| listed.instance.id == it.id));
            }
            call(file, &remaining, "renew").await;
        }
    };
    let result = tokio::select! {
        biased;
        result = teardown::destroy(account, selects, until, steps) => result,
        never = keep_stopped => never,
    };
    if result.is_err() {
        resume_managers(file, control_plane).await;
    }
    result
}

/// A provider's own lock would otherwise stop a command after it has destroyed everything else.
pub(crate) fn check_unlocked<'a>(assets: impl IntoIterator<Item = &'a Asset>) -> Result<(), Failure> {
    let locked = assets.into_iter().filter(|it| it.tag(tags::LOCKED) == "true");
    let lines = Vec::from_iter(locked.map(|it| format!("{} {} ({})", it.plugin, it.instance.id, it.name())));
    if lines.is_empty() {
        return Ok(());
    }
    Err(Failure::new("the provider's own deletion protection is on")
        .cause(lines.join("\n"))
        .remedy("turn it off at the provider, and run the command again; nothing was destroyed")
        .exit(exit::REFUSED))
}
