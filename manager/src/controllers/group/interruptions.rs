//! Records in the log that a provider is about to take a member away. A plugin announces that with an event, which is fast, and
//! with a tag, which a new leader finds too.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use model::command::{MemberOrder, Order};
use model::remediation::Asked;
use model::state::Lifecycle;
use model::{Change, GroupState, InstanceRef, Millis, State, Timestamp};

use super::Reconciler;
use crate::world::World;

/// The pause before an interruption that could not be recorded is proposed again.
const RETRY_INTERVAL: Millis = Millis::seconds(5);

impl<W: World> Reconciler<W> {
    /// Returns whether it proposed anything, so that the state may have changed.
    pub(super) async fn record_interruptions(
        &mut self,
        state: &State,
        group: &GroupState,
        now: Timestamp,
    ) -> bool {
        if self.observed.bounds.level < 3 || group.lifecycle != Lifecycle::Managed || group.paused.is_some() {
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
}
