//! A copy of a cluster's Nodes, pods and volumes, which watches keep current.
//!
//! An autoscaler reads all of these once a second. Listing them that often would overload the API servers of a large cluster.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Debug;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use k8s_openapi::api::core::v1::{Node, PersistentVolume, Pod};
use kube::api::{ListParams, WatchEvent, WatchParams};
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::api::{ApiServer, ApiServers, within};
use crate::connect::{CLIENT_LIFETIME, TIMEOUT, root_cause};
use crate::workloads::{NodeSummary, Objects, PodSummary, VolumeSummary};

const PAGE_SIZE: u32 = 500;
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// The server ends each watch after this long. A connection that has silently stalled is noticed because its watch does not end.
const WATCH_SECONDS: u32 = 10;
/// A watch that ends sooner was cut off, and repeating it would be a busy loop.
const MIN_WATCH_DURATION: Duration = Duration::from_secs(1);
/// The watches end when no call has read the inventory for this long, as on a manager that no longer leads.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// An inventory is listed anew before its client certificate expires.
const MAX_AGE: Duration = Duration::from_secs(CLIENT_LIFETIME.as_secs() / 2);
/// Limits the load on a server whose watches keep failing.
const MIN_LIST_INTERVAL: Duration = Duration::from_secs(5);

/// The inventories in use, by cluster.
#[derive(Default)]
pub(crate) struct Inventories(Mutex<BTreeMap<String, Arc<Inventory>>>);

#[derive(Clone)]
enum Phase {
    Listing,
    Watching,
    /// With the reason. An inventory never leaves this phase.
    Ended(String),
}

pub(crate) struct Inventory {
    server: IpAddr,
    created: Instant,
    last_read: Mutex<Instant>,
    phase: watch::Sender<Phase>,
    objects: Mutex<Objects>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A kind of object in the inventory. Only a summary of each object is retained.
trait Watched: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static {
    /// A field selector.
    const FILTER: &'static str = "";
    type Summary;

    fn summary(&self) -> Result<Self::Summary, String>;
    fn table(objects: &mut Objects) -> &mut BTreeMap<String, Self::Summary>;

    fn key(&self) -> String {
        self.namespace().map_or_else(|| self.name_any(), |it| format!("{it}/{}", self.name_any()))
    }
}

impl Watched for Node {
    type Summary = NodeSummary;

    fn summary(&self) -> Result<NodeSummary, String> {
        NodeSummary::of(self)
    }

    fn table(objects: &mut Objects) -> &mut BTreeMap<String, NodeSummary> {
        &mut objects.nodes
    }
}

impl Watched for Pod {
    const FILTER: &'static str = "status.phase!=Succeeded,status.phase!=Failed";
    type Summary = PodSummary;

    fn summary(&self) -> Result<PodSummary, String> {
        PodSummary::of(self)
    }

    fn table(objects: &mut Objects) -> &mut BTreeMap<String, PodSummary> {
        &mut objects.pods
    }
}

impl Watched for PersistentVolume {
    type Summary = VolumeSummary;

    fn summary(&self) -> Result<VolumeSummary, String> {
        Ok(VolumeSummary::of(self))
    }

    fn table(objects: &mut Objects) -> &mut BTreeMap<String, VolumeSummary> {
        &mut objects.volumes
    }
}

impl Inventory {
    pub(crate) fn start(api: ApiServer) -> Arc<Self> {
        let now = Instant::now();
        let inventory = Arc::new(Self {
            server: api.address,
            created: now,
            last_read: Mutex::new(now),
            phase: watch::Sender::new(Phase::Listing),
            objects: Mutex::default(),
        });
        let own = inventory.clone();
        tokio::spawn(async move {
            let why = tokio::select! {
                Err(why) = own.mirror(&api) => why,
                why = own.until_unneeded() => why,
            };
            tracing::debug!(server = %own.server, why, "stopped watching Nodes and pods");
            own.end(why);
        });
        inventory
    }

    /// Waits for the first complete listing. The objects are never shown while they are incomplete or no longer watched.
    pub(crate) async fn read<T>(&self, view: impl FnOnce(&Objects) -> T) -> Result<T, String> {
        *lock(&self.last_read) = Instant::now();
        let _ = self.phase.subscribe().wait_for(|it| !matches!(it, Phase::Listing)).await;
        let objects = lock(&self.objects);
        self.end_reason().map_or_else(|| Ok(view(&objects)), Err)
    }

    fn end_reason(&self) -> Option<String> {
        match &*self.phase.borrow() {
            Phase::Ended(why) => Some(why.clone()),
            Phase::Listing | Phase::Watching => None,
        }
    }

    fn end(&self, why: String) {
        self.phase.send_replace(Phase::Ended(why));
        *lock(&self.objects) = Objects::default();
    }

