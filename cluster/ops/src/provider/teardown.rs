//! Destroys a cluster's machines and resources: all of them for a deletion, or the control plane to fence it.

#[cfg(test)]
mod simulation;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use model::failpoints::{Protection, is_left_out};
use model::tags;
use tokio::time::{Instant, sleep};

use super::account::{Account, Asset, POLL_INTERVAL, summary};
use crate::console::Steps;
use crate::exit;
use crate::failure::Failure;

const MAX_CONCURRENT_DELETIONS: usize = 32;
const RETRY_INTERVAL: Duration = Duration::from_secs(3);
/// A network is in use for some minutes after its load balancer has gone. Longer refusals will not end by themselves.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(360);

/// An [`Account`], or its simulation.
pub(crate) trait Provider {
    async fn lag(&self) -> Result<Duration, Failure>;
    async fn list(&self) -> Result<Vec<Asset>, Failure>;
    async fn destroy_one(&self, asset: &Asset) -> Result<(), spi::Error>;
    fn is_manager(&self, asset: &Asset) -> bool;
}

impl Provider for Account {
    async fn lag(&self) -> Result<Duration, Failure> {
        self.lag().await
    }

    async fn list(&self) -> Result<Vec<Asset>, Failure> {
        self.list().await
    }

    async fn destroy_one(&self, asset: &Asset) -> Result<(), spi::Error> {
        self.destroy_one(asset).await
    }

    fn is_manager(&self, asset: &Asset) -> bool {
        asset.tag(tags::GROUP) == self.control_plane
    }
}

/// Destroys the selected assets, one type after another. Returns the others.
///
/// A manager may have requested a machine just before it ended, so an empty listing counts only after the listing lag.
pub(crate) async fn destroy(
    provider: &impl Provider,
    selects: impl Fn(&Asset) -> bool,
    until: std::time::Instant,
    steps: &mut Steps,
) -> Result<Vec<Asset>, Failure> {
    let mut quiet_since = Instant::now();
    let mut error = String::new();
    let mut attempts = BTreeMap::new();
    let mut count = 0;
    let mut refused_since = None::<Instant>;
    loop {
        let is_settled = quiet_since.elapsed() >= provider.lag().await?;
        let (selected, others): (Vec<_>, Vec<_>) = provider.list().await?.into_iter().partition(&selects);
        let Some(first) = selected.first() else {
            if is_settled || is_left_out(Protection::TeardownSettles) {
                return Ok(others);
            }
            steps.waits("waiting for the provider's listings to settle", "");
            sleep(POLL_INTERVAL).await;
            continue;
        };
        if std::mem::replace(&mut count, selected.len()) != count {
            refused_since = None;
        }
        if Instant::now() > until.into() || refused_since.is_some_and(|it| it.elapsed() > REFUSAL_TIMEOUT) {
            let ids = Vec::from_iter(
                selected.iter().take(20).map(|it| format!("{} {}", it.plugin, it.instance.id)),
            );
            return Err(Failure::new(format!(
                "timed out deleting `{}` resources; the provider still lists {}",
                first.plugin,
                summary(&selected)
            ))
            .cause(format!("{error}\n{}", ids.join("\n")).trim())
            .remedy("check your permissions, remove whatever still uses them, and run the command again")
            .exit(exit::DEADLINE));
        }
        let mut batch = Vec::from_iter(selected.iter().filter(|it| it.plugin == first.plugin));
        // Managers that could not be stopped would replace the workers. If the provider refuses to delete the control plane, the
        // cluster still has its workers.
        if batch.iter().any(|it| provider.is_manager(it)) {
            batch.retain(|it| provider.is_manager(it));
        }
        steps.waits(&format!("deleting {}", summary(batch.iter().copied())), "");
        let key = |it: &Asset| (it.plugin.clone(), it.instance.id.clone());
        batch.retain(|it| attempts.get(&key(it)).is_none_or(|at: &Instant| at.elapsed() > RETRY_INTERVAL));
        let destroy = async |it: &Asset| (key(it), provider.destroy_one(it).await);
        let mut results =
            stream::iter(&batch).map(|it| destroy(it)).buffer_unordered(MAX_CONCURRENT_DELETIONS);
        while let Some((key, result)) = results.next().await {
            if let Some(failed) = result.err().filter(|it| !it.is_still_running()) {
                if failed.shortage() != Some(spi::Shortage::Throttled) {
                    steps.waits(&format!("retrying {} {}: {}", key.0, key.1, failed.message), "");
                }
                error = failed.message;
                refused_since.get_or_insert_with(Instant::now);
            }
            attempts.insert(key, Instant::now());
        }
        if selected.iter().any(|it| provider.is_manager(it))
            && !is_left_out(Protection::TeardownOutlastsManagers)
        {
            quiet_since = Instant::now();
        }
        if batch.is_empty() {
            sleep(POLL_INTERVAL).await;
        }
    }
}
