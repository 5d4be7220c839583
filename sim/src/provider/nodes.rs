//! An orchestrator's nodes. A machine joins when it has booted. Its node leaves with its drain, and stays if the machine is lost.

use std::sync::Arc;
use std::time::Duration;

use model::{Description, InstanceId, Opaque};
use tokio::time::Instant;

use super::instance::Instance;
use super::state::Provider;

/// The plugin that lists the nodes. A node has the ID of its machine.
pub(crate) const NODES: &str = "nodes";

impl Provider {
    /// The machines that have a node, also those that no longer exist.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(|it| {
            it.zone.is_some()
                && it.service(Instant::now()).is_some()
                && it.ended_by.is_none()
                && !self.removed_nodes.contains(&it.at.id)
        })
    }

    pub(super) fn describe_nodes(&self) -> Vec<Arc<Description>> {
        let describe = |it: &Instance| {
            let state = if self.serves(it, Duration::ZERO) { "ready" } else { "down" };
            Arc::new(Description {
                id: it.at.id.clone(),
                logical_id: None,
                tags: Default::default(),
                properties: Some(Opaque::from_json(format!(r#"{{"Status":{{"State":"{state}"}}}}"#))),
                state: None,
            })
        };
        self.nodes().map(describe).collect()
    }

    pub(crate) fn remove_node(&mut self, id: &InstanceId) {
        if self.machines().any(|it| it.at.id == *id) {
            self.violate(format!("the node of {id} was removed, although the machine exists"));
        }
        self.note(format!("the node of {id} is removed"));
        self.removed_nodes.insert(id.clone());
    }
}
