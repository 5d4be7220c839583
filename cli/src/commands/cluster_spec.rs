//! Reads a `cluster` file, and expands it into groups and other objects.

mod access;
pub(super) mod file;
pub(super) mod host_firewall;
mod identity;
mod local_manifests;
pub(super) mod offers;
pub(crate) mod providers;
mod release;
pub(super) mod resolve;
pub(super) mod settings;
#[cfg(all(test, feature = "default"))]
mod tests;
pub(super) mod update;
