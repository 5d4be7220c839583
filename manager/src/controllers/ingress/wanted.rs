//! The routes and backends that the load balancers should have.

use std::collections::{BTreeMap, BTreeSet};

use model::objects::ingress;
use model::{GroupId, InstanceRef, PluginName, State};
use serde_json::{Value, json};
use spi::{BalancerState, HealthCheck, Route};

use super::record::Member;
use crate::controllers::status::{GroupRoutes, Item};

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Wanted {
    pub(super) balancers: BTreeMap<PluginName, WantedBalancer>,
    /// Too little is known about these members, so they are neither registered nor deregistered.
    pub(super) undecided: BTreeSet<InstanceRef>,
    /// These members fail their flavor's check. Each is deregistered as soon as another backend serves.
    pub(super) unhealthy: BTreeSet<InstanceRef>,
    /// The members that the object holds, but that should get no new registration, each with its ID as a backend. The ID is `None`
    /// until this leader has a listing.
    pub(super) held: BTreeMap<Member, Option<String>>,
    /// The members of the entries whose load balancer is a resource that does not exist yet.
    pub(super) unrouted: BTreeSet<InstanceRef>,
    pub(super) notes: Vec<Item>,
    /// The groups with a member or a load balancer that `balancers` lacks.
    pub(super) gaps: GroupRoutes,
}

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct WantedBalancer(pub(super) Vec<WantedEntry>);

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct WantedEntry {
    pub(super) routes: Vec<RouteConfig>,
    /// Some of its routes cannot be determined now, so no route may be removed.
    pub(super) is_incomplete: bool,
    pub(super) groups: BTreeSet<GroupId>,
    /// How many members of those groups must serve: their sizes, less `MaxUnavailable`.
    pub(super) floor: usize,
    /// After a restore: the address of each instance that the groups' plugins list, by ID. `None` until their listings are complete.
    pub(super) listed: Option<BTreeMap<String, String>>,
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

    /// The port to which a recorded route leads.
    pub(super) fn port_in(record: &str) -> Option<u32> {
        serde_json::from_str::<(Route, Value)>(record).ok().map(|it| it.0.port)
    }
}

impl WantedBalancer {
    pub(super) fn members(&self) -> impl Iterator<Item = &InstanceRef> {
        self.0.iter().flat_map(WantedEntry::members)
    }

    pub(super) fn routes(&self) -> impl Iterator<Item = &Route> {
        self.0.iter().flat_map(|it| &it.routes).map(|it| &it.route)
    }

    /// Whether a route leads to another port than it does on the load balancer.
    pub(super) fn changes_a_port(&self, actual: &BalancerState) -> bool {
        let ports: BTreeMap<u32, u32> = self.routes().map(|it| (it.load_balancer_port, it.port)).collect();
        actual.routes.iter().any(|it| ports.get(&it.load_balancer_port).is_some_and(|port| *port != it.port))
    }
}

impl WantedEntry {
    /// Whether a recorded backend comes from this entry.
    pub(super) fn has(&self, id: &str, member: Option<&Member>) -> bool {
        member.map_or_else(|| self.backends.contains_key(id), |(group, _)| self.groups.contains(group))
    }

    pub(super) fn members(&self) -> impl Iterator<Item = &InstanceRef> {
        self.backends.values().filter_map(|(_, member)| Some(&member.as_ref()?.1))
    }
}

/// A text with the values of its references.
pub(super) fn resolved(state: &State, text: &str) -> Result<String, String> {
    let json = state.with_references(&Value::from(text).to_string(), None).map_err(|why| why.to_string())?;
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
