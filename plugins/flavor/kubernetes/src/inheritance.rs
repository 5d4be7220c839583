//! Gives a member's successor the Node labels that were set by hand. Until the successor has registered, a ConfigMap keeps them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMap, Node};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde::{Deserialize, Serialize};
use serde_json::json;
use types::Description;
use types::tags;

use crate::api::{ApiServer, ignore_missing, timed};
use crate::cluster::Cluster;
use crate::declared::Declared;
use crate::machine::{CONTROL_PLANE_LABEL, GROUP_LABEL, NODE_TAG, SLOT_LABEL, group_label, short_hash};

/// The field manager of inherited labels, by which the next successor gets them too.
const FIELD_MANAGER: &str = "infrakit-inherited";
/// The label of a note's ConfigMap. Its value is that of [`GROUP_LABEL`].
const NOTE_LABEL: &str = "infrakit.io/labels-of";
const NOTE_KEY: &str = "note";
/// A drain has cordoned its Node by then.
const CORDON_TIMEOUT: SignedDuration = SignedDuration::from_mins(1);

#[derive(Serialize, Deserialize)]
struct Note {
    /// The name of the old Node.
    node: String,
    /// The value of [`SLOT_LABEL`].
    slot: String,
    /// When the old Node registered. An even older Node of the slot may have been kept for its data.
    after: Time,
    labels: BTreeMap<String, String>,
}

/// Whether the label describes one machine, or belongs to Kubernetes or to InfraKit.
fn is_reserved(name: &str) -> bool {
    let Some((prefix, _)) = name.split_once('/') else { return false };
    let is_within = |domain: &&str| prefix == *domain || prefix.ends_with(&format!(".{domain}"));
    let is_for_users = ["node-role.kubernetes.io", "node-restriction.kubernetes.io"].iter().any(is_within);
    name == CONTROL_PLANE_LABEL
        || !is_for_users && ["infrakit.io", "kubernetes.io", "k8s.io"].iter().any(is_within)
}

/// The labels that `kubectl` has written. Those of controllers, such as feature discovery, describe the old machine.
fn set_by_hand(node: &Node, declared: &Declared) -> BTreeMap<String, String> {
    let is_person = |manager: &str| manager.starts_with("kubectl") || manager == FIELD_MANAGER;
    let entries = node.managed_fields().iter().filter(|it| it.manager.as_deref().is_some_and(is_person));
    let owned =
        Vec::from_iter(entries.filter_map(|it| Some(&it.fields_v1.as_ref()?.0["f:metadata"]["f:labels"])));
    let mut labels = node.labels().clone();
    labels.retain(|name, _| {
        owned.iter().any(|fields| fields.get(format!("f:{name}")).is_some())
            && !is_reserved(name)
            && !declared.labels.contains_key(name)
    });
    labels
}

/// Returns whether the successor has the labels now. Its own labels take precedence.
async fn hand_over(api: &ApiServer, group: &str, mut note: Note) -> Result<bool, String> {
    let in_slot = api.nodes_with(&format!("{GROUP_LABEL}={group},{SLOT_LABEL}={}", note.slot)).await?;
    let is_later = |node: &&Node| node.creation_timestamp().is_some_and(|at| at > note.after);
    let Some(successor) = in_slot.iter().filter(is_later).max_by_key(|it| it.creation_timestamp()) else {
        return Ok(false);
    };
    note.labels.retain(|name, _| !successor.labels().contains_key(name));
    let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..Default::default() };
    let patch = Patch::Merge(json!({"metadata": {"labels": note.labels}}));
    timed(api.all::<Node>().patch(&successor.name_any(), &params, &patch)).await.map(|_| true)
}

/// Whether the old Node is in service again. It may get data now, which its labels would then stand for.
async fn is_drain_abandoned(api: &ApiServer, stored: &ConfigMap, note: &Note) -> Result<bool, String> {
    if stored.creation_timestamp().is_some_and(|at| Timestamp::now().duration_since(at.0) < CORDON_TIMEOUT) {
        return Ok(false);
    }
    let node = api.node(&note.node).await?;
    Ok(node.is_some_and(|it| it.spec.and_then(|spec| spec.unschedulable) != Some(true)))
}

