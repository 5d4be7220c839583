//! Translates one pod.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{self as core, Container, Pod, PodAffinityTerm, PodSpec};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::core::{Selector, SelectorExt};
use spi::workloads::{Amounts, PODS, Toleration, Workload};

use super::selectors::{self, Selectors};
use crate::caches::{SAFE_TO_EVICT, is_cache_volume};
use crate::machine::{HOSTNAME_LABEL, belongs_to_node};
use crate::quantity::amounts;

pub(super) enum Placement {
    On(String),
    /// The scheduler has found no Node for it.
    Unschedulable,
    /// It waits for something that a new Node would not provide, or the scheduler has not tried it yet.
    Waiting,
}

pub(crate) struct PodSummary {
    pub(super) placement: Placement,
    workload: Workload,
    /// Its volume claims, as `NAMESPACE/NAME`.
    claims: Vec<String>,
    /// The kind of its service.
    pub(super) owner_kind: String,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) readiness: Readiness,
}

pub(super) enum Readiness {
    Since(Timestamp),
    /// With the reason, if the pod has one.
    Unready(String),
    Terminating,
}

impl PodSummary {
    pub(crate) fn of(pod: &Pod) -> Result<Self, String> {
        let spec = pod.spec.as_ref().ok_or("it has no spec")?;
        let namespace = pod.namespace().unwrap_or_default();
        let exclusions = anti_affinity(spec).filter_map(|it| exclusion(pod, it));
        let (owner_kind, service) = owner(pod)
            .map(|(kind, name)| (kind.to_owned(), format!("{namespace}/{name}")))
            .unwrap_or_default();
        let workload = Workload {
            name: format!("{namespace}/{}", pod.name_any()),
            requests: requests(pod, spec)?,
            selectors: selectors::of_pod(spec),
            tolerations: spec.tolerations.iter().flatten().filter_map(toleration).collect(),
            limits: host_ports(spec).chain(exclusions).map(|key| (key, 1)).collect(),
            daemon: belongs_to_node(pod),
            pinned: pinned(pod, spec).unwrap_or_default(),
            service,
            blocked_by: String::new(),
        };
        let claims = spec.volumes.iter().flatten().filter_map(|it| it.persistent_volume_claim.as_ref());
        let claims = claims.map(|it| format!("{namespace}/{}", it.claim_name)).collect();
        Ok(Self {
            placement: placement(pod, spec),
            workload,
            claims,
            owner_kind,
            labels: pod.labels().clone(),
            readiness: readiness(pod),
        })
    }

    pub(super) fn service(&self) -> &str {
        &self.workload.service
    }

    /// The workload, restricted to the Nodes that can reach its volumes.
    pub(super) fn with_volumes(&self, by_claim: &BTreeMap<&str, &Selectors>) -> Workload {
        let mut workload = self.workload.clone();
        for volume in self.claims.iter().filter_map(|it| by_claim.get(it.as_str())) {
            match selectors::both(&workload.selectors, volume) {
                Some(both) => workload.selectors = both,
                None => workload.pinned = "the node affinity of its volumes has too many terms".into(),
            }
        }
        workload
    }
}

fn placement(pod: &Pod, spec: &PodSpec) -> Placement {
    if let Some(node) = spec.node_name.clone().filter(|it| !it.is_empty()) {
        return Placement::On(node);
    }
    let Some(status) = &pod.status else { return Placement::Waiting };
    // A pod with scheduling gates has the reason `SchedulingGated`.
    let refusal = status.conditions.iter().flatten().find(|it| {
        it.type_ == "PodScheduled" && it.status == "False" && it.reason.as_deref() == Some("Unschedulable")
    });
    let Some(refusal) = refusal else { return Placement::Waiting };
    // Only the scheduler's message says that a claim is missing or unbound.
    let lacks_claim =
        refusal.message.as_ref().is_some_and(|it| it.to_ascii_lowercase().contains("persistentvolumeclaim"));
    let is_preempting = status.nominated_node_name.as_ref().is_some_and(|it| !it.is_empty());
    if lacks_claim || is_preempting || belongs_to_node(pod) || pod.metadata.deletion_timestamp.is_some() {
        Placement::Waiting
    } else {
        Placement::Unschedulable
    }
}

