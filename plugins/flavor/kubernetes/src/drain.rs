//! Takes a machine out of the cluster: out of its load balancers, then its pods, its etcd member, and its Node when the machine is gone.
//!
//! Each step looks at the cluster again, so a call can be interrupted anywhere and repeated. An error makes the managers keep the
//! machine and call again.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use k8s_openapi::api::core::v1::{Node, PersistentVolume, Pod, Toleration};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use kube::api::ListParams;
use serde_json::json;
use tokio::time::Instant;

use crate::api::{ApiServer, timed};
use crate::cluster::Cluster;
use crate::cordon::{
    CORDONED, DETACHING_SINCE, DRAINED, DRAINING, EVICTING_SINCE, MAINTAINED, enter_maintenance,
    is_in_maintenance, leave_maintenance,
};
use crate::load_balancers;
use crate::machine::{Machine, belongs_to_node, has_ended, readiness};
use crate::membership::Member;
use crate::properties::{Properties, Role};
use crate::recovery::{self, WORKLOADS_BEFORE};

/// A broken CSI driver must not block replacements. The plugins of both `CloudProvider`s keep the volumes of a destroyed machine.
const DETACH_TIMEOUT: SignedDuration = SignedDuration::from_mins(3);
/// How long one call waits for load balancers and pods.
const EVICTION_WAIT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_CONCURRENT_EVICTIONS: usize = 16;
/// The time that a kubelet may need, after the grace period, to kill a pod and unmount its volumes.
const KILL_DELAY: SignedDuration = SignedDuration::from_secs(30);
/// A pod that still exists this long after its grace period is held by a finalizer, and no longer runs.
const STUCK_AFTER: SignedDuration = SignedDuration::from_mins(5);

/// Why a drain has not completed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unfinished {
    pub(crate) why: String,
    /// The managers then wait even where they would give up on a refusal, as when a whole group is destroyed.
    pub(crate) is_in_grace_period: bool,
}

impl From<String> for Unfinished {
    fn from(why: String) -> Self {
        Self { why, is_in_grace_period: false }
    }
}

/// The message of a drain that waits for the Node's own pods or volumes. Replacing another machine would not end that wait.
fn held(why: &str) -> String {
    format!("it is {}: {why}", spi::HELD_BY_WORKLOADS)
}

/// Whether a drain has to wait for the pod.
pub(crate) fn must_leave(pod: &Pod, now: Timestamp) -> bool {
    let is_stuck =
        pod.metadata.deletion_timestamp.as_ref().is_some_and(|at| now.duration_since(at.0) > STUCK_AFTER);
    !(has_ended(pod) || is_stuck || belongs_to_node(pod))
}

/// Whether the pod came to the Node during its drain, in spite of the cordon. Its successor would come back too.
pub(crate) fn has_returned(pod: &Pod, drained_since: Timestamp) -> bool {
    let ignores_cordon = |it: &Toleration| {
        matches!(it.key.as_deref(), None | Some("" | "node.kubernetes.io/unschedulable"))
            && matches!(it.effect.as_deref(), None | Some("" | "NoSchedule"))
    };
    pod.spec.iter().flat_map(|it| it.tolerations.iter().flatten()).any(ignores_cordon)
        && pod.creation_timestamp().is_some_and(|at| at.0.as_second() >= drained_since.as_second())
}

/// The claims that the pods still use, as `NAMESPACE/NAME`.
fn claims_of(pods: &[Pod]) -> Vec<String> {
    let mut claims = Vec::new();
    for pod in pods.iter().filter(|it| !has_ended(it)) {
        for volume in pod.spec.iter().flat_map(|it| it.volumes.iter().flatten()) {
            let ephemeral = volume.ephemeral.as_ref().map(|_| format!("{}-{}", pod.name_any(), volume.name));
            let name = volume.persistent_volume_claim.as_ref().map(|it| it.claim_name.clone()).or(ephemeral);
            claims.extend(name.map(|name| format!("{}/{name}", pod.namespace().unwrap_or_default())));
        }
    }
    claims
}

