//! Handles members that their provider is about to take away. A plugin announces that with an event, which is fast, and with a tag,
//! which a new leader finds too.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use model::command::{MemberOrder, Order};
use model::failpoints::{Protection, is_left_out};
use model::remediation::Asked;
use model::state::{Lifecycle, Occupied};
use model::{Change, GroupState, InstanceRef, Millis, State, Timestamp, tags};

use super::Reconciler;
use crate::controllers::traffic::Ingresses;
use crate::world::World;

/// The pause before an interruption that could not be recorded is proposed again.
const RETRY_INTERVAL: Millis = Millis::seconds(5);
/// The time until the provider's deadline if the plugin names none. It is that of EC2.
const DEFAULT_NOTICE: Millis = Millis::seconds(120);
/// The time that is kept for the load balancer's drain and the flavor's.
const DRAIN_TIME: Millis = Millis::seconds(60);
/// The state forgets an interrupted instance after a day, so a distant deadline is not awaited.
const MAX_WAIT: Millis = Millis::seconds(3600);

impl<W: World> Reconciler<W> {
    /// Returns whether it proposed anything, so that the state may have changed.
    pub(super) async fn record_interruptions(
        &mut self,
        state: &State,
        group: &GroupState,
        now: Timestamp,
    ) -> bool {
        if group.lifecycle != Lifecycle::Managed || group.paused.is_some() {
            return false;
        }
        let mut announced = BTreeSet::new();
        for (plugin, latest) in &self.listings {
            let tagged = self.observed.views.get(plugin).into_iter().flat_map(|it| &it.interrupted);
            announced.extend(
                tagged.chain(latest.borrow().interrupted.keys()).map(|id| InstanceRef::new(plugin, id)),
            );
        }
        self.interruptions.retain(|_, at| now.since(*at) < RETRY_INTERVAL);
        announced.retain(|it| {
            group.occupied(it).is_some_and(|member| member.terminating.is_none())
                && !matches!(group.care.mark(it).asked, Some(Asked::Interrupted | Asked::Shrink))
                && !self.interruptions.contains_key(it)
                && !state.keeps(&self.id, it)
        });
        self.interruptions.extend(announced.iter().map(|it| (it.clone(), now)));
        let order = |instance| MemberOrder { group: self.id.clone(), instance, order: Order::Interrupt };
        let commands: Vec<_> =
            announced.into_iter().map(|it| self.command(Change::Member(order(it)), now)).collect();
        let (replica, term) = (&self.shared.replica, self.shared.term);
        !join_all(commands.iter().map(|it| replica.propose(it, Some(term)))).await.is_empty()
    }

    /// Lets interrupted instances serve on while their successors do not.
    pub(super) fn refresh_departures(&mut self, state: &State, group: &GroupState) {
        let drain_at = |(instance, recorded): (&InstanceRef, &Timestamp)| {
            let tag = self.observed.seen(instance)?.tag(tags::INTERRUPTED);
            let has_event = || {
                self.listings
                    .get(&instance.plugin)
                    .is_some_and(|it| it.borrow().interrupted.contains_key(&instance.id))
            };
            (tag.is_some() || has_event()).then(|| (instance.clone(), drain_time(*recorded, tag)))
        };
        let mut departing: BTreeMap<_, _> = group.given_up.iter().filter_map(drain_at).collect();
        if !departing.is_empty() && (self.has_successors(state) || is_left_out(Protection::InterruptedServes))
        {
            departing.clear();
        }
        self.observed.departing = departing;
    }

    /// Whether every wanted member serves. An autoscaler may move the empty slots to another of its groups, so those count too.
    fn has_successors(&self, state: &State) -> bool {
        let autoscaler = state.size_controller(&self.id).and_then(|it| state.objects.get(it));
        let others =
            autoscaler.into_iter().flat_map(|it| &it.spec.relations.uses).filter_map(|it| it.key.as_group());
        let is_whole = |group: &GroupState| {
            let ingresses = Ingresses::of(&group.spec.id, state, &self.shared.assessments);
            let serves = |it: &Occupied| {
                it.is_ready()
                    && it.terminating.is_none()
                    && ingresses.not_serving_where_reachable(&it.instance).is_none()
            };
            group.roster.values().filter(|slot| slot.instances().any(serves)).count() >= group.desired()
        };
        others.chain([self.id.clone()]).all(|id| state.group(&id).is_none_or(|it| is_whole(it)))
    }
}

/// When the drain of an interrupted instance must begin. The tag may have the provider's deadline.
fn drain_time(recorded: Timestamp, tag: Option<&str>) -> Timestamp {
    let deadline = tag.and_then(|it| it.parse::<jiff::Timestamp>().ok());
    let notice =
        deadline.map_or(DEFAULT_NOTICE, |it| Timestamp(it.as_millisecond().max(0) as u64).since(recorded));
    recorded + Millis(notice.0 - DRAIN_TIME.0.min(notice.0 / 2)).min(MAX_WAIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_drain_begins_a_minute_before_the_deadline_or_after_half_of_a_short_notice() {
        for (tag, seconds) in [
            ("spot", 60),
            ("1970-01-01T00:10:00Z", 440),
            ("1970-01-01T00:02:10Z", 15),
            ("1969-01-01T00:00:00Z", 0),
            ("2100-01-01T00:00:00Z", 3600),
        ] {
            assert_eq!(
                drain_time(Timestamp(100_000), Some(tag)),
                Timestamp(100_000) + Millis::seconds(seconds),
                "{tag}"
            );
        }
    }
}
