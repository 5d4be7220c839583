//! Translates the rules that select Nodes by their labels.

use k8s_openapi::api::core::v1::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodSpec};
use spi::workloads::Requirement;

/// Alternatives, as in [`spi::workloads::Workload::selectors`].
pub(super) type Selectors = Vec<Vec<Requirement>>;

/// The label that stands for a Node's name, the only field that `matchFields` can select. No real label has a colon in its key.
pub(super) const NAME_FIELD: &str = "field:metadata.name";
/// Each volume of a pod multiplies the number of alternatives.
const MAX_ALTERNATIVES: usize = 256;

fn one_of(key: &str, values: Vec<String>) -> Requirement {
    Requirement { key: key.to_owned(), operator: "In".into(), values }
}

fn of_term(term: &NodeSelectorTerm) -> Vec<Requirement> {
    let requirement = |prefix: &str, it: &NodeSelectorRequirement| Requirement {
        key: format!("{prefix}{}", it.key),
        operator: it.operator.clone(),
        values: it.values.clone().unwrap_or_default(),
    };
    let labels = term.match_expressions.iter().flatten().map(|it| requirement("", it));
    let all: Vec<_> =
        labels.chain(term.match_fields.iter().flatten().map(|it| requirement("field:", it))).collect();
    // In Kubernetes, an empty term matches no Node.
    if all.is_empty() { vec![one_of(NAME_FIELD, Vec::new())] } else { all }
}

pub(super) fn of_affinity(required: Option<&NodeSelector>) -> Selectors {
    required.iter().flat_map(|it| &it.node_selector_terms).map(of_term).collect()
}

pub(super) fn of_pod(spec: &PodSpec) -> Selectors {
    let affinity = spec.affinity.as_ref().and_then(|it| it.node_affinity.as_ref());
    let mut terms =
        of_affinity(affinity.and_then(|it| it.required_during_scheduling_ignored_during_execution.as_ref()));
    let labels: Vec<_> =
        spec.node_selector.iter().flatten().map(|(key, value)| one_of(key, vec![value.clone()])).collect();
    if terms.is_empty() && !labels.is_empty() {
        return vec![labels];
    }
    for term in &mut terms {
        term.extend_from_slice(&labels);
    }
    terms
}

/// Selects the Nodes that both arguments select. `None` if that takes too many alternatives.
pub(super) fn both(one: &Selectors, other: &Selectors) -> Option<Selectors> {
    if one.is_empty() || other.is_empty() {
        return Some([&one[..], other].concat());
    }
    let pairs = one.iter().flat_map(|first| other.iter().map(move |second| [&first[..], second].concat()));
    (one.len() * other.len() <= MAX_ALTERNATIVES).then(|| pairs.collect())
}
