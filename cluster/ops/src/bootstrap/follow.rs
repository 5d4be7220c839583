//! Declares the groups of a new cluster, and follows how it grows.

use std::time::{Duration, Instant};

use api::{Client, Code, proto as pb};

use super::seat::Seat;
use crate::console::Steps;
use crate::exit;
use crate::failure::Failure;
use crate::managers::growth::Growth;
use crate::spec::declared::Declared;

/// How long a running manager may take to return its status.
pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the manager may take to become the leader, after the boot script has started it.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The first manager of every cluster.
pub(crate) const FIRST_MANAGER: u64 = 1;

/// Applies the missing groups, and those other objects that do not exist yet.
pub(crate) async fn declare(missing: &Declared, client: &Client, steps: &mut Steps) -> Result<(), Failure> {
    let stored = diagnosis::reads::objects(client, "").await?;
    let missing = missing.without(&stored.iter().map(|it| it.name.as_str()).collect());
    if !missing.names().is_empty() {
        missing.create(client).await?;
        let what = if missing.objects.is_empty() { "groups" } else { "objects" };
        steps.done(&format!("applied {what}: {}", missing.names().join(", ")));
    }
    Ok(())
}

/// Waits for a leader.
pub(crate) async fn answered(
    client: &Client,
    remedy: impl Fn() -> String,
    until: Instant,
    steps: &mut Steps,
) -> Result<pb::ClusterStatus, Failure> {
    let until = until.min(Instant::now() + START_TIMEOUT);
    loop {
        let why = match client.status().await {
            // A node without a name is not registered yet, and that includes the leader.
            Ok(status) if status.outage.is_none() && status.nodes.iter().all(|it| !it.name.is_empty()) => {
                return Ok(status);
            }
            Ok(_) => "there is no leader yet".to_owned(),
            Err(error) if error.code == Code::Unavailable => error.what,
            Err(error) => return Err(error.into()),
        };
        if Instant::now() > until {
            return Err(Failure::new("no manager is responding on this machine")
                .cause(why)
                .exit(exit::DEADLINE)
                .remedy(remedy()));
        }
        steps.waits("waiting for the manager on this machine to start", &why);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Waits until every group and every manager is ready. Returns a summary.
pub(crate) async fn grown(
    client: &Client,
    seat: &Seat<'_>,
    until: Instant,
    steps: &mut Steps,
) -> Result<String, Failure> {
    let mut growth = Growth::default();
    loop {
        match client.status().await {
            Ok(status) if status.outage.is_none() => {
                growth = Growth::of(&status, seat.group.allocation.count())
            }
            // An election may be in progress.
            Ok(_) => {}
            Err(error) if error.code == Code::Unavailable => {}
            Err(error) => return Err(error.into()),
        }
        if growth.is_whole {
            return Ok(growth.text);
        }
        if Instant::now() > until {
            return Err(Failure::new(format!(
                "timed out waiting for the cluster to become ready: {}",
                growth.text
            ))
            .cause(growth.waits)
            .remedy("the managers keep working; run this command again to continue waiting")
            .exit(exit::DEADLINE));
        }
        steps.waits(&growth.text, &growth.waits);
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
