//! The names of a node's labels in a snapshot.

pub(crate) const ID: &str = "node.id";
pub(crate) const HOSTNAME: &str = "node.hostname";
pub(crate) const IP: &str = "node.ip";
pub(crate) const ROLE: &str = "node.role";
pub(crate) const OS: &str = "node.platform.os";
pub(crate) const ARCHITECTURE: &str = "node.platform.arch";
pub(crate) const NODE_LABELS: &str = "node.labels.";
pub(crate) const ENGINE_LABELS: &str = "engine.labels.";

pub(crate) fn plugin_label(kind: &str, name: &str) -> String {
    format!("engine.plugins.{kind}.{}", name.strip_suffix(":latest").unwrap_or(name))
}
