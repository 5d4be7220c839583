//! Passes a route from one ingress to another without removing it. The first ingress offers the route in its record, and the second
//! one records the route. The first then gives up each backend when the second has it, or has others that serve.

use model::objects::ingress::claim;
use model::state::ObjectState;
use model::{ObjectKey, PluginName, State};
use spi::{BackendState, BalancerState};

use super::record::record_name;

/// The record of a route that the object no longer wants, and that another one claims.
pub(super) const OFFERED: &str = "offered";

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
        let (claim, record) = (claim(balancer, port), record_name(balancer, port, None));
        let inherits = |it: &ObjectState| {
            !it.deleting && it.spec.relations.claims.contains(&claim)
                || it.records.get(&record).is_some_and(|it| **it != *OFFERED)
        };
        let (key, object) = state.objects.iter().find(|(key, it)| *key != owner && inherits(it))?;
        Some(Self { key, object, balancer, port })
    }

    pub(super) fn has_route(&self) -> bool {
        self.object
            .records
            .get(&record_name(self.balancer, self.port, None))
            .is_some_and(|it| **it != *OFFERED)
    }

    pub(super) fn has_backend(&self, id: &str) -> bool {
        self.object.records.contains_key(&record_name(self.balancer, self.port, Some(id)))
    }

    pub(super) fn serves(&self, actual: &BalancerState) -> bool {
        let mut backends = actual.backends.get(&self.port).into_iter().flatten();
        backends.any(|it| it.state == BackendState::Serving && self.has_backend(&it.id))
    }
}
