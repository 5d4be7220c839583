//! Decides when a backend that is no longer wanted leaves: after its successors serve, and then with a drain.

use std::collections::{BTreeMap, BTreeSet};

use model::PluginName;
use model::objects::ingress::claim;
use spi::{BackendState, Route};

use super::handover::{Heir, is_site};
use super::plan::{Capacity, Inputs, Pools, Steps};
use super::record::{BackendKey, Member};
use super::wanted::WantedEntry;

impl Inputs<'_> {
    /// Returns the pools that still have such backends.
    pub(super) fn plan_leaving_backends(
        &self,
        pools: &Pools<'_>,
        capacities: &BTreeMap<u32, Capacity>,
        steps: &mut Steps,
    ) -> BTreeSet<u32> {
        let mut busy = BTreeSet::new();
        let unwanted = BTreeSet::from_iter(
            self.records.backends.keys().map(|it| it.0).filter(|it| !pools.contains_key(it)),
        );
        let heirs = BTreeMap::from_iter(unwanted.into_iter().filter_map(|it| Some((it, self.heir(it)?))));
        for (key @ (pool, id), member) in &self.records.backends {
            let (entries, member) = (pools.get(pool).map_or(&[][..], Vec::as_slice), member.as_ref());
            let is_undecided = |(group, it): &Member| {
                self.wanted.undecided.contains(it) && entries.iter().any(|it| it.groups.contains(group))
            };
            if entries.iter().any(|it| it.backends.contains_key(id)) || member.is_some_and(is_undecided) {
                continue;
            }
            let heir = heirs.get(pool);
            if let Some(heir) = heir.filter(|it| it.has_route()) {
                if heir.needs_help_with(id, member, self.state) {
                    let message = format!("being handed over to {}", heir.key.path());
                    steps.items.push(self.leaving_item(key, message));
                } else {
                    steps.records.backends.remove(key);
                }
                continue;
            }
            // While the site exists, its requests would fail instead of reaching that route. So the site goes before its backends.
            if heir.is_none()
                && entries.is_empty()
                && self.records.routes.contains_key(pool)
                && self.route_for_all_hosts(*pool) == Some(true)
            {
                continue;
            }
            let state = self.listed.get(&(*pool, id.as_str())).map(|it| it.state);
            let capacity = capacities.get(pool).copied().unwrap_or_default();
            let serves = matches!(state, Some(BackendState::Serving | BackendState::Starting));
            if let Some(until) = serves.then(|| self.awaited(key, member, entries, capacity, heir)).flatten()
            {
                steps.items.push(self.leaving_item(key, format!("stays registered until {until}")));
                busy.insert(*pool);
                continue;
            }
            // A listing may lag behind a registration, so every backend is deregistered at least once.
            let since = self.drains.get(key).filter(|_| state.is_none_or(|it| it == BackendState::Draining));
            let is_lost = member.is_some_and(|it| self.is_lost(it));
            let is_idle = self.actual.reports_draining && state.is_none();
            match since {
                Some(since) if is_lost || is_idle || since.elapsed() >= self.drain_timeout => {
                    steps.records.backends.remove(key);
                    continue;
                }
                Some(_) => steps.items.push(self.leaving_item(key, "draining")),
                None => {
                    steps.register.entry(*pool).and_modify(|all| all.retain(|it| it.id != *id));
                    steps.deregister.entry(*pool).or_default().push(id.clone());
                    steps.items.push(self.leaving_item(key, "deregistering"));
                }
            }
            steps.leaving.insert(key.clone());
            busy.insert(*pool);
        }
        busy
    }

    /// What must happen before a serving backend can go; none if it can go now.
    fn awaited(
        &self,
        (pool, id): &BackendKey,
        member: Option<&Member>,
        entries: &[&WantedEntry],
        capacity: Capacity,
        heir: Option<&Heir<'_>>,
    ) -> Option<String> {
        let group = member.and_then(|(group, _)| self.state.group(group));
        let occupied = group.zip(member).and_then(|(group, (_, it))| group.occupied(it));
        let is_parked =
            group.zip(member).is_some_and(|(group, (_, it))| group.care.preserved.contains_key(it));
        let is_ready = occupied.is_some_and(|it| it.is_ready());
        let is_ending = occupied.is_some_and(|it| it.health.is_settled() && it.terminating.is_some());
        // Only the spec has removed it.
        let is_usable = member.is_none() || is_ready && occupied.is_some_and(|it| it.terminating.is_none());
        if entries.is_empty() {
            let of_other_object = self.successors.get(pool).filter(|it| !it.serves).map(|it| it.name.clone());
            let successor = match (heir, self.route_for_all_hosts(*pool)) {
                (Some(heir), _) => Some(heir.key.path()),
                (None, Some(false)) => Some(claim(&self.name.lookup().into(), *pool)),
                (None, _) => self.successor_route(*pool, id, member).or(of_other_object),
            };
            return successor.filter(|_| is_usable).map(|it| format!("{it} serves"));
        }
        let has_moved = entries.iter().all(|it| !it.has(id, member))
            && entries.iter().any(|it| !it.groups.is_empty() || !it.backends.is_empty());
        // An unhealthy backend that passes the load balancer's own check is better than none.
        let is_last =
            member.is_some_and(|(_, it)| self.wanted.unhealthy.contains(it)) && capacity.serving == 0;
        let is_succeeded = (is_ready || is_ending || is_parked)
            && capacity.starting > 0
            && capacity.serving < capacity.floor;
        if is_last {
            return Some("another backend serves, although its member is unhealthy".to_owned());
        }
        (is_succeeded || has_moved && is_usable && !capacity.is_enough()).then(|| {
            format!("enough other backends serve: {} of {}", capacity.serving, capacity.floor.max(1))
        })
    }

    /// If this is a site, and a route of this or a new object would get the site's requests: whether that route serves.
    fn route_for_all_hosts(&self, port: u32) -> Option<bool> {
        let name = PluginName::from(is_site(self.name).then(|| self.name.lookup())?);
        if let Some(successor) = self.successors.get(&port) {
            return Some(successor.serves);
        }
        let own = self.actual.routes.iter().find(|it| it.load_balancer_port == port)?;
        let is_alike = |it: &Route| {
            it.load_balancer_port == port && it.load_balancer_protocol == own.load_balancer_protocol
        };
        self.wanted
            .balancers
            .get(&name)?
            .routes()
            .any(is_alike)
            .then(|| self.carrying.get(&name).is_some_and(|it| it.contains(&port)))
    }

    /// The route that takes over from one that the spec has removed, if none serves yet. A successor leads to the same port of the
    /// same backend, from another port or another load balancer.
    fn successor_route(&self, pool: u32, id: &str, member: Option<&Member>) -> Option<String> {
        let removed = self.actual.routes.iter().filter(|it| pool == 0 || it.load_balancer_port == pool);
        let ports: BTreeSet<u32> = removed.clone().map(|it| it.port).collect();
        // A port has one protocol, so such a route cannot serve before the removed one has gone.
        let conflicts = |name: &PluginName, route: &Route| {
            name.lookup() == self.name.lookup()
                && is_site(self.name)
                && removed.clone().any(|it| {
                    it.load_balancer_port == route.load_balancer_port
                        && it.load_balancer_protocol != route.load_balancer_protocol
                })
        };
        let mut first = None;
        for (name, balancer) in &self.wanted.balancers {
            let routes = balancer.0.iter().filter(|it| it.has(id, member)).flat_map(|it| &it.routes);
            for it in routes.filter(|it| {
                !it.is_discovered && ports.contains(&it.route.port) && !conflicts(name, &it.route)
            }) {
                let port = it.route.load_balancer_port;
                if self.carrying.get(name).is_some_and(|pools| pools.contains(&port) || pools.contains(&0)) {
                    return None;
                }
                first.get_or_insert_with(|| claim(name, port));
            }
        }
        first
    }

    /// Whether the instance has disappeared, so that it has no requests to finish.
    fn is_lost(&self, (group, member): &Member) -> bool {
        self.state.group(group).is_none_or(|it| {
            it.occupied(member).is_none()
                && !it.given_up.contains_key(member)
                && !it.care.preserved.contains_key(member)
        })
    }
}
