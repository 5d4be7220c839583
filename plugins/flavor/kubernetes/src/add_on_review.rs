//! The part of a review that checks a cluster's add-ons and applies them.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use spi::AddOnStatus;
use tokio::time::timeout;
use types::Problem;

use crate::add_ons::sources::Loaded;
use crate::add_ons::{PassErrors, problems_in, without_conflicts};
use crate::cluster::Cluster;
use crate::keys::KeyKind;

/// Must leave time for the rest of a review.
const PASS_TIMEOUT: Duration = Duration::from_secs(8);
const WATCH_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster<'_> {
    async fn load_add_ons(&self, is_plan: bool) -> Vec<(&str, Loaded)> {
        let (all, salt) = (&self.properties.fields.add_ons, self.key(KeyKind::Cluster).map(|it| it.key));
        let salt = salt.unwrap_or_default();
        let loads = Vec::from_iter(
            all.iter().map(|(name, it)| self.shared.add_ons.sources.get(name, it, &salt, is_plan)),
        );
        let loaded = join_all(loads).await;
        all.keys().map(String::as_str).zip(loaded).collect()
    }

    /// A file that has vanished since it was declared must block neither other changes nor a restore.
    pub(crate) async fn invalid_add_ons(&self, unchanged: &BTreeSet<String>) -> Vec<Problem> {
        let mut loaded = self.load_add_ons(true).await;
        // A restore starts with the cluster's keys and without its record.
        let is_restore = self.record.is_none() && self.key(KeyKind::Cluster).is_ok();
        loaded.retain(|(name, it)| it.is_ok() || !is_restore && !unchanged.contains(*name));
        problems_in(&loaded)
    }

    pub(crate) async fn sync_add_ons(&self) -> Vec<AddOnStatus> {
        let Some(clients) = self.clients().ok().filter(|_| !self.context.read_only) else {
            return Vec::new();
        };
        let memory = self.shared.add_ons.clusters.get(&clients.id).unwrap_or_default();
        self.shared.add_ons.clusters.insert(&clients.id, memory.clone());
        let (mut progress, loaded) = (memory.lock().await, self.load_add_ons(false).await);
        let desired = without_conflicts(&loaded);
        progress.follow(&desired);
        let mut errors =
            PassErrors { cluster: Some("timed out waiting for the API server".to_owned()), pruning: None };
        // Without the watch, the workloads are polled.
        let watch =
            async { timeout(WATCH_TIMEOUT, self.watched(&self.shared.add_ons.workloads)).await.ok()?.ok() };
        let pass = async { progress.pass(self.api().await?.client, watch, &desired, &mut errors).await };
        if let Ok(Err(why)) = timeout(PASS_TIMEOUT, pass).await {
            errors.cluster = Some(why);
        }
        progress.statuses(&desired, errors)
    }
}
