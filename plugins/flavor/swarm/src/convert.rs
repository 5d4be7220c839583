//! What the API of an engine says, in our words.

use std::time::Duration;

use bollard::models;
use spi::workloads::{Amounts, CPU, MEMORY};

use crate::engine::{About, Availability, Manager, Membership, Node, NodeSpec, Role, State, Swarm};
use crate::link;
use crate::token::{self, JoinToken};

pub(crate) fn about(info: models::SwarmInfo) -> About {
    use models::LocalNodeState as Local;
    let why = token::hide(&info.error.unwrap_or_default());
    let membership = match info.local_node_state.unwrap_or(Local::EMPTY) {
        Local::INACTIVE | Local::EMPTY => Membership::None,
        Local::ACTIVE if info.control_available == Some(true) => Membership::Manager,
        Local::ACTIVE => Membership::Worker,
        Local::LOCKED => Membership::Locked,
        Local::PENDING => Membership::Unsettled("the node is trying to reach the Swarm managers".to_owned()),
        Local::ERROR => Membership::Unsettled(why),
    };
    About { membership, node: info.node_id.unwrap_or_default() }
}

pub(crate) fn swarm(found: models::Swarm) -> Option<Swarm> {
    let tokens = found.join_tokens?;
    let (manager_token, worker_token) = (JoinToken::new(tokens.manager?), JoinToken::new(tokens.worker?));
    Some(Swarm { id: found.id?, manager_token, worker_token })
}

/// A node, if it has an id.
pub(crate) fn node(found: models::Node) -> Option<Node> {
    let status = found.status.unwrap_or_default();
    let description = found.description.unwrap_or_default();
    let engine = description.engine.unwrap_or_default();
    let platform = description.platform.unwrap_or_default();
    let spec = found.spec.unwrap_or_default();
    let adopted_link = spec.labels.iter().flatten().filter(|(name, _)| *name == link::KEY);
    let labels = engine
        .labels
        .into_iter()
        .flatten()
        .chain(adopted_link.map(|(name, it)| (name.clone(), it.clone())))
        .collect();
    Some(Node {
        id: found.id?,
        version: found.version.and_then(|it| it.index).unwrap_or_default(),
        joined: found.created_at.and_then(|it| it.parse().ok()),
        hostname: description.hostname.unwrap_or_default(),
        address: status.addr.unwrap_or_default(),
        labels,
        engine_version: engine.engine_version.unwrap_or_default(),
        is_leader: found.manager_status.as_ref().and_then(|it| it.leader) == Some(true),
        os: platform.os.unwrap_or_default(),
        architecture: platform.architecture.unwrap_or_default(),
        resources: description.resources.map(|it| amounts(&it, std::ops::Div::div)).unwrap_or_default(),
        plugins: engine.plugins.into_iter().flatten().filter_map(|it| it.typ.zip(it.name)).collect(),
        state: match status.state {
            Some(models::NodeState::READY) => State::Ready,
            Some(models::NodeState::DOWN | models::NodeState::DISCONNECTED) => State::Down,
            Some(models::NodeState::UNKNOWN) | None => State::Unknown,
        },
        message: status.message.unwrap_or_default(),
        manager: found.manager_status.map(|it| Manager {
            reachable: match it.reachability {
                Some(models::Reachability::REACHABLE) => Some(true),
                Some(models::Reachability::UNREACHABLE) => Some(false),
                Some(models::Reachability::UNKNOWN) | None => None,
            },
            address: it.addr.unwrap_or_default(),
        }),
        spec: NodeSpec {
            name: spec.name,
            labels: spec.labels.into_iter().flatten().collect(),
            role: match spec.role {
                Some(models::NodeSpecRoleEnum::MANAGER) => Role::Manager,
                Some(models::NodeSpecRoleEnum::WORKER | models::NodeSpecRoleEnum::EMPTY) | None => {
                    Role::Worker
                }
            },
            availability: match spec.availability {
                Some(models::NodeSpecAvailabilityEnum::DRAIN) => Availability::Drain,
                Some(models::NodeSpecAvailabilityEnum::PAUSE) => Availability::Pause,
                Some(models::NodeSpecAvailabilityEnum::ACTIVE | models::NodeSpecAvailabilityEnum::EMPTY)
                | None => Availability::Active,
            },
        },
    })
}

