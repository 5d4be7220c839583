//! Reads the objects that the reports are made from, with a bounded number of requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use kube::api::ListParams;
use kube::runtime::watcher::Config;

use super::persistent::Claims;
use super::pod::PodStorage;
use super::replicas::{self, Replica};
use crate::api::{ApiServer, LIST_TIMEOUT, list, within};
use crate::watch::{Table, Tables, Watches};

/// The pods of more Nodes come from a watch. Listing them every few seconds would overload the API servers.
pub(crate) const MAX_LISTED_NODES: usize = 8;

/// By `NAMESPACE/NAME`.
type PodsByName = BTreeMap<String, Arc<PodStorage>>;

/// All pods. A pod that has ended has left its data behind, so it is included.
pub(crate) struct Pods(Table<PodStorage>);

impl Tables for Pods {
    type Content = PodsByName;

    fn new(watches: &mut Watches) -> Self {
        Self(watches.add(Config::default(), |pod| Ok(PodStorage::of(pod))))
    }

    async fn content(&self) -> Result<PodsByName, String> {
        self.0.all().await
    }
}

pub(crate) struct Storage {
    pub(super) nodes: Vec<Node>,
    pub(super) volumes: Vec<PersistentVolume>,
    pub(super) claims: Claims,
    pub(super) pods: PodsByName,
    pub(super) replicas: Vec<Replica>,
}

impl Storage {
    /// For at most [`MAX_LISTED_NODES`].
    pub(crate) async fn of_few(api: &ApiServer, nodes: &[&str]) -> Result<Self, String> {
        Self::read(api, nodes, async { Err("too many Nodes to list their pods".to_owned()) }).await
    }

    /// Each listing is a consistent read, so it has every change from before the call. `watched` is awaited only for many `nodes`.
    pub(crate) async fn read(
        api: &ApiServer,
        nodes: &[&str],
        watched: impl Future<Output = Result<PodsByName, String>>,
    ) -> Result<Self, String> {
        let (nodes, volumes, claims, pods, replicas) = tokio::try_join!(
            list(api.all(), ListParams::default()),
            list(api.all(), ListParams::default()),
            claims(api),
            pods(api, nodes, watched),
            replicas::all(api),
        )?;
        Ok(Self { nodes, volumes, claims, pods, replicas })
    }
}

fn key(object: &impl ResourceExt) -> String {
    format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any())
}

async fn claims(api: &ApiServer) -> Result<Claims, String> {
    let claims = api.all::<PersistentVolumeClaim>();
    let listed = within(LIST_TIMEOUT, claims.list_metadata(&ListParams::default())).await?;
    Ok(listed.items.into_iter().map(|claim| (key(&claim), claim)).collect())
}

async fn pods(
    api: &ApiServer,
    nodes: &[&str],
    watched: impl Future<Output = Result<PodsByName, String>>,
) -> Result<PodsByName, String> {
    let summary = |pod: &Pod| (key(pod), Arc::new(PodStorage::of(pod)));
    if nodes.len() <= MAX_LISTED_NODES {
        let by_node = try_join_all(nodes.iter().map(|node| api.pods_on(node)).collect::<Vec<_>>()).await?;
        return Ok(by_node.iter().flatten().map(summary).collect());
    }
    // The watch may lack a pod that was scheduled a moment ago. Such a pod is still pending.
    let starting = ListParams::default().fields("status.phase=Pending,spec.nodeName!=");
    let starting = list(api.all::<Pod>(), starting).await?;
    let mut pods = watched.await?;
    pods.extend(starting.iter().map(summary));
    Ok(pods)
}