/// An attached volume that none of the remaining pods uses. Some providers delete a machine's attached disks with the machine.
pub(crate) fn detaching_volume<'a>(
    node: &'a Node,
    remaining: &[Pod],
    volumes: &[PersistentVolume],
) -> Option<&'a str> {
    let claims = claims_of(remaining);
    let name_if_used = |volume: &PersistentVolume| {
        let spec = volume.spec.as_ref()?;
        let (claim, csi) = (spec.claim_ref.as_ref()?, spec.csi.as_ref()?);
        let is_used = claims.contains(&format!("{}/{}", claim.namespace.as_ref()?, claim.name.as_ref()?));
        is_used.then(|| format!("kubernetes.io/csi/{}^{}", csi.driver, csi.volume_handle))
    };
    let used: Vec<String> = volumes.iter().filter_map(name_if_used).collect();
    // The name of a volume without a CSI driver does not lead to its claim.
    let may_be_used = |name: &String| {
        used.contains(name) || !name.starts_with("kubernetes.io/csi/") && claims.len() > used.len()
    };
    node.status
        .as_ref()?
        .volumes_attached
        .iter()
        .flatten()
        .find(|it| !may_be_used(&it.name))
        .map(|it| it.name.as_str())
}

async fn check_detached(api: &ApiServer, node: &Node, remaining: &[Pod]) -> Result<(), String> {
    let volumes = if claims_of(remaining).is_empty() { Vec::new() } else { api.volumes().await? };
    detaching_volume(node, remaining, &volumes)
        .map_or(Ok(()), |it| Err(held(&format!("waiting for the volume {it} to detach"))))
}

/// A PersistentVolume that is attached to the Node, and that none of the remaining pods uses.
fn unused_attachment<'a>(
    node: &str,
    attachments: &'a [VolumeAttachment],
    claims: &[String],
    volumes: &[PersistentVolume],
) -> Option<&'a str> {
    let claim_of = |name: &str| {
        let claim = volumes.iter().find(|it| it.name_any() == name)?.spec.as_ref()?.claim_ref.as_ref()?;
        Some(format!("{}/{}", claim.namespace.as_ref()?, claim.name.as_ref()?))
    };
    let own = attachments.iter().filter(|it| it.spec.node_name == node);
    own.filter_map(|it| it.spec.source.persistent_volume_name.as_deref())
        .find(|it| claim_of(it).is_none_or(|it| !claims.contains(&it)))
}

/// A Node's status drops a volume when the detachment begins. Its VolumeAttachment stays until the provider has finished.
async fn check_attachments_gone(api: &ApiServer, node: &Node, remaining: &[Pod]) -> Result<(), String> {
    let (name, claims, now) = (node.name_any(), claims_of(remaining), Timestamp::now());
    let attachments = timed(api.all::<VolumeAttachment>().list(&ListParams::default())).await?.items;
    let volumes = if claims.is_empty() { Vec::new() } else { api.volumes().await? };
    let Some(volume) = unused_attachment(&name, &attachments, &claims, &volumes) else { return Ok(()) };
    let since = node.annotations().get(DETACHING_SINCE).and_then(|it| it.parse().ok()).unwrap_or(now);
    if now.duration_since(since) > DETACH_TIMEOUT {
        tracing::warn!(node = name, volume, "the volume did not detach in time; the drain continues");
        return Ok(());
    }
    api.patch_node(&name, json!({"metadata": {"annotations": {DETACHING_SINCE: since.to_string()}}})).await?;
    Err(held(&format!("waiting for the volume {volume} to detach")))
}

/// Whether the pod has been told to end, and may still be doing so in an orderly way. A pod that came during the drain does not
/// count, because its controller could send one after another.
fn is_in_grace_period(pod: &Pod, drained_since: Timestamp, now: Timestamp) -> bool {
    // The deletion timestamp is the end of the grace period.
    pod.metadata.deletion_timestamp.as_ref().is_some_and(|end| now < end.0 + KILL_DELAY)
        && pod.creation_timestamp().is_none_or(|created| created.0 <= drained_since)
}

fn pod_name(pod: &Pod) -> String {
    format!("{}/{}", pod.namespace().unwrap_or_default(), pod.name_any())
}

/// Evicts the pods that have not been told to end. An error is the first refusal.
async fn evict(api: &ApiServer, pods: &[Pod]) -> Result<(), String> {
    let running = pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let evictions = running.map(|pod| async move {
        let evicted = api.evict(&pod.namespace().unwrap_or_default(), &pod.name_any()).await;
        evicted.map_err(|why| format!("cannot evict the pod {}: {why}", pod_name(pod)))
    });
    let results: Vec<_> =
        stream::iter(Vec::from_iter(evictions)).buffered(MAX_CONCURRENT_EVICTIONS).collect().await;
    results.into_iter().collect()
}

