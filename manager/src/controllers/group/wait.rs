//! When the loop of a group takes its next turn.

use std::sync::Arc;
use std::time::Duration;

use model::limits::LARGEST_BATCH;
use model::observed::View;
use model::{GroupState, Health, InstanceRef, Millis, Timestamp};
use tokio::sync::watch;

use super::{ASKED_AT_ONCE, Completion, Reconciler, is_watched};
use crate::controllers::observer::Latest;
use crate::world::{Verdict, World};

/// How long the end of one call waits for that of others.
const TOGETHER: Duration = Duration::from_millis(3);
/// With more calls under way than this, the plugins have work for the time of a turn.
const BUSY: usize = 256;
/// How long outcomes wait for others meanwhile.
const GATHERED_FOR: Duration = Duration::from_millis(200);
/// For how long a group at rest passes over listings that say nothing new of it: while another group moves, they come many
/// times a second.
const CONFIRMED_FOR: Millis = Millis::seconds(5);
/// The same for one of many: it reads every second listing at rest, so its view never has the 30 s that are shown as old.
const CONFIRMED_FOR_MANY: Millis = Millis::seconds(15);
/// Many groups at rest wake at multiples of this.
const TICK: Millis = Millis::seconds(1);

impl<W: World> Reconciler<W> {
    /// A turn looks at all that is under way, so of hundreds of calls, many end in one turn.
    pub(super) async fn gather(&mut self) {
        let Some(group) = self.shared.replica.published().state.group(&self.id).cloned() else { return };
        self.take_completions(&group);
        let until = tokio::time::Instant::now() + GATHERED_FOR;
        while (1..LARGEST_BATCH).contains(&self.outcomes.len())
            && self.observed.in_flight.len() > self.outcomes.len() + BUSY
            && let Ok(Some(completion)) = tokio::time::timeout_at(until, self.inbox.recv()).await
        {
            self.on_completion(completion, &group);
        }
    }

    /// Waits for anything that may change the plan.
    pub(super) async fn wait(
        &mut self,
        group: &Arc<GroupState>,
        wake_at: Option<Timestamp>,
        plan_waits: bool,
        now: Timestamp,
    ) {
        // The plugins are asked about a pending group every second; otherwise the observers wake us.
        let pending = group.awaits_validation().then_some(now + Millis::seconds(1));
        let rests = !plan_waits && group.declared_again.is_none();
        // Waking a process costs several times what a health check does, so many groups wake together.
        let is_one_of_many =
            self.observed.bounds.groups > ASKED_AT_ONCE && group.spec.healing.check_every.is_none();
        let tick = if rests && is_one_of_many { TICK } else { Millis(1) };
        let due = wake_at.map(|at| Timestamp(at.0.next_multiple_of(tick.0))).into_iter().chain(pending).min();
        let alarm = async {
            match due {
                Some(at) => tokio::time::sleep(Duration::from_millis(at.since(now).0.max(1))).await,
                None => std::future::pending().await,
            }
        };
        let (id, replica, notify) = (self.id.clone(), self.shared.replica.clone(), self.changed.clone());
        let missing = self.observed.bounds.missing_resource.clone();
        let is_known = |state: &model::State| {
            state.group(&id).is_some_and(|it| Arc::ptr_eq(it, group))
                && state.missing_resource_of(&id) == missing
        };
        let changed = async {
            // This loop may know of the change already.
            while is_known(&replica.published().state) {
                notify.notified().await;
            }
        };
        let confirmed_for = if is_one_of_many { CONFIRMED_FOR_MANY } else { CONFIRMED_FOR };
        // Every changing group causes listings, and every listing wakes every group. This pause keeps the total work linear.
        let pause = Duration::from_millis(if is_one_of_many {
            TICK.0.min(self.observed.bounds.groups as u64)
        } else {
            0
        });
        let at_rest = |plugin| self.observed.views.get(plugin).filter(|_| rests).cloned();
        let listings_seen: Vec<_> = self
            .listings
            .iter()
            .map(|(plugin, it)| Box::pin(next(it.clone(), group, at_rest(plugin), confirmed_for, pause)))
            .collect();
        let looked = async {
            if listings_seen.is_empty() {
                std::future::pending::<()>().await;
            }
            futures_util::future::select_all(listings_seen).await;
        };
        let mut woken = std::pin::pin!(async {
            tokio::select! {
                () = changed => {}
                () = looked => {}
                () = alarm => {}
            }
        });
        loop {
            let completion = tokio::select! {
                biased;
                () = &mut woken => return,
                completion = self.inbox.recv() => completion,
            };
            // Thousands of members at rest say again and again that they are well: that changes no plan.
            match completion {
                Some(Completion::Health(id, _, verdict)) if self.is_no_news(group, &id, &verdict) => {
                    self.asking.remove(&id);
                }
                Some(completion) => {
                    self.on_completion(completion, group);
                    return self.take_those_that_end_with_it(group).await;
                }
                None => return,
            }
        }
    }

    /// Calls that began together end nearly together: what follows from all of them is one entry in the log, and not two.
    async fn take_those_that_end_with_it(&mut self, group: &GroupState) {
        let until = tokio::time::Instant::now() + TOGETHER;
        while self.observed.in_flight.len() > self.outcomes.len() || !self.asking.is_empty() {
            match tokio::time::timeout_at(until, self.inbox.recv()).await {
                Ok(Some(completion)) => self.on_completion(completion, group),
                Ok(None) | Err(_) => return,
            }
        }
    }

    /// Whether the answer only confirms that a member is healthy, and no plan waits for it.
    fn is_no_news(&self, group: &GroupState, instance: &InstanceRef, verdict: &Verdict) -> bool {
        verdict.health == Health::Healthy
            && !self.observed.unchecked.contains(instance)
            && verdict.leads == (self.observed.leading_member.as_ref() == Some(instance))
            && !self.observed.health.contains_key(instance)
            && verdict.impairment() == self.observed.impaired.get(instance).map(String::as_str)
            && group
                .occupied(instance)
                .is_some_and(|it| it.is_ready() && it.template == group.target && !is_watched(group, it))
    }
}

/// Waits for the next listing that does not just confirm the view of an idle group, or for ever if there will be none.
///
/// While listings follow each other quickly, they are read at most once in `pause`.
async fn next(
    mut listing: watch::Receiver<Latest>,
    group: &GroupState,
    at_rest: Option<Arc<View>>,
    confirmed_for: Millis,
    pause: Duration,
) {
    let mut read_at = tokio::time::Instant::now();
    while listing.changed().await.is_ok() {
        if !at_rest
            .as_ref()
            .is_some_and(|view| confirms(&listing.borrow_and_update(), view, group, confirmed_for))
        {
            return;
        }
        if read_at.elapsed() < pause {
            tokio::time::sleep(pause).await;
        }
        read_at = tokio::time::Instant::now();
    }
    std::future::pending().await
}

fn confirms(latest: &Latest, view: &View, group: &GroupState, confirmed_for: Millis) -> bool {
    let Latest { listing: Some(listing), trouble: None, interrupted } = latest else { return false };
    !interrupted.keys().any(|id| view.seen.contains_key(id))
        && listing.taken_at.since(view.taken_at) < confirmed_for
        && view.is_confirmed_by(listing, group)
}