/// The kind and the name of the pod's controller. A Deployment names its ReplicaSets after itself and the hash of their template.
fn owner(pod: &Pod) -> Option<(&str, &str)> {
    let owner = pod.owner_references().iter().find(|it| it.controller == Some(true))?;
    let hash = pod.labels().get("pod-template-hash").filter(|_| owner.kind == "ReplicaSet");
    let deployment = hash.and_then(|hash| owner.name.strip_suffix(hash.as_str())?.strip_suffix('-'));
    Some(deployment.map_or((&owner.kind, &owner.name), |name| ("Deployment", name)))
}

fn readiness(pod: &Pod) -> Readiness {
    if pod.metadata.deletion_timestamp.is_some() {
        return Readiness::Terminating;
    }
    let condition = |name: &str| pod.status.as_ref()?.conditions.as_ref()?.iter().find(|it| it.type_ == name);
    if let Some(ready) = condition("Ready").filter(|it| it.status == "True") {
        return Readiness::Since(ready.last_transition_time.as_ref().map(|it| it.0).unwrap_or_default());
    }
    let containers = pod
        .status
        .iter()
        .flat_map(|it| it.init_container_statuses.iter().chain(&it.container_statuses).flatten());
    let mut waiting = containers.filter_map(|it| it.state.as_ref()?.waiting.as_ref());
    let of_container =
        waiting.find_map(|it| Some(format!("{}: {}", it.reason.as_ref()?, it.message.as_ref()?)));
    let of_condition = || {
        ["PodScheduled", "Ready"]
            .into_iter()
            .find_map(|it| condition(it).filter(|it| it.status != "True")?.message.clone())
    };
    Readiness::Unready(of_container.or_else(of_condition).unwrap_or_default())
}

fn is_sidecar(container: &Container) -> bool {
    container.restart_policy.as_deref() == Some("Always")
}

fn combine(total: &mut Amounts, other: &Amounts, operation: fn(u64, u64) -> u64) {
    for (name, amount) in other {
        let entry = total.entry(name.clone()).or_default();
        *entry = operation(*entry, *amount);
    }
}

/// What the scheduler reserves for the pod.
fn requests(pod: &Pod, spec: &PodSpec) -> Result<Amounts, String> {
    let of = |container: &Container| {
        let mut wanted = amounts(container.resources.as_ref().and_then(|it| it.requests.as_ref()))?;
        // A container that is being resized holds the larger of its two sizes.
        let mut statuses = pod.status.iter().flat_map(|it| it.container_statuses.iter().flatten());
        let held =
            statuses.find(|it| it.name == container.name).and_then(|it| it.allocated_resources.as_ref());
        combine(&mut wanted, &amounts(held)?, u64::max);
        Ok::<_, String>(wanted)
    };
    // An init container runs beside the sidecars that were started before it.
    let (mut total, mut startup_peak) = (Amounts::new(), Amounts::new());
    for container in spec.init_containers.iter().flatten() {
        let mut running = total.clone();
        combine(&mut running, &of(container)?, u64::saturating_add);
        combine(&mut startup_peak, &running, u64::max);
        if is_sidecar(container) {
            total = running;
        }
    }
    for container in &spec.containers {
        combine(&mut total, &of(container)?, u64::saturating_add);
    }
    combine(&mut total, &startup_peak, u64::max);
    // A request of the whole pod replaces those of its containers.
    total.extend(amounts(spec.resources.as_ref().and_then(|it| it.requests.as_ref()))?);
    combine(&mut total, &amounts(spec.overhead.as_ref())?, u64::saturating_add);
    total.retain(|_, amount| *amount > 0);
    total.insert(PODS.into(), 1);
    Ok(total)
}

/// `None` for the operators that compare numbers. The pod then seems to fit on fewer Nodes than it does.
fn toleration(it: &core::Toleration) -> Option<Toleration> {
    let value = match it.operator.as_deref().unwrap_or_default() {
        "" | "Equal" => Some(it.value.clone().unwrap_or_default()),
        "Exists" => None,
        _ => return None,
    };
    let given = |text: &Option<String>| text.clone().filter(|it| !it.is_empty());
    Some(Toleration { key: given(&it.key), value, effect: given(&it.effect) })
}

