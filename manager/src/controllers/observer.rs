//! Lists the instances of each plugin. One listing runs at a time per plugin, and all groups share it.
//!
//! The interval is about one second while a group is changing, and grows to ten seconds when idle. A plugin
//! event or a group's request shortens it.
//!
//! After a listing, the observer pauses for nine times the shorter of the last two listings, which limits listing to about a
//! tenth of the time. While a group is changing, that pause is capped at three seconds or the listing's
//! duration, whichever is longer. A slow plugin is then listed up to half of the time. If the changing groups have nothing left to
//! do but wait for the first listing of their new members, the pause is only as long as the listing took.
//!
//! Nothing shortens a plugin's declared minimum interval, or the back-off after a failed listing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::observed::{ListingHistory, Trouble};
use model::{Actor, Change, Command, GroupId, InstanceId, Listing, PluginName, RequestId};
use parking_lot::{Mutex, MutexGuard};
use raft::Replica;
use spi::Backoff;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::caught::{DEFECT, caught};
use super::inherited::Retagger;
use super::protection::ProtectionTagger;
use crate::clock::Clock;
use crate::lease::Lease;
use crate::task;
use crate::world::{InstanceEvent, ListingError, World};

/// The time between two listings while any group is in motion: a lost instance is noticed within a second, and then
/// confirmed.
const MOVING: Duration = Duration::from_millis(900);
/// The longest time between two listings at rest.
const RESTING: Duration = Duration::from_secs(10);
/// While no group waits for one, listings take about a tenth of the time: a slow plugin is not called
/// without a pause, and a large listing leaves time for the actions that it is needed for.
const REST_PER_WORK: u32 = 9;
/// The longest pause because of that while a group waits for a listing: an engine that is busy answers slowly.
const LONGEST_REST: Duration = Duration::from_secs(3);
/// The shortest time between two listings, however fast the plugin is.
const GAP: Duration = Duration::from_millis(15);

/// The limit of the back-off after failed listings, unless the provider asks for more. Twice the idle interval keeps a failing
/// plugin from being called more often than a healthy one.
const MAX_BACKOFF: Duration = Duration::from_secs(20);
/// A longer declared interval is cut, so that a wrong value cannot stop healing.
const MAX_MIN_INTERVAL: Duration = Duration::from_secs(300);
/// The shortest time between two comparisons of all members' protection tags with the state.
const PROTECTION_INTERVAL: Duration = Duration::from_millis(500);

/// The latest listing of one plugin, and the trouble with it if there is any.
#[derive(Clone, Default)]
pub(super) struct Latest {
    pub(super) listing: Option<Arc<Listing>>,
    pub(super) trouble: Option<Trouble>,
    /// The instances whose interruption the plugin has recently announced in an event, and when.
    pub(super) interrupted: BTreeMap<InstanceId, Instant>,
}

/// One observer for each plugin, for as long as a group needs it.
pub(super) struct Observers<W> {
    deps: Arc<ObserverDeps<W>>,
    all: Mutex<BTreeMap<PluginName, Observer>>,
}

/// What every listing needs.
struct ObserverDeps<W> {
    replica: Replica,
    world: Arc<W>,
    clock: Clock,
    lease: Lease,
}

impl<W> ObserverDeps<W> {
    /// This precedes the listing's publication, so that no member becomes ready before its data is guarded.
    async fn record_data_type(&self, plugin: &PluginName, holds_data: bool) {
        let state = self.replica.published().state;
        if state.level < 4 || !holds_data || state.data_types.contains(plugin) {
            return;
        }
        let change = Change::AddDataType { plugin: plugin.clone() };
        let command = Command {
            id: RequestId(raft::unique()),
            by: Actor("leader".into()),
            at: self.clock.now(),
            change,
        };
        if let Err(error) = self.lease.propose(&command).await {
            tracing::debug!(%plugin, %error, "cannot record that the type holds data until the next listing");
        }
    }
}

struct Observer {
    latest: watch::Sender<Latest>,
    demand: Arc<Demand>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct Demand {
    /// A listing is needed now.
    poke: Notify,
    /// A listing has been published.
    listed: Notify,
    /// The groups that are in motion on this plugin.
    moving: Mutex<BTreeSet<GroupId>>,
    /// The groups that have had nothing to do since the last listing but wait for the next.
    blocked: Mutex<BTreeSet<GroupId>>,
    /// A group has become blocked, or has stopped moving.
    settled: Notify,
    /// Instances of which the plugin said that they are gone, and when.
    said_gone: Mutex<BTreeMap<InstanceId, Instant>>,
    /// A group was in motion since the last listing: the pauses begin small again.
    moved: AtomicBool,
}

/// How long the word of a plugin that an instance is gone is kept, and of how many.
const SAID_FOR: Duration = Duration::from_secs(120);
const MOST_SAID: usize = 10_000;

impl Demand {
    fn blocked(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.blocked.lock()
    }

