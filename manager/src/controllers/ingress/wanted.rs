//! Derives the routes and backends that the load balancers should have from the spec, the groups and the route sources.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::objects::ingress::{self, Entry, Ingress};
use model::objects::reference;
use model::state::{Occupied, Verdict};
use model::{GroupId, Health, InstanceRef, PluginName, State};
use serde_json::{Value, json};
use spi::{HealthCheck, Location, Route};
use tokio::time::Instant;

use super::record::{Member, Records};
use crate::controllers::context::{Context, GroupView};
use crate::controllers::selector::{KeySelector, PerInstance};
use crate::controllers::status::{Item, Progress};
use crate::world::World;

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Wanted {
    pub(super) balancers: BTreeMap<PluginName, WantedBalancer>,
    /// Too little is known about these members, so they are neither registered nor deregistered.
    pub(super) undecided: BTreeSet<InstanceRef>,
    /// The members of the entries whose load balancer is a resource that does not exist yet.
    pub(super) unrouted: BTreeSet<InstanceRef>,
    pub(super) notes: Vec<Item>,
}

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct WantedBalancer(pub(super) Vec<WantedEntry>);

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct WantedEntry {
    pub(super) routes: Vec<RouteConfig>,
    /// Some of its routes cannot be determined now, so no route may be removed.
    pub(super) is_incomplete: bool,
    pub(super) groups: BTreeSet<GroupId>,
    /// By ID, each with its address.
    pub(super) backends: BTreeMap<String, (String, Option<Member>)>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct RouteConfig {
    pub(super) route: Route,
    pub(super) check: Option<HealthCheck>,
    /// The route comes from a source, so the load balancer has not validated it.
    pub(super) is_discovered: bool,
}

impl RouteConfig {
    /// Its form in a record.
    pub(super) fn encode(&self) -> String {
        let check = |it: &HealthCheck| {
            json!([it.port, it.healthy, it.unhealthy, it.interval.as_millis(), it.timeout.as_millis()])
        };
        json!([self.route, self.check.as_ref().map(check)]).to_string()
    }
}

impl WantedBalancer {
    pub(super) fn members(&self) -> impl Iterator<Item = &InstanceRef> {
        self.0.iter().flat_map(WantedEntry::members)
    }
}

impl WantedEntry {
    /// Whether a recorded backend comes from this entry.
    pub(super) fn has(&self, id: &str, member: Option<&Member>) -> bool {
        member.map_or_else(|| self.backends.contains_key(id), |(group, _)| self.groups.contains(group))
    }

    fn members(&self) -> impl Iterator<Item = &InstanceRef> {
        self.backends.values().filter_map(|(_, member)| Some(&member.as_ref()?.1))
    }
}

/// A text with the values of its references.
pub(super) fn resolved(state: &State, text: &str) -> Result<String, String> {
    let json = reference::fill(&Value::from(text).to_string(), |it| state.resolve(it, None))?;
    serde_json::from_str(&json).map_err(|_| format!("the value of `{text}` is not a string"))
}

pub(super) fn route_of(state: &State, route: &ingress::Route) -> Result<Route, String> {
    Ok(Route {
        port: route.port,
        protocol: route.protocol.to_owned(),
        load_balancer_port: route.listen,
        load_balancer_protocol: route.listen_protocol.to_owned(),
        certificate: route.certificate.as_ref().map(|it| resolved(state, it)).transpose()?,
        health_monitor_path: route.health_path.clone(),
    })
}

/// The check of the route's own port, or else one on a port that no route leads to.
fn check_of(entry: &Entry, route: &Route) -> Option<HealthCheck> {
    let separate =
        || entry.health_checks.iter().find(|check| entry.routes.iter().all(|it| it.port != check.port));
    let it = entry.health_checks.iter().find(|it| it.port == route.port).or_else(separate)?;
    let [interval, timeout] = [it.interval, it.timeout].map(|it| Duration::from_millis(it.0));
    Some(HealthCheck { port: it.port, healthy: it.healthy, unhealthy: it.unhealthy, interval, timeout })
}

/// Whether a member should get requests. `None` if this leader cannot tell yet.
fn takes_requests(view: &GroupView, member: &Occupied) -> Option<bool> {
    let (instance, mark) = (&member.instance, view.state.care.mark(&member.instance));
    if mark.drained.is_some() || matches!(member.health, Verdict::Unhealthy { .. }) {
        return Some(false);
    }
    let observed = &view.assessment.as_ref()?.observed;
    if observed.in_maintenance.contains(instance) {
        return Some(false);
    }
    if member.is_ready() && !mark.is_updating() {
        return Some(true);
    }
    let runs = observed.views.get(&instance.plugin).is_some_and(|it| it.shows_running(&instance.id));
    if runs && observed.awaiting_balancer.contains(instance) {
        return Some(true);
    }
    // An earlier leader may have registered it.
    observed.health.get(instance).filter(|it| it.health == Health::Unhealthy).map(|_| false)
}

/// The latest answer of each route source, by the index of its entry and its name.
type SourceRoutes = BTreeMap<(usize, PluginName), (Instant, Result<Vec<Route>, String>)>;

pub(super) struct Sources {
    selector: KeySelector,
    addresses: PerInstance<String>,
    routes: SourceRoutes,
}

impl Sources {
    pub(super) fn new(spec: &Ingress) -> Self {
        let selector = KeySelector::new(spec.key_selector.clone()).with_raw_properties();
        Self { selector, addresses: PerInstance::default(), routes: BTreeMap::new() }
    }

    /// Each route source is asked at most once in `interval`.
    pub(super) async fn wanted<W: World>(
        &mut self,
        spec: &Ingress,
        context: &mut Context<W>,
        interval: Duration,
    ) -> Wanted {
        let mut wanted = Wanted::default();
        if context.object.deleting {
            return wanted;
        }
        let mut unresolved = Vec::new();
        for (index, entry) in spec.entries.iter().enumerate() {
            let mut it = WantedEntry::default();
            it.backends.extend(entry.instances.iter().map(|id| (id.clone(), (id.clone(), None))));
            for source in &entry.groups {
                it.groups.insert(source.group.clone());
                if let Some(view) = context.group(&source.group) {
                    self.add_members(&view, &mut it, &mut wanted);
                }
            }
            let mut routes = Vec::new();
            for route in &entry.routes {
                let waiting = |why| Progress::Converging.of(format!("port {}", route.listen), why);
                routes.push(route_of(&context.state, route).map(|it| vec![it]).map_err(waiting));
            }
            for source in &entry.route_sources {
                let key = (index, source.plugin.clone());
                if self.routes.get(&key).is_none_or(|(at, _)| at.elapsed() >= interval) {
                    self.routes.insert(key.clone(), (Instant::now(), context.world().routes(source).await));
                }
                let unreadable = |why| {
                    Progress::Stalled.of(
                        format!("route source {}", source.plugin),
                        format!("{why}; no route is removed meanwhile"),
                    )
                };
                routes.push(self.routes[&key].1.clone().map_err(unreadable));
            }
            for (at, result) in routes.into_iter().enumerate() {
                let is_discovered = at >= entry.routes.len();
                it.is_incomplete |= result.is_err();
                match result {
                    Ok(routes) => it.routes.extend(routes.into_iter().map(|route| RouteConfig {
                        check: check_of(entry, &route),
                        route,
                        is_discovered,
                    })),
                    Err(note) => wanted.notes.push(note),
                }
            }
            match resolved(&context.state, entry.balancer.as_str()) {
                Ok(name) => wanted.balancers.entry(name.into()).or_default().0.push(it),
                Err(why) => {
                    wanted.unrouted.extend(it.members().cloned());
                    unresolved.push(WantedEntry { routes: Vec::new(), is_incomplete: true, ..it });
                    wanted.notes.push(Progress::Converging.of(entry.balancer.as_str(), why));
                }
            }
        }
        // A load balancer that has left the spec keeps its routes, and follows their groups, until its successor exists.
        for (name, records) in Records::all(&context.object).into_iter().filter(|_| !unresolved.is_empty()) {
            let served = |it: &&WantedEntry| {
                records.backends.iter().any(|((_, id), member)| it.has(id, member.as_ref()))
            };
            let mut entries: Vec<_> = unresolved.iter().filter(served).cloned().collect();
            if entries.is_empty() {
                entries.push(WantedEntry { is_incomplete: true, ..WantedEntry::default() });
            }
            wanted.balancers.entry(name).or_insert(WantedBalancer(entries));
        }
        wanted
    }

    fn add_members(&mut self, view: &GroupView, entry: &mut WantedEntry, wanted: &mut Wanted) {
        let group = &view.state.spec.id;
        for member in view.members() {
            let instance = &member.instance;
            let listed = match takes_requests(view, member) {
                Some(false) => continue,
                Some(true) => view.listed(instance),
                None => None,
            };
            match listed.map(|it| (self.selector.key(it), it)) {
                Some((Ok(id), listed)) => {
                    let located =
                        || Location::of(&listed.unpack()).addresses.into_iter().next().unwrap_or_default();
                    let address = if id.parse::<std::net::IpAddr>().is_ok() {
                        id.clone()
                    } else {
                        self.addresses.get(listed, located)
                    };
                    entry.backends.insert(id, (address, Some((group.clone(), instance.clone()))));
                    continue;
                }
                Some((Err(why), _)) => {
                    wanted.notes.push(Progress::Stalled.of(format!("member {}", instance.id), why))
                }
                None => {}
            }
            wanted.undecided.insert(instance.clone());
        }
        if view.state.roster.ready() == 0 && view.state.desired() > 0
            || view.members().any(|it| it.is_ready() && view.listed(&it.instance).is_none())
        {
            wanted.notes.push(
                Progress::Converging
                    .of(format!("group/{group}"), "waiting for members that are ready and listed"),
            );
        }
    }
}
