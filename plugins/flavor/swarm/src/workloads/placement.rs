//! What a task needs of a node, by the filters of Swarm's scheduler.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bollard::models::{
    EndpointPortConfigPublishModeEnum as PublishMode, Mount, MountType, Platform, Service, Task, TaskSpec,
    TaskSpecPlacement, TaskSpecRestartPolicyConditionEnum as RestartCondition,
};
use spi::workloads::{Requirement, Workload};

use super::label_names::{
    ARCHITECTURE, ENGINE_LABELS, HOSTNAME, ID, IP, NODE_LABELS, OS, ROLE, plugin_label,
};
use crate::convert;
use crate::storage::{self, MOVABLE, mounts};

/// A task with the rules that a new machine has to meet.
pub(crate) fn workload(task: &Task, service: Option<&Service>) -> Workload {
    let placement = placement(task);
    let constraints: Vec<_> = constraints(task).filter_map(requirement).collect();
    let mut selectors: Vec<_> =
        placement.iter().flat_map(|it| &it.platforms).flatten().map(platform).collect();
    if selectors.is_empty() && !constraints.is_empty() {
        selectors.push(Vec::new());
    }
    selectors.iter_mut().for_each(|it| it.extend(constraints.iter().cloned()));

    let service_id = task.service_id.as_deref().unwrap_or_default();
    let mut limits: BTreeMap<_, _> = host_ports(service).map(|port| (port, 1)).collect();
    if let Some(max) = placement.and_then(|it| it.max_replicas).filter(|it| *it > 0) {
        limits.insert(format!("replicas of service {service_id}"), u32::try_from(max).unwrap_or(u32::MAX));
    }
    let service_name = service.and_then(|it| it.spec.as_ref()?.name.as_deref()).unwrap_or(service_id);
    let slot = task.slot.filter(|it| *it > 0);
    let reservations = task.spec.as_ref().and_then(|it| it.resources.as_ref()?.reservations.as_ref());
    Workload {
        name: slot.map_or_else(|| service_name.to_owned(), |slot| format!("{service_name}.{slot}")),
        requests: reservations.map(|it| convert::amounts(it, u64::div_ceil)).unwrap_or_default(),
        selectors,
        limits,
        service: service_name.to_owned(),

        // The slots of a replicated job start at 0.
        daemon: slot.is_none() && task.job_iteration.is_none(),
        ..Workload::default()
    }
}

/// A task that has a node, with the rules for moving it. Engine plugins are among these only, because the properties do not tell
/// which plugins a new machine has.
pub(super) fn assigned_workload(task: &Task, service: Option<&Service>) -> Workload {
    let mut workload = workload(task, service);
    if workload.daemon {
        return workload;
    }
    for key in task.spec.iter().flat_map(plugins) {
        if workload.selectors.is_empty() {
            workload.selectors.push(Vec::new());
        }
        let installed = Requirement { key, operator: "Exists".to_owned(), values: Vec::new() };
        workload.selectors.iter_mut().for_each(|it| it.push(installed.clone()));
    }
    let movable = service.and_then(|it| it.spec.as_ref()?.labels.as_ref()?.get(MOVABLE));
    workload.pinned = match movable.map(String::as_str) {
        Some("true") => String::new(),
        Some("false") => format!("its service has the label {MOVABLE}=false"),
        _ => why_pinned(task, service).unwrap_or_default(),
    };
    workload
}

fn why_pinned(task: &Task, service: Option<&Service>) -> Option<String> {
    if task.job_iteration.is_some() {
        return Some("it is a job that has not finished".to_owned());
    }
    let spec = task.spec.as_ref()?;
    if spec.restart_policy.as_ref().and_then(|it| it.condition) == Some(RestartCondition::NONE) {
        return Some("its restart condition is `none`".to_owned());
    }
    if let Some(constraint) = constraints(task).find(|it| requirement(it).is_none()) {
        return Some(format!("the autoscaler cannot evaluate its constraint `{constraint}`"));
    }
    if let Some(mount) = mounts(spec).find(|it| it.typ == Some(MountType::CLUSTER)) {
        let name = mount.source.as_deref().unwrap_or_default();
        return Some(format!("the autoscaler cannot tell which nodes reach its cluster volume `{name}`"));
    }
    let data = storage::local_mounts(task, service, None).into_iter().find(|it| !it.is_cache)?;
    Some(format!("`{}` is stored on the node", data.name))
}