impl Cluster<'_> {
    /// Records the labels of a member that gets a successor and has held no data. A failure must not keep the member.
    pub(crate) async fn leave_labels(&self, instance: &Description) {
        if instance.tags.contains_key(tags::PASSES_LABELS)
            && let Err(why) = self.write_note(instance).await
        {
            tracing::warn!(instance = %instance.id, why, "cannot pass the Node's labels on to its successor");
        }
    }

    async fn write_note(&self, instance: &Description) -> Result<(), String> {
        let Some((name, slot)) = instance.tags.get(NODE_TAG).zip(instance.tags.get(tags::SLOT)) else {
            return Ok(());
        };
        let api = self.api().await?;
        let Some(node) = api.node(name).await? else { return Ok(()) };
        let declared =
            Declared::recorded_on(&node).unwrap_or_else(|| Declared::by(&self.properties, self.role));
        let labels = set_by_hand(&node, &declared);
        let Some(created) = node.creation_timestamp().filter(|_| !labels.is_empty()) else { return Ok(()) };
        let note = Note { node: name.clone(), slot: short_hash(slot), after: created, labels };
        let fields = json!({
            "metadata": {"labels": {NOTE_LABEL: group_label(&self.context.group)}},
            "data": {NOTE_KEY: json!(note).to_string()},
        });
        api.apply::<ConfigMap>(&format!("infrakit-labels-{name}"), fields).await?;
        // The drained pods may need the labels on a successor that is already there.
        self.inherit_labels().await
    }

    /// Hands over the notes of this group whose successors have registered.
    pub(crate) async fn inherit_labels(&self) -> Result<(), String> {
        let api = self.api().await?;
        let group = group_label(&self.context.group);
        let notes: Api<ConfigMap> = api.in_system();
        for stored in
            timed(notes.list(&ListParams::default().labels(&format!("{NOTE_LABEL}={group}")))).await?
        {
            let note = stored.data.as_ref().and_then(|it| serde_json::from_str(it.get(NOTE_KEY)?).ok());
            if let Some(note) = note
                && (is_drain_abandoned(&api, &stored, &note).await? || hand_over(&api, group, note).await?)
            {
                let name = stored.name_any();
                timed(async { ignore_missing(notes.delete(&name, &DeleteParams::default()).await) }).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value};

    use super::*;

    #[test]
    fn only_a_persons_own_labels_are_passed_on() {
        let by_kubectl = [
            "edge",
            "node-role.kubernetes.io/ingress",
            "team.node-restriction.kubernetes.io/name",
            "declared",
            "infrakit.io/boot",
            "topology.kubernetes.io/zone",
            CONTROL_PLANE_LABEL,
        ];
        let owners = [
            ("kubectl-label", &by_kubectl[..]),
            (FIELD_MANAGER, &["example.com/inherited"]),
            ("nfd-master", &["example.com/has-avx"]),
        ];
        let entry = |(manager, names): (&str, &[&str])| {
            let fields = Map::from_iter(names.iter().map(|name| (format!("f:{name}"), json!({}))));
            json!({"manager": manager, "fieldsV1": {"f:metadata": {"f:labels": fields}}})
        };
        let labels = Value::from_iter(owners.iter().flat_map(|it| it.1).map(|name| (*name, "x")));
        let node = json!({"metadata": {"labels": labels, "managedFields": owners.map(entry)}});
        let declared = serde_json::from_value(json!({"labels": {"declared": "x"}})).unwrap();
        let found = set_by_hand(&serde_json::from_value(node).unwrap(), &declared);
        assert_eq!(
            Vec::from_iter(found.keys()),
            ["edge", "example.com/inherited", by_kubectl[1], by_kubectl[2]]
        );
    }
}
