//! Spec files, and the file of a `cluster` with what this machine adds to it.

pub(crate) mod access;
pub mod declared;
pub mod file;
pub mod host_firewall;
pub(crate) mod identity;
pub mod lint;
pub(crate) mod local_manifests;
mod node_settings;
pub mod offers;
pub mod origin;
pub mod resolve;
pub mod settings;
#[cfg(test)]
mod tests;
pub mod update;
