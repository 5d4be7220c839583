//! Compares what one load balancer has with what it should have.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::limits::LARGEST_BATCH;
use model::objects::ingress::claim;
use model::{InstanceRef, ObjectKey, PluginName, State};
use spi::{Backend, BackendState, BalancerState, Route};
use tokio::time::Instant;

use super::handover::{Heir, OFFERED, Successor, TAKEN};
use super::ports::with_port;
use super::record::{BackendKey, Ownership, Records, record_name};
use super::wanted::{RouteConfig, Wanted, WantedBalancer, WantedEntry};
use crate::budget;
use crate::controllers::status::{BackendTarget, Item, Progress};

/// What one backend of one route is charged as. A pass has a record and a status item for each.
const BACKEND_COST: usize = 256;

/// Fails if so many backends, added up over all routes, exceed the budget.
pub(super) fn charge_backends(count: usize) -> Result<(), budget::Exceeded> {
    budget::charge_processed(count.saturating_mul(BACKEND_COST))
}

/// When this leader deregistered each backend that is still recorded.
pub(super) type Drains = BTreeMap<BackendKey, Instant>;

/// For each load balancer, the pools in which enough backends served at its latest sync.
pub(super) type Carrying = BTreeMap<PluginName, BTreeSet<u32>>;

/// The wanted backends of one pool.
#[derive(Clone, Copy, Default)]
pub(super) struct Capacity {
    pub(super) serving: usize,
    /// They are being registered, or wait for their first check.
    pub(super) starting: usize,
    pub(super) floor: usize,
}

impl Capacity {
    pub(super) fn is_enough(self) -> bool {
        self.serving >= self.floor.max(1)
    }
}

pub(super) struct Inputs<'a> {
    pub(super) state: &'a State,
    pub(super) key: &'a ObjectKey,
    pub(super) name: &'a PluginName,
    pub(super) wanted: &'a Wanted,
    pub(super) actual: &'a BalancerState,
    /// See [`listed`].
    pub(super) listed: BTreeMap<(u32, &'a str), &'a Backend>,
    pub(super) records: &'a Records,
    pub(super) carrying: &'a Carrying,
    /// By the port of a route that this object no longer wants.
    pub(super) successors: BTreeMap<u32, Successor>,
    /// A backend can have another port than its route. This is known only while the port of a route changes.
    pub(super) has_backend_ports: bool,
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
    /// Those of `not_serving` that a route of the spec does not serve.
    pub(super) unserved: BTreeSet<InstanceRef>,
    /// The members behind a route of the spec that still has another owner. Nothing shows whether they can serve it.
    pub(super) unconfirmed: BTreeSet<InstanceRef>,
    pub(super) carrying: BTreeSet<u32>,
    /// Some backends did not fit into the records of this pass.
    pub(super) lacks_records: bool,
    /// The new port of each route that still leads to another one.
    next_ports: BTreeMap<u32, u32>,
    pub(super) items: Vec<Item>,
}

/// The entries whose backends belong on each port, or on port 0 if the routes share their backends.
pub(super) type Pools<'a> = BTreeMap<u32, Vec<&'a WantedEntry>>;

