//! The names of a node's labels in a snapshot.

pub(super) const ID: &str = "node.id";
pub(super) const HOSTNAME: &str = "node.hostname";
pub(super) const IP: &str = "node.ip";
pub(super) const ROLE: &str = "node.role";
pub(super) const OS: &str = "node.platform.os";
pub(super) const ARCHITECTURE: &str = "node.platform.arch";
pub(super) const NODE_LABELS: &str = "node.labels.";
pub(super) const ENGINE_LABELS: &str = "engine.labels.";

pub(super) fn plugin_label(kind: &str, name: &str) -> String {
    format!("engine.plugins.{kind}.{}", name.strip_suffix(":latest").unwrap_or(name))
}
