//! The `Labels` and `Taints` of a Node. The Node records what was declared for it, so that a change leaves everything else.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::machine::CONTROL_PLANE_LABEL;
use crate::properties::{Properties, Role};

pub(crate) const ANNOTATION: &str = "infrakit.io/declared";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Taint {
    key: String,
    #[serde(default)]
    value: String,
    effect: String,
}

impl Taint {
    /// A Node has at most one taint with the same key and effect.
    fn collides_with(&self, key: &str, effect: &str) -> bool {
        self.key == key && self.effect == effect
    }
}

/// The labels and taints that a group's properties give a Node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Declared {
    pub(crate) labels: BTreeMap<String, String>,
    taints: BTreeSet<Taint>,
}

impl Declared {
    pub(crate) fn by(properties: &Properties, role: Role) -> Self {
        let taints = match role {
            Role::ControlPlane => properties.control_plane_taints(),
            Role::Worker => properties.taints.clone().unwrap_or_default(),
        };
        let taints = taints.into_iter().filter_map(|taint| serde_json::from_value(taint).ok()).collect();
        Self { labels: properties.labels.clone(), taints }
    }

    /// What a group without `Labels` and `Taints` declares.
    pub(crate) fn by_default(role: Role) -> Self {
        let taint = Taint {
            key: CONTROL_PLANE_LABEL.to_owned(),
            value: String::new(),
            effect: "NoSchedule".to_owned(),
        };
        Self { taints: BTreeSet::from_iter((role == Role::ControlPlane).then_some(taint)), ..Self::default() }
    }

    pub(crate) fn recorded_on(node: &Node) -> Option<Self> {
        serde_json::from_str(node.annotations().get(ANNOTATION)?).ok()
    }

    pub(crate) fn annotation(&self) -> Value {
        json!({ANNOTATION: json!(self).to_string()})
    }

    /// A new `NoExecute` taint would evict pods without regard for their disruption budgets.
    pub(crate) fn evicts_pods_of(&self, before: &Self) -> bool {
        self.taints.difference(&before.taints).any(|taint| taint.effect == "NoExecute")
    }

    /// A taint that was declared before is not added again, because a CNI plugin removes its own when it has started.
    pub(crate) fn patch(&self, node: &Node, before: &Self) -> Value {
        let mut labels = Map::from_iter(before.labels.keys().map(|name| (name.clone(), Value::Null)));
        labels.extend(self.labels.iter().map(|(name, value)| (name.clone(), json!(value))));
        let changed = Vec::from_iter(self.taints.symmetric_difference(&before.taints));
        let present = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
        let kept =
            present.filter(|taint| !changed.iter().any(|it| it.collides_with(&taint.key, &taint.effect)));
        let added = self.taints.difference(&before.taints);
        let taints = Vec::from_iter(kept.map(|taint| json!(taint)).chain(added.map(|taint| json!(taint))));
        // The patch replaces the list of taints, so it must fail if the Node has changed.
        json!({
            "metadata": {"labels": labels, "annotations": self.annotation(), "resourceVersion": node.resource_version()},
            "spec": {"taints": taints},
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(value: Value) -> Declared {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn a_change_touches_only_what_was_or_is_declared() {
        let taint = |key: &str, value: &str| json!({"key": key, "value": value, "effect": "NoSchedule"});
        let before = declared(json!({
            "labels": {"rack": "1", "old": ""},
            "taints": [taint("cni", ""), taint("team", "a"), taint("old", "")],
        }));
        let after =
            declared(json!({"labels": {"rack": "2"}, "taints": [taint("cni", ""), taint("team", "b")]}));
        let mut node = json!({
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"labels": {"rack": "1", "old": "", "by-hand": "x"}},
            "spec": {"taints": [taint("by-hand", "x"), taint("team", "a"), taint("old", "")]},
        });
        let patch = after.patch(&serde_json::from_value(node.clone()).unwrap(), &before);
        json_patch::merge(&mut node, &patch);
        assert_eq!(node["metadata"]["labels"], json!({"rack": "2", "by-hand": "x"}));
        assert_eq!(node["spec"]["taints"], json!([taint("by-hand", "x"), taint("team", "b")]));
        assert_eq!(Declared::recorded_on(&serde_json::from_value(node).unwrap()), Some(after));
    }
}
