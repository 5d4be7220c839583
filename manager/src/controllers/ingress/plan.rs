//! Compares what one load balancer has with what it should have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::limits::LARGEST_BATCH;
use model::objects::ingress::claim;
use model::{InstanceRef, ObjectKey, PluginName, State};
use spi::{Backend, BackendState, BalancerState, Route};
use tokio::time::Instant;

use super::record::{BackendKey, Member, Records, record_name};
use super::wanted::{RouteConfig, Wanted, WantedEntry};
use crate::controllers::status::{Item, Progress};

/// When this leader deregistered each backend that is still recorded.
pub(super) type Drains = BTreeMap<BackendKey, Instant>;

pub(super) struct Inputs<'a> {
    pub(super) state: &'a State,
    pub(super) key: &'a ObjectKey,
    pub(super) name: &'a PluginName,
    pub(super) wanted: &'a Wanted,
    pub(super) actual: &'a BalancerState,
    pub(super) records: &'a Records,
    pub(super) drains: &'a Drains,
    pub(super) drain_timeout: Duration,
}

#[derive(Default)]
pub(super) struct Steps {
    /// These must be in the Raft log before any call is made.
    pub(super) records: Records,
    pub(super) put_routes: Vec<RouteConfig>,
    pub(super) remove_routes: Vec<u32>,
    pub(super) register: BTreeMap<u32, Vec<Backend>>,
    pub(super) deregister: BTreeMap<u32, Vec<String>>,
    /// The backends that are being deregistered or drained.
    pub(super) leaving: BTreeSet<BackendKey>,
    pub(super) not_serving: BTreeSet<InstanceRef>,
    pub(super) items: Vec<Item>,
}

/// The entries whose backends belong on each port, or on port 0 if the routes share their backends.
type Pools<'a> = BTreeMap<u32, Vec<&'a WantedEntry>>;

/// Health checks are left out, because not every load balancer reports them.
fn is_same(one: &Route, other: &Route) -> bool {
    let certificate = |it: &Route| it.certificate.clone().unwrap_or_default();
    (one.port, certificate(one)) == (other.port, certificate(other))
        && one.protocol.eq_ignore_ascii_case(&other.protocol)
        && one.load_balancer_protocol.eq_ignore_ascii_case(&other.load_balancer_protocol)
}

impl<'a> Inputs<'a> {
    pub(super) fn plan(&self) -> Steps {
        let mut steps = Steps { records: self.records.clone(), ..Steps::default() };
        let entries = self.wanted.balancers.get(self.name).map_or(&[][..], |it| &it.0);
        let routed = self.plan_routes(entries, &mut steps);
        let pools =
            if self.actual.shared_backends { [(0, entries.iter().collect())].into() } else { routed.clone() };
        let listed = self
            .actual
            .backends
            .iter()
            .flat_map(|(pool, all)| all.iter().map(|it| ((*pool, it.id.clone()), it)))
            .collect();
        let served = self.plan_wanted_backends(&pools, &listed, &mut steps);
        self.plan_other_backends(&pools, &listed, &served, &mut steps);
        for port in self.records.routes.keys().filter(|it| !routed.contains_key(it)) {
            // Removing a route may cut its connections.
            let pool = if self.actual.shared_backends { 0 } else { *port };
            if !steps.leaving.iter().any(|it| it.0 == pool) {
                steps.remove_routes.push(*port);
            }
            steps.items.push(Progress::Converging.of(claim(self.name, *port), "being removed"));
        }
        steps
    }

