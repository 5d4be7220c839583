//! Certificates and keys: the cluster's certificate authority, this manager's certificate, and the key of its data directory.

pub(crate) mod ca;
pub(crate) mod https;
pub mod keyfile;
pub(crate) mod keys;
