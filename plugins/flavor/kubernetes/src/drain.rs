//! Takes a machine out of the cluster: evicts its pods, removes its etcd member, and deletes its Node when the machine is gone.
//!
//! Each step looks at the cluster again, so a call can be interrupted anywhere and repeated. An error makes the managers keep the
//! machine and call again.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::api::ApiServer;
use crate::cluster::Cluster;
use crate::machine::{Machine, belongs_to_node, readiness};
use crate::properties::Role;

/// The annotation with the time of the latest call that drained a Node in order to destroy it.
pub(crate) const DRAINING: &str = "infrakit.io/draining";
/// The annotation of a Node whose drain has completed, so that its machine is about to be destroyed.
pub(crate) const DRAINED: &str = "infrakit.io/drained";
/// The annotation of a Node that such a drain has cordoned. An abandoned drain does not undo somebody else's cordon.
const CORDONED: &str = "infrakit.io/cordoned";
/// The annotation of a worker that has been in maintenance. It may be stopped in a warm pool while another machine has its slot,
/// and it may return in any slot. The annotation therefore stays for good.
pub(crate) const MAINTAINED: &str = "infrakit.io/maintained";

/// How long one call waits for pods to end.
const EVICTION_WAIT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_CONCURRENT_EVICTIONS: usize = 16;
/// A pod that still exists this long after its grace period is held by a finalizer, and no longer runs.
const STUCK_AFTER: SignedDuration = SignedDuration::from_mins(5);

/// Whether a drain has to wait for the pod.
pub(crate) fn must_leave(pod: &Pod, now: Timestamp) -> bool {
    let has_ended =
        matches!(pod.status.as_ref().and_then(|it| it.phase.as_deref()), Some("Succeeded" | "Failed"));
    let is_stuck =
        pod.metadata.deletion_timestamp.as_ref().is_some_and(|at| now.duration_since(at.0) > STUCK_AFTER);
    !(has_ended || is_stuck || belongs_to_node(pod))
}

/// The patch that undoes the drain of a Node that stays after all.
pub(crate) fn undo_drain(node: &Node) -> Value {
    let mut patch = json!({"metadata": {"annotations": {DRAINING: null, DRAINED: null, CORDONED: null}}});
    if node.annotations().contains_key(CORDONED) {
        patch["spec"] = json!({"unschedulable": null});
    }
    patch
}

async fn evict_all(api: &ApiServer, node: &str) -> Result<(), String> {
    let deadline = Instant::now() + EVICTION_WAIT;
    loop {
        let mut pods = api.pods_on(node).await?;
        pods.retain(|it| must_leave(it, Timestamp::now()));
        let Some(first) = pods.first() else { return Ok(()) };
        let waiting = format!(
            "waiting for {} pods to end, such as {}/{}",
            pods.len(),
            first.namespace().unwrap_or_default(),
            first.name_any()
        );
        let evict = |pod: Pod| async move {
            let (namespace, name) = (pod.namespace().unwrap_or_default(), pod.name_any());
            api.evict(&namespace, &name)
                .await
                .map_err(|why| format!("cannot evict the pod {namespace}/{name}: {why}"))
        };
        pods.retain(|it| it.metadata.deletion_timestamp.is_none());
        let results: Vec<_> =
            stream::iter(pods).map(evict).buffered(MAX_CONCURRENT_EVICTIONS).collect().await;
        // A refusal is returned immediately, so that `infrakit why` shows it.
        results.into_iter().collect::<Result<(), _>>()?;
        if Instant::now() >= deadline {
            return Err(waiting);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Cluster<'_> {
    /// Whether there is no cluster to protect: it never came up, or its control plane is being destroyed.
    fn is_absent(&self) -> bool {
        !self.is_established()
            || self.topology.control_plane().map_or(!self.context.incomplete, |it| it.destroying)
    }

    pub(crate) async fn drain(&self, machine: &Machine) -> Result<(), String> {
        if self.is_absent() {
            return Ok(());
        }
        if self.role == Role::Worker {
            return self.evict_for_good(machine).await;
        }
        let membership = self.membership().await?;
        // Without an etcd member, the machine's kubelet has no API server and cannot end its pods.
        let Some(member) = membership.of(&machine.node, self.turn()) else { return Ok(()) };
        membership.check_removal(member, self.addresses().len())?;
        self.evict_for_good(machine).await?;
        self.remove_member(machine).await
    }

    async fn evict_for_good(&self, machine: &Machine) -> Result<(), String> {
        let api = self.api().await?;
        let Some(node) = api.node(&machine.node).await? else { return Ok(()) };
        let mut patch = json!({"spec": {"unschedulable": true}, "metadata": {"annotations": {DRAINING: Timestamp::now().to_string()}}});
        if node.spec.as_ref().and_then(|it| it.unschedulable) != Some(true) {
            patch["metadata"]["annotations"][CORDONED] = "true".into();
        }
        api.patch_node(&machine.node, patch).await?;
        // A dead machine never confirms an eviction, and a budget would protect pods that no longer run.
        if !machine.is_stopped && readiness(&node).0 == "True" {
            evict_all(&api, &machine.node).await?;
        }
        api.patch_node(&machine.node, json!({"metadata": {"annotations": {DRAINED: "true"}}})).await
    }

    async fn remove_member(&self, machine: &Machine) -> Result<(), String> {
        let _changing = self.shared.changing.lock().await;
        let membership = self.membership().await?;
        let Some(member) = membership.of(&machine.node, self.turn()) else { return Ok(()) };
        membership.check_removal(member, self.addresses().len())?;
        self.clients()?
            .etcd
            .remove(member, &membership)
            .await
            .map_err(|why| format!("cannot remove {member}: {why}"))
    }

    /// Deleting the Node makes Kubernetes start its pods elsewhere, without waiting for the Node to become NotReady.
    pub(crate) async fn clean_up(&self, machine: &Machine) -> Result<(), String> {
        if self.is_absent() {
            return Ok(());
        }
        if self.role == Role::ControlPlane {
            self.remove_member(machine).await?;
        }
        self.api().await?.delete_node(&machine.node).await
    }

    pub(crate) async fn enter_maintenance(&self, machine: &Machine) -> Result<(), String> {
        let api = self.api().await?;
        let mut patch = json!({"spec": {"unschedulable": true}});
        if self.role == Role::Worker {
            patch["metadata"] = json!({"annotations": {MAINTAINED: "true"}});
        }
        api.patch_node(&machine.node, patch).await?;
        evict_all(&api, &machine.node).await
    }

    pub(crate) async fn leave_maintenance(&self, machine: &Machine) -> Result<(), String> {
        self.api().await?.patch_node(&machine.node, json!({"spec": {"unschedulable": null}})).await
    }
}