    /// Returns the routes that this object keeps.
    fn plan_routes(&self, entries: &'a [WantedEntry], steps: &mut Steps) -> Pools<'a> {
        let mut routed = Pools::new();
        for (entry, config) in entries.iter().flat_map(|entry| entry.routes.iter().map(move |it| (entry, it)))
        {
            let (route, port) = (&config.route, config.route.load_balancer_port);
            // The spec's own route comes before that of a source.
            if routed.contains_key(&port) {
                continue;
            }
            let (name, actual) =
                (claim(self.name, port), self.actual.routes.iter().find(|it| it.load_balancer_port == port));
            let recorded = self.records.routes.get(&port);
            if let Some(why) = recorded.is_none().then(|| self.other_owner(route, actual)).flatten() {
                steps.items.push(Progress::Stalled.of(name, why));
                continue;
            }
            // A discovered route that the load balancer refuses must not keep members from counting as served.
            routed.insert(
                port,
                if config.is_discovered && actual.is_none() { Vec::new() } else { vec![entry] },
            );
            let what = format!("{} to {} port {}", route.load_balancer_protocol, route.protocol, route.port);
            if recorded == Some(&config.encode()) && actual.is_some_and(|it| is_same(it, route)) {
                steps.items.push(Progress::Converged.of(name, what));
            } else {
                steps.records.routes.entry(port).or_default();
                steps.put_routes.push(config.clone());
                steps.items.push(Progress::Converging.of(name, format!("routing {what}")));
            }
        }
        if entries.iter().any(|it| it.is_incomplete) {
            for port in self.records.routes.keys() {
                routed
                    .entry(*port)
                    .or_insert_with(|| self.entry_behind(*port, entries).into_iter().collect());
            }
        }
        routed
    }

    /// The entry of a recorded route that no entry lists now. Its backends tell which one it is.
    fn entry_behind(&self, port: u32, entries: &'a [WantedEntry]) -> Option<&'a WantedEntry> {
        let backends: Vec<_> = self.records.backends.iter().filter(|((pool, _), _)| *pool == port).collect();
        let (incomplete, complete): (Vec<_>, Vec<_>) = entries.iter().partition(|it| it.is_incomplete);
        if backends.is_empty() && incomplete.len() == 1 {
            return Some(incomplete[0]);
        }
        let fits = |it: &&WantedEntry| backends.iter().any(|((_, id), member)| it.has(id, member.as_ref()));
        incomplete.into_iter().chain(complete).find(fits)
    }

    /// Why a route that is not recorded cannot be taken. An equal route that no object owns is adopted.
    fn other_owner(&self, route: &Route, actual: Option<&Route>) -> Option<String> {
        let port = route.load_balancer_port;
        let (record, claim) = (record_name(self.name, port, None), claim(self.name, port));
        let mut others = self.state.objects.iter().filter(|(key, _)| *key != self.key);
        match others
            .find(|(_, it)| it.records.contains_key(&record) || it.spec.relations.claims.contains(&claim))
        {
            Some((owner, _)) => Some(format!("{} has this route", owner.path())),
            None => actual.filter(|it| !is_same(it, route)).map(|it| {
                format!(
                    "the port has a route to port {} that this object did not create; remove that route",
                    it.port
                )
            }),
        }
    }

    /// Returns the pools in which a wanted backend serves.
    fn plan_wanted_backends(
        &self,
        pools: &Pools<'_>,
        listed: &BTreeMap<BackendKey, &Backend>,
        steps: &mut Steps,
    ) -> BTreeSet<u32> {
        let (mut served, mut room) = (BTreeSet::new(), LARGEST_BATCH);
        for (pool, entries) in pools {
            let backends: BTreeMap<_, _> = entries.iter().flat_map(|it| &it.backends).collect();
            for (id, (address, member)) in backends {
                let key = (*pool, id.clone());
                let is_current = |it: &&&Backend| {
                    it.state != BackendState::Draining && (it.address.is_empty() || it.address == *address)
                };
                let state = listed.get(&key).filter(is_current).map(|it| it.state);
                if room > 0 && (state.is_none() || self.records.backends.get(&key) != Some(member)) {
                    room -= 1;
                    steps.records.backends.insert(key.clone(), member.clone());
                    let backend = Backend { id: id.clone(), address: address.clone(), ..Backend::default() };
                    steps.register.entry(*pool).or_default().push(backend);
                }
                let (progress, message) = match state {
                    Some(BackendState::Serving) => (Progress::Converged, "serving"),
                    Some(BackendState::Unhealthy) => {
                        (Progress::Stalled, "fails the load balancer's health check")
                    }
                    Some(_) => (Progress::Converging, "waiting for the load balancer to serve it"),
                    None => (Progress::Converging, "registering"),
                };
                if progress == Progress::Converged {
                    served.insert(*pool);
                } else {
                    steps.not_serving.extend(member.as_ref().map(|(_, it)| it.clone()));
                }
                steps.items.push(progress.of(self.backend_name(&key), message));
            }
        }
        served
    }

    fn plan_other_backends(
        &self,
        pools: &Pools<'_>,
        listed: &BTreeMap<BackendKey, &Backend>,
        served: &BTreeSet<u32>,
        steps: &mut Steps,
    ) {
        for (key @ (pool, id), member) in &self.records.backends {
            let entries = pools.get(pool).map_or(&[][..], Vec::as_slice);
            let is_undecided = |(group, it): &Member| {
                self.wanted.undecided.contains(it) && entries.iter().any(|it| it.groups.contains(group))
            };
            if entries.iter().any(|it| it.backends.contains_key(id))
                || member.as_ref().is_some_and(is_undecided)
            {
                continue;
            }
            let occupied = member.as_ref().and_then(|(group, it)| self.state.group(group)?.occupied(it));
            let name = self.backend_name(key);
            // When the spec moves a route to other groups, the old group serves until the new one does.
            let was_replaced = |(group, _): &Member| {
                entries.iter().any(|it| !it.groups.is_empty())
                    && entries.iter().all(|it| !it.groups.contains(group))
            };
            if member.as_ref().is_some_and(was_replaced)
                && !served.contains(pool)
                && occupied.is_some_and(|it| it.is_ready() && it.terminating.is_none())
            {
                steps
                    .items
                    .push(Progress::Converging.of(name, "stays until a member of the new groups serves"));
                continue;
            }
            let state = listed.get(key).map(|it| it.state);
            // A listing may lag behind a registration, so every backend is deregistered at least once.
            let since = self.drains.get(key).filter(|_| state.is_none_or(|it| it == BackendState::Draining));
            let is_lost = member.is_some() && occupied.is_none();
            let is_idle = self.actual.reports_draining && state.is_none();
            match since {
                Some(since) if is_lost || is_idle || since.elapsed() >= self.drain_timeout => {
                    steps.records.backends.remove(key);
                    continue;
                }
                Some(_) => steps.items.push(Progress::Converging.of(name, "draining")),
                None => {
                    steps.deregister.entry(*pool).or_default().push(id.clone());
                    steps.items.push(Progress::Converging.of(name, "deregistering"));
                }
            }
            steps.leaving.insert(key.clone());
        }
    }

    fn backend_name(&self, (pool, id): &BackendKey) -> String {
        match pool {
            0 => format!("{id} on {}", self.name),
            port => format!("{id} on {}", claim(self.name, *port)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::wanted::WantedBalancer;
    use super::*;

    fn member(group: &str) -> Member {
        (group.into(), InstanceRef { plugin: "docker".into(), id: group.into() })
    }

    /// The entry of a group with one member, which has the group's name.
    fn entry(group: &str) -> WantedEntry {
        let backends = [(group.to_owned(), (String::new(), Some(member(group))))].into();
        WantedEntry { groups: [group.into()].into(), backends, ..WantedEntry::default() }
    }

    fn plan(entries: Vec<WantedEntry>, records: &Records) -> Steps {
        let name = PluginName::from("lb");
        Inputs {
            state: &State::default(),
            key: &model::objects::key("ingress/web").expect("a key"),
            name: &name,
            wanted: &Wanted {
                balancers: [(name.clone(), WantedBalancer(entries))].into(),
                ..Wanted::default()
            },
            actual: &BalancerState::default(),
            records,
            drains: &Drains::new(),
            drain_timeout: Duration::ZERO,
        }
        .plan()
    }

    #[test]
    fn the_routes_of_unreadable_sources_keep_their_own_groups() {
        let mut records = Records::default();
        for (port, group) in [(80, "web"), (81, "admin")] {
            records.routes.insert(port, String::new());
            records.backends.insert((port, group.to_owned()), Some(member(group)));
        }
        let entries = ["web", "admin"].map(|it| WantedEntry { is_incomplete: true, ..entry(it) });
        let steps = plan(entries.into(), &records);
        assert_eq!(steps.records.backends, records.backends);
        assert!(steps.deregister.is_empty() && steps.remove_routes.is_empty());
    }

    #[test]
    fn only_a_declared_route_that_is_missing_holds_a_rollout() {
        for is_discovered in [false, true] {
            let route = Route { load_balancer_port: 53, ..Route::default() };
            let routes = vec![RouteConfig { route, check: None, is_discovered }];
            let steps = plan(vec![WantedEntry { routes, ..entry("web") }], &Records::default());
            assert_eq!((steps.put_routes.len(), steps.not_serving.is_empty()), (1, is_discovered));
        }
    }
}
