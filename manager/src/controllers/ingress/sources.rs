//! Derives the routes and backends that the load balancers should have from the spec, the groups and the route sources.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::failpoints::{Protection, is_left_out};
use model::objects::ingress::{Entry, Ingress};
use model::observed::{Item as Instance, Service};
use model::state::ObjectState;
use model::{Health, InstanceRef, Observed, PluginName};
use spi::{HealthCheck, Location, Route};
use tokio::time::Instant;

use super::record::{Ownership, Records};
use super::sites::{Ports, Sites};
use super::wanted::{RouteConfig, Wanted, WantedBalancer, WantedEntry, resolved, route_of};
use crate::controllers::context::{Context, GroupView};
use crate::controllers::selector::{KeySelector, PerInstance};
use crate::controllers::status::{Progress, RouteState};
use crate::world::World;

/// The check of the route's own port, or else one on a port that no route leads to.
fn check_of(entry: &Entry, route: &Route) -> Option<HealthCheck> {
    let separate =
        || entry.health_checks.iter().find(|check| entry.routes.iter().all(|it| it.port != check.port));
    let it = entry.health_checks.iter().find(|it| it.port == route.port).or_else(separate)?;
    let [interval, timeout] = [it.interval, it.timeout].map(|it| Duration::from_millis(it.0));
    Some(HealthCheck { port: it.port, healthy: it.healthy, unhealthy: it.unhealthy, interval, timeout })
}

/// Whether a member should get requests. `None` if this leader cannot tell yet. While the breaker distrusts the flavor's verdicts,
/// only the load balancer's own check decides.
fn takes_requests(
    observed: &Observed,
    service: Service,
    member: &InstanceRef,
    is_distrusted: bool,
) -> Option<bool> {
    match service {
        Service::Serving | Service::Unserved => Some(true),
        Service::Unhealthy => Some(is_distrusted),
        Service::Drained | Service::Down => Some(false),
        // An earlier leader may have registered it.
        Service::Booting => {
            observed.health.get(member).filter(|it| it.health == Health::Unhealthy).map(|_| false)
        }
    }
}

/// The instances that have left their slots after an interruption, and whose drain has not begun.
fn departing(view: &GroupView) -> impl Iterator<Item = &InstanceRef> {
    let observed = view.assessment.as_ref().map(|it| &it.observed);
    let is_due = move |it: &InstanceRef| {
        observed.and_then(|all| all.departing.get(it)).is_some_and(|at| *at <= view.now)
    };
    view.former_members().filter(move |it| !view.state.terminating_strays.contains(*it) && !is_due(it))
}

/// The latest answer of each route source, by the index of its entry and its name.
type SourceRoutes = BTreeMap<(usize, PluginName), (Instant, Result<Vec<Route>, String>)>;

pub(super) struct Sources {
    selector: KeySelector,
    addresses: PerInstance<String>,
    routes: SourceRoutes,
    sites: Sites,
}