async fn leave_load_balancers(api: &ApiServer, node: &Node, deadline: Instant) -> Result<(), String> {
    let now = Timestamp::now();
    let until = load_balancers::exclude(api, node, now).await?;
    if until <= now {
        return Ok(());
    }
    let end = Instant::now() + until.duration_since(now).unsigned_abs();
    tokio::time::sleep_until(end.min(deadline)).await;
    if end > deadline {
        return Err(held("waiting for the load balancers to stop using the Node"));
    }
    Ok(())
}

pub(crate) async fn evict_all(
    api: &ApiServer,
    name: &str,
    properties: &Properties,
) -> Result<(), Unfinished> {
    let deadline = Instant::now() + EVICTION_WAIT;
    let Some(node) = api.node(name).await? else { return Ok(()) };
    leave_load_balancers(api, &node, deadline).await?;
    let since =
        node.annotations().get(EVICTING_SINCE).and_then(|it| it.parse().ok()).unwrap_or_else(Timestamp::now);
    api.patch_node(name, json!({"metadata": {"annotations": {EVICTING_SINCE: since.to_string()}}})).await?;
    loop {
        let now = Timestamp::now();
        let (pods, remaining): (Vec<_>, Vec<_>) = api
            .pods_on(name)
            .await?
            .into_iter()
            .partition(|it| must_leave(it, now) && !has_returned(it, since));
        let Some(first) = pods.first() else {
            match properties.fields.cloud_provider {
                Some(_) => check_attachments_gone(api, &node, &remaining).await?,
                None => check_detached(api, &node, &remaining).await?,
            }
            return Ok(());
        };
        let mut why = match evict(api, &pods).await {
            // A refusal is returned immediately, so that `infrakit why` shows it.
            Err(refusal) => refusal,
            Ok(()) if Instant::now() >= deadline => {
                format!("waiting for pods to terminate ({} left), such as {}", pods.len(), pod_name(first))
            }
            Ok(()) => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
        };
        let ending = pods.iter().find(|pod| is_in_grace_period(pod, since, now));
        if let Some(ending) = ending {
            why += &format!("; the pod {} {} in its grace period", pod_name(ending), spi::STILL_RUNNING);
        }
        return Err(Unfinished { why: held(&why), is_in_grace_period: ending.is_some() });
    }
}

/// Begins or continues the drain of a Node whose machine is to go. Returns the Node as it was, if it exists.
async fn cordon(api: &ApiServer, name: &str) -> Result<Option<Node>, String> {
    let Some(node) = api.node(name).await? else { return Ok(None) };
    let mut annotations = json!({DRAINING: Timestamp::now().to_string()});
    if node.spec.as_ref().and_then(|it| it.unschedulable) != Some(true) {
        annotations[CORDONED] = "true".into();
    }
    api.patch_node(name, json!({"spec": {"unschedulable": true}, "metadata": {"annotations": annotations}}))
        .await?;
    Ok(Some(node))
}

async fn mark_drained(api: &ApiServer, name: &str) -> Result<(), String> {
    api.patch_node(name, json!({"metadata": {"annotations": {DRAINED: "true"}}})).await
}