fn host_ports(spec: &PodSpec) -> impl Iterator<Item = String> {
    let containers =
        spec.init_containers.iter().flatten().filter(|it| is_sidecar(it)).chain(&spec.containers);
    containers.flat_map(|it| it.ports.iter().flatten()).filter_map(|it| {
        let port = it.host_port.filter(|it| *it > 0)?;
        Some(format!("host port {port}/{}", it.protocol.as_deref().unwrap_or("TCP")))
    })
}

fn anti_affinity(spec: &PodSpec) -> impl Iterator<Item = &PodAffinityTerm> {
    let rules = spec.affinity.iter().filter_map(|it| it.pod_anti_affinity.as_ref());
    rules.flat_map(|it| it.required_during_scheduling_ignored_during_execution.iter().flatten())
}

/// The key of a limit, if the term means "at most one pod like this one on each Node".
fn exclusion(pod: &Pod, term: &PodAffinityTerm) -> Option<String> {
    let namespace = pod.namespace().unwrap_or_default();
    let is_local =
        term.namespace_selector.is_none() && term.namespaces.iter().flatten().all(|it| *it == namespace);
    let selector = Selector::try_from(term.label_selector.clone()?).ok()?;
    (term.topology_key == HOSTNAME_LABEL && is_local && selector.matches(pod.labels()))
        .then(|| format!("anti-affinity {selector} in {namespace}"))
}

/// A hard placement rule that a snapshot cannot express.
fn untranslated_rule(pod: &Pod, spec: &PodSpec) -> Option<&'static str> {
    let affinity = spec.affinity.as_ref().and_then(|it| it.pod_affinity.as_ref());
    let affinity = affinity.and_then(|it| it.required_during_scheduling_ignored_during_execution.as_ref());
    let mut spreads = spec.topology_spread_constraints.iter().flatten();
    let rules = [
        (affinity.is_some_and(|it| !it.is_empty()), "required pod affinity"),
        (anti_affinity(spec).any(|it| exclusion(pod, it).is_none()), "required pod anti-affinity"),
        (spreads.any(|it| it.when_unsatisfiable == "DoNotSchedule"), "topology spread constraint"),
        (spec.resource_claims.as_ref().is_some_and(|it| !it.is_empty()), "resource claim"),
        (spec.scheduler_name.as_ref().is_some_and(|it| it != "default-scheduler"), "custom scheduler"),
    ];
    rules.into_iter().find_map(|(applies, rule)| applies.then_some(rule))
}

/// The name of a volume that keeps the pod's Node, by the rules of cluster-autoscaler.
fn local_storage<'a>(pod: &Pod, spec: &'a PodSpec) -> Option<&'a str> {
    let is_local = |volume: &&core::Volume| {
        let is_on_disk = volume.empty_dir.as_ref().is_some_and(|it| it.medium.as_deref() != Some("Memory"));
        is_on_disk || volume.host_path.is_some()
    };
    let local = spec.volumes.iter().flatten().filter(is_local);
    local.map(|volume| volume.name.as_str()).find(|name| !is_cache_volume(pod, name))
}

fn pinned(pod: &Pod, spec: &PodSpec) -> Option<String> {
    if pod.metadata.deletion_timestamp.is_some() {
        return None;
    }
    match pod.annotations().get(SAFE_TO_EVICT).map(String::as_str) {
        Some("false") => Some(format!("it has the annotation {SAFE_TO_EVICT}=false")),
        Some("true") => None,
        _ if belongs_to_node(pod) => None,
        _ if pod.owner_references().iter().all(|it| it.controller != Some(true)) => {
            Some("it has no controller that would create it again".into())
        }
        _ => match local_storage(pod, spec) {
            Some(volume) => {
                Some(format!("its volume `{volume}` is local storage, and is not marked as a cache"))
            }
            None => untranslated_rule(pod, spec).map(|rule| format!("its {rule} cannot be simulated")),
        },
    }
}