impl Sources {
    pub(super) fn new(spec: &Ingress) -> Self {
        let selector = KeySelector::new(spec.key_selector.clone()).with_raw_properties();
        Self { selector, addresses: PerInstance::default(), routes: BTreeMap::new(), sites: Sites::default() }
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
        let (mut unresolved, records) = (Vec::new(), Records::all(&context.object));
        let mut ports = Ports::of(spec, &records, &context.state);
        let is_earlier =
            |it: &Ownership| matches!(it, Ownership::Exclusive(it) if *it != context.state.lineages.now);
        let is_restored = records.values().flat_map(|it| it.ownership.values()).any(is_earlier);
        for (index, entry) in spec.entries.iter().enumerate() {
            let mut it = WantedEntry::default();
            it.backends.extend(entry.instances.iter().map(|id| (id.clone(), (id.clone(), None))));
            for source in &entry.groups {
                it.groups.insert(source.group.clone());
                if let Some(view) = context.group(&source.group) {
                    self.add_members(&view, &mut it, &mut wanted);
                    self.add_held(&view, &context.object, &it, &mut wanted);
                }
            }
            if is_restored {
                it.listed = self.listed(entry, context);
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
            let parts = match resolved(&context.state, entry.balancer.as_str()) {
                Ok(name) => self.sites.split(context, &mut ports, (entry, &name.into()), &it).await,
                Err(why) => Err(why),
            };
            match parts {
                Ok(parts) => parts
                    .into_iter()
                    .for_each(|(name, it)| wanted.balancers.entry(name).or_default().0.push(it)),
                Err(why) => {
                    wanted.unrouted.extend(it.members().cloned());
                    for group in &it.groups {
                        wanted
                            .gaps
                            .entry(group.clone())
                            .or_insert_with(|| (RouteState::Unknown, why.clone()));
                    }
                    unresolved.push(WantedEntry { routes: Vec::new(), is_incomplete: true, ..it });
                    wanted.notes.push(Progress::Converging.of(entry.balancer.as_str(), why));
                }
            }
        }
        // A load balancer that has left the spec keeps its routes, and follows their groups, until its successor exists.
        for (name, records) in records.into_iter().filter(|_| !unresolved.is_empty()) {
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

    /// The route may have led to any group since the backup, so this has every instance of the plugins.
    fn listed<W: World>(
        &mut self,
        entry: &Entry,
        context: &mut Context<W>,
    ) -> Option<BTreeMap<String, String>> {
        let mut ids = BTreeMap::new();
        for source in &entry.groups {
            let plugin = context.state.group(&source.group)?.spec.template.instance.plugin.clone();
            let listing = context.listing(&plugin).ok().filter(|it| it.unreachable.is_empty())?;
            ids.extend(
                listing
                    .items
                    .values()
                    .filter_map(|it| Some((self.selector.key(it).ok()?, self.address_of(it)))),
            );
        }
        Some(ids).filter(|it| !it.is_empty())
    }

    fn address_of(&mut self, listed: &Arc<Instance>) -> String {
        self.addresses
            .get(listed, || Location::of(&listed.unpack()).addresses.into_iter().next().unwrap_or_default())
    }

    fn add_held(&mut self, view: &GroupView, object: &ObjectState, entry: &WantedEntry, wanted: &mut Wanted) {
        for member in
            view.state.members().chain(view.former_members()).filter(|it| object.holds.contains(*it))
        {
            let id = match view.listed(member).map(|it| self.selector.key(it)) {
                Some(Ok(id)) if !entry.backends.contains_key(&id) => Some(id),
                None if view.listed_at(member).is_none() => None,
                _ => continue,
            };
            wanted.held.insert((view.state.spec.id.clone(), member.clone()), id);
        }
    }

    fn add_members(&mut self, view: &GroupView, entry: &mut WantedEntry, wanted: &mut Wanted) {
        let group = &view.state.spec.id;
        let (state, unobserved) = (&view.state, Observed::default());
        let observed = view.assessment.as_ref().map_or(&unobserved, |it| &it.observed);
        let keeps_unhealthy = !is_left_out(Protection::DistrustedStay);
        // Before its first pass, this leader does not know whether the breaker is open.
        let is_distrusted =
            keeps_unhealthy && (view.assessment.is_none() || state.breaker(&observed.bounds).is_some());
        entry.floor += state.desired().saturating_sub(state.disruption(&observed.bounds).unavailable);
        wanted.undecided.extend(departing(view).cloned());
        for member in view.members() {
            let (instance, service) = (&member.instance, observed.service(state, member));
            let listed = match takes_requests(observed, service, instance, is_distrusted) {
                Some(false) => {
                    wanted
                        .unhealthy
                        .extend((service == Service::Unhealthy && keeps_unhealthy).then(|| instance.clone()));
                    continue;
                }
                Some(true) => view.listed(instance),
                None => None,
            };
            match listed.map(|it| (self.selector.key(it), it)) {
                Some((Ok(id), listed)) => {
                    let address = if id.parse::<std::net::IpAddr>().is_ok() {
                        id.clone()
                    } else {
                        self.address_of(listed)
                    };
                    entry.backends.insert(id, (address, Some((group.clone(), instance.clone()))));
                    continue;
                }
                Some((Err(why), _)) => {
                    wanted.gaps.insert(
                        group.clone(),
                        (RouteState::Degraded, format!("member {}: {why}", instance.id)),
                    );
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
