//! On which Nodes the data of a PersistentVolume is.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim,
};
use kube::ResourceExt;
use kube::core::PartialObjectMeta;

use crate::caches::is_cache;

/// By `NAMESPACE/NAME`.
pub(super) type Claims = BTreeMap<String, PartialObjectMeta<PersistentVolumeClaim>>;

/// How the topology keys of node-local CSI drivers end, as in `topology.topolvm.io/node` and `openebs.io/nodeid`.
const NODE_KEYS: [&str; 4] = ["hostname", "node", "nodeid", "nodename"];

pub(super) struct Persistent<'a> {
    /// It has a claim, or has had one and is retained.
    pub(super) holds_data: bool,
    pub(super) is_cache: bool,
    /// The claim that it is bound to, as `NAMESPACE/NAME`.
    pub(super) claim: Option<String>,
    pub(super) csi_handle: Option<&'a str>,
    /// It is a directory or a device of whichever Node mounts it.
    is_path: bool,
    /// The alternatives of its node affinity.
    terms: &'a [NodeSelectorTerm],
}

impl<'a> Persistent<'a> {
    pub(super) fn of(volume: &'a PersistentVolume, claims: &Claims) -> Self {
        let spec = volume.spec.as_ref();
        // The phase becomes `Bound` a moment after the claim is set, so only the final phases are evidence.
        let phase = volume.status.as_ref().and_then(|status| status.phase.as_deref());
        let is_released = matches!(phase, Some("Released" | "Failed"));
        let is_retained = spec
            .and_then(|it| it.persistent_volume_reclaim_policy.as_deref())
            .is_none_or(|it| it == "Retain");
        let reference = spec.and_then(|it| it.claim_ref.as_ref()).filter(|_| !is_released);
        let claim =
            reference.and_then(|it| Some(format!("{}/{}", it.namespace.as_ref()?, it.name.as_ref()?)));
        // A later claim can have the same name.
        let uid = reference.and_then(|it| it.uid.as_ref());
        let bound =
            claim.as_ref().and_then(|name| claims.get(name)).filter(|it| it.metadata.uid.as_ref() == uid);
        // The claim of a generic ephemeral volume is deleted with its pod.
        let is_ephemeral = bound.is_some_and(|claim| {
            claim.owner_references().iter().any(|owner| {
                owner.kind == "Pod"
                    && owner.controller == Some(true)
                    && claim.name_any().starts_with(&owner.name)
            })
        });
        let affinity = spec.and_then(|it| it.node_affinity.as_ref()?.required.as_ref());
        Self {
            holds_data: claim.is_some() || is_released && is_retained,
            is_cache: is_cache(volume) || bound.is_some_and(is_cache) || is_ephemeral && !is_retained,
            claim,
            csi_handle: spec.and_then(|it| it.csi.as_ref()).map(|csi| csi.volume_handle.as_str()),
            is_path: spec.is_some_and(|it| it.local.is_some() || it.host_path.is_some()),
            terms: affinity.map_or(&[], |it| &it.node_selector_terms),
        }
    }

    /// The names of the Nodes that have its data. `used_on` has the Nodes whose pods mount it.
    pub(super) fn nodes(&self, nodes: &[Node], used_on: Vec<String>) -> Vec<String> {
        let selected = nodes.iter().filter(|node| self.terms.iter().any(|term| selects(term, node)));
        let selected: Vec<&Node> = selected.collect();
        let is_only_place = self.is_path && selected.len() == 1;
        let is_tied = |node: &&Node| is_only_place || self.terms.iter().any(|term| names(term, node));
        let tied = selected.iter().copied().filter(is_tied).map(ResourceExt::name_any);
        tied.chain(used_on.into_iter().filter(|_| self.is_path)).collect()
    }
}

fn selects(term: &NodeSelectorTerm, node: &Node) -> bool {
    let labels = term.match_expressions.iter().flatten().map(|it| meets(it, node.labels().get(&it.key)));
    // The name is the only field that a term can select.
    let fields = term.match_fields.iter().flatten().map(|it| meets(it, node.metadata.name.as_ref()));
    labels.chain(fields).all(|is_met| is_met)
}

fn meets(requirement: &NodeSelectorRequirement, value: Option<&String>) -> bool {
    let is_listed = value.is_some_and(|value| requirement.values.iter().flatten().any(|it| it == value));
    match requirement.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "DoesNotExist" => value.is_none(),
        _ => value.is_some(),
    }
}

/// Whether the term selects this very Node, and not a zone that the Node happens to be alone in.
fn names(term: &NodeSelectorTerm, node: &Node) -> bool {
    let is_node_label = |requirement: &NodeSelectorRequirement| {
        let ending = requirement.key.rsplit(['/', '.']).next().unwrap_or_default();
        NODE_KEYS.contains(&ending) || node.labels().get(&requirement.key) == node.metadata.name.as_ref()
    };
    let labels = term.match_expressions.iter().flatten().filter(|it| is_node_label(it));
    selects(term, node) && labels.chain(term.match_fields.iter().flatten()).any(|it| it.operator == "In")
}
