//! A load balancer that starts backends late, drains them slowly and loses replies.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use manager::{Backend, BackendState, BalancerState, Balancers, HealthCheck, PluginError, Route};
use tokio::time::Instant;

/// Its one route, and the backends of that route.
#[derive(Default)]
pub(crate) struct Balancer {
    pub(crate) route: Option<Route>,
    /// From when each serves, and until when it drains once it is deregistered.
    backends: BTreeMap<String, (Instant, Option<Instant>)>,
    /// No deregistration may leave fewer backends serving.
    pub(crate) least: usize,
    pub(crate) violations: Vec<String>,
}

fn later(least: u64, most: u64) -> Instant {
    Instant::now() + Duration::from_millis(raft::between(least, most))
}

impl Balancer {
    /// `None` if no request can reach it.
    pub(crate) fn state_of(&self, id: &str) -> Option<BackendState> {
        match *self.backends.get(id)? {
            (_, Some(until)) => (Instant::now() < until).then_some(BackendState::Draining),
            (from, None) if Instant::now() < from => Some(BackendState::Starting),
            _ => Some(BackendState::Serving),
        }
    }

    pub(crate) fn serving(&self) -> usize {
        self.backends.keys().filter(|it| self.state_of(it) == Some(BackendState::Serving)).count()
    }
}

pub(crate) struct Remote(pub(crate) Arc<Mutex<Balancer>>);

impl Remote {
    async fn call<T>(&self, effect: impl FnOnce(&mut Balancer) -> T) -> Result<T, PluginError> {
        tokio::time::sleep_until(later(1, 300)).await;
        let fate = raft::between(0, 19);
        let result = (fate != 0).then(|| effect(&mut self.0.lock().expect("the lock is not poisoned")));
        tokio::time::sleep_until(later(1, 300)).await;
        result.filter(|_| fate != 1).ok_or_else(|| PluginError::unsure("simulated: no answer"))
    }
}

#[async_trait]
impl Balancers for Remote {
    async fn describe(&self, _: &str) -> Result<BalancerState, PluginError> {
        self.call(|it| {
            let backend = |id: &String| {
                Some(Backend { id: id.clone(), address: String::new(), state: it.state_of(id)? })
            };
            let backends = it
                .route
                .iter()
                .map(|route| (route.load_balancer_port, it.backends.keys().filter_map(backend).collect()));
            BalancerState {
                routes: Vec::from_iter(it.route.clone()),
                backends: backends.collect(),
                shared_backends: false,
                reports_draining: true,
            }
        })
        .await
    }

    async fn put_route(&self, _: &str, route: &Route, _: Option<&HealthCheck>) -> Result<(), PluginError> {
        self.call(|it| it.route = Some(route.clone())).await
    }

    async fn remove_route(&self, _: &str, _: u32) -> Result<(), PluginError> {
        self.call(|it| it.route = None).await
    }

    async fn register(&self, _: &str, _: u32, backends: &[Backend]) -> Result<(), PluginError> {
        self.call(|it| {
            for Backend { id, .. } in backends {
                if it.state_of(id).is_none_or(|it| it == BackendState::Draining) {
                    it.backends.insert(id.clone(), (later(0, 8000), None));
                }
            }
        })
        .await
    }

    async fn deregister(&self, _: &str, _: u32, ids: &[String]) -> Result<(), PluginError> {
        self.call(|it| {
            for (_, (_, drains_until)) in it.backends.iter_mut().filter(|(id, _)| ids.contains(id)) {
                drains_until.get_or_insert_with(|| later(0, 8000));
            }
            if it.serving() < it.least {
                it.violations.push(format!(
                    "deregistering {ids:?} leaves {} backends where {} must serve",
                    it.serving(),
                    it.least
                ));
            }
        })
        .await
    }
}
