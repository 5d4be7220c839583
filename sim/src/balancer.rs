//! A load balancer that starts backends late, drains them slowly and loses replies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use manager::{
    Backend, BackendState, BalancerFeatures, BalancerState, Balancers, HealthCheck, PluginError, Route,
};
use tokio::time::Instant;

/// The ground truth about the machines behind a load balancer.
pub(crate) trait Machines: Send {
    /// The slot of the machine, if the machine answers requests on this port.
    fn answers(&self, id: &str, port: u32) -> Option<String>;

    /// Whether the machine answers requests on any port.
    fn serves(&self, id: &str) -> bool;

    /// Whether the provider's deadline requires the machine's drain, however few others serve.
    fn is_due(&self, id: &str) -> bool;

    /// No call may take the number of slots that serve below this.
    fn floor(&self) -> usize;
}

struct Registration {
    address: String,
    /// When its first check ends.
    checked_at: Instant,
    /// Set when it is deregistered.
    drains_until: Option<Instant>,
}

/// Its one route, and the backends of that route.
#[derive(Default)]
pub(crate) struct Balancer {
    pub(crate) route: Option<Route>,
    backends: BTreeMap<String, Registration>,
    /// No deregistration may leave fewer backends serving.
    pub(crate) least: usize,
    /// Without them, every backend passes its check.
    pub(crate) machines: Option<Box<dyn Machines>>,
    /// Its plugin does not answer. Requests are still served.
    pub(crate) is_silent: bool,
    /// How often it has been described.
    pub(crate) descriptions: usize,
    /// The calls that have changed something, since the log was last read.
    pub(crate) log: Vec<(Instant, String)>,
    pub(crate) violations: Vec<String>,
}

fn later(least: u64, most: u64) -> Instant {
    Instant::now() + Duration::from_millis(raft::between(least, most))
}

impl Balancer {
    /// `None` if no request can reach it.
    pub(crate) fn state_of(&self, id: &str) -> Option<BackendState> {
        let it = self.backends.get(id)?;
        match it.drains_until {
            Some(until) => (Instant::now() < until).then_some(BackendState::Draining),
            None if Instant::now() < it.checked_at => Some(BackendState::Starting),
            None => {
                Some(if self.slot_of(id).is_some() { BackendState::Serving } else { BackendState::Unhealthy })
            }
        }
    }

    /// The state of a backend on which clients can have requests.
    pub(crate) fn reaches(&self, id: &str) -> Option<BackendState> {
        let gets_requests = |it: &BackendState| matches!(it, BackendState::Serving | BackendState::Draining);
        let state = self.state_of(id)?;
        self.machines.as_ref().is_none_or(|it| gets_requests(&state) && it.serves(id)).then_some(state)
    }

    /// The slot of a backend that answers on its port.
    fn slot_of(&self, id: &str) -> Option<String> {
        let Some(machines) = &self.machines else { return Some(id.to_owned()) };
        let own = self.backends.get(id)?.address.parse::<SocketAddr>().ok().map(|it| it.port().into());
        machines.answers(id, own.or(self.route.as_ref().map(|it| it.port))?)
    }

    /// How many slots get requests and answer them.
    pub(crate) fn serving(&self) -> usize {
        self.serving_of(|_| true)
    }

    /// The same without the machines that must go anyway.
    fn staying(&self) -> usize {
        self.serving_of(|id| self.machines.as_ref().is_none_or(|it| !it.is_due(id)))
    }

    fn serving_of(&self, counts: impl Fn(&str) -> bool) -> usize {
        let serving =
            self.backends.keys().filter(|it| counts(it) && self.state_of(it) == Some(BackendState::Serving));
        BTreeSet::from_iter(serving.filter_map(|it| self.slot_of(it))).len()
    }

    fn change(&mut self, what: String, effect: impl FnOnce(&mut Self)) {
        let (before, staying) = (self.serving(), self.staying());
        effect(self);
        let (left, floor) = (self.serving(), self.machines.as_ref().map_or(0, |it| it.floor()));
        if self.staying() < staying && left < floor {
            self.violations
                .push(format!("{what} leaves {left} of {before} backends where {floor} must serve"));
        }
        self.log.push((Instant::now(), what));
    }
}

pub(crate) struct Remote(pub(crate) Arc<Mutex<Balancer>>);

impl Remote {
    async fn call<T>(&self, effect: impl FnOnce(&mut Balancer) -> T) -> Result<T, PluginError> {
        let balancer = || self.0.lock().expect("the lock is not poisoned");
        tokio::time::sleep_until(later(1, 300)).await;
        let (fate, is_silent) = (raft::between(0, 19), balancer().is_silent);
        let result = (fate != 0 && !is_silent).then(|| effect(&mut balancer()));
        tokio::time::sleep_until(if is_silent { later(15_000, 15_000) } else { later(1, 300) }).await;
        result.filter(|_| fate != 1).ok_or_else(|| PluginError::unsure("simulated: no answer"))
    }

    async fn change(&self, what: String, effect: impl FnOnce(&mut Balancer)) -> Result<(), PluginError> {
        self.call(|it| it.change(what, effect)).await
    }
}

#[async_trait]
impl Balancers for Remote {
    async fn describe(&self, _: &str) -> Result<BalancerState, PluginError> {
        self.call(|it| {
            it.descriptions += 1;
            let backend = |(id, registration): (&String, &Registration)| {
                Some(Backend {
                    id: id.clone(),
                    address: registration.address.clone(),
                    state: it.state_of(id)?,
                })
            };
            let backends = it
                .route
                .iter()
                .map(|route| (route.load_balancer_port, it.backends.iter().filter_map(backend).collect()));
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
        self.change(format!("routing to port {}", route.port), |it| it.route = Some(route.clone())).await
    }

    async fn remove_route(&self, _: &str, _: u32) -> Result<(), PluginError> {
        self.change("removing the route".to_owned(), |it| it.route = None).await
    }

    async fn register(&self, _: &str, _: u32, backends: &[Backend]) -> Result<(), PluginError> {
        let what =
            format!("registering {:?}", Vec::from_iter(backends.iter().map(|it| (&it.id, &it.address))));
        self.change(what, |it| {
            for Backend { id, address, .. } in backends {
                let known = it.backends.get(id).filter(|it| it.drains_until.is_none());
                let checked_at = known.map_or_else(|| later(0, 8000), |it| it.checked_at);
                it.backends.insert(
                    id.clone(),
                    Registration { address: address.clone(), checked_at, drains_until: None },
                );
            }
        })
        .await
    }

    async fn deregister(&self, _: &str, _: u32, ids: &[String]) -> Result<(), PluginError> {
        self.change(format!("deregistering {ids:?}"), |it| {
            for (_, backend) in it.backends.iter_mut().filter(|(id, _)| ids.contains(id)) {
                backend.drains_until.get_or_insert_with(|| later(0, 8000));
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

    async fn features(&self, _: &str) -> Result<BalancerFeatures, PluginError> {
        self.call(|_| BalancerFeatures::default().with_backend_ports()).await
    }
}
