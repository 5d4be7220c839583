//! How this machine reaches a `cluster`: SSH, credentials, and the configuration of InfraKit, kubectl and Docker.

pub mod backup_key;
pub mod connection;
pub mod credentials;
pub mod docker;
pub mod home;
pub mod host_keys;
pub mod identities;
pub mod kubeconfig;
pub(crate) mod offline;
pub mod ssh;
mod yaml_edit;
