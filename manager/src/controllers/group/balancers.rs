//! Keeps a group in step with the load balancers in front of it.
//!
//! A replacement becomes ready only when the load balancers serve it. A member is destroyed or restarted only when no object holds
//! it, which an ingress does from before it registers the member until the member has drained.

use model::state::Verdict;
use model::{GroupState, Health, InstanceRef, Intent, State, Task};

use super::Reconciler;
use crate::controllers::traffic::Ingresses;
use crate::world::World;

impl<W: World> Reconciler<W> {
    /// Turns a healthy answer about a replacement into "unknown" while a load balancer does not serve it.
    pub(super) fn with_its_balancers(
        &mut self,
        group: &GroupState,
        member: &InstanceRef,
        health: Health,
        message: String,
    ) -> (Health, String) {
        if health == Health::Unhealthy {
            self.observed.awaiting_balancer.remove(member);
        }
        if health != Health::Healthy || !self.is_replacement(group, member) {
            return (health, message);
        }
        let state = self.shared.replica.published().state;
        let ingresses = Ingresses::of(&self.id, &state, &self.shared.assessments);
        let ingress = match heals(group, member) {
            true => ingresses.not_serving_where_reachable(member),
            false => ingresses.not_serving(member),
        };
        let Some(ingress) = ingress else { return (health, message) };
        self.observed.awaiting_balancer.insert(member.clone());
        let name = ingress.path();
        (
            Health::Unknown,
            format!("its load balancer does not send it traffic yet; see `infrakit why {name}`"),
        )
    }

    /// Other new members do not wait, or an outage of the load balancer would keep a group from growing and healing.
    fn is_replacement(&self, group: &GroupState, member: &InstanceRef) -> bool {
        let is_incoming = || {
            group
                .roster
                .slot_of(member)
                .and_then(|it| group.roster.get(it)?.incoming_occupied())
                .is_some_and(|it| it.instance == *member)
        };
        let is_new = group.occupied(member).is_some_and(|it| it.health == Verdict::Booting);
        // When a rollout destroys first, no old member is left beside its last new one.
        let is_rolling = (group.roster.other_than(group.target) > 0
            || !group.phase.is_complete() && group.templates.len() > 1)
            && group.occupied(member).is_some_and(|it| it.template == group.target);
        is_new && (is_rolling || is_incoming()) || self.is_brought(member, group)
    }

    pub(super) fn refresh_traffic(&mut self, state: &State, group: &GroupState) {
        let held = |open: &Intent| match &open.task {
            Task::Destroy { instance, .. } => {
                Some((instance.clone(), state.holders(instance).next()?.clone()))
            }
            Task::Provision { .. } | Task::Label { .. } => None,
        };
        self.observed.held = group.intents.values().filter_map(held).collect();
        self.observed.unserved = self.shared.assessments.unserved(group);
        let is_open = |it: &InstanceRef| {
            group.occupied(it).is_some_and(|it| it.health == Verdict::Booting)
                || group.care.mark(it).is_updating()
        };
        self.observed.awaiting_balancer.retain(is_open);
        // Until the remarks are in the log, the state does not show that a member was drained.
        self.observed.in_maintenance.retain(|it| self.tending.contains(it) || !self.remarks.is_empty());
    }
}

/// Whether the member succeeds one that does not serve, with a template that needs no proof. A load balancer that does not answer
/// must not delay such a member.
fn heals(group: &GroupState, member: &InstanceRef) -> bool {
    let holder = group.roster.slot_of(member).and_then(|it| group.roster.get(it)?.occupied());
    holder.is_some_and(|it| it.instance != *member && !it.is_ready())
        && group.occupied(member).is_some_and(|it| it.template == group.fill_template())
}
