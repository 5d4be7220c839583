//! The latest description of each load balancer. A description has the routes of all ingresses, so without sharing, the
//! ingresses would together take quadratic time.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::PluginName;
use parking_lot::Mutex;
use spi::{BalancerState, Balancers, Error};
use tokio::time::Instant;

/// With the time at which it was requested. The lock is held while a request is under way.
type Latest = tokio::sync::Mutex<Option<(Instant, Result<Arc<BalancerState>, Error>)>>;

#[derive(Default)]
pub(super) struct RecentStates(Mutex<BTreeMap<PluginName, Arc<Latest>>>);

impl RecentStates {
    /// A description that was requested after this call began, or successfully after `newer_than`. Callers that arrive during
    /// one request share the next one.
    pub(super) async fn describe(
        &self,
        balancer: &dyn Balancers,
        name: &PluginName,
        newer_than: Option<Instant>,
    ) -> Result<Arc<BalancerState>, Error> {
        let called_at = Instant::now();
        let latest = self.0.lock().entry(name.clone()).or_default().clone();
        let mut latest = latest.lock().await;
        match &*latest {
            Some((at, result))
                if *at > called_at || result.is_ok() && newer_than.is_some_and(|it| *at > it) =>
            {
                result.clone()
            }
            _ => {
                let requested_at = Instant::now();
                let described = balancer.describe(name.subtype()).await.map(Arc::new);
                latest.insert((requested_at, described)).1.clone()
            }
        }
    }
}
