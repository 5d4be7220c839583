//! Passes a route from one ingress to another without removing it.
//!
//! The first ingress offers the route in its record. The second one copies that route's records, and then changes the route as if
//! it had always had it. The first ingress makes no more calls, and forgets each backend when the second one is responsible for it.

use std::collections::BTreeSet;

use model::failpoints::{Protection, is_left_out};
use model::objects::ingress::{self, Ingress, claim};
use model::state::ObjectState;
use model::{Millis, ObjectKey, PluginName, State};
use spi::Route;

use super::record::{Member, Records, record_name};
use crate::controllers::context::Context;
use crate::world::World;

/// The record of a route that the object no longer wants, and that another one claims.
pub(super) const OFFERED: &str = "offered";
/// The record of a route that exists, but not yet with this object's configuration.
pub(super) const TAKEN: &str = "taken";

/// How long after an apply a deletion counts as a part of it. `apply --prune` deletes in a later log entry.
const PRUNE_DELAY: Millis = Millis::seconds(300);

/// Adds the offered routes on these ports to the records. Returns their members, which the previous owner still holds.
pub(super) fn take_offered(
    (state, key): (&State, &ObjectKey),
    balancer: &PluginName,
    ports: impl Iterator<Item = u32>,
    records: &mut Records,
) -> BTreeSet<Member> {
    let mut members = BTreeSet::new();
    for port in ports {
        if records.routes.contains_key(&port) {
            continue;
        }
        let name = record_name(balancer, port, None);
        let offers = |it: &ObjectState| it.records.get(&name).is_some_and(|it| **it == *OFFERED);
        let Some((_, owner)) = state.objects.iter().find(|(other, it)| *other != key && offers(it)) else {
            continue;
        };
        let mut offered = Records::all(owner).remove(balancer).unwrap_or_default();
        offered.backends.retain(|(pool, _), _| *pool == port && !is_left_out(Protection::InheritedRoute));
        members.extend(offered.members().cloned());
        records.routes.insert(port, TAKEN.to_owned());
        records.ports.extend(offered.ports.remove_entry(&port));
        records.ownership.extend(offered.ownership.remove_entry(&port));
        records.backends.append(&mut offered.backends);
    }
    members
}

/// The object that takes over a route.
pub(super) struct Heir<'a> {
    pub(super) key: &'a ObjectKey,
    object: &'a ObjectState,
    balancer: &'a PluginName,
    port: u32,
}

impl<'a> Heir<'a> {
    pub(super) fn of(
        state: &'a State,
        owner: &ObjectKey,
        balancer: &'a PluginName,
        port: u32,
    ) -> Option<Self> {
        let claim = claim(balancer, port);
        let others = state.objects.iter().filter(|(key, _)| *key != owner);
        let mut others = others.map(|(key, object)| Self { key, object, balancer, port });
        others.find(|it| {
            !it.object.deleting && it.object.spec.relations.claims.contains(&claim) || it.has_route()
        })
    }

    pub(super) fn has_route(&self) -> bool {
        self.object
            .records
            .get(&record_name(self.balancer, self.port, None))
            .is_some_and(|it| **it != *OFFERED)
    }

    /// Whether the previous owner must still protect a backend that the heir has copied. The heir may not hold its member, and
    /// does not keep a group from being deleted unless its own spec names that group.
    pub(super) fn needs_help_with(&self, id: &str, member: Option<&Member>, state: &State) -> bool {
        let is_protected = |(group, it): &Member| {
            let target = state.owners.get(group).cloned().unwrap_or_else(|| ObjectKey::group(group));
            self.object.holds.contains(it)
                && self.object.spec.relations.uses.iter().any(|it| it.key == target)
        };
        self.object.records.contains_key(&record_name(self.balancer, self.port, Some(id)))
            && !member.is_none_or(is_protected)
    }
}

/// A route of another object that gets the requests of a removed route under another name.
pub(super) struct Successor {
    pub(super) name: String,
    pub(super) serves: bool,
}

impl Successor {
    /// A site can succeed the route for all hosts on its port, and the other way round. Only objects that were applied with this one
    /// or later count, or an unrelated site that does not serve would keep the route for ever.
    pub(super) fn of<W: World>(context: &Context<W>, balancer: &PluginName, removed: &Route) -> Option<Self> {
        let port = removed.load_balancer_port;
        // A port has one protocol, so another cannot serve before the removed route has gone.
        let is_alike =
            |it: &ingress::Route| it.listen == port && it.listen_protocol == removed.load_balancer_protocol;
        let slack = if context.object.deleting { PRUNE_DELAY } else { Millis(0) };
        let mut all = Vec::new();
        for (key, object) in &context.state.objects {
            let is_recent = object.committed_at + slack >= context.object.committed_at;
            if key == context.key() || key.kind != context.key().kind || object.deleting || !is_recent {
                continue;
            }
            let spec = object.spec.read(Ingress::read);
            let routes = spec.entries.iter().flat_map(|entry| entry.routes.iter().map(move |it| (entry, it)));
            for name in routes.filter(|(_, it)| is_alike(it)).map(|(entry, it)| entry.site_of(it)) {
                if name.lookup() == balancer.lookup() && is_site(&name) != is_site(balancer) {
                    let name = claim(&name, port);
                    let serves = context.status_of(key).is_some_and(|it| it.traffic.carrying.contains(&name));
                    all.push(Self { name, serves });
                }
            }
        }
        all.into_iter().min_by_key(|it| it.serves)
    }
}

pub(super) fn is_site(balancer: &PluginName) -> bool {
    balancer.subtype().starts_with(ingress::SITE_PREFIX)
}
