//! Finds the services whose data would fork.
//!
//! When a task leaves its node, Swarm starts it on any node that meets its constraints, and creates an empty volume there. A task is
//! *pinned* if no other node, and no new worker, would take it.

use std::collections::HashMap;

use bollard::models::{Service, Task};
use spi::Finding;
use spi::workloads::{Labels, Requirement, Workload};

use crate::engine::{Node, Role, Schedule};
use crate::workloads::label_names::{HOSTNAME, ID, ROLE};
use crate::workloads::{is_wanted, labels, placement};
use crate::{convert, link, storage};

/// A task with local data that Swarm could start on another node.
#[derive(Debug)]
pub(crate) struct UnpinnedTask {
    pub(crate) node_id: String,
    pub(crate) service: String,
    /// `what` names the service and its data, and `remedy` how to pin it.
    pub(crate) finding: Finding,
}

/// The first unpinned task of each service, for `infrakit doctor`.
pub(crate) fn findings(schedule: &Schedule) -> Vec<Finding> {
    let mut tasks = unpinned_tasks(schedule);
    tasks.sort_by(|a, b| a.service.cmp(&b.service));
    tasks.dedup_by(|a, b| a.service == b.service);
    tasks.into_iter().map(|it| it.finding).collect()
}

pub(crate) fn unpinned_tasks(schedule: &Schedule) -> Vec<UnpinnedTask> {
    let services = schedule.services_by_id();
    let candidates = Candidate::all(schedule);
    let unpinned = |task: &Task| {
        let service = *services.get(task.service_id.as_deref()?)?;
        let home = candidates.get(task.node_id.as_deref()?)?;
        let mounts = storage::local_mounts(task, Some(service), Some(home.node));
        let data = mounts.into_iter().find(|it| !it.is_cache)?;
        // Swarm does not restart a task for a constraint that its node meets, so only the service has the current constraints.
        let successor = Task { spec: service.spec.as_ref()?.task_template.clone(), ..task.clone() };
        let workload = placement::workload(&successor, Some(service));
        let takes_it = |other: &Candidate<'_>| !other.is_machine_of(home) && other.admits(&workload, service);
        if workload.daemon || home.excludes_new_workers(&workload) && !candidates.values().any(takes_it) {
            return None;
        }
        let service = convert::name(service).to_owned();
        let finding = finding(&service, &data.name, home.node, &schedule.nodes);
        Some(UnpinnedTask { node_id: home.node.id.clone(), service, finding })
    };
    schedule.tasks.iter().filter(|it| is_wanted(it)).filter_map(unpinned).collect()
}

/// The nodes that a new task of the service could get, whatever their state, availability and free resources are.
pub(crate) fn admitting_nodes<'a>(schedule: &'a Schedule, service: &Service) -> Vec<&'a Node> {
    let spec = convert::task_template(service).cloned();
    let task = Task { spec, service_id: service.id.clone(), ..Task::default() };
    let workload = placement::workload(&task, Some(service));
    Candidate::all(schedule)
        .into_values()
        .filter(|it| it.admits(&workload, service))
        .map(|it| it.node)
        .collect()
}

fn finding(service: &str, data: &str, node: &Node, nodes: &[Node]) -> Finding {
    let hostname = &node.hostname;
    let is_unique = nodes.iter().filter(|it| it.hostname == *hostname).count() == 1;
    let constraint = if is_unique { format!("{HOSTNAME}=={hostname}") } else { format!("{ID}=={}", node.id) };
    Finding::bad(
        format!(
            "service `{service}` keeps `{data}` on the node {hostname}, and Swarm would start it on another node without that data"
        ),
        format!(
            "pin the service with `docker service update --constraint-add {constraint} {service}`, or give it the label {}=true if its data is disposable",
            storage::CACHE
        ),
    )
}

/// A node that could get a task. Its state and availability do not matter, because they can change while the task waits.
struct Candidate<'a> {
    node: &'a Node,
    shared_labels: Labels,
    own_labels: Labels,
    /// The number of its tasks, by the ID of their service.
    tasks: HashMap<&'a str, u32>,
}

