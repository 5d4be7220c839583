//! How this machine reaches a `cluster`: SSH, and the configuration of InfraKit, kubectl and Docker.

pub(crate) mod connection;
pub(super) mod docker;
pub(super) mod home;
pub(super) mod host_keys;
pub(super) mod identities;
pub(super) mod kubeconfig;
pub(super) mod members;
pub(super) mod ssh;
mod yaml_edit;
