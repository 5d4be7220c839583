//! What a plan does to the workloads of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use api::proto as pb;
use autoscale::{Departure, evictions};
use model::{GroupId, State};
use spi::workloads::{Node, Workload};

use crate::controllers::workload_view::name_of;
use crate::service::Service;

const MAX_NAMES: usize = 5;

/// The members that the actions take out of service, by instance.
fn departures(actions: &[pb::PlannedAction]) -> BTreeMap<&str, Departure> {
    let refilled = BTreeSet::from_iter(
        actions.iter().filter(|it| ["create", "replace"].contains(&&*it.verb)).map(|it| &it.slot),
    );
    let departure = |action: &pb::PlannedAction| match action.verb.as_str() {
        "drain-update" => Some(Departure::Drained),
        "replace" | "destroy" if refilled.contains(&action.slot) => Some(Departure::Replaced),
        "destroy" => Some(Departure::Removed),
        _ => None,
    };
    actions
        .iter()
        .filter(|it| !it.instance.is_empty())
        .filter_map(|it| Some((it.instance.as_str(), departure(it)?)))
        .collect()
}

fn some_of<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names = BTreeSet::from_iter(names);
    let shown = Vec::from_iter(names.iter().take(MAX_NAMES).map(|it| format!("`{it}`"))).join(", ");
    match names.len().saturating_sub(MAX_NAMES) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

fn service_of(workload: &Workload) -> &str {
    if workload.service.is_empty() { &workload.name } else { &workload.service }
}

/// The warnings about one group's members.
fn warnings(
    evicted: &[(&Node, &Workload)],
    unplaced: &[(&Node, &Workload)],
    own: &BTreeMap<&str, Departure>,
) -> Vec<String> {
    let mut lines = Vec::new();
    let evicted = Vec::from_iter(
        evicted.iter().filter(|(node, _)| own.contains_key(node.instance.as_str())).map(|(_, it)| *it),
    );
    if !evicted.is_empty() {
        let count = model::problem::counted(evicted.len(), "replica");
        lines.push(format!("this evicts {count} of {}", some_of(evicted.iter().map(|it| service_of(it)))));
    }
    let mut stuck = BTreeMap::<_, Vec<&str>>::new();
    for (node, workload) in unplaced {
        let Some(departure) = own.get(node.instance.as_str()) else { continue };
        stuck
            .entry((name_of(node), *departure == Departure::Drained))
            .or_default()
            .push(service_of(workload));
    }
    for ((node, returns), services) in stuck {
        let result = if returns { "stops until that node returns" } else { "stays down" };
        lines.push(format!(
            "no other node can run what {} has on `{node}`, so it {result}",
            some_of(services.into_iter())
        ));
    }
    let budgets =
        BTreeSet::from_iter(evicted.iter().map(|it| it.blocked_by.as_str()).filter(|it| !it.is_empty()));
    lines.extend(
        budgets
            .iter()
            .take(MAX_NAMES)
            .map(|it| format!("{it} allows no eviction now, so it blocks the drain")),
    );
    lines
}

impl Service {
    /// Adds to the plans of a cluster's pools what their drains mean for the workloads.
    pub(super) async fn warn_of_evictions(&self, state: &State, planned: &mut [pb::Planned]) {
        let is_pool = |it: &pb::Planned| state.cluster_with([&GroupId::new(&it.group)]).is_some();
        let by_group = Vec::from_iter(
            planned.iter().map(|it| if is_pool(it) { departures(&it.actions) } else { BTreeMap::new() }),
        );
        let all = BTreeMap::from_iter(by_group.iter().flatten().map(|(instance, it)| (*instance, *it)));
        if all.is_empty() {
            return;
        }
        let lines: Vec<Vec<String>> = match self.workload_view(state).await {
            Ok(view) => {
                let found = evictions(&view.nodes, &all);
                by_group.iter().map(|own| warnings(&found.evicted, &found.unplaced, own)).collect()
            }
            Err(error) => {
                let unknown = format!("cannot tell which workloads this evicts: {}", error.cause);
                by_group
                    .iter()
                    .map(|own| Vec::from_iter((!own.is_empty()).then(|| unknown.clone())))
                    .collect()
            }
        };
        planned.iter_mut().zip(lines).for_each(|(it, lines)| it.warnings.extend(lines));
    }
}

#[cfg(test)]
mod tests {
    use spi::workloads::{CPU, Requirement};

    use super::*;

    fn node(name: &str, cpu: u64, workloads: Vec<Workload>) -> Node {
        Node {
            name: name.into(),
            instance: name.into(),
            schedulable: true,
            own_labels: [("host".into(), name.into())].into(),
            capacity: [(CPU.into(), cpu)].into(),
            workloads,
            ..Node::default()
        }
    }

    fn replica(service: &str, cpu: u64) -> Workload {
        Workload { service: service.into(), requests: [(CPU.into(), cpu)].into(), ..Workload::default() }
    }

    fn planned(nodes: &[Node], actions: &[(&str, &str)]) -> Vec<String> {
        let action = |(verb, name): &(&str, &str)| pb::PlannedAction {
            verb: (*verb).into(),
            slot: (*name).into(),
            instance: if *verb == "create" { "" } else { name }.into(),
            ..Default::default()
        };
        let actions = Vec::from_iter(actions.iter().map(action));
        let own = departures(&actions);
        let found = evictions(nodes, &own);
        warnings(&found.evicted, &found.unplaced, &own)
    }

    #[test]
    fn a_workload_that_is_bound_to_its_node_waits_in_a_drain_and_stays_down_after_a_replacement() {
        let on_a = Requirement { key: "host".into(), operator: "In".into(), values: vec!["a".into()] };
        let db =
            Workload { selectors: vec![vec![on_a]], blocked_by: "the budget x".into(), ..replica("db", 1) };
        let daemon = Workload { daemon: true, ..replica("logs", 1) };
        let nodes = [node("a", 9, vec![db, replica("web", 1), daemon]), node("b", 9, vec![])];
        assert_eq!(
            planned(&nodes, &[("drain-update", "a")]),
            [
                "this evicts 2 replicas of `db`, `web`",
                "no other node can run what `db` has on `a`, so it stops until that node returns",
                "the budget x allows no eviction now, so it blocks the drain"
            ]
        );
        assert!(planned(&nodes, &[("destroy", "a"), ("create", "a")])[1].ends_with("stays down"));
        assert_eq!(planned(&nodes, &[("update", "a")]), [""; 0]);
    }

    #[test]
    fn removed_nodes_need_room_together_and_drained_nodes_one_at_a_time() {
        let nodes = [
            node("a", 4, vec![replica("web", 3)]),
            node("b", 4, vec![replica("web", 3)]),
            node("c", 4, vec![]),
        ];
        assert_eq!(planned(&nodes, &[("drain-update", "a"), ("drain-update", "b")]).len(), 1);
        assert_eq!(planned(&nodes[..2], &[("replace", "a"), ("replace", "b")]).len(), 1);
        assert_eq!(
            planned(&nodes, &[("destroy", "a"), ("destroy", "b")])[1],
            "no other node can run what `web` has on `b`, so it stays down"
        );
    }
}
