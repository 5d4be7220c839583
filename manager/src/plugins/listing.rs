//! Lists the instances of a plugin: in full, by changes, or without its unreachable zones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::observed::Items;
use model::{InstanceId, PluginName};
use spi::{Class, Client, Error, Follower, Hello, interface};
use tokio::time::Instant;

use super::redacted_listing::RedactedListing;

/// How often a plugin that sends changes is listed in full, because it may miss a change and would never send it.
const FULL_LISTING_INTERVAL: Duration = Duration::from_secs(60);
/// How much each instance adds to that interval, so that full listings take a constant share of the processor.
const INTERVAL_PER_INSTANCE: Duration = Duration::from_millis(10);

/// What is remembered between the listings of one plugin.
#[derive(Clone)]
pub(super) struct Lister {
    follower: Follower,
    pub(super) redacted: RedactedListing,
    /// When a full listing last confirmed the changes.
    verified_at: Instant,
    /// The instances about which the last full listing and the changes disagreed.
    disputed: BTreeSet<InstanceId>,
}

impl Default for Lister {
    fn default() -> Self {
        Self {
            follower: Follower::default(),
            redacted: RedactedListing::default(),
            verified_at: Instant::now(),
            disputed: BTreeSet::new(),
        }
    }
}

impl Lister {
    /// The instances of the plugin, and the zones that could not be listed.
    pub(super) async fn list(
        &mut self,
        client: &Client,
        hello: &Hello,
        subtype: &str,
    ) -> Result<(Items, BTreeMap<PluginName, String>), Error> {
        if hello.serves(interface::ZONES, subtype) {
            return self.follower.list_reachable(client, subtype).await;
        }
        let items = match hello.serves(interface::CHANGES, subtype) {
            true => self.list_by_changes(client, subtype).await?,
            false => self.follower.list(client, subtype).await?,
        };
        Ok((items, BTreeMap::new()))
    }

    async fn list_by_changes(&mut self, client: &Client, subtype: &str) -> Result<Items, Error> {
        let by_changes = match self.follower.catch_up(client, subtype).await {
            Err(Error { class: Class::Conflict, .. }) => return self.follower.list(client, subtype).await,
            other => other?,
        };
        if self.verified_at.elapsed()
            < FULL_LISTING_INTERVAL + INTERVAL_PER_INSTANCE * by_changes.len() as u32
        {
            return Ok(by_changes);
        }
        // A copy, so that the follower keeps its cursor.
        let full = self.follower.clone().list(client, subtype).await?;
        let differs = |id: &&InstanceId| by_changes.get(*id) != full.get(*id);
        let disputed: BTreeSet<InstanceId> =
            by_changes.keys().chain(full.keys()).filter(differs).cloned().collect();
        // An instance may have changed between the two calls. Only one that differs twice in a row shows a missed change, and
        // then every listing is a full one until the changes agree again.
        if disputed.is_empty() || !self.disputed.is_empty() && disputed.is_disjoint(&self.disputed) {
            (self.verified_at, self.disputed) = (Instant::now(), BTreeSet::new());
        } else {
            self.disputed = disputed;
        }
        Ok(full)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::tags::Tags;
    use model::{Description, Opaque};
    use spi::{Call, Changes, InstanceSpec, Instances};

    use super::*;

    /// Its changes still have an instance that is gone.
    struct MissesAChange;

    #[async_trait::async_trait]
    impl Instances for MissesAChange {
        async fn validate(&self, _: &Opaque) -> Result<(), Error> {
            Ok(())
        }

        async fn provision(&self, _: &InstanceSpec, _: &Call) -> Result<InstanceId, Error> {
            Err(Error::internal("not called"))
        }

        async fn label(&self, _: &InstanceId, _: &Tags, _: &Call) -> Result<(), Error> {
            Err(Error::internal("not called"))
        }

        async fn destroy(&self, _: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
            Err(Error::internal("not called"))
        }

        async fn describe(&self, _: &Tags, _: bool) -> Result<Vec<Description>, Error> {
            Ok(Vec::new())
        }

        async fn changes(&self, _: &str) -> Result<Changes, Error> {
            let ghost = Description {
                id: "ghost".into(),
                logical_id: None,
                tags: Tags::new(),
                properties: None,
                state: None,
            };
            Ok(Changes {
                reset: true,
                changed: vec![ghost],
                gone: Vec::new(),
                cursor: "1".into(),
                more: false,
                total: 1,
            })
        }
    }

    #[tokio::test]
    async fn a_missed_change_is_found_by_a_full_listing_and_stays_corrected() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let plugin = spi::Plugin::default().with_instances("", Arc::new(MissesAChange)).telling_changes();
        let _running = spi::serve(directory.path(), "p", plugin).expect("it is served");
        let client = spi::Directory::new(directory.path()).find(&"p".into()).expect("it is found").client();
        let hello = client.hello().await.expect("a handshake");
        let mut lister = Lister::default();
        assert_eq!(lister.list(&client, &hello, "").await.expect("a listing").0.len(), 1);
        lister.verified_at -= FULL_LISTING_INTERVAL * 2;
        for _ in 0..4 {
            assert_eq!(lister.list(&client, &hello, "").await.expect("a listing").0.len(), 0);
        }
    }
}
