//! Whether a node's labels and taints admit a workload.

use spi::workloads::{Node, Requirement, Taint, Toleration, Workload};

pub(crate) fn admits(node: &Node, workload: &Workload) -> bool {
    let is_selected = workload.selectors.is_empty()
        || workload.selectors.iter().any(|all| all.iter().all(|it| meets(node, it)));
    is_selected && node.taints.iter().all(|taint| workload.tolerations.iter().any(|it| tolerates(it, taint)))
}

fn meets(node: &Node, Requirement { key, operator, values }: &Requirement) -> bool {
    let label = node.labels.get(key).or_else(|| node.own_labels.get(key));
    let order = || Some(label?.parse::<i64>().ok()?.cmp(&values.first()?.parse().ok()?));
    match operator.as_str() {
        "In" => label.is_some_and(|it| values.contains(it)),
        "NotIn" => label.is_none_or(|it| !values.contains(it)),
        "Exists" => label.is_some(),
        "DoesNotExist" => label.is_none(),
        "Gt" => order().is_some_and(std::cmp::Ordering::is_gt),
        "Lt" => order().is_some_and(std::cmp::Ordering::is_lt),
        _ => false,
    }
}

fn tolerates(it: &Toleration, taint: &Taint) -> bool {
    let fields = [(&it.key, &taint.key), (&it.value, &taint.value), (&it.effect, &taint.effect)];
    fields.into_iter().all(|(wanted, actual)| wanted.as_ref().is_none_or(|it| it == actual))
}