impl Cluster<'_> {
    /// Whether there is no cluster to protect: it never came up, or its control plane is being destroyed.
    fn is_absent(&self) -> bool {
        !self.is_established()
            || self.topology.control_plane().map_or(!self.context.incomplete, |it| it.destroying)
    }

    pub(crate) async fn drain(&self, machine: &Machine) -> Result<(), Unfinished> {
        if self.is_absent() {
            return Ok(());
        }
        if self.role == Role::Worker {
            return self.evict_for_good(machine).await;
        }
        let membership = self.membership().await?;
        self.check_is_not_endpoint(machine)?;
        let Some(member) = membership.of(&machine.node, self.turn()) else {
            // Without an etcd member, the machine's kubelet has no API server and cannot end its pods. The marks keep the Node
            // of a machine that is preserved, but a control plane without any API server must still be able to heal.
            let Ok(api) = self.api().await else { return Ok(()) };
            if cordon(&api, &machine.node).await?.is_some() {
                mark_drained(&api, &machine.node).await?;
            }
            return Ok(());
        };
        membership.check_removal(member, self.members_needed(&machine.node)?)?;
        // A predecessor that misses one request under load may still be the only server that a proxy knows.
        let is_succeeded = self.roster().is_some_and(|it| it.may_have_successor(&machine.node));
        if (member.trouble.is_none() || is_succeeded) && self.proxies_follow() {
            self.check_proxies_know(&membership, &machine.node).await?;
        }
        self.check_endpoint_stays(machine, member).await?;
        self.evict_for_good(machine).await?;
        Ok(self.remove_member(machine).await?)
    }

    /// At a cloud, the address would go with the machine, however unhealthy that is.
    fn check_is_not_endpoint(&self, machine: &Machine) -> Result<(), String> {
        let host = self.network().endpoint.as_ref().and_then(|it| it.rsplit_once(':')).map(|(host, _)| host);
        match host
            .filter(|host| machine.adopted_slot.is_some() && machine.addresses.iter().any(|it| it == host))
        {
            Some(host) => Err(format!(
                "all nodes reach the API at this machine's address, {host}, so it can only be repaired or upgraded"
            )),
            None => Ok(()),
        }
    }

    /// The owner's load balancer or DNS name does not follow the members by itself.
    async fn check_endpoint_stays(&self, machine: &Machine, member: &Member) -> Result<(), String> {
        let Some((endpoint, address)) = self.network().endpoint.as_ref().zip(member.address) else {
            return Ok(());
        };
        if machine.adopted_slot.is_none()
            || member.trouble.is_some()
            || self.clients()?.api.reaches_another(endpoint, address).await
        {
            return Ok(());
        }
        Err(format!(
            "the cluster's endpoint, {endpoint}, leads to no other API server; add the other control-plane machines to its load balancer, or move its address to one of them"
        ))
    }

    async fn evict_for_good(&self, machine: &Machine) -> Result<(), Unfinished> {
        let api = self.api().await?;
        let Some(node) = cordon(&api, &machine.node).await? else { return Ok(()) };
        // A dead machine never confirms an eviction, and a budget would protect pods that no longer run.
        if !machine.is_stopped && readiness(&node).0 == "True" {
            evict_all(&api, &machine.node, &self.properties).await?;
        }
        Ok(mark_drained(&api, &machine.node).await?)
    }

    async fn remove_member(&self, machine: &Machine) -> Result<(), String> {
        let _changing = self.shared.changing.lock().await;
        let membership = self.membership().await?;
        let Some(member) = membership.of(&machine.node, self.turn()) else { return Ok(()) };
        membership.check_removal(member, self.members_needed(&machine.node)?)?;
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

    pub(crate) async fn enter_maintenance(&self, machine: &Machine) -> Result<(), Unfinished> {
        let api = self.api().await?;
        let node = api.node(&machine.node).await?.unwrap_or_default();
        let mut patch = enter_maintenance(&node);
        if !is_in_maintenance(&node) {
            let baseline = recovery::baseline(&api, &machine.node).await?;
            patch["metadata"]["annotations"][WORKLOADS_BEFORE] = baseline.into();
        }
        if self.role == Role::Worker {
            patch["metadata"]["annotations"][MAINTAINED] = "true".into();
        }
        api.patch_node(&machine.node, patch).await?;
        evict_all(&api, &machine.node, &self.properties).await
    }

    pub(crate) async fn leave_maintenance(&self, machine: &Machine) -> Result<(), String> {
        let api = self.api().await?;
        api.patch_node(&machine.node, leave_maintenance(&api.node(&machine.node).await?.unwrap_or_default()))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_waits_only_for_unused_attachments_of_its_node() {
        let attachment =
            json!({"spec": {"attacher": "a", "nodeName": "n", "source": {"persistentVolumeName": "pv"}}});
        let attachments = [serde_json::from_value(attachment).expect("a VolumeAttachment")];
        let volume =
            json!({"metadata": {"name": "pv"}, "spec": {"claimRef": {"namespace": "ns", "name": "data"}}});
        let volumes = [serde_json::from_value(volume).expect("a PersistentVolume")];
        for (node, claim, expected) in
            [("n", "ns/other", Some("pv")), ("n", "ns/data", None), ("m", "ns/other", None)]
        {
            assert_eq!(unused_attachment(node, &attachments, &[claim.to_owned()], &volumes), expected);
        }
    }
}
