//! How many of each service's tasks run, and why the others do not.

use std::collections::{HashMap, HashSet};

use bollard::models::{Service, Task, TaskSpecRestartPolicyConditionEnum as RestartCondition};
use spi::workloads::{self, MIN_UPTIME};

use crate::convert;
use crate::engine::{Availability, Schedule, State};
use crate::workloads::is_wanted;

/// The long-running services. The errors of tasks that keep failing appear only if `schedule` is a history.
pub(crate) fn statuses(schedule: &Schedule, now: jiff::Timestamp) -> Vec<workloads::Service> {
    let mut tasks = HashMap::<&str, Vec<&Task>>::new();
    for task in &schedule.tasks {
        tasks.entry(task.service_id.as_deref().unwrap_or_default()).or_default().push(task);
    }
    let nodes = schedule
        .nodes
        .iter()
        .filter(|it| it.state != State::Down && it.spec.availability != Availability::Drain);
    let working: HashSet<&str> = nodes.map(|it| it.id.as_str()).collect();
    let is_on_working_node = |task: &&Task| task.node_id.as_deref().is_some_and(|it| working.contains(it));
    let status = |service: &Service| {
        let own = tasks.get(service.id.as_deref().unwrap_or_default()).map_or(&[][..], Vec::as_slice);
        let wanted =
            Vec::from_iter(own.iter().copied().filter(|it| is_wanted(it)).filter(is_on_working_node));
        let running = Vec::from_iter(wanted.iter().filter(|it| convert::is_running(it)));
        let desired = replicas(service).unwrap_or(wanted.len() as u64);
        let is_short = (running.len() as u64) < desired;
        let name = convert::name(service);
        let image =
            convert::task_template(service).and_then(|it| it.container_spec.as_ref()?.image.as_deref());
        let created = service.created_at.as_ref().and_then(|it| it.parse::<jiff::Timestamp>().ok());
        workloads::Service {
            name: name.to_owned(),
            kind: if replicas(service).is_some() { "replicated" } else { "global" }.to_owned(),
            desired: desired.try_into().unwrap_or(u32::MAX),
            running: running.len() as u32,
            starting: running.iter().filter(|it| has_just_started(it, now)).count() as u32,
            image: image.and_then(|it| it.split('@').next()).unwrap_or_default().to_owned(),
            problem: is_short
                .then(|| latest_error(own.iter().copied()))
                .flatten()
                .unwrap_or_default()
                .to_owned(),
            command: format!("docker service ps --no-trunc {name}"),
            created_ms: created.map_or(0, |it| it.as_millisecond().unsigned_abs()),
        }
    };
    schedule
        .services
        .iter()
        .filter(|it| is_long_running(it) && !has_completed(it, &tasks))
        .map(status)
        .collect()
}

/// With the restart condition `on-failure`, a service such as a migration ends by itself, and Swarm starts no other task.
fn has_completed(service: &Service, tasks: &HashMap<&str, Vec<&Task>>) -> bool {
    let own = tasks.get(service.id.as_deref().unwrap_or_default()).into_iter().flatten();
    restart_condition(service) == Some(RestartCondition::ON_FAILURE)
        && own.clone().all(|it| !is_wanted(it))
        && own
            .max_by_key(|it| changed_at(it))
            .is_some_and(|it| convert::state(it) == Some(bollard::models::TaskState::COMPLETE))
}

/// The error of a current task, or else of the latest task that failed.
pub(crate) fn latest_error<'a>(tasks: impl Iterator<Item = &'a Task>) -> Option<&'a str> {
    let error = |task: &'a Task| task.status.as_ref()?.err.as_deref().filter(|it| !it.is_empty());
    tasks.filter(|it| error(it).is_some()).max_by_key(|it| (is_wanted(it), changed_at(it))).and_then(error)
}

pub(crate) fn has_just_started(task: &Task, now: jiff::Timestamp) -> bool {
    changed_at(task).is_some_and(|at| now.duration_since(at).unsigned_abs() < MIN_UPTIME)
}

fn restart_condition(service: &Service) -> Option<RestartCondition> {
    convert::task_template(service)?.restart_policy.as_ref()?.condition
}

fn changed_at(task: &Task) -> Option<jiff::Timestamp> {
    task.status.as_ref()?.timestamp.as_ref()?.to_string().parse().ok()
}

/// False for a job, and for a service whose tasks Swarm does not restart.
pub(crate) fn is_long_running(service: &Service) -> bool {
    let mode = service.spec.as_ref().and_then(|it| it.mode.as_ref());

    mode.is_none_or(|it| it.replicated_job.is_none() && it.global_job.is_none())
        && restart_condition(service) != Some(RestartCondition::NONE)
}

/// `None` unless the service is replicated.
pub(crate) fn replicas(service: &Service) -> Option<u64> {
    service.spec.as_ref()?.mode.as_ref()?.replicated.as_ref()?.replicas?.try_into().ok()
}
