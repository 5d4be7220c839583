//! Which of a task's mounts store data on its node's own disk.

use std::collections::HashMap;
use std::path::{Component, Path, PathBuf};

use bollard::models::{Mount, MountType, Service, Task, TaskSpec, Volume};
use serde_json::json;
use template::{Nowhere, Pass, Scope, Template};

use crate::engine::Node;

/// With the value `true`, this label marks a volume, or all mounts of a service, as a cache that may be lost.
pub(crate) const CACHE: &str = "infrakit.cache";
/// The service label that overrides whether its tasks may be moved: `true` or `false`. A task that may be moved leaves its
/// mounts behind, so `true` implies [`CACHE`].
pub(crate) const MOVABLE: &str = "infrakit.movable";

const VOLUME_PREFIX: &str = "volume/";
const BIND_PREFIX: &str = "bind/";

/// Agents mount these directories of the system, or anything below them.
const SYSTEM_TREES: &[&str] = &[
    "/bin",
    "/boot",
    "/dev",
    "/etc/docker",
    "/etc/ssl/certs",
    "/lib",
    "/lib64",
    "/proc",
    "/run",
    "/sbin",
    "/sys",
    "/tmp",
    "/usr/bin",
    "/usr/lib",
    "/usr/local/bin",
    "/usr/sbin",
    "/usr/share/zoneinfo",
    "/var/lib/containerd",
    "/var/lib/docker/containers",
    "/var/lib/docker/plugins",
    "/var/lock",
    "/var/log",
    "/var/run",
];
/// These paths belong to the system, but a path below them may hold data, such as `/etc/letsencrypt`.
const SYSTEM_PATHS: &[&str] = &[
    "/",
    "/etc",
    "/etc/group",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/os-release",
    "/etc/passwd",
    "/etc/resolv.conf",
    "/etc/timezone",
    "/usr",
    "/var/lib/docker",
    "/var/lib/docker/volumes",
];
/// With one of these as its option `type`, the local driver stores nothing on the disk. Any other type may be a local one, such as
/// `ext4`, or `none` for a directory.
const DISKLESS_TYPES: &[&str] =
    &["9p", "ceph", "cifs", "glusterfs", "lustre", "nfs", "nfs4", "smb3", "tmpfs"];

/// A named volume or a bind mount on a node's own disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LocalMount {
    /// `volume/NAME` or `bind/PATH`.
    pub(crate) name: String,
    pub(crate) is_cache: bool,
    /// The current spec of the task's service still has this mount.
    pub(crate) is_current: bool,
}

/// The local mounts of a task. Without its node, a source that is a template keeps its placeholders.
pub(crate) fn local_mounts(task: &Task, service: Option<&Service>, node: Option<&Node>) -> Vec<LocalMount> {
    let spec = service.and_then(|it| it.spec.as_ref());
    let labels = spec.and_then(|it| it.labels.as_ref());
    let is_cache_service = is_set(labels, CACHE) || is_set(labels, MOVABLE);
    let current_spec = spec.and_then(|it| it.task_template.as_ref());
    let local_mount = |mount: &Mount| {
        let source = mount.source.as_deref().filter(|it| !it.is_empty())?;
        let source =
            node.and_then(|it| expand(source, task, service, it)).unwrap_or_else(|| source.to_owned());
        let name = local_name(mount, &source)?;
        // The label of a reader, such as a backup job, says nothing about the data that others have written.
        if is_cache_service && mount.read_only == Some(true) {
            return None;
        }
        // The task may be older than the label.
        let is_same = |it: &&Mount| it.typ == mount.typ && it.source == mount.source;
        let current = current_spec.into_iter().flat_map(mounts).find(is_same);
        let volume_labels =
            current.unwrap_or(mount).volume_options.as_ref().and_then(|it| it.labels.as_ref());
        let is_cache = is_cache_service || is_set(volume_labels, CACHE);
        Some(LocalMount { name, is_cache, is_current: current.is_some() })
    };
    task.spec.iter().flat_map(mounts).filter_map(local_mount).collect()
}

/// The name under which a volume of an engine is reported.
pub(crate) fn volume_name(volume: &str) -> String {
    format!("{VOLUME_PREFIX}{volume}")
}

pub(crate) fn is_volume(name: &str) -> bool {
    name.starts_with(VOLUME_PREFIX)
}

/// Whether a volume that an engine lists has a name, is on the engine's disk, and is no cache.
pub(crate) fn holds_data(volume: &Volume) -> bool {
    // Only Docker 23 and later label anonymous volumes.
    let is_anonymous = volume.name.len() == 64 && volume.name.bytes().all(|it| it.is_ascii_hexdigit());
    !is_anonymous
        && is_on_disk(Some(&volume.driver), Some(&volume.options))
        && !is_set(Some(&volume.labels), CACHE)
}

pub(crate) fn mounts(spec: &TaskSpec) -> impl Iterator<Item = &Mount> {
    spec.container_spec.iter().flat_map(|it| &it.mounts).flatten()
}

fn is_set(labels: Option<&HashMap<String, String>>, key: &str) -> bool {
    labels.and_then(|it| it.get(key)).is_some_and(|it| it == "true")
}

fn local_name(mount: &Mount, source: &str) -> Option<String> {
    if mount.typ == Some(MountType::VOLUME) {
        let driver = mount.volume_options.as_ref().and_then(|it| it.driver_config.as_ref());
        let options = driver.and_then(|it| it.options.as_ref());
        return is_on_disk(driver.and_then(|it| it.name.as_deref()), options).then(|| volume_name(source));
    }
    if mount.typ != Some(MountType::BIND) || mount.read_only == Some(true) {
        return None;
    }
    let path = normalized(source);
    let is_system = SYSTEM_TREES.iter().any(|it| path.starts_with(it))
        || SYSTEM_PATHS.iter().any(|it| path == Path::new(it));
    (!is_system).then(|| format!("{BIND_PREFIX}{}", path.to_string_lossy().trim_start_matches('/')))
}

fn is_on_disk(driver: Option<&str>, options: Option<&HashMap<String, String>>) -> bool {
    let file_system = options.and_then(|it| it.get("type"));
    matches!(driver, None | Some("" | "local" | "local-persist"))
        && file_system.is_none_or(|it| !DISKLESS_TYPES.contains(&it.as_str()))
}

fn normalized(path: &str) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in Path::new(path).components() {
        if component == Component::ParentDir {
            normal.pop();
        } else {
            normal.push(component);
        }
    }
    normal
}

/// Renders a source such as `db-{{.Task.Slot}}` with the values that Swarm gives it.
fn expand(source: &str, task: &Task, service: Option<&Service>, node: &Node) -> Option<String> {
    if !source.contains("{{") {
        return None;
    }
    let spec = service?.spec.as_ref()?;
    let service_name = spec.name.as_deref()?;
    let slot = task.slot.filter(|it| *it > 0).map_or_else(|| node.id.clone(), |it| it.to_string());
    let task_id = task.id.as_deref().unwrap_or_default();
    let values = json!({
        "Service": {"ID": task.service_id, "Name": service_name, "Labels": spec.labels},
        "Node": {
            "ID": node.id,
            "Hostname": node.hostname,
            "Platform": {"Architecture": node.architecture, "OS": node.os},
        },
        "Task": {"ID": task_id, "Name": format!("{service_name}.{slot}.{task_id}"), "Slot": slot},
    });
    let scope = Scope::default().context(values).pass(Pass::Complete);
    let template = Template::parse("str://mount", source, &scope.names()).ok()?;
    Some(template.render(&scope, &Nowhere).ok()?.text)
}
