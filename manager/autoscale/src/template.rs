//! Predicts the node of a new member.

use spi::workloads::{Node, Snapshot, Workload};

/// What the flavor declares, completed by what the group's schedulable members show.
pub fn template_of(snapshot: &Snapshot) -> Node {
    let members = snapshot.nodes.iter().filter(|it| !it.instance.is_empty());
    template_from(&snapshot.template, members).unwrap_or_else(|| snapshot.template.clone())
}

/// The same for chosen members. `None` if none of them is schedulable.
///
/// Where members differ, the result has only what all of them have. A template that promises more than a new member gets would cause
/// growth without end.
pub fn template_from<'a>(declared: &Node, members: impl Iterator<Item = &'a Node>) -> Option<Node> {
    let mut members = members.filter(|it| it.schedulable);
    let first = members.next()?;
    let (mut labels, mut capacity) = (first.labels.clone(), first.capacity.clone());
    let mut taints = first.taints.clone();
    for member in members {
        taints.retain(|it| member.taints.contains(it));
        labels.retain(|key, value| member.labels.get(key) == Some(value));
        capacity
            .iter_mut()
            .for_each(|(name, it)| *it = (*it).min(member.capacity.get(name).copied().unwrap_or(0)));
    }
    let daemon = |it: &Workload| Workload {
        requests: it.requests.clone(),
        limits: it.limits.clone(),
        daemon: true,
        ..Workload::default()
    };
    let mut workloads: Vec<_> = first.workloads.iter().filter(|it| it.daemon).map(daemon).collect();
    taints.extend(declared.taints.iter().filter(|it| !taints.contains(it)).cloned().collect::<Vec<_>>());
    // The result is stored whenever it changes.
    workloads.sort_by(|a, b| (&a.requests, &a.limits).cmp(&(&b.requests, &b.limits)));
    Some(Node { labels, capacity, workloads, taints, ..Node::default() })
}
