//! One listing for all callers, which is renewed as often as a share of the provider's rate limit allows.

use std::collections::BTreeMap;
use std::time::Duration;

use kit::listing::Freshness;
use parking_lot::{Mutex, MutexGuard};
use spi::{Error, NotMade, Plugin, Setup};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use types::{Description, InstanceId, Millis, RunStatus};

use crate::auth::unavailable;
use crate::deadline::{self, Lane};
use crate::provider::Profile;
use crate::settings::Settings;

/// The share of the rate limit that listings use. The rest is for changes, and for the account's other tools.
const SHARE: f64 = 0.18;
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Callers do not wait for listings that take longer. A selector gives its choices five seconds.
const SLOW: Duration = Duration::from_secs(3);
/// Longer than the managers' pause after a listing has timed out.
const RETRY_TIME: Duration = Duration::from_secs(40);
/// A listing may take three times as long as the previous one, within these limits.
const MIN_TIMEOUT: Duration = Duration::from_secs(90);
const MAX_TIMEOUT: Duration = Duration::from_secs(600);

/// Instances by their ID.
pub type Instances = BTreeMap<InstanceId, Description>;

/// When the provider is listed again.
#[derive(Debug, Clone, Copy)]
pub struct Schedule {
    /// How long the provider may take to list a change.
    pub(crate) lag: Duration,
    /// How much longer a listing is used for each request that it took.
    per_request: Duration,
    shortest: Duration,
    longest: Duration,
}

impl Schedule {
    pub(crate) fn new(setup: &Setup, profile: &Profile) -> Result<Self, NotMade> {
        let per_request = Duration::from_secs_f64(1.0 / (SHARE * Settings::new(setup, &[]).rate(profile)?));
        let given = Freshness::of(setup, profile.lag)?;
        let (shortest, longest) = match setup.options.contains_key("listing-interval") {
            true => (given.interval, given.interval),
            false => (MIN_INTERVAL, MIN_INTERVAL.max(per_request * profile.requests_for_500)),
        };
        Ok(Self { lag: given.lag, per_request, shortest, longest })
    }

    /// A schedule that does not depend on the number of requests.
    pub fn fixed(Freshness { lag, interval }: Freshness) -> Self {
        Self { lag, per_request: Duration::ZERO, shortest: interval, longest: interval }
    }

    /// The managers may ask more often than the provider is listed, since that costs no request.
    pub(crate) fn declare(self, plugin: Plugin) -> Plugin {
        plugin.listing_at_most_every(Millis(self.shortest.min(MIN_INTERVAL).as_millis() as u64))
    }
}

/// A listing that has ended.
struct Attempt {
    began: Instant,
    took: Duration,
    expires: Instant,
    error: Option<Error>,
}

#[derive(Default)]
struct State {
    /// The result of the latest listing that succeeded.
    instances: Instances,
    latest: Option<Attempt>,
    /// How many listings have ended.
    count: u64,
    /// When the running listing began.
    running: Option<Instant>,
    invalidated: Option<Instant>,
}

impl State {
    fn success(&self) -> Option<&Attempt> {
        self.latest.as_ref().filter(|it| it.error.is_none())
    }

    fn is_fresh(&self) -> bool {
        self.success().is_some_and(|it| Instant::now() < it.expires && Some(it.began) >= self.invalidated)
    }

    /// A slow listing also answers callers while the next one runs, until that one is overdue.
    fn slow_success(&self) -> Option<&Attempt> {
        self.success().filter(|it| it.took > SLOW && it.expires.elapsed() < 2 * it.took + RETRY_TIME)
    }
}

/// The latest listing, and the plugin's own changes that it may not show yet.
pub struct Listing {
    schedule: Schedule,
    state: watch::Sender<State>,
    /// When each change was made, and the instance afterwards. None for a destroyed instance.
    changes: Mutex<BTreeMap<InstanceId, (Instant, Option<Description>)>>,
}

impl Listing {
    /// Nothing is listed yet.
    pub fn new(schedule: Schedule) -> Self {
        Self { schedule, state: watch::Sender::default(), changes: Mutex::default() }
    }

