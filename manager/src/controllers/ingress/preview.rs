//! What applying an ingress would do, and what its load balancers object to.

use std::collections::BTreeMap;

use model::PluginName;
use model::objects::ingress::{Entry, Ingress, Route, claim};
use model::problem::excerpt;
use spi::Class;

use super::plan::charge_backends;
use super::wanted::{resolved, route_of};
use crate::controllers::controller::{Preview, Proposal};
use crate::controllers::selector::KeySelector;
use crate::world::World;

fn routes(spec: &Ingress) -> BTreeMap<String, (&Route, &Entry)> {
    spec.entries
        .iter()
        .flat_map(|entry| {
            entry.routes.iter().map(move |it| (claim(&entry.site_of(it), it.listen), (it, entry)))
        })
        .collect()
}

pub(super) async fn of<W: World>(spec: &Ingress, proposal: &Proposal<'_, W>) -> Preview {
    let mut preview = Preview::default();
    preview.problems.extend(KeySelector::new(spec.key_selector.clone()).problem());
    let registrations = |it: &Entry| it.routes.len() * (it.groups.len() + it.instances.len());
    if charge_backends(spec.entries.iter().map(registrations).sum()).is_err() {
        return preview;
    }
    let stored = proposal.stored().map(|it| it.read(Ingress::read));
    let (old, new) = (stored.as_ref().map(routes).unwrap_or_default(), routes(spec));
    preview
        .actions
        .extend(old.keys().filter(|it| !new.contains_key(*it)).map(|it| format!("remove the route of {it}")));
    for (name, (route, entry)) in &new {
        let is_same = |(before, of): &(&Route, &Entry)| {
            before == route
                && (&of.groups, &of.instances, &of.health_checks)
                    == (&entry.groups, &entry.instances, &entry.health_checks)
        };
        if !old.get(name).is_some_and(is_same) {
            let backends: Vec<String> =
                entry.groups.iter().map(|it| it.key.path()).chain(entry.instances.iter().cloned()).collect();
            let backends =
                if backends.is_empty() { "no backend".to_owned() } else { excerpt(&backends.join(", ")) };
            preview.actions.push(format!(
                "route {name} ({}) to port {} of {backends}",
                route.listen_protocol, route.port
            ));
        }
    }
    for entry in &spec.entries {
        if let Some(world) = proposal.world {
            ask(world, entry, spec, proposal, &mut preview).await;
        }
    }
    preview
}

async fn ask<W: World>(
    world: &W,
    entry: &Entry,
    spec: &Ingress,
    proposal: &Proposal<'_, W>,
    preview: &mut Preview,
) {
    // A load balancer that is a resource may not exist yet.
    let Ok(name) = resolved(proposal.after, entry.balancer.as_str()).map(PluginName::from) else { return };
    let asked = async {
        let balancer = world.balancer(&name).await?;
        for route in entry.routes.iter().filter_map(|it| route_of(proposal.after, it).ok()) {
            balancer.validate(name.subtype(), &route).await.map_err(|it| spi::Error {
                message: format!("port {}: {it}", route.load_balancer_port),
                ..it
            })?;
        }
        let actual = balancer.describe(name.subtype()).await?;
        if entry.host.is_some() && !balancer.features(name.subtype()).await?.virtual_hosts {
            for claim in entry.routes.iter().map(|it| claim(&entry.balancer, it.listen)) {
                if preview.claims.contains(&claim) {
                    preview
                        .problems
                        .push(format!("{claim} has two routes, and that load balancer ignores Vhost"));
                }
                preview.claims.push(claim);
            }
        }
        let moves = |it: &Route| {
            actual.routes.iter().any(|old| old.load_balancer_port == it.listen && old.port != it.port)
        };
        if entry.routes.iter().any(moves) && !balancer.features(name.subtype()).await?.backend_ports {
            preview.actions.push(format!(
                "note: {name} changes the port of all backends at once; members that do not listen on the new port stop serving"
            ));
        }
        Ok::<_, spi::Error>(actual)
    };
    match asked.await.map_err(|it| spi::Error::new(it.class, world.redacted(&it.to_string()))) {
        Ok(actual) if actual.shared_backends => {
            preview.claims.push(format!("the backends of {}, which all its routes share", entry.balancer));
            let differs = |it: &Entry| {
                it.balancer == entry.balancer
                    && (&it.groups, &it.instances) != (&entry.groups, &entry.instances)
            };
            if spec.entries.iter().any(differs) {
                preview.problems.push(format!(
                    "all routes of {name} share their backends, so its entries must have the same Backends"
                ));
            }
        }
        Ok(_) => {}
        Err(error) if error.class == Class::InvalidSpec => preview.problems.push(format!("{name}: {error}")),
        Err(error) => {
            preview.add_absent(&name, format!("load balancer `{name}` does not answer"), error.to_string())
        }
    }
}
