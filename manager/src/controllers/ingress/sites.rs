//! Sorts the routes of entries with a `Vhost` into sites, so that several can share a port.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use model::objects::ingress::{Entry, Ingress, Route, site};
use model::{PluginName, State};

use super::record::{Records, record_name};
use super::wanted::{RouteConfig, WantedEntry, resolved};
use crate::controllers::context::Context;
use crate::world::World;

#[derive(Default)]
pub(super) struct Sites {
    /// Whether each load balancer routes by host name.
    supported: BTreeMap<PluginName, bool>,
}

/// Decides which entry gets the requests for other host names on each port, during one pass.
pub(super) struct Ports<'a> {
    records: &'a BTreeMap<PluginName, Records>,
    state: Arc<State>,
    owners: BTreeMap<(PluginName, u32), &'a Entry>,
}

impl<'a> Ports<'a> {
    pub(super) fn of(
        spec: &'a Ingress,
        records: &'a BTreeMap<PluginName, Records>,
        state: &Arc<State>,
    ) -> Self {
        let (mut ports, mut candidates) =
            (Self { records, state: state.clone(), owners: BTreeMap::new() }, Vec::new());
        for entry in &spec.entries {
            let Ok(name) = resolved(state, entry.balancer.as_str()).map(PluginName::from) else { continue };
            for route in &entry.routes {
                let is_unnamed = entry.site_of(route) == entry.balancer;
                if is_unnamed || ports.may_keep_all_hosts(entry, &name, route.listen) {
                    let likeness =
                        records.get(&name).filter(|_| !is_unnamed).map(|it| likeness(it, entry, route));
                    candidates.push((Reverse((is_unnamed, likeness)), (name.clone(), route.listen), entry));
                }
            }
        }
        candidates.sort_by_key(|it| it.0);
        for (_, port, entry) in candidates {
            ports.owners.entry(port).or_insert(entry);
        }
        ports
    }

    /// Whether the object has a route for every host name on the port, and no object has the entry's site there.
    fn may_keep_all_hosts(&self, entry: &Entry, name: &PluginName, port: u32) -> bool {
        let is_unrecorded = |host: &String| {
            let record = record_name(&site(name, host), port, None);
            !self.state.objects.values().any(|it| it.records.contains_key(&record))
        };
        self.records.get(name).is_some_and(|it| it.routes.contains_key(&port))
            && entry.host.as_ref().is_some_and(is_unrecorded)
    }

    /// Whether the entry's route on this port serves every host name already. It then keeps doing so.
    fn keeps_all_hosts(&mut self, entry: &'a Entry, name: &PluginName, port: u32) -> bool {
        self.may_keep_all_hosts(entry, name, port)
            && std::ptr::eq(*self.owners.entry((name.clone(), port)).or_insert(entry), entry)
    }
}

/// Whether the recorded route on this port has backends of the entry, and whether it leads to the same port.
fn likeness(records: &Records, entry: &Entry, route: &Route) -> (bool, bool) {
    let mut backends =
        records.backends.range((route.listen, String::new())..(route.listen + 1, String::new()));
    let has_backends = backends.any(|((_, id), member)| match member {
        Some((group, _)) => entry.groups.iter().any(|it| it.group == *group),
        None => entry.instances.contains(id),
    });
    (
        has_backends,
        records.routes.get(&route.listen).and_then(|it| RouteConfig::port_in(it)) == Some(route.port),
    )
}

impl Sites {
    /// The parts of an entry, each with the load balancer or the site that gets it. An error means that the load balancer cannot
    /// be asked whether it has sites.
    pub(super) async fn split<'a, W: World>(
        &mut self,
        context: &Context<W>,
        ports: &mut Ports<'a>,
        (entry, name): (&'a Entry, &PluginName),
        wanted: &WantedEntry,
    ) -> Result<Vec<(PluginName, WantedEntry)>, String> {
        let Some(site) = entry.host.as_ref().filter(|_| name.subtype().is_empty()).map(|it| site(name, it))
        else {
            return Ok(vec![(name.clone(), wanted.clone())]);
        };
        let is_for_all = |it: &RouteConfig| {
            !it.route.load_balancer_protocol.starts_with("HTTP")
                || ports.keeps_all_hosts(entry, name, it.route.load_balancer_port)
        };
        let (all, own): (Vec<_>, Vec<_>) = wanted.routes.iter().cloned().partition(is_for_all);
        let has_site = ports.records.contains_key(&site);
        // A leader of an earlier release would remove the sites.
        if !has_site && (own.is_empty() || context.state.level < 4 || !self.has_sites(context, name).await?) {
            return Ok(vec![(name.clone(), wanted.clone())]);
        }
        let parts = [(name.clone(), all), (site, own)]
            .into_iter()
            .filter(|it| !it.1.is_empty() || wanted.is_incomplete);
        Ok(parts.map(|(name, routes)| (name, WantedEntry { routes, ..wanted.clone() })).collect())
    }

    async fn has_sites<W: World>(&mut self, context: &Context<W>, name: &PluginName) -> Result<bool, String> {
        if !self.supported.contains_key(name) {
            let balancer = context.world().balancer(name).await.map_err(|it| it.message)?;
            self.supported
                .insert(name.clone(), balancer.features("").await.map_err(|it| it.message)?.virtual_hosts);
        }
        Ok(self.supported[name])
    }
}
