//! Checks that the workloads of a Node run as well after its maintenance as before.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde::{Deserialize, Serialize};

use crate::api::{ApiServer, list};
use crate::machine::{MIRROR_POD, has_ended};

/// The annotation with the workloads that a Node had when its latest maintenance began.
pub(crate) const WORKLOADS_BEFORE: &str = "infrakit.io/workloads-before";

/// The controller of pods that are meant to keep running.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Controller {
    kind: String,
    namespace: String,
    name: String,
}

#[derive(Serialize, Deserialize)]
struct Baseline {
    #[serde(flatten)]
    controller: Controller,
    unready: usize,
}

fn controller_of(pod: &Pod) -> Option<Controller> {
    let owner = pod.owner_references().iter().find(|it| it.controller == Some(true))?;
    let is_ignored = owner.kind == "Job"
        || pod.annotations().contains_key(MIRROR_POD)
        || pod.metadata.deletion_timestamp.is_some()
        || has_ended(pod);
    if is_ignored {
        return None;
    }
    Some(Controller { kind: owner.kind.clone(), namespace: pod.namespace()?, name: owner.name.clone() })
}

fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|it| it.conditions.iter().flatten());
    conditions.any(|it| it.type_ == "Ready" && it.status == "True")
}

/// The names of the pods that are not ready, for each controller. A DaemonSet's pods on other Nodes do not depend on this Node.
async fn unready_pods(
    api: &ApiServer,
    node: &str,
    controllers: impl IntoIterator<Item = Controller>,
) -> Result<BTreeMap<Controller, BTreeSet<String>>, String> {
    let mut unready = BTreeMap::from_iter(controllers.into_iter().map(|it| (it, BTreeSet::new())));
    let namespaces = BTreeSet::from_iter(unready.keys().map(|it| it.namespace.clone()));
    let mut listings = Vec::new();
    for namespace in &namespaces {
        listings.push(list(Api::<Pod>::namespaced(api.client.clone(), namespace), ListParams::default()));
    }
    for pod in try_join_all(listings).await?.iter().flatten().filter(|it| !is_ready(it)) {
        let Some(controller) = controller_of(pod) else { continue };
        let is_here = pod.spec.as_ref().and_then(|it| it.node_name.as_deref()) == Some(node);
        if (is_here || controller.kind != "DaemonSet")
            && let Some(names) = unready.get_mut(&controller)
        {
            names.insert(pod.name_any());
        }
    }
    Ok(unready)
}

/// The value of [`WORKLOADS_BEFORE`] for a maintenance that begins now.
pub(crate) async fn baseline(api: &ApiServer, node: &str) -> Result<String, String> {
    let controllers = Vec::from_iter(api.pods_on(node).await?.iter().filter_map(controller_of));
    let unready = unready_pods(api, node, controllers).await?;
    let all = unready.into_iter().map(|(controller, pods)| Baseline { controller, unready: pods.len() });
    serde_json::to_string(&Vec::from_iter(all)).map_err(|it| it.to_string())
}

/// A machine without a Node is left to its health check.
pub(crate) async fn check(api: &ApiServer, name: &str) -> Result<(), String> {
    let Some(node) = api.node(name).await? else { return Ok(()) };
    let recorded = node.annotations().get(WORKLOADS_BEFORE);
    let before: Vec<Baseline> = recorded.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
    let controllers = Vec::from_iter(before.iter().map(|it| it.controller.clone()));
    let now = unready_pods(api, name, controllers).await?;
    for Baseline { controller, unready } in &before {
        if let Some(pods) = now.get(controller).filter(|it| it.len() > *unready)
            && let Some(example) = pods.first()
        {
            let Controller { kind, namespace, name } = controller;
            return Err(format!(
                "the {kind} {namespace}/{name} has pods that are not ready ({} now, {unready} before), such as {example}",
                pods.len()
            ));
        }
    }
    Ok(())
}