    async fn until_unneeded(&self) -> String {
        let idle = async {
            while lock(&self.last_read).elapsed() < IDLE_TIMEOUT {
                sleep(IDLE_TIMEOUT / 4).await;
            }
        };
        let mut phase = self.phase.subscribe();
        tokio::select! {
            () = idle => {}
            () = sleep_until(self.created + MAX_AGE) => {}
            _ = phase.wait_for(|it| matches!(it, Phase::Ended(_))) => {}
        }
        self.end_reason().unwrap_or_else(|| "the Nodes and pods are being listed again".into())
    }

    async fn mirror(&self, api: &ApiServer) -> Result<Infallible, String> {
        let (nodes, pods, volumes) = (api.all::<Node>(), api.all::<Pod>(), api.all::<PersistentVolume>());
        let versions = tokio::try_join!(self.list(&nodes), self.list(&pods), self.list(&volumes))?;
        self.phase.send_modify(|it| {
            if matches!(it, Phase::Listing) {
                *it = Phase::Watching;
            }
        });
        tokio::select! {
            ended = self.follow(&nodes, versions.0) => ended,
            ended = self.follow(&pods, versions.1) => ended,
            ended = self.follow(&volumes, versions.2) => ended,
        }
    }

    fn store<K: Watched>(&self, object: &K) -> Result<(), String> {
        let summary = object.summary().map_err(|why| format!("{} {}: {why}", K::kind(&()), object.key()))?;
        K::table(&mut lock(&self.objects)).insert(object.key(), summary);
        Ok(())
    }

    /// Returns the resource version of the listing.
    async fn list<K: Watched>(&self, api: &Api<K>) -> Result<String, String> {
        let mut params = ListParams::default().fields(K::FILTER).limit(PAGE_SIZE);
        loop {
            let page = within(PAGE_TIMEOUT, api.list(&params)).await;
            let page = page.map_err(|why| format!("cannot list {}: {why}", K::plural(&())))?;
            page.items.iter().try_for_each(|it| self.store(it))?;
            params.continue_token = page.metadata.continue_.filter(|it| !it.is_empty());
            if params.continue_token.is_none() {
                let version = page.metadata.resource_version;
                return version.ok_or_else(|| format!("the list of {} has no version", K::plural(&())));
            }
        }
    }

    async fn follow<K: Watched>(&self, api: &Api<K>, mut version: String) -> Result<Infallible, String> {
        let deadline = Duration::from_secs(WATCH_SECONDS.into()) + TIMEOUT;
        loop {
            let began = Instant::now();
            let why = match timeout(deadline, self.watch(api, &mut version)).await {
                Ok(Ok(())) if began.elapsed() >= MIN_WATCH_DURATION => continue,
                Ok(Ok(())) => "the server closed the connection".to_owned(),
                Ok(Err(why)) => why,
                Err(_) => "the connection has stalled".to_owned(),
            };
            return Err(format!("cannot watch {}: {why}", K::plural(&())));
        }
    }

    async fn watch<K: Watched>(&self, api: &Api<K>, version: &mut String) -> Result<(), String> {
        let params = WatchParams::default().fields(K::FILTER).timeout(WATCH_SECONDS);
        let mut events = pin!(within(TIMEOUT, api.watch(&params, version)).await?);
        while let Some(event) = events.next().await {
            let latest = match event.map_err(|it| root_cause(&it))? {
                WatchEvent::Added(object) | WatchEvent::Modified(object) => {
                    self.store(&object)?;
                    object.resource_version()
                }
                WatchEvent::Deleted(object) => {
                    K::table(&mut lock(&self.objects)).remove(&object.key());
                    object.resource_version()
                }
                WatchEvent::Bookmark(bookmark) => Some(bookmark.metadata.resource_version),
                WatchEvent::Error(status) => return Err(status.message),
            };
            *version = latest.ok_or("an event has no version")?;
        }
        Ok(())
    }
}

impl Inventories {
    /// A cluster's inventory, from an API server that is ready now. `ready` finds a server if a new inventory is needed.
    pub(crate) async fn of(
        &self,
        cluster: &str,
        servers: &ApiServers,
        ready: impl Future<Output = Result<ApiServer, String>>,
    ) -> Result<Arc<Inventory>, String> {
        let known = lock(&self.0).get(cluster).cloned();
        if let Some(known) = known.filter(|it| it.end_reason().is_none()) {
            // A server that has lost etcd or the network can keep its watches open, and send no events.
            match servers.at(known.server).await {
                Ok(_) => return Ok(known),
                Err(why) => known.end(format!("the API server {} is not ready: {why}", known.server)),
            }
        }
        let api = ready.await?;
        let mut all = lock(&self.0);
        all.retain(|_, it| it.end_reason().is_none() || it.created.elapsed() < MIN_LIST_INTERVAL);
        Ok(all.entry(cluster.to_owned()).or_insert_with(|| Inventory::start(api)).clone())
    }
}
