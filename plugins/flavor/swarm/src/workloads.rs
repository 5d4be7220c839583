//! Translates the nodes and tasks of a Swarm into the snapshot that an autoscaler reads.
//!
//! A label has the name that a placement constraint uses for it, such as `engine.labels.tier`. Swarm ignores case when it compares
//! values, so the values of labels and of requirements are both in lower case.

pub(crate) mod label_names;
pub(crate) mod placement;

use std::collections::HashMap;

use bollard::models::{Task, TaskState};
use spi::workloads::{self, Labels, NodeFacts, Snapshot, Workload};
use types::Description;

use crate::engine::{Availability, Node, Role, Schedule, State};
use crate::hardware::{self, GPU, MISSING_LABEL};
use crate::properties::Properties;
use crate::verdict::NodeIndex;
use crate::{convert, link};
use label_names::{ARCHITECTURE, ENGINE_LABELS, HOSTNAME, ID, IP, NODE_LABELS, OS, ROLE, plugin_label};

pub(crate) fn snapshot(
    role: Role,
    properties: &Properties,
    members: &[Description],
    schedule: &Schedule,
) -> Snapshot {
    let instances = instances_by_node(members, &schedule.nodes);
    let services = schedule.services_by_id();
    let (mut assigned, mut pending) = (HashMap::<&str, Vec<Workload>>::new(), Vec::new());
    for task in schedule.tasks.iter().filter(|it| is_wanted(it)) {
        let service = task.service_id.as_deref().and_then(|id| services.get(id).copied());
        let is_pending = convert::state(task) == Some(TaskState::PENDING);
        match task.node_id.as_deref().filter(|it| !it.is_empty()) {
            None if is_pending => pending.push(placement::workload(task, service)),
            Some(node) if convert::is_assigned(task) => {
                assigned.entry(node).or_default().push(placement::assigned_workload(task, service));
            }
            // A new machine helps neither a task that waits for a network address, nor a global task that does not fit its node.
            None | Some(_) => {}
        }
    }
    let translate = |node: &Node| {
        let instance = instances.get(node.id.as_str());
        let declared = properties.gpus.as_ref().filter(|_| instance.is_some());
        let (labels, own_labels) = labels(node);
        workloads::Node {
            name: format!("{} ({})", node.hostname, node.id),
            instance: instance.map(|it| it.id.to_string()).unwrap_or_default(),
            schedulable: node.state == State::Ready
                && node.spec.availability == Availability::Active
                && hardware::gpu_fault(node, declared).is_none(),
            manager: node.manager.is_some() || node.spec.role == Role::Manager,
            labels,
            own_labels,
            taints: Vec::new(),
            capacity: node.resources.clone(),
            workloads: assigned.remove(node.id.as_str()).unwrap_or_default(),
            facts: Some(facts(node)),
        }
    };
    let nodes: Vec<_> = schedule.nodes.iter().map(translate).collect();
    Snapshot { template: template(role, properties, &nodes), nodes, pending, ..Snapshot::default() }
}

fn facts(node: &Node) -> NodeFacts {
    let mut labels = node.spec.labels.clone();
    labels.retain(|name, _| !name.starts_with("infrakit_"));
    NodeFacts {
        name: node.hostname.clone(),
        // A manager that has connected to itself reports 0.0.0.0.
        address: node
            .manager
            .as_ref()
            .and_then(|it| it.address.rsplit_once(':'))
            .map_or(node.address.as_str(), |it| it.0)
            .to_owned(),
        state: format!("{:?}", node.state),
        availability: format!("{:?}", node.spec.availability),
        is_leader: node.is_leader,
        version: node.engine_version.clone(),
        labels,
    }
}

/// A task that is being stopped needs no place: its successor, if any, is listed already.
pub(crate) fn is_wanted(task: &Task) -> bool {
    !matches!(task.desired_state, Some(TaskState::SHUTDOWN | TaskState::REMOVE)) && !convert::has_ended(task)
}

fn instances_by_node<'a>(members: &'a [Description], nodes: &'a [Node]) -> HashMap<&'a str, &'a Description> {
    let index = NodeIndex::new(nodes);
    members.iter().filter_map(|member| Some((index.current_node(member)?.id.as_str(), member))).collect()
}

/// The labels that the node shares with its group, and its own labels.
pub(crate) fn labels(node: &Node) -> (Labels, Labels) {
    let role = if node.manager.is_some() { Role::Manager } else { Role::Worker };
    let mut shared = Labels::from(
        [(ROLE, role.as_str()), (OS, &node.os), (ARCHITECTURE, &node.architecture)]
            .map(|(key, value)| label("", key, value)),
    );
    let mut own = Labels::from(
        [(ID, &node.id), (HOSTNAME, &node.hostname), (IP, &node.address)]
            .map(|(key, value)| label("", key, value)),
    );
    shared.extend(node.plugins.iter().map(|(kind, name)| (plugin_label(kind, name), String::new())));
    for (key, value) in &node.spec.labels {
        // A new member lacks the labels that were set with `docker node update`.
        let labels = if link::is_declared(node, key) { &mut shared } else { &mut own };
        labels.extend([label(NODE_LABELS, key, value)]);
    }
    for (key, value) in &node.labels {
        let is_own = key.starts_with(link::KEY) || key == MISSING_LABEL;
        let labels = if is_own { &mut own } else { &mut shared };
        labels.extend([label(ENGINE_LABELS, key, value)]);
    }
    (shared, own)
}

fn label(prefix: &str, key: &str, value: &str) -> (String, String) {
    (format!("{prefix}{key}"), value.to_lowercase())
}

fn template(role: Role, properties: &Properties, nodes: &[workloads::Node]) -> workloads::Node {
    let mut template =
        workloads::Node { schedulable: true, manager: role == Role::Manager, ..workloads::Node::default() };
    let member = nodes.iter().find(|it| !it.instance.is_empty() && it.schedulable);
    // Docker adds the platforms of its image to almost every service, so a template without a platform would fit no task.
    if let Some(example) = member.or_else(|| nodes.iter().find(|it| it.manager)) {
        let platform = [OS, ARCHITECTURE].into_iter().filter_map(|key| example.labels.get_key_value(key));
        template.labels.extend(platform.map(|(key, value)| (key.clone(), value.clone())));
    }
    // This is needed even if members have joined: the autoscaler measures only those that are ready and have the current template.
    let capacity = &properties.capacity;
    template.capacity = capacity.amounts();
    template
        .labels
        .extend(capacity.architecture.iter().map(|it| label("", ARCHITECTURE, placement::spellings(it)[0])));
    template.capacity.extend(properties.gpus.iter().map(|it| (GPU.to_owned(), it.count.into())));
    template.labels.extend([label("", ROLE, role.as_str())]);
    template.labels.extend(properties.labels.iter().map(|(key, value)| label(ENGINE_LABELS, key, value)));
    template.labels.extend(properties.node_labels.iter().map(|(key, value)| label(NODE_LABELS, key, value)));
    template
}

#[cfg(test)]
mod tests;