impl<'a> Candidate<'a> {
    /// By the IDs of the nodes.
    fn all(schedule: &'a Schedule) -> HashMap<&'a str, Self> {
        let mut all = HashMap::new();
        for node in &schedule.nodes {
            let (shared_labels, own_labels) = labels(node);
            all.insert(node.id.as_str(), Self { node, shared_labels, own_labels, tasks: HashMap::new() });
        }
        for task in schedule.tasks.iter().filter(|it| is_wanted(it)) {
            if let Some(candidate) = task.node_id.as_deref().and_then(|id| all.get_mut(id)) {
                *candidate.tasks.entry(task.service_id.as_deref().unwrap_or_default()).or_default() += 1;
            }
        }
        all
    }

    /// A machine that has joined again has two nodes.
    fn is_machine_of(&self, other: &Self) -> bool {
        let link = self.node.labels.get(link::KEY);
        self.node.id == other.node.id || link.is_some() && link == other.node.labels.get(link::KEY)
    }

    fn admits(&self, workload: &Workload, service: &Service) -> bool {
        let meets = |it: &Requirement| {
            let label = self.shared_labels.get(&it.key).or_else(|| self.own_labels.get(&it.key));
            label.is_some_and(|value| it.values.contains(value)) == (it.operator == "In")
        };
        let running = service.id.as_deref().and_then(|id| self.tasks.get(id)).copied().unwrap_or(0);
        let is_full = workload.limits.values().any(|limit| running >= *limit);
        !is_full
            && (workload.selectors.is_empty() || workload.selectors.iter().any(|all| all.iter().all(meets)))
    }

    /// An autoscaler may add a worker for a task that is pending, unless the task needs something that a new worker lacks.
    fn excludes_new_workers(&self, workload: &Workload) -> bool {
        let needs_manager = |it: &Requirement| {
            it.key == ROLE && it.values.iter().any(|it| it == Role::Manager.as_str()) == (it.operator == "In")
        };
        let needs_own_label = |it: &Requirement| it.operator == "In" && self.own_labels.contains_key(&it.key);
        workload.selectors.iter().flatten().any(|it| needs_manager(it) || needs_own_label(it))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::engine::Engine;
    use crate::fake::{self, Fake};

    fn database(placement: Value) -> Value {
        json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "data"}]}, "Placement": placement})
    }

    /// All nodes have one host name. `a` and `b` have the node label `db`, and only `a` has `primary` and the engine label `pool`.
    fn swarm() -> Fake {
        let mut nodes = vec![fake::node("a", "a"), fake::node("b", "b"), fake::manager("m", "m", true)];
        nodes[0].spec.labels = ["db", "primary"].map(|it| (it.to_owned(), "true".to_owned())).into();
        nodes[0].labels.insert("pool".into(), "db".into());
        nodes[1].spec.labels.insert("db".into(), "true".into());
        Fake::of(nodes)
    }

    async fn found(fake: &Fake) -> Vec<Finding> {
        findings(&fake.schedule().await.expect("the engine answers"))
    }

    #[tokio::test]
    async fn a_task_is_pinned_only_if_no_other_node_and_no_new_worker_would_take_it() {
        for (node, constraint, is_pinned) in [
            ("a", "node.id==a", true),
            ("a", "node.labels.primary == TRUE", true),
            ("m", "node.role==manager", true),
            ("m", "node.role!=worker", true),
            ("a", "node.role==worker", false),
            ("a", "node.labels.db==true", false),
            ("a", "node.hostname==localhost", false),
            ("a", "engine.labels.pool==db", false),
            ("a", "node.id!=b", false),
            ("a", "node.ip==10.0.0.0/8", false),
        ] {
            let fake = swarm();
            fake.world().deploy("db", node, database(json!({"Constraints": [constraint]})));
            assert_eq!(found(&fake).await.is_empty(), is_pinned, "{constraint}");
        }
    }

    #[tokio::test]
    async fn the_remedy_pins_a_task_that_keeps_running() {
        let fake = swarm();
        fake.world().deploy("db", "a", database(json!({})));
        let [finding] = found(&fake).await.try_into().expect("one finding");
        assert!(finding.what.starts_with("service `db` keeps `volume/data`"), "{finding:?}");
        assert!(finding.remedy.contains("--constraint-add node.id==a db"), "{finding:?}");
        fake.world().deploy("db", "a", database(json!({"Constraints": ["node.id==a"]})));
        fake.world().history.pop();
        assert_eq!(found(&fake).await, []);
    }

    #[tokio::test]
    async fn global_tasks_and_replicas_that_fill_their_nodes_do_not_move() {
        let fake = swarm();
        fake.world().deploy("agent", "a", database(json!({})));
        fake.world().history[0].slot = None;
        for node in ["a", "b"] {
            let placement = json!({"Constraints": ["node.labels.db==true"], "MaxReplicas": 1});
            fake.world().deploy("db", node, database(placement));
        }
        assert_eq!(found(&fake).await, []);
    }
}
