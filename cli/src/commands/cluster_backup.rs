//! The backups of a `cluster`: their format, their storage, and the service that takes them.

pub(super) mod archive;
pub(super) mod credentials;
pub(super) mod history;
pub(super) mod local;
pub(super) mod names;
pub(super) mod service;
pub(super) mod store;
#[cfg(test)]
mod tests;
