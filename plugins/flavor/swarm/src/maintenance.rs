//! What a node's maintenance means for its services. The node's labels hold the state, so that another leader can continue.

use bollard::models::{Service, Task};

use crate::engine::{Availability, Node, NodeSpec, Schedule, State};
use crate::services::{has_just_started, is_long_running, latest_error, replicas};
use crate::workloads::is_wanted;
use crate::{convert, pinning, storage};

/// The label with the number of running tasks, in the whole Swarm, of each service that had a task on the node.
const RAN: &str = "infrakit_ran";
/// The label with the `ForceUpdate` counter of each service that has to be moved before the drain.
const TO_MOVE: &str = "infrakit_to_move";

/// Writes the labels for a maintenance that begins.
pub(crate) fn record(schedule: &Schedule, node: &Node, spec: &mut NodeSpec) {
    let is_here = |service: &&Service| wanted_tasks(schedule, service).any(|it| is_on(it, node));
    let services = schedule.services.iter().filter(|it| is_long_running(it)).filter(is_here);
    write(spec, RAN, services.map(|it| (it, running_tasks(schedule, it).count() as u64)));
    write(
        spec,
        TO_MOVE,
        concentrated(schedule, node).into_iter().map(|it| (it, convert::forced_updates(it))),
    );
}

/// Writes `ID=NUMBER` for each service, separated by spaces.
fn write<'a>(spec: &mut NodeSpec, label: &str, entries: impl Iterator<Item = (&'a Service, u64)>) {
    let entries =
        Vec::from_iter(entries.filter_map(|(it, number)| Some(format!("{}={number}", it.id.as_ref()?))));
    if entries.is_empty() {
        spec.labels.remove(label);
    } else {
        spec.labels.insert(label.to_owned(), entries.join(" "));
    }
}

/// The entries of a label whose services still exist.
fn read<'a>(schedule: &'a Schedule, node: &Node, label: &str) -> Vec<(&'a Service, u64)> {
    let services = schedule.services_by_id();
    let entries = node.spec.labels.get(label).into_iter().flat_map(|it| it.split(' '));
    let entries = entries.filter_map(|it| it.split_once('='));
    entries.filter_map(|(id, number)| Some((*services.get(id)?, number.parse().ok()?))).collect()
}

/// The replicated services that a drain would take down, although another node could run them.
pub(crate) fn concentrated<'a>(schedule: &'a Schedule, node: &Node) -> Vec<&'a Service> {
    let is_concentrated = |service: &&Service| {
        let running = Vec::from_iter(running_tasks(schedule, service));
        let has_data = |task: &&Task| {
            storage::local_mounts(task, Some(service), Some(node)).iter().any(|it| !it.is_cache)
        };
        running.len() >= 2
            && running.iter().all(|it| is_on(it, node))
            && !running.iter().any(has_data)
            && fits_elsewhere(schedule, service, node)
    };
    schedule
        .services
        .iter()
        .filter(|it| replicas(it).is_some() && is_long_running(it))
        .filter(is_concentrated)
        .collect()
}

/// The recorded services that do not run on another node yet, each with whether its forced update has begun.
pub(crate) fn still_concentrated<'a>(schedule: &'a Schedule, node: &Node) -> Vec<(&'a Service, bool)> {
    let mut services = read(schedule, node, TO_MOVE);
    services.retain(|(service, _)| {
        replicas(service) != Some(0) && running_tasks(schedule, service).all(|it| is_on(it, node))
    });
    services.into_iter().map(|(it, counter)| (it, convert::forced_updates(it) != counter)).collect()
}

/// Whether tasks from the drained node wait, and no other node admits any of them. A lack of resources may pass, and does not count.
pub(crate) fn only_bound_tasks_wait(schedule: &Schedule, node: &Node) -> bool {
    let mut has_bound_task = false;
    for (service, _) in read(schedule, node, RAN).into_iter().filter(|(it, _)| replicas(it).is_some()) {
        for task in wanted_tasks(schedule, service).filter(|it| !convert::is_running(it)) {
            if convert::is_assigned(task) || fits_elsewhere(schedule, service, node) {
                return false;
            }
            has_bound_task = true;
        }
    }
    has_bound_task
}

/// Describes a service that ran before the node's latest maintenance, and has not recovered.
pub(crate) fn missing_workload(history: &Schedule, node: &Node, now: jiff::Timestamp) -> Option<String> {
    read(history, node, RAN).into_iter().filter(|(_, before)| *before > 0).find_map(|(service, before)| {
        let problem = problem(history, node, service, before, now)?;
        let tasks = history.tasks.iter().filter(|it| it.service_id == service.id);
        let error = latest_error(tasks).map(|it| format!(": {it}")).unwrap_or_default();
        Some(format!("service `{}` {problem}{error}", convert::name(service)))
    })
}

fn problem(
    history: &Schedule,
    node: &Node,
    service: &Service,
    before: u64,
    now: jiff::Timestamp,
) -> Option<String> {
    let running = running_tasks(history, service).count() as u64;
    let here = Vec::from_iter(running_tasks(history, service).filter(|it| is_on(it, node)));
    if let Some(expected) = replicas(service).map(|it| it.min(before)).filter(|it| running < *it) {
        return Some(format!("runs {running} of the {expected} tasks that it ran before"));
    }
    // The number of a global service's tasks changes with the Swarm's size, so only this node's task counts.
    if replicas(service).is_none() && here.is_empty() && node.spec.availability == Availability::Active {
        let is_due = wanted_tasks(history, service).any(|it| is_on(it, node))
            || pinning::admitting_nodes(history, service).iter().any(|it| it.id == node.id);
        return is_due.then(|| format!("does not run on the node {}", node.hostname));
    }
    here.iter()
        .any(|task| has_just_started(task, now))
        .then(|| format!("has only just started on the node {}", node.hostname))
}

fn fits_elsewhere(schedule: &Schedule, service: &Service, node: &Node) -> bool {
    let takes_tasks = |it: &Node| it.state != State::Down && it.spec.availability == Availability::Active;
    pinning::admitting_nodes(schedule, service).into_iter().any(|it| it.id != node.id && takes_tasks(it))
}

fn wanted_tasks<'a>(schedule: &'a Schedule, service: &Service) -> impl Iterator<Item = &'a Task> {
    schedule.tasks.iter().filter(move |it| it.service_id == service.id && is_wanted(it))
}

fn running_tasks<'a>(schedule: &'a Schedule, service: &Service) -> impl Iterator<Item = &'a Task> {
    wanted_tasks(schedule, service).filter(|it| convert::is_running(it))
}

fn is_on(task: &Task, node: &Node) -> bool {
    task.node_id.as_ref() == Some(&node.id)
}
