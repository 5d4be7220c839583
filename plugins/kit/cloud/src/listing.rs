//! One listing for all callers, which is renewed as often as a share of the provider's rate limit allows.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::{Description, InstanceId, Millis};
use spi::{Error, NotMade, Plugin, Setup};
use tokio::time::{Instant, timeout_at};

use crate::auth::unavailable;
use crate::deadline;
use crate::provider::Profile;
use crate::settings::Settings;

/// The share of the rate limit that listings use. The rest is for changes, and for the account's other tools.
const SHARE: f64 = 0.18;
const MIN_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) type Instances = BTreeMap<InstanceId, Description>;

/// When the provider is listed again.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Schedule {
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
        let given = kit::listing::Freshness::of(setup, profile.lag)?;
        let (shortest, longest) = match setup.options.contains_key("listing-interval") {
            true => (given.interval, given.interval),
            false => (MIN_INTERVAL, MIN_INTERVAL.max(per_request * profile.requests_for_500)),
        };
        Ok(Self { lag: given.lag, per_request, shortest, longest })
    }

    /// The managers must allow for the oldest listing that they can get. They may ask more often, since that costs no request.
    pub(crate) fn declare(self, plugin: Plugin) -> Plugin {
        let millis = |it: Duration| Millis(it.as_millis() as u64);
        plugin
            .listing_within(millis(self.lag + self.longest))
            .listing_at_most_every(millis(self.shortest.min(MIN_INTERVAL)))
    }
}

struct Snapshot {
    began: Instant,
    expires: Instant,
    instances: Instances,
}

/// The latest listing, and the plugin's own changes that it may not show yet.
pub(crate) struct Listing {
    schedule: Schedule,
    latest: tokio::sync::Mutex<Option<Snapshot>>,
    /// When each change was made, and the instance afterwards. None for a destroyed instance.
    changes: Mutex<BTreeMap<InstanceId, (Instant, Option<Description>)>>,
}

impl Listing {
    pub(crate) fn new(schedule: Schedule) -> Self {
        Self { schedule, latest: Default::default(), changes: Mutex::default() }
    }

    fn changes(&self) -> MutexGuard<'_, BTreeMap<InstanceId, (Instant, Option<Description>)>> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records what the plugin has done to an instance.
    pub(crate) fn record(&self, id: &InstanceId, after: Option<Description>) {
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

    /// The instance with this token, if it is so young that the provider may not find it yet.
    pub(crate) fn young_with(&self, token: &str) -> Option<InstanceId> {
        let changes = self.changes();
        let mut young = changes
            .values()
            .filter(|(at, _)| at.elapsed() < self.schedule.lag)
            .filter_map(|(_, after)| after.as_ref());
        young
            .find(|it| it.tags.get(model::tags::INTENT).is_some_and(|it| it == token))
            .map(|it| it.id.clone())
    }

    /// Whether this process has destroyed the instance recently.
    fn was_destroyed(&self, id: &InstanceId) -> bool {
        self.changes().get(id).is_some_and(|(_, after)| after.is_none())
    }

    /// All instances. `fetch` gets the previous listing, and runs only if that listing has expired.
    pub(crate) async fn instances<F>(&self, fetch: impl FnOnce(Instances) -> F) -> Result<Instances, Error>
    where
        F: Future<Output = Result<Instances, Error>>,
    {
        let latest = timeout_at(deadline::current(), self.latest.lock()).await;
        let mut latest =
            latest.map_err(|_| unavailable("an earlier listing of the provider has not finished"))?;
        let snapshot = match &mut *latest {
            Some(fresh) if Instant::now() < fresh.expires => fresh,
            stale => {
                let mut before = stale.as_ref().map(|it| it.instances.clone()).unwrap_or_default();
                before.retain(|id, _| !self.was_destroyed(id));
                let began = Instant::now();
                let (instances, requests) = deadline::counting(fetch(before)).await;
                let Schedule { per_request, shortest, longest, .. } = self.schedule;
                stale.insert(Snapshot {
                    began,
                    expires: began + (per_request * requests).clamp(shortest, longest),
                    instances: instances?,
                })
            }
        };
        let (mut all, mut changes) = (snapshot.instances.clone(), self.changes());
        changes.retain(|_, (at, _)| snapshot.began < *at + self.schedule.lag);
        for (id, (at, after)) in changes.iter() {
            match after {
                None => drop(all.remove(id)),
                Some(it) if snapshot.began < *at || !all.contains_key(id) => {
                    drop(all.insert(id.clone(), it.clone()))
                }
                // The state is newer than ours, but the tags may lag.
                Some(it) => {
                    all.get_mut(id).into_iter().for_each(|listed| listed.tags.extend(it.tags.clone()))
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
    async fn ids(listing: &Listing, provider_has: &str) -> String {
        let fetch = async |_| {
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
