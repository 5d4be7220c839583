//! Lists the instances of a cloud account: all pages or none, and one listing shared by all callers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use model::tags::Tags;
use model::{Description, InstanceId, InstanceState, Millis, RunStatus};
use spi::{Error, KindOption, NotMade, Plugin, Setup};
use tokio::time::Instant;

/// A provider that returns more pages is taken to be in a loop.
const MAX_PAGES: usize = 1000;

/// Fetches all pages. `page` gets the marker of a page, none for the first, and returns its items and the next marker. A page may
/// be empty and still have a successor.
pub async fn all_pages<T, F>(mut page: impl FnMut(Option<String>) -> F) -> Result<Vec<T>, Error>
where
    F: Future<Output = Result<(Vec<T>, Option<String>), Error>>,
{
    let (mut all, mut markers, mut marker) = (Vec::new(), BTreeSet::new(), None);
    loop {
        let (items, next) = page(marker).await?;
        all.extend(items);
        let Some(next) = next.filter(|it| !it.is_empty()) else { return Ok(all) };
        if !markers.insert(next.clone()) || markers.len() >= MAX_PAGES {
            return Err(Error::internal(
                "the pages of the provider's list do not end, so the list is incomplete",
            ));
        }
        marker = Some(next);
    }
}

/// How up to date a provider's listings are, and how often it may be listed.
#[derive(Debug, Clone, Copy)]
pub struct Freshness {
    /// How long the provider may take to list a change.
    pub lag: Duration,
    /// The shortest time between two listings.
    pub interval: Duration,
}

impl Freshness {
    /// The option `listing-lag`. Its summary ends with the plugin's default.
    pub const fn lag_option(summary: &'static str) -> KindOption {
        KindOption { key: "listing-lag", summary, variable: None }
    }

    /// The option `listing-interval`.
    pub const INTERVAL_OPTION: KindOption = KindOption {
        key: "listing-interval",
        summary: "shortest time between two requests for the list of instances [default: 1s]",
        variable: None,
    };

    /// Reads the two options.
    pub fn of(setup: &Setup, default_lag: Duration) -> Result<Self, NotMade> {
        let read = |key: &str, default| {
            let never =
                || NotMade::Options(format!("{key}: `never` is not allowed; use a duration such as 30s"));
            setup.period(key, default)?.ok_or_else(never)
        };
        Ok(Self {
            lag: read("listing-lag", default_lag)?,
            interval: read("listing-interval", Duration::from_secs(1))?,
        })
    }

    /// Declares both to the managers. A shared listing adds its age to the provider's lag.
    pub fn declare(self, plugin: Plugin) -> Plugin {
        let millis = |it: Duration| Millis(it.as_millis() as u64);
        plugin.listing_within(millis(self.lag + self.interval)).listing_at_most_every(millis(self.interval))
    }
}

/// The latest listing of an account.
pub struct SharedListing {
    freshness: Freshness,
    latest: tokio::sync::Mutex<Option<Snapshot>>,
    /// Counts the plugin's own changes.
    changes: AtomicU64,
    /// When each listed instance was first seen.
    first_seen: Mutex<BTreeMap<InstanceId, Instant>>,
}

struct Snapshot {
    began: Instant,
    changes: u64,
    instances: Arc<Vec<Description>>,
}

impl SharedListing {
    /// Nothing is listed yet.
    pub fn new(freshness: Freshness) -> Self {
        Self {
            freshness,
            latest: Default::default(),
            changes: AtomicU64::new(0),
            first_seen: Mutex::default(),
        }
    }

    fn first_seen(&self) -> MutexGuard<'_, BTreeMap<InstanceId, Instant>> {
        self.first_seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The plugin has changed something, so the next caller gets a new listing.
    pub fn invalidate(&self) {
        self.changes.fetch_add(1, Ordering::Relaxed);
    }

    /// The instance is known to be gone, so its absence is believed.
    pub fn forget(&self, instance: &InstanceId) {
        // A stale listing may show it once more, and must not make it new again.
        let long_ago = Instant::now().checked_sub(self.freshness.lag);
        self.first_seen().extend(long_ago.map(|at| (instance.clone(), at)));
        self.invalidate();
    }

