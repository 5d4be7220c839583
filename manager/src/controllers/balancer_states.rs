//! The latest description of each load balancer. A description has the routes of all ingresses, so without sharing, the periodic
//! checks of the ingresses would together take quadratic time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use model::PluginName;
use spi::{BalancerState, Balancers, Error};
use tokio::time::Instant;

/// Each with the time at which it was requested.
#[derive(Default)]
pub(super) struct RecentStates(Mutex<BTreeMap<PluginName, (Instant, Arc<BalancerState>)>>);

impl RecentStates {
    /// A description that was requested after `newer_than`. Without that time, the load balancer is always asked.
    pub(super) async fn describe(
        &self,
        balancer: &dyn Balancers,
        name: &PluginName,
        newer_than: Option<Instant>,
    ) -> Result<Arc<BalancerState>, Error> {
        let all = || self.0.lock().expect("the lock is not poisoned");
        let recent = all().get(name).filter(|(at, _)| newer_than.is_some_and(|limit| *at > limit)).cloned();
        if let Some((_, state)) = recent {
            return Ok(state);
        }
        let requested_at = Instant::now();
        let described = balancer.describe(name.subtype()).await.map(Arc::new);
        match &described {
            Ok(state) => all().insert(name.clone(), (requested_at, state.clone())),
            Err(_) => all().remove(name),
        };
        described
    }
}
