//! What the operator's files say, apart from the stack's shape and the versions of its groups.

use model::objects::{self, Target};
use model::{InstanceRef, ObjectKey};

use super::shape::FIRST;
use crate::provider::VOLUMES;

pub(super) const NETWORKS: &str = "ours/a";

#[derive(Clone)]
pub(super) struct Files {
    /// The name of the first group. Every name that it gets begins with [`FIRST`].
    pub(super) group: String,
    /// The names of the resource object, and of its network and its volume.
    pub(super) base: String,
    pub(super) network: String,
    pub(super) volume: String,
    /// The volume's type and size, unless it has left the file.
    pub(super) volume_spec: Option<(usize, usize)>,
    pub(super) imported: Option<InstanceRef>,
}

pub(super) fn key(kind: &str, name: &str) -> ObjectKey {
    objects::key(&format!("{kind}/{name}")).expect("a key")
}

impl Files {
    pub(super) fn new() -> Self {
        let [group, base, network, volume] = [FIRST, "base", "net", "data"].map(str::to_owned);
        Self { group, base, network, volume, volume_spec: Some((1, 1)), imported: None }
    }

    pub(super) fn part(&self, name: &str) -> Target {
        Target { key: key("resource", &self.base), part: Some(name.to_owned()) }
    }

    pub(super) fn reference(&self, name: &str) -> String {
        format!("@depend('{}/{name}/ID')@", self.base)
    }

    pub(super) fn resources(&self) -> String {
        let volume = |name: &str, (kind, size): (usize, usize)| {
            format!("{name}: {{plugin: {VOLUMES}, properties: [{kind}, {size}]}}")
        };
        let mut parts = vec![format!("{}: {{plugin: {NETWORKS}}}", self.network)];
        parts.extend(self.volume_spec.map(|it| volume(&self.volume, it)));
        parts.extend(self.imported.as_ref().map(|_| volume("imported", (1, 1))));
        format!(
            "---\n{{kind: resource, metadata: {{name: {}}}, properties: {{{}}}}}\n",
            self.base,
            parts.join(", ")
        )
    }
}
