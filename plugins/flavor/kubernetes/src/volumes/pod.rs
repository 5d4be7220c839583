//! The storage that one pod uses.

use k8s_openapi::api::core::v1::{Pod, PodSpec, Volume, VolumeMount};
use kube::ResourceExt;

use super::host_paths::{is_system_path, normalize};
use crate::api::SYSTEM;
use crate::caches::is_cache_volume;
use crate::machine::MIRROR_POD;

/// local-path-provisioner and OpenEBS start pods with these names, to create and delete the directory of a PersistentVolume.
const PROVISIONER_PODS: [&str; 4] =
    ["helper-pod-create-pvc-", "helper-pod-delete-pvc-", "init-pvc-", "cleanup-pvc-"];

pub(crate) struct PodStorage {
    /// `None` until the pod is scheduled.
    pub(super) node: Option<String>,
    /// Its controller, or else the pod itself, as `KIND/NAMESPACE/NAME`.
    pub(super) workload: String,
    /// As `NAMESPACE/NAME`.
    pub(super) claims: Vec<String>,
    /// The paths outside the system's own that it can write to.
    pub(super) host_paths: Vec<HostPath>,
}

pub(super) struct HostPath {
    pub(super) path: String,
    pub(super) is_cache: bool,
}

impl PodStorage {
    pub(super) fn of(pod: &Pod) -> Self {
        let namespace = pod.namespace().unwrap_or_default();
        let no_spec = PodSpec::default();
        let spec = pod.spec.as_ref().unwrap_or(&no_spec);
        let volumes = spec.volumes.as_deref().unwrap_or_default();
        let claims = volumes.iter().filter_map(|volume| volume.persistent_volume_claim.as_ref());
        let mut host_paths = Vec::new();
        for volume in volumes.iter().filter(|_| !is_system_pod(pod)) {
            let is_cache = is_cache_volume(pod, &volume.name);
            host_paths
                .extend(writable_paths(spec, volume).into_iter().map(|path| HostPath { path, is_cache }));
        }
        Self {
            node: spec.node_name.clone().filter(|name| !name.is_empty()),
            workload: workload(pod, &namespace),
            claims: claims.map(|claim| format!("{namespace}/{}", claim.claim_name)).collect(),
            host_paths,
        }
    }
}

/// These pods hold no data of a user, whichever paths their configuration names.
fn is_system_pod(pod: &Pod) -> bool {
    let is_control_plane = pod.annotations().contains_key(MIRROR_POD)
        && pod.namespace().as_deref() == Some(SYSTEM)
        && pod.labels().get("tier").is_some_and(|tier| tier == "control-plane");
    let name = pod.name_any();
    let is_provisioner =
        pod.owner_references().is_empty() && PROVISIONER_PODS.iter().any(|prefix| name.starts_with(prefix));
    is_control_plane || is_provisioner
}

fn writable_paths(spec: &PodSpec, volume: &Volume) -> Vec<String> {
    let Some(host_path) = &volume.host_path else { return Vec::new() };
    let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    let mounts = containers
        .flat_map(|container| container.volume_mounts.iter().flatten())
        .filter(|mount| mount.name == volume.name && mount.read_only != Some(true));
    let path_of = |mount: &VolumeMount| {
        // A Deployment's pods would add a path each if the variables of `subPathExpr` were expanded.
        let fixed_part =
            mount.sub_path_expr.iter().flat_map(|it| it.split('/').take_while(|it| !it.contains('$')));
        let components: Vec<&str> = mount.sub_path.as_deref().into_iter().chain(fixed_part).collect();
        normalize(&format!("{}/{}", host_path.path, components.join("/")))
    };
    let paths = mounts.map(path_of);
    match host_path.type_.as_deref() {
        Some("Socket" | "CharDevice") => Vec::new(),
        Some("BlockDevice") => paths.collect(),
        _ => paths.filter(|path| !is_system_path(path)).collect(),
    }
}

fn workload(pod: &Pod, namespace: &str) -> String {
    let Some(owner) =
        pod.owner_references().iter().find(|it| it.controller == Some(true) && it.kind != "Node")
    else {
        return format!("pod/{namespace}/{}", pod.name_any());
    };
    // A Deployment appends this label's value to the name of each ReplicaSet.
    let hash = pod.labels().get("pod-template-hash").filter(|_| owner.kind == "ReplicaSet");
    match hash.and_then(|hash| owner.name.strip_suffix(&format!("-{hash}"))) {
        Some(deployment) => format!("deployment/{namespace}/{deployment}"),
        None => format!("{}/{namespace}/{}", owner.kind.to_lowercase(), owner.name),
    }
}