/// The resources of a node, or the reservations of a task. `divide` decides how a fraction of a millicore is rounded.
pub(crate) fn amounts(resources: &models::ResourceObject, divide: fn(u64, u64) -> u64) -> Amounts {
    let count = |number: Option<i64>| number.and_then(|it| u64::try_from(it).ok()).unwrap_or(0);
    let mut amounts = Amounts::from([
        (CPU.to_owned(), divide(count(resources.nano_cpus), 1_000_000)),
        (MEMORY.to_owned(), count(resources.memory_bytes)),
    ]);
    for generic in resources.generic_resources.iter().flatten() {
        let named = generic.named_resource_spec.iter().map(|it| (&it.kind, 1));
        let discrete = generic.discrete_resource_spec.iter().map(|it| (&it.kind, count(it.value)));
        for (kind, amount) in named.chain(discrete) {
            let sum = amounts.entry(kind.clone().unwrap_or_default()).or_default();
            *sum = sum.saturating_add(amount);
        }
    }
    amounts.retain(|_, amount| *amount > 0);
    amounts
}

pub(crate) fn node_spec(spec: &NodeSpec) -> models::NodeSpec {
    models::NodeSpec {
        name: spec.name.clone(),
        labels: Some(spec.labels.clone().into_iter().collect()),
        role: Some(match spec.role {
            Role::Manager => models::NodeSpecRoleEnum::MANAGER,
            Role::Worker => models::NodeSpecRoleEnum::WORKER,
        }),
        availability: Some(match spec.availability {
            Availability::Active => models::NodeSpecAvailabilityEnum::ACTIVE,
            Availability::Pause => models::NodeSpecAvailabilityEnum::PAUSE,
            Availability::Drain => models::NodeSpecAvailabilityEnum::DRAIN,
        }),
    }
}

pub(crate) fn name(service: &models::Service) -> &str {
    service.spec.as_ref().and_then(|it| it.name.as_deref()).unwrap_or_default()
}

pub(crate) fn task_template(service: &models::Service) -> Option<&models::TaskSpec> {
    service.spec.as_ref()?.task_template.as_ref()
}

pub(crate) fn forced_updates(service: &models::Service) -> u64 {
    task_template(service).and_then(|it| it.force_update).unwrap_or_default()
}

/// A task of a service of so many replicas: who succeeds it has the same place.
pub(crate) type Place = (String, i64);

/// The place of a task; none of one that belongs to its node, as those of global services do.
pub(crate) fn place(task: &models::Task) -> Option<Place> {
    Some((task.service_id.clone()?, task.slot.filter(|slot| *slot > 0)?))
}

pub(crate) fn has_ended(task: &models::Task) -> bool {
    use models::TaskState as State;
    match state(task) {
        None
        | Some(
            State::COMPLETE
            | State::SHUTDOWN
            | State::FAILED
            | State::REJECTED
            | State::REMOVE
            | State::ORPHANED,
        ) => true,
        Some(
            State::NEW
            | State::ALLOCATED
            | State::PENDING
            | State::ASSIGNED
            | State::ACCEPTED
            | State::PREPARING
            | State::READY
            | State::STARTING
            | State::RUNNING,
        ) => false,
    }
}

/// Whether a task has changed since then; one that does not say when counts.
pub(crate) fn changed_after(task: &models::Task, from: jiff::Timestamp) -> bool {
    let at = task.updated_at.as_ref().and_then(|at| at.to_string().parse::<jiff::Timestamp>().ok());
    at.is_none_or(|at| at >= from)
}

pub(crate) fn stop_grace_period(task: &models::Task) -> Option<Duration> {
    let nanoseconds = task.spec.as_ref()?.container_spec.as_ref()?.stop_grace_period?;
    u64::try_from(nanoseconds).ok().map(Duration::from_nanos)
}

pub(crate) fn is_running(task: &models::Task) -> bool {
    state(task) == Some(models::TaskState::RUNNING)
}

/// Whether the scheduler has accepted the node of a task. A global task names its node before that.
pub(crate) fn is_assigned(task: &models::Task) -> bool {
    use models::TaskState as State;
    !matches!(state(task), Some(State::NEW | State::ALLOCATED | State::PENDING))
}

pub(crate) fn state(task: &models::Task) -> Option<models::TaskState> {
    task.status.as_ref()?.state
}

/// `task 3 of service k2v`, and what keeps it from running if that is known.
pub(crate) fn told(task: &models::Task) -> String {
    let of = task.service_id.as_ref().map(|id| format!(" of service {id}")).unwrap_or_default();
    let name = task.slot.filter(|slot| *slot > 0).map(|slot| slot.to_string());
    let name = name.or_else(|| task.id.clone()).unwrap_or_default();
    let why = task.status.as_ref().and_then(|it| it.err.as_ref()).filter(|why| !why.is_empty());
    format!("task {name}{of}{}", why.map(|why| format!(" ({why})")).unwrap_or_default())
}