    fn changes(&self) -> MutexGuard<'_, BTreeMap<InstanceId, (Instant, Option<Description>)>> {
        self.changes.lock()
    }

    /// Records what the plugin has done to an instance.
    pub fn record(&self, id: &InstanceId, after: Option<Description>) {
        self.changes().insert(id.clone(), (Instant::now(), after));
    }

    /// How long the provider may take to list a change.
    pub(crate) fn lag(&self) -> Duration {
        self.schedule.lag
    }

    /// Whether the instance existed so recently that the provider's denial of it proves nothing.
    pub(crate) fn is_young(&self, id: &InstanceId) -> bool {
        self.changes().get(id).is_some_and(|(at, after)| after.is_some() && at.elapsed() < self.schedule.lag)
    }

    /// The lag to declare at a handshake. The managers must allow for the oldest listing that they can get.
    pub fn declared_lag(&self) -> Millis {
        let state = self.state.borrow();
        let oldest = state.slow_success().map(|it| it.began).or(state.running);
        let age = oldest.map(|it| it.elapsed()).filter(|it| *it > SLOW).unwrap_or_default();
        // Rounded, because the managers plan all groups again when it changes.
        let age = Duration::from_secs(age.as_secs().next_multiple_of(10));
        Millis((self.schedule.lag + self.schedule.longest + age).as_millis() as u64)
    }

    /// How often each of this many jobs may read its machine and its operation, within another share of the rate limit.
    pub(crate) fn poll_interval(&self, jobs: usize) -> Duration {
        (self.schedule.per_request * 2 * jobs as u32).max(self.schedule.shortest.min(MIN_INTERVAL))
    }

    /// Whether the latest listing succeeded, and began after this time.
    pub(crate) fn began_after(&self, time: Instant) -> bool {
        self.state.borrow().success().is_some_and(|it| it.began >= time)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.state.borrow().latest.as_ref().is_some_and(|it| it.error.is_some())
    }

    /// The status with which the provider last listed an instance.
    pub(crate) fn status_of(&self, id: &InstanceId) -> Option<RunStatus> {
        Some(self.state.borrow().instances.get(id)?.state.as_ref()?.status)
    }

    /// Makes the next caller wait for a new listing, unless listings are slow.
    pub fn invalidate(&self) {
        self.state.send_modify(|it| it.invalidated = Some(Instant::now()));
    }

    /// Begins a listing in the background, unless one is running or the latest is fresh.
    pub(crate) fn refresh<F>(&self, fetch: impl FnOnce(Instances) -> F)
    where
        F: Future<Output = Result<Instances, Error>> + Send + 'static,
    {
        let (began, mut previous) = (Instant::now(), None);
        self.state.send_if_modified(|state| {
            if state.running.is_none() && !state.is_fresh() {
                state.running = Some(began);
                previous = Some((state.instances.clone(), state.latest.as_ref().map(|it| it.took)));
            }
            false
        });
        let Some((mut before, took)) = previous else { return };
        for (id, _) in self.changes().iter().filter(|(_, (_, after))| after.is_none()) {
            before.remove(id);
        }
        let timeout = (3 * took.unwrap_or_default()).clamp(MIN_TIMEOUT, MAX_TIMEOUT);
        let work = deadline::in_lane(Lane::Listing, deadline::counting(Box::pin(fetch(before))));
        let work = tokio::spawn(deadline::with_timeout(timeout, work));
        let (state, Schedule { per_request, shortest, longest, .. }) = (self.state.clone(), self.schedule);
        tokio::spawn(async move {
            let (result, requests) = work.await.unwrap_or_else(|panic| (Err(Error::internal(panic)), 0));
            let took = began.elapsed();
            // A provider that lists slowly gets a pause.
            let slow_interval = if took > SLOW { took + took / 4 } else { Duration::ZERO };
            let expires = began + (per_request * requests).clamp(shortest, longest).max(slow_interval);
            state.send_modify(|state| {
                let error = result.map(|all| state.instances = all).err();
                (state.latest, state.running) = (Some(Attempt { began, took, expires, error }), None);
                state.count += 1;
            });
        });
    }

    /// Waits for a listing that may answer the caller, and returns when it began.
    async fn current<F>(&self, fetch: impl Fn(Instances) -> F) -> Result<(Instant, Instances), Error>
    where
        F: Future<Output = Result<Instances, Error>> + Send + 'static,
    {
        let (mut updates, until) = (self.state.subscribe(), deadline::current());
        let (count, invalidated) = {
            let state = updates.borrow();
            (state.count, state.invalidated)
        };
        let answer = |state: &State| {
            let latest = state.latest.as_ref()?;
            let is_new = state.count > count && Some(latest.began) >= invalidated;
            (is_new || state.is_fresh() || state.slow_success().is_some()).then(|| {
                latest.error.clone().map_or_else(|| Ok((latest.began, state.instances.clone())), Err)
            })
        };
        self.refresh(&fetch);
        loop {
            if let Some(answer) = answer(&updates.borrow_and_update()) {
                return answer;
            }
            self.refresh(&fetch);
            if timeout_at(until, updates.changed()).await.is_err() {
                let previous = updates.borrow().latest.as_ref().and_then(|it| it.error.clone());
                let slow =
                    || unavailable(format!("the listing of the provider's machines {}", spi::STILL_RUNNING));
                return Err(previous.unwrap_or_else(slow));
            }
        }
    }

    /// All instances. `fetch` gets the previous listing, and runs only if that listing has expired. It outlives the call, until
    /// [`current_deadline`](crate::current_deadline). It must confirm each absence, because its result can be served repeatedly.
    pub async fn instances<F>(&self, fetch: impl Fn(Instances) -> F) -> Result<Instances, Error>
    where
        F: Future<Output = Result<Instances, Error>> + Send + 'static,
    {
        let (began, mut all) = self.current(fetch).await?;
        let mut changes = self.changes();
        changes.retain(|_, (at, _)| began < *at + self.schedule.lag);
        for (id, (at, after)) in changes.iter() {
            match after {
                None => drop(all.remove(id)),
                Some(it) if began < *at || !all.contains_key(id) => drop(all.insert(id.clone(), it.clone())),
                // The state is newer than ours, but the tags may lag.
                Some(it) => {
                    if let Some(listed) = all.get_mut(id) {
                        listed.tags.extend(it.tags.clone());
                        listed.logical_id = it.logical_id.clone().or(listed.logical_id.take());
                    }
                }
            }
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn listing() -> Listing {
        Listing::new(Schedule {
            lag: 5 * SECOND,
            per_request: 2 * SECOND,
            shortest: SECOND,
            longest: 20 * SECOND,
        })
    }

    fn instance(id: &str) -> Description {
        Description {
            id: id.into(),
            logical_id: None,
            tags: Default::default(),
            properties: None,
            state: None,
        }
    }

    /// The IDs that callers see if the provider, when it is asked, takes one request for each of these.
    async fn ids(listing: &Listing, provider_has: &'static str) -> String {
        let fetch = |_| async move {
            provider_has.chars().for_each(|_| deadline::count_request());
            Ok(provider_has
                .chars()
                .map(|it| instance(&it.to_string()))
                .map(|it| (it.id.clone(), it))
                .collect())
        };
        listing.instances(fetch).await.expect("a listing").keys().map(InstanceId::as_str).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_listing_lasts_longer_the_more_requests_it_took() {
        let listing = listing();
        assert_eq!(ids(&listing, "a").await, "a");
        tokio::time::advance(2 * SECOND).await;
        assert_eq!(ids(&listing, "abc").await, "abc");
        tokio::time::advance(5 * SECOND).await;
        assert_eq!(ids(&listing, "d").await, "abc");
        tokio::time::advance(SECOND).await;
        assert_eq!(ids(&listing, "d").await, "d");
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_listing_outlives_its_call_and_answers_until_the_next_is_overdue() {
        let listing = listing();
        let taking = async |seconds: u32| {
            let fetch = |_| async move {
                tokio::time::sleep(seconds * SECOND).await;
                Ok(Instances::from([("a".into(), instance("a"))]))
            };
            listing.instances(fetch).await.map(|it| it.len()).ok()
        };
        assert_eq!(taking(60).await, None);
        tokio::time::sleep(70 * SECOND).await;
        listing.record(&"b".into(), Some(instance("b")));
        assert_eq!(taking(1000).await, Some(2));
        assert!(listing.declared_lag() > Millis::seconds(82));
        tokio::time::sleep(160 * SECOND).await;
        assert_eq!(taking(1000).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn own_changes_show_immediately_and_until_the_providers_lag_has_passed() {
        let listing = listing();
        ids(&listing, "a").await;
        listing.record(&"a".into(), None);
        listing.record(&"b".into(), Some(instance("b")));
        assert_eq!(ids(&listing, "a").await, "b");
        tokio::time::advance(4 * SECOND).await;
        assert_eq!(ids(&listing, "a").await, "b");
        tokio::time::advance(2 * SECOND).await;
        assert_eq!(ids(&listing, "a").await, "a");
    }
}