fn placement(task: &Task) -> Option<&TaskSpecPlacement> {
    task.spec.as_ref()?.placement.as_ref()
}

fn constraints(task: &Task) -> impl Iterator<Item = &str> {
    placement(task).into_iter().flat_map(|it| &it.constraints).flatten().map(String::as_str)
}

/// `None` for a constraint that is no condition on one label, such as one with a range of addresses.
fn requirement(constraint: &str) -> Option<Requirement> {
    let split =
        |sign, operator| constraint.split_once(sign).map(|(key, value)| (key.trim(), operator, value.trim()));
    let (key, operator, value) = split("==", "In").or_else(|| split("!=", "NotIn"))?;
    // Only the name of a node label or an engine label is case-sensitive.
    let of_label = |prefix: &str| {
        let (start, name) = key.split_at_checked(prefix.len())?;
        start.eq_ignore_ascii_case(prefix).then(|| format!("{prefix}{name}"))
    };
    let fixed =
        [ID, HOSTNAME, IP, ROLE, OS, ARCHITECTURE].into_iter().find(|it| it.eq_ignore_ascii_case(key));
    let known =
        fixed.map(str::to_owned).or_else(|| of_label(NODE_LABELS)).or_else(|| of_label(ENGINE_LABELS));
    // No node meets a constraint with an unknown key, whatever its operator.
    let (key, operator) = known.map_or_else(|| (key.to_owned(), "In"), |known| (known, operator));
    let value = if key == IP { value.parse::<IpAddr>().ok()?.to_string() } else { value.to_lowercase() };
    Some(Requirement { key, operator: operator.to_owned(), values: vec![value] })
}

/// An empty field of a platform matches every node.
fn platform(platform: &Platform) -> Vec<Requirement> {
    let one_of = |(key, value): (&str, &Option<String>)| {
        let value = value.as_deref().filter(|it| !it.is_empty())?;
        let values = spellings(value).into_iter().map(str::to_lowercase).collect();
        Some(Requirement { key: key.to_owned(), operator: "In".to_owned(), values })
    };
    [(OS, &platform.os), (ARCHITECTURE, &platform.architecture)].into_iter().filter_map(one_of).collect()
}

/// The names of an architecture: first the one that nodes report, then the one that images have.
pub(super) fn spellings(name: &str) -> Vec<&str> {
    let known = [["x86_64", "amd64"], ["aarch64", "arm64"]].into_iter().find(|it| it.contains(&name));
    known.map_or_else(|| vec![name], Vec::from)
}

fn host_ports(service: Option<&Service>) -> impl Iterator<Item = String> {
    let ports = service.and_then(|it| it.endpoint.as_ref()?.ports.as_ref()).into_iter().flatten();
    ports.filter(|it| it.publish_mode == Some(PublishMode::HOST)).filter_map(|it| {
        let port = it.published_port.filter(|port| *port > 0)?;
        Some(format!("port {port}/{}", it.protocol.map_or_else(|| "tcp".to_owned(), |it| it.to_string())))
    })
}

/// `None` for the local driver, which every engine has.
fn volume_driver(mount: &Mount) -> Option<&str> {
    let name = mount.volume_options.as_ref()?.driver_config.as_ref()?.name.as_deref();
    name.filter(|it| !["", "local"].contains(it))
}

/// The labels of the engine plugins that a task needs.
fn plugins(spec: &TaskSpec) -> impl Iterator<Item = String> {
    let log =
        spec.log_driver.as_ref().and_then(|it| it.name.as_deref()).filter(|it| !["", "none"].contains(it));
    let volumes = mounts(spec).filter_map(volume_driver).map(|it| plugin_label("Volume", it));
    volumes.chain(log.map(|it| plugin_label("Log", it)))
}