    /// Ends when a listing would compete with no other work on this plugin, and a group needs one.
    async fn until_all_are_blocked(&self) {
        let are_blocked = || {
            let (moving, blocked) = (self.moving.lock(), self.blocked());
            !blocked.is_empty() && moving.is_subset(&blocked)
        };
        while !are_blocked() {
            self.settled.notified().await;
        }
    }

    fn said(&self, instance: InstanceId) {
        let mut said = self.said_gone.lock();
        if said.len() < MOST_SAID {
            said.insert(instance, Instant::now());
        }
    }

    /// The instances that are gone by the plugin's word and not in this listing, which began at that time. A listing
    /// that began after the word and shows the instance takes the word back.
    fn gone_from(&self, listing: &Listing, began: Instant) -> BTreeSet<InstanceId> {
        let mut said = self.said_gone.lock();
        said.retain(|_, at| at.elapsed() < SAID_FOR);
        let mut gone = Vec::new();
        said.retain(|instance, at| {
            let is_listed = listing.items.contains_key(instance);
            gone.extend((!is_listed).then(|| instance.clone()));
            *at > began || !is_listed
        });
        gone.into_iter().collect()
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<W: World> Observers<W> {
    pub(super) fn new(replica: Replica, world: Arc<W>, clock: Clock, lease: Lease) -> Self {
        Self { deps: Arc::new(ObserverDeps { replica, world, clock, lease }), all: Mutex::default() }
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<PluginName, Observer>> {
        self.all.lock()
    }

    /// Every listing of the plugin. To be given back by [`Observers::leave`].
    pub(super) fn watch(&self, plugin: &PluginName) -> watch::Receiver<Latest> {
        let mut all = self.all();
        let observer = all.entry(plugin.clone()).or_insert_with(|| {
            let (latest, demand) = (watch::Sender::default(), Arc::new(Demand::default()));
            let work = observe(plugin.clone(), self.deps.clone(), latest.clone(), demand.clone());
            Observer { latest, demand, task: task::spawn(work) }
        });
        observer.latest.subscribe()
    }

    /// A group needs the plugin no more. After the last one, it is not listed any more.
    pub(super) fn leave(&self, plugin: &PluginName, group: &GroupId, listings: watch::Receiver<Latest>) {
        drop(listings);
        self.moving(plugin, group, false);
        let mut all = self.all();
        if all.get(plugin).is_some_and(|it| it.latest.is_closed()) {
            all.remove(plugin);
            self.deps.world.forget(plugin);
        }
    }

    /// Requests a listing as soon as the pace allows.
    pub(super) fn poke(&self, plugin: &PluginName) {
        if let Some(observer) = self.all().get(plugin) {
            observer.demand.poke.notify_one();
        }
    }

    /// Records that a group can make no progress until the next listing.
    pub(super) fn block(&self, plugin: &PluginName, group: &GroupId) {
        if let Some(observer) = self.all().get(plugin)
            && observer.demand.blocked().insert(group.clone())
        {
            observer.demand.settled.notify_one();
        }
    }

    /// Says whether a group is in motion on this plugin.
    pub(super) fn moving(&self, plugin: &PluginName, group: &GroupId, moves: bool) {
        let began = self.all().get(plugin).is_some_and(|observer| {
            let mut moving = observer.demand.moving.lock();
            let began = moves && moving.is_empty();
            if moves {
                observer.demand.moved.store(true, Ordering::Relaxed);
                moving.insert(group.clone());
            } else if moving.remove(group) {
                observer.demand.settled.notify_one();
            }
            began
        });
        if began {
            // A pause of ten seconds may just have begun.
            self.poke(plugin);
        }
    }
}

/// Turns the plugin's events into requests for a listing. They are read as they come: a burst of ten thousand
/// is one request, however long a listing takes.
async fn follow_events<W: World>(
    plugin: &PluginName,
    world: &W,
    latest: &watch::Sender<Latest>,
    demand: &Demand,
) {
    loop {
        match caught(world.next_event(plugin)).await {
            Some(Ok(told)) => {
                match told {
                    InstanceEvent::Gone(instance) => demand.said(instance),
                    // The groups act on it without waiting for a listing.
                    InstanceEvent::Interrupted(instance) if latest.borrow().interrupted.len() < MOST_SAID => {
                        latest.send_modify(|it| _ = it.interrupted.insert(instance, Instant::now()));
                    }
                    InstanceEvent::Interrupted(_) | InstanceEvent::Changed => {}
                }
                // An engine may send an event before its listings show what happened: one listing is not the last.
                demand.moved.store(true, Ordering::Relaxed);
                demand.poke.notify_one();
            }
            // There is no event stream, or it broke: listings continue, and a new stream is tried.
            Some(Err(_)) | None => tokio::time::sleep(MOVING).await,
        }
    }
}

async fn observe<W: World>(
    plugin: PluginName,
    deps: Arc<ObserverDeps<W>>,
    latest: watch::Sender<Latest>,
    demand: Arc<Demand>,
) {
    tokio::select! {
        biased;
        () = follow_events(&plugin, &*deps.world, &latest, &demand) => {}
        () = list_again_and_again(&plugin, &deps, &latest, &demand) => {}
        () = store_protection(&plugin, &deps, &latest, &demand) => {}
    }
}

/// Follows the state as well as the listings, so that `infrakit protect` reaches the provider without waiting for the next listing.
async fn store_protection<W: World>(
    plugin: &PluginName,
    deps: &ObserverDeps<W>,
    latest: &watch::Sender<Latest>,
    demand: &Demand,
) {
    let mut tagger = ProtectionTagger::default();
    let mut states = deps.replica.watch_state();
    loop {
        let state = states.borrow_and_update().state.clone();
        let listing = latest.borrow().listing.clone();
        let Some(listing) = listing.filter(|_| state.cluster_key().is_some()) else {
            demand.listed.notified().await;
            continue;
        };
        if tagger.correct(plugin, &state, &listing, &*deps.world, &deps.lease).await {
            continue;
        }
        drop((state, listing));
        tokio::time::sleep(PROTECTION_INTERVAL).await;
        tokio::select! {
            biased;
            () = demand.listed.notified() => {}
            Ok(()) = states.changed() => {}
        }
    }
}

async fn list_again_and_again<W: World>(
    plugin: &PluginName,
    deps: &ObserverDeps<W>,
    latest: &watch::Sender<Latest>,
    demand: &Demand,
) {
    let mut quiet_rounds = 0u32;
    let mut backoff = Backoff::new(MOVING, MAX_BACKOFF);
    let mut trouble_since = None;
    let mut listings_seen = ListingHistory::default();
    let mut took_before = Duration::ZERO;
    let mut retagger = Retagger::default();
    loop {
        let began = Instant::now();
        let (after, taken_at) = (deps.replica.published().index, deps.clock.now());
        let looked = caught(deps.world.list(plugin, &deps.lease)).await;
        demand.blocked().clear();
        let not_before = match looked.unwrap_or_else(|| Err(DEFECT.into())) {
            Ok(mut look) => {
                deps.record_data_type(plugin, look.holds_data).await;
                retagger.correct(
                    &mut look.items,
                    plugin,
                    &deps.replica.published().state,
                    &deps.world,
                    &deps.lease,
                );
                backoff = Backoff::new(MOVING, MAX_BACKOFF);
                if trouble_since.take().is_some() {
                    tracing::info!(%plugin, "listing the plugin's instances works again");
                }
                let mut listing = listings_seen.showed(look.items, look.guarantees, taken_at, after);
                listing.set_unreachable(look.unreachable, latest.borrow().listing.as_deref());
                listing.said_gone = demand.gone_from(&listing, began);
                latest.send_modify(|latest| {
                    (latest.listing, latest.trouble) = (Some(Arc::new(listing)), None);
                    latest.interrupted.retain(|_, at| at.elapsed() < SAID_FOR);
                });
                demand.listed.notify_one();
                began + look.min_interval.min(MAX_MIN_INTERVAL)
            }
            Err(ListingError { message, reached_plugin, retry_after, is_throttled }) => {
                listings_seen.failed();
                if trouble_since.is_none() {
                    tracing::warn!(%plugin, %message, "cannot list the plugin's instances; retrying");
                }
                let since = *trouble_since.get_or_insert(taken_at);
                // The last listing stays the latest evidence, with its age.
                latest.send_modify(|latest| latest.trouble = Some(Trouble { since, message, is_throttled }));
                if reached_plugin {
                    Instant::now() + backoff.next_pause().max(retry_after.unwrap_or_default())
                } else {
                    began
                }
            }
        };
        let moves = || !demand.moving.lock().is_empty();
        // One slow listing, such as the first or one on a busy host, does not show that the next will be slow, and must not delay healing.
        let took = began.elapsed();
        let work =
            if trouble_since.is_some() { took } else { took.min(std::mem::replace(&mut took_before, took)) };
        let rest = GAP.max(work * REST_PER_WORK);
        // A long rest is taken in parts, so that it ends when a group needs a listing.
        // A timeout says nothing about the work.
        let (part, until) = (LONGEST_REST.max(began.elapsed()), Instant::now() + rest);
        let full_rest = async {
            loop {
                tokio::time::sleep_until(until.min(Instant::now() + part)).await;
                if Instant::now() >= until || moves() || trouble_since.is_some() {
                    break;
                }
            }
        };
        let short_rest = async {
            tokio::time::sleep(GAP.max(took)).await;
            demand.until_all_are_blocked().await;
        };
        tokio::select! {
            biased;
            () = full_rest => {}
            () = short_rest, if trouble_since.is_none() => {}
        }
        let moving = moves();
        let in_motion = demand.moved.swap(false, Ordering::Relaxed) || moving;
        let broken = trouble_since.is_some();
        quiet_rounds = if in_motion || broken { 0 } else { quiet_rounds + 1 };
        let pause = Backoff::new(MOVING, RESTING).after(quiet_rounds + 1);
        let why = tokio::select! {
            biased;
            () = tokio::time::sleep(pause) => "the polling interval elapsed",
            () = demand.poke.notified() => "a group needs a listing, or the plugin sent an event",
        };
        if Instant::now() < not_before {
            tokio::time::sleep_until(not_before).await;
        }
        tracing::trace!(%plugin, why, in_motion, took = ?began.elapsed(), "listing again");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use model::state::TemplateRecord;
    use model::{Description, GroupSpec, Health, LogIndex, Outcome, Part};

    use super::*;
    use crate::world::{InstanceEvent, Listed, Rejection, Upkeep, Work};

    /// Has so many events waiting, and then none.
    struct Burst(AtomicU32);

    impl World for Burst {
        async fn list(&self, _: &PluginName, _: &Lease) -> Result<Listed, ListingError> {
            Err("not asked here".into())
        }

        async fn next_event(&self, _: &PluginName) -> Result<InstanceEvent, String> {
            if self.0.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_err() {
                std::future::pending::<()>().await;
            }
            tokio::task::yield_now().await;
            Ok(InstanceEvent::Changed)
        }

        async fn perform(&self, _: &Work) -> Outcome {
            Outcome::Unsure { message: "not asked here".into() }
        }

        async fn tend(
            &self,
            _: &TemplateRecord,
            _: &Description,
            _: Upkeep,
            _: &Lease,
        ) -> Result<(), String> {
            Err("not asked here".into())
        }

        async fn can_update(
            &self,
            _: &model::GroupId,
            _: &Part,
            _: &Part,
        ) -> Result<model::remediation::Effect, String> {
            Err("not asked here".into())
        }

        async fn health(&self, _: &Part, _: &Description) -> spi::Verdict {
            spi::Verdict::new(Health::Unknown, String::new())
        }

        async fn validate(&self, _: &GroupSpec) -> Vec<Rejection> {
            Vec::new()
        }
    }

    #[tokio::test]
    async fn the_word_that_one_is_gone_counts_until_a_later_listing_shows_it() {
        let demand = Demand::default();
        let shows = |ids: &[&str]| {
            let item = |id: &&str| {
                let (id, tags) = ((*id).into(), Default::default());
                Arc::new(Description { id, logical_id: None, tags, properties: None, state: None })
            };
            let items = Description::listed(ids.iter().map(item));
            ListingHistory::default().showed(items, Default::default(), Default::default(), LogIndex(0))
        };
        let before = Instant::now();
        tokio::task::yield_now().await;
        demand.said("i-1".into());
        assert!(demand.gone_from(&shows(&["i-1"]), before).is_empty(), "it is listed");
        assert_eq!(demand.gone_from(&shows(&[]), before).len(), 1, "that listing began before the word");
        let after = Instant::now() + Duration::from_millis(1);
        assert!(demand.gone_from(&shows(&["i-1"]), after).is_empty());
        assert!(demand.gone_from(&shows(&[]), after).is_empty(), "a later listing took the word back");
    }

    #[tokio::test]
    async fn a_burst_of_events_is_one_reason_to_look() {
        let (world, demand, plugin) =
            (Burst(AtomicU32::new(10_000)), Demand::default(), PluginName::new("p"));
        let latest = watch::Sender::default();
        let until_read = async {
            while world.0.load(Ordering::SeqCst) > 0 {
                tokio::task::yield_now().await;
            }
            tokio::task::yield_now().await;
        };
        tokio::select! {
            biased;
            () = follow_events(&plugin, &world, &latest, &demand) => {}
            () = until_read => {}
        }
        demand.poke.notified().await;
        let again = tokio::time::timeout(Duration::from_millis(20), demand.poke.notified()).await;
        assert!(again.is_err(), "the whole burst was one request");
    }
}
