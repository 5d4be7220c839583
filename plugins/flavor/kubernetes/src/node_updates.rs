//! Gives running Nodes the declared labels and taints.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use serde_json::json;

use crate::cluster::Cluster;
use crate::declared::{ANNOTATION, Declared};
use crate::machine::Machine;

/// Bounds the duration of a review.
const MAX_ANNOTATED_PER_REVIEW: usize = 50;

impl Cluster<'_> {
    /// A kubelet cannot annotate its Node when it registers, and a health check may change nothing. So the next review does it.
    /// Even an empty set is recorded, because a later health check may already have the properties of an update.
    pub(crate) fn note_declared(&self, node: &Node) {
        if !node.annotations().contains_key(ANNOTATION) {
            let declared = Declared::by(&self.properties, self.role);
            let mut all = self.shared.unrecorded.lock();
            all.entry(self.properties.cluster.clone())
                .or_default()
                .entry(node.name_any())
                .or_insert(declared);
        }
    }

    fn noted(&self) -> BTreeMap<String, Declared> {
        self.shared.unrecorded.lock().get(&self.properties.cluster).cloned().unwrap_or_default()
    }

    pub(crate) async fn record_declared(&self) -> Result<(), String> {
        for (name, declared) in self.noted().into_iter().take(MAX_ANNOTATED_PER_REVIEW) {
            let api = self.api().await?;
            if let Some(node) = api.node(&name).await?.filter(|it| !it.annotations().contains_key(ANNOTATION))
            {
                let metadata =
                    json!({"annotations": declared.annotation(), "resourceVersion": node.resource_version()});
                api.patch_node(&name, json!({"metadata": metadata})).await?;
            }
            self.shared.unrecorded.lock().entry(self.properties.cluster.clone()).or_default().remove(&name);
        }
        Ok(())
    }

    /// A machine without a Node is left to its health check.
    pub(crate) async fn update_declared(&self, machine: &Machine) -> Result<(), String> {
        // A review may record the note, and drop it, at any time after this.
        let noted = self.noted().remove(&machine.node);
        let api = self.api().await?;
        let Some(node) = api.node(&machine.node).await? else { return Ok(()) };
        let before =
            Declared::recorded_on(&node).or(noted).unwrap_or_else(|| Declared::by_default(self.role));
        let declared = Declared::by(&self.properties, self.role);
        if declared == before && declared.labels.iter().all(|(name, it)| node.labels().get(name) == Some(it))
        {
            return Ok(());
        }
        api.patch_node(&machine.node, declared.patch(&node, &before)).await
    }
}