    /// The instances with these tags. `fetch` lists all instances, and runs only if the latest listing is too old.
    pub async fn describe(
        &self,
        tags: &Tags,
        properties: bool,
        fetch: impl Future<Output = Result<Vec<Description>, Error>>,
    ) -> Result<Vec<Description>, Error> {
        let (asked_at, changes) = (Instant::now(), self.changes.load(Ordering::Relaxed));
        let mut latest = self.latest.lock().await;
        // Less than the interval, so that two listings of a manager are never the same one.
        let max_age = self.freshness.interval / 2;
        let instances =
            match latest.as_ref().filter(|it| it.changes >= changes && asked_at < it.began + max_age) {
                Some(fresh) => fresh.instances.clone(),
                None => {
                    let (began, changes) = (Instant::now(), self.changes.load(Ordering::Relaxed));
                    let listed = fetch.await?;
                    let before = latest.as_ref().map_or(&[][..], |it| &it.instances);
                    let instances = Arc::new(self.with_flickering(listed, before));
                    *latest = Some(Snapshot { began, changes, instances: instances.clone() });
                    instances
                }
            };
        drop(latest);
        let found = instances.iter().filter(|it| crate::tags::has_all(&it.tags, tags)).cloned();
        Ok(found.map(|it| Description { properties: it.properties.filter(|_| properties), ..it }).collect())
    }

    /// An eventually consistent provider may list a new instance and then omit it again, which the managers would take for its loss.
    /// Such an instance stays listed, in an unknown state, until the lag has passed.
    fn with_flickering(&self, mut listed: Vec<Description>, before: &[Description]) -> Vec<Description> {
        let mut first_seen = self.first_seen();
        let ids: BTreeSet<InstanceId> = listed.iter().map(|it| it.id.clone()).collect();
        first_seen.retain(|id, at| ids.contains(id) || at.elapsed() < self.freshness.lag);
        let missing = before.iter().filter(|it| !ids.contains(&it.id) && first_seen.contains_key(&it.id));
        let unknown = state(RunStatus::Unknown, "the provider's latest list does not contain it");
        listed.extend(missing.map(|it| Description { state: Some(unknown.clone()), ..it.clone() }));
        for id in ids {
            first_seen.entry(id).or_insert_with(Instant::now);
        }
        listed
    }
}

/// A state with only a status and a message.
pub fn state(status: RunStatus, message: impl Into<String>) -> InstanceState {
    InstanceState { status, ended: false, exit_code: None, since: None, message: message.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    async fn ids(listing: &SharedListing, provider_has: &[&str]) -> Vec<String> {
        let of = |id: &&str| Description {
            id: (*id).into(),
            logical_id: None,
            tags: Tags::new(),
            properties: None,
            state: None,
        };
        let found =
            listing.describe(&Tags::new(), true, async { Ok(provider_has.iter().map(of).collect()) }).await;
        found
            .expect("a listing")
            .iter()
            .map(|it| format!("{}{}", it.id, if it.state.is_some() { "?" } else { "" }))
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_listing_is_shared_until_it_is_old_or_the_plugin_changes_something() {
        let listing = SharedListing::new(Freshness { lag: SECOND, interval: 2 * SECOND });
        assert_eq!(ids(&listing, &["a"]).await, ["a"]);
        assert_eq!(ids(&listing, &["a", "b"]).await, ["a"]);
        listing.invalidate();
        assert_eq!(ids(&listing, &["a", "b"]).await, ["a", "b"]);
        tokio::time::advance(SECOND).await;
        assert_eq!(ids(&listing, &["c"]).await, ["c"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_instance_that_disappears_is_unknown_until_the_lag_has_passed() {
        let listing = SharedListing::new(Freshness { lag: 9 * SECOND, interval: SECOND });
        ids(&listing, &["a", "b"]).await;
        listing.forget(&"b".into());
        ids(&listing, &["a", "b"]).await;
        listing.invalidate();
        assert_eq!(ids(&listing, &[]).await, ["a?"]);
        tokio::time::advance(9 * SECOND).await;
        assert!(ids(&listing, &[]).await.is_empty());
    }

    #[tokio::test]
    async fn a_list_is_complete_or_an_error() {
        let pages = async |last: Result<Option<&str>, Error>| {
            all_pages(|marker| {
                std::future::ready(match marker.as_deref() {
                    None => Ok((vec![1], Some("empty".to_owned()))),
                    Some("empty") => Ok((vec![], Some("last".to_owned()))),
                    Some(_) => last.clone().map(|next| (vec![2], next.map(str::to_owned))),
                })
            })
            .await
        };
        assert_eq!(pages(Ok(None)).await, Ok(vec![1, 2]));
        assert!(pages(Ok(Some("empty"))).await.is_err());
        assert!(pages(Err(Error::internal("down"))).await.is_err());
    }
}