/// The backends of this object's pools, by pool and ID. The description also has those of all other objects.
pub(super) fn listed<'a>(
    actual: &'a BalancerState,
    wanted: Option<&WantedBalancer>,
    records: &Records,
) -> BTreeMap<(u32, &'a str), &'a Backend> {
    let routes = wanted.into_iter().flat_map(WantedBalancer::routes).map(|it| it.load_balancer_port);
    let recorded = records.routes.keys().copied().chain(records.backends.keys().map(|it| it.0));
    let pools: BTreeSet<u32> = routes.chain(recorded).chain([0]).collect();
    let backends =
        |pool| actual.backends.get(&pool).into_iter().flatten().map(move |it| ((pool, it.id.as_str()), it));
    pools.into_iter().flat_map(backends).collect()
}

/// Health checks are left out, because not every load balancer reports them.
fn is_same(one: &Route, other: &Route) -> bool {
    let certificate = |it: &Route| it.certificate.clone().unwrap_or_default();
    (one.port, certificate(one)) == (other.port, certificate(other))
        && one.protocol.eq_ignore_ascii_case(&other.protocol)
        && one.load_balancer_protocol.eq_ignore_ascii_case(&other.load_balancer_protocol)
}

impl<'a> Inputs<'a> {
    pub(super) fn plan(&self) -> Result<Steps, budget::Exceeded> {
        let mut steps = Steps { records: self.records.clone(), ..Steps::default() };
        let entries = self.wanted.balancers.get(self.name).map_or(&[][..], |it| &it.0);
        let routed = self.plan_routes(entries, &mut steps);
        let pools =
            if self.actual.shared_backends { [(0, entries.iter().collect())].into() } else { routed.clone() };
        charge_backends(pools.values().flatten().map(|it| it.backends.len()).sum())?;
        let capacities = self.plan_wanted_backends(&pools, &mut steps);
        steps.carrying = capacities.iter().filter(|(_, it)| it.is_enough()).map(|(pool, _)| *pool).collect();
        self.plan_adopted_backends(&pools, &mut steps);
        self.plan_unrecorded_backends(&routed, &mut steps);
        let busy = self.plan_leaving_backends(&pools, &capacities, &mut steps);
        for port in self.records.routes.keys().filter(|it| !routed.contains_key(it)) {
            if let Some(heir) = self.heir(*port) {
                if heir.has_route() {
                    steps.records.forget_route(*port);
                } else {
                    steps.records.routes.insert(*port, OFFERED.to_owned());
                }
                let message = format!("being handed over to {}", heir.key.path());
                steps.items.push(Progress::Converging.of(claim(self.name, *port), message));
                continue;
            }
            // Removing a route may cut its connections.
            if !busy.contains(if self.actual.shared_backends { &0 } else { port }) {
                match self.records.ownership.get(port) {
                    Some(Ownership::Adopted) => steps.records.forget_route(*port),
                    _ => steps.remove_routes.push(*port),
                }
            }
            steps.items.push(Progress::Converging.of(claim(self.name, *port), "being removed"));
        }
        Ok(steps)
    }

    /// The object that takes over a route which this one no longer wants.
    pub(super) fn heir(&self, port: u32) -> Option<Heir<'a>> {
        Heir::of(self.state, self.key, self.name, port).filter(|_| !self.actual.shared_backends)
    }

    /// Returns the routes that this object keeps.
    fn plan_routes(&self, entries: &'a [WantedEntry], steps: &mut Steps) -> Pools<'a> {
        let mut routed = Pools::new();
        let routes: BTreeMap<u32, &Route> =
            self.actual.routes.iter().map(|it| (it.load_balancer_port, it)).collect();
        for (entry, config) in entries.iter().flat_map(|entry| entry.routes.iter().map(move |it| (entry, it)))
        {
            let (route, port) = (&config.route, config.route.load_balancer_port);
            // The spec's own route comes before that of a source.
            if routed.contains_key(&port) {
                continue;
            }
            let (name, actual) = (claim(self.name, port), routes.get(&port).copied());
            let recorded = self.records.routes.get(&port);
            if let Some(why) = recorded.is_none().then(|| self.other_owner(route, actual)).flatten() {
                steps.items.push(Progress::Stalled.of(name, why));
                steps.unconfirmed.extend(entry.members().filter(|_| !config.is_discovered).cloned());
                continue;
            }
            if recorded.is_none() && actual.is_some() && self.state.level >= 4 {
                steps.records.ownership.insert(port, Ownership::Adopted);
            }
            // A discovered route that the load balancer refuses must not keep members from counting as served.
            routed.insert(
                port,
                if config.is_discovered && actual.is_none() { Vec::new() } else { vec![entry] },
            );
            if let Some(ports) =
                steps.records.ports.get_mut(&port).filter(|_| actual.is_some_and(|it| it.port == route.port))
            {
                ports.settle(route.port);
            }
            let what = format!("{} to {} port {}", route.load_balancer_protocol, route.protocol, route.port);
            if recorded == Some(&config.encode()) && actual.is_some_and(|it| is_same(it, route)) {
                steps.items.push(Progress::Converged.of(name, what));
            } else {
                steps.records.routes.entry(port).or_insert_with(|| actual.map_or("", |_| TAKEN).to_owned());
                let old_port =
                    actual.map(|it| it.port).filter(|it| *it != route.port && self.has_backend_ports);
                steps.next_ports.extend(old_port.map(|_| (port, route.port)));
                if old_port.is_none_or(|it| self.keep_ports(entry, route, it, steps)) {
                    steps.put_routes.push(config.clone());
                }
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

    /// Gives the backends that stay on the route's old port an address with that port. Returns whether all have one, so that the
    /// route can change.
    fn keep_ports(&self, entry: &WantedEntry, route: &Route, old_port: u32, steps: &mut Steps) -> bool {
        let pool = route.load_balancer_port;
        let ports = steps.records.ports.entry(pool).or_default();
        ports.change(old_port, route.port, &entry.groups, self.state);
        let mut is_ready = true;
        for ((_, id), member) in self.records.backends.range((pool, String::new())..(pool + 1, String::new()))
        {
            let listed =
                self.listed.get(&(pool, id.as_str())).filter(|it| it.state != BackendState::Draining);
            let Some(address) = listed.and_then(|it| with_port(&it.address, old_port)) else { continue };
            if entry.backends.contains_key(id) {
                // `plan_wanted_backends` registers it.
                is_ready &= member.as_ref().is_none_or(|it| ports.of(it, self.state).is_none());
            } else {
                steps.register.entry(pool).or_default().push(Backend {
                    id: id.clone(),
                    address,
                    ..Backend::default()
                });
                is_ready = false;
            }
        }
        is_ready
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

    fn plan_wanted_backends(&self, pools: &Pools<'_>, steps: &mut Steps) -> BTreeMap<u32, Capacity> {
        let (mut capacities, mut room) = (BTreeMap::new(), LARGEST_BATCH);
        let routes =
            self.wanted.balancers.get(self.name).into_iter().flat_map(|it| &it.0).flat_map(|it| &it.routes);
        let declared = routes.filter(|it| !it.is_discovered).flat_map(|it| [0, it.route.load_balancer_port]);
        let declared: BTreeSet<u32> = declared.collect();
        for (pool, entries) in pools {
            let backends: BTreeMap<_, _> = entries.iter().flat_map(|it| &it.backends).collect();
            let floor = entries.iter().map(|it| it.floor).max().unwrap_or(0);
            let capacity = capacities.entry(*pool).or_insert(Capacity { floor, ..Capacity::default() });
            for (id, (address, member)) in backends {
                let key = (*pool, id.clone());
                let port = steps
                    .records
                    .ports
                    .get(pool)
                    .zip(member.as_ref())
                    .and_then(|(all, it)| all.of(it, self.state));
                // A backend that is on the new port already can follow the route only when the route has changed.
                let listed = self.listed.get(&(*pool, id.as_str()));
                let is_on = |port: &u32| {
                    listed.is_some_and(|it| with_port(address, *port).as_ref() == Some(&it.address))
                };
                let port = port.or_else(|| steps.next_ports.get(pool).copied().filter(is_on));
                let address = port.and_then(|it| with_port(address, it)).unwrap_or_else(|| address.clone());
                let is_current = |it: &&&Backend| {
                    it.state != BackendState::Draining && (it.address.is_empty() || it.address == address)
                };
                let state = listed.filter(is_current).map(|it| it.state);
                let backend =
                    Some(Box::new(BackendTarget { address: address.clone(), member: member.clone() }));
                if room > 0 && (state.is_none() || self.records.backends.get(&key) != Some(member)) {
                    room -= 1;
                    steps.records.backends.insert(key.clone(), member.clone());
                    let backend = Backend { id: id.clone(), address, ..Backend::default() };
                    steps.register.entry(*pool).or_default().push(backend);
                }
                let (progress, message) = match (state, port) {
                    (Some(BackendState::Serving), None) => (Progress::Converged, "serving".to_owned()),
                    (Some(BackendState::Serving), Some(port)) => (
                        Progress::Converged,
                        format!("serving on port {port}, the backend port of its earlier revision"),
                    ),
                    (Some(BackendState::Unhealthy), _) => {
                        (Progress::Stalled, "fails the load balancer's health check".to_owned())
                    }
                    (Some(_), _) => {
                        (Progress::Converging, "waiting for the load balancer to send it traffic".to_owned())
                    }
                    (None, _) => (Progress::Converging, "registering".to_owned()),
                };
                capacity.serving += usize::from(progress == Progress::Converged);
                capacity.starting += usize::from(progress == Progress::Converging);
                if let Some((_, member)) = member.as_ref().filter(|_| progress != Progress::Converged) {
                    steps.not_serving.insert(member.clone());
                    steps.unserved.extend(declared.contains(pool).then(|| member.clone()));
                }
                steps.items.push(Item { backend, ..progress.of(self.backend_name(&key), message) });
            }
        }
        steps.lacks_records = room == 0;
        capacities
    }

    /// The item of a recorded backend that is no longer wanted.
    pub(super) fn leaving_item(&self, key: &BackendKey, message: impl Into<String>) -> Item {
        let address = self.listed.get(&(key.0, key.1.as_str())).map(|it| it.address.clone());
        let member = self.records.backends.get(key).cloned().flatten();
        let backend = Some(Box::new(BackendTarget { address: address.unwrap_or_default(), member }));
        Item { backend, ..Progress::Converging.of(self.backend_name(key), message) }
    }

    pub(super) fn backend_name(&self, (pool, id): &BackendKey) -> String {
        match pool {
            0 => format!("{id} on {}", self.name),
            port => format!("{id} on {}", claim(self.name, *port)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::Member;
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
        plan_for(entries, records, &BalancerState::default())
    }

    fn plan_for(entries: Vec<WantedEntry>, records: &Records, actual: &BalancerState) -> Steps {
        try_plan(entries, records, actual).expect("it is within the budget")
    }

    fn try_plan(
        entries: Vec<WantedEntry>,
        records: &Records,
        actual: &BalancerState,
    ) -> Result<Steps, budget::Exceeded> {
        let name = PluginName::from("lb");
        Inputs {
            state: &State { level: 5, ..State::default() },
            key: &model::objects::key("ingress/web").expect("a key"),
            name: &name,
            wanted: &Wanted {
                balancers: [(name.clone(), WantedBalancer(entries))].into(),
                ..Wanted::default()
            },
            actual,
            listed: listed(actual, None, records),
            records,
            carrying: &Carrying::new(),
            successors: BTreeMap::new(),
            has_backend_ports: true,
            drains: &Drains::new(),
            drain_timeout: Duration::ZERO,
        }
        .plan()
    }

    #[tokio::test]
    async fn the_backends_of_all_routes_together_have_a_budget() {
        let route = |port| Route { load_balancer_port: port, ..Route::default() };
        let routes = (1..=1000).map(|it| RouteConfig { route: route(it), check: None, is_discovered: false });
        let backends = (0..1000).map(|it| (it.to_string(), (String::new(), None)));
        let entry =
            WantedEntry { routes: routes.collect(), backends: backends.collect(), ..WantedEntry::default() };
        for shared_backends in [true, false] {
            let actual = BalancerState { shared_backends, ..BalancerState::default() };
            let planned = async { try_plan(vec![entry.clone()], &Records::default(), &actual).is_ok() };
            assert_eq!(budget::within(planned).await.0.ok(), shared_backends.then_some(true));
        }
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
    fn a_reverted_change_of_port_leaves_the_backends_on_the_original_port() {
        let route = |port| Route { load_balancer_port: 80, port, ..Route::default() };
        let (mut records, mut backends) = (Records::default(), Vec::new());
        records.routes.insert(80, String::new());
        for (id, address) in [("web", "10.0.0.1:8080"), ("broken", "10.0.0.2")] {
            records.backends.insert((80, id.to_owned()), Some(member(id)));
            backends.push(Backend { id: id.into(), address: address.into(), state: BackendState::Serving });
        }
        let actual = BalancerState {
            routes: vec![route(9090)],
            backends: [(80, backends)].into(),
            ..BalancerState::default()
        };
        let wanted = WantedEntry {
            routes: vec![RouteConfig { route: route(8080), check: None, is_discovered: false }],
            backends: [("web".to_owned(), ("10.0.0.1".to_owned(), Some(member("web"))))].into(),
            ..entry("web")
        };
        let steps = plan_for(vec![wanted], &records, &actual);
        assert!(steps.put_routes.is_empty());
        assert!(steps.register.values().flatten().all(|it| it.id != "web"), "{:?}", steps.register);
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

    #[test]
    fn a_route_of_another_owner_confirms_no_member() {
        let route = |port| Route { load_balancer_port: 80, port, ..Route::default() };
        let actual = BalancerState { routes: vec![route(9090)], ..BalancerState::default() };
        let routes = vec![RouteConfig { route: route(8080), check: None, is_discovered: false }];
        let steps = plan_for(vec![WantedEntry { routes, ..entry("web") }], &Records::default(), &actual);
        assert_eq!(steps.unconfirmed, [member("web").1].into());
    }

    fn routed_web() -> WantedEntry {
        let route = Route { load_balancer_port: 80, ..Route::default() };
        WantedEntry { routes: vec![RouteConfig { route, check: None, is_discovered: false }], ..entry("web") }
    }

    #[test]
    fn only_a_route_that_the_object_created_is_removed() {
        let existing =
            BalancerState { routes: vec![routed_web().routes[0].route.clone()], ..Default::default() };
        for (before, removed) in [(&BalancerState::default(), &[80][..]), (&existing, &[])] {
            let mut records = plan_for(vec![routed_web()], &Records::default(), before).records;
            records.backends.clear();
            assert_eq!(plan_for(Vec::new(), &records, &existing).remove_routes, removed);
        }
    }

    #[test]
    fn after_a_restore_only_the_lost_backends_of_an_exclusive_route_are_taken_over() {
        let backends =
            [("lost", "10.0.0.1"), ("stray", "10.0.0.1"), ("elsewhere", "10.0.0.2")].map(|(id, address)| {
                Backend { id: id.into(), address: address.into(), state: BackendState::Serving }
            });
        let actual = BalancerState { backends: [(80, backends.into())].into(), ..Default::default() };
        let wanted =
            WantedEntry { listed: Some([("stray".into(), "10.0.0.1".into())].into()), ..routed_web() };
        let now = State::default().lineages.now;
        for (ownership, recorded) in [
            (Some(Ownership::Exclusive(now + 1)), &["lost", "web"][..]),
            (Some(Ownership::Exclusive(now)), &["web"]),
            (Some(Ownership::Adopted), &["web"]),
            (None, &["web"]),
        ] {
            let ownership = ownership.map(|it| (80, it)).into_iter().collect();
            let records = Records { routes: [(80, String::new())].into(), ownership, ..Records::default() };
            let steps = plan_for(vec![wanted.clone()], &records, &actual);
            assert_eq!(Vec::from_iter(steps.records.backends.keys().map(|it| &it.1)), recorded);
        }
    }
}
