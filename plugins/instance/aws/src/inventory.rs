//! The shared listing of one kind of resource, and what AWS's eventual consistency adds to it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use cloud::listing::{Instances, Listing, Schedule};
use kit::listing::{Freshness, state};
use parking_lot::{Mutex, MutexGuard};
use spi::{Call, Promised, Promises};
use tokio::time::Instant;
use types::plugin::PluginClass;
use types::tags::Tags;
use types::{Description, InstanceId, RunStatus};

pub(crate) struct Inventory {
    pub(crate) listing: Listing,
    lag: Duration,
    /// From when the absence of each listed resource is believed.
    settles_at: Mutex<BTreeMap<InstanceId, Instant>>,
}

impl Inventory {
    pub(crate) fn new(freshness: Freshness) -> Arc<Self> {
        let listing = Listing::new(Schedule::fixed(freshness));
        Arc::new(Self { listing, lag: freshness.lag, settles_at: Mutex::default() })
    }

    fn settles_at(&self) -> MutexGuard<'_, BTreeMap<InstanceId, Instant>> {
        self.settles_at.lock()
    }

    /// The resource is known to be gone, however new it was.
    pub(crate) fn expect_absence(&self, id: &InstanceId) {
        self.settles_at().insert(id.clone(), Instant::now());
    }

    /// AWS may list a new resource and then omit it again, which the managers would take for its loss. Such a resource stays
    /// listed, in an unknown state, until the lag has passed.
    pub(crate) fn with_flickering(&self, mut listed: Instances, before: Instances) -> Instances {
        let (mut settles_at, now) = (self.settles_at(), Instant::now());
        settles_at.retain(|id, at| listed.contains_key(id) || now < *at);
        for id in listed.keys() {
            settles_at.entry(id.clone()).or_insert(now + self.lag);
        }
        for (id, known) in before.into_iter().filter(|(id, _)| settles_at.contains_key(id)) {
            listed.entry(id).or_insert_with(|| Description {
                state: Some(state(
                    RunStatus::Unknown,
                    "AWS did not include this resource in its latest listing",
                )),
                ..known
            });
        }
        listed
    }
}

/// The answer to `DescribeInstances`.
pub(crate) fn select(all: Instances, tags: &Tags, properties: bool) -> Vec<Description> {
    let found = all.into_values().filter(|it| kit::tags::has_all(&it.tags, tags));
    found.map(|it| Description { properties: it.properties.filter(|_| properties), ..it }).collect()
}

/// A handshake has one listing lag for all types, so the slowest listing decides.
pub(crate) struct Inventories(pub(crate) Vec<Arc<Inventory>>);

#[async_trait]
impl Promises for Inventories {
    async fn promised(&self, _: &Call) -> Promised {
        let lists_within = self.0.iter().map(|it| it.listing.declared_lag()).max().unwrap_or_default();
        Promised { class: PluginClass::A, lists_within, starts: true, restarts: true }
    }
}
