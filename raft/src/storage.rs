//! What a replica keeps on disk: the log, snapshots and backups, and their encryption.

pub(crate) mod backup;
pub(crate) mod disk;
pub(crate) mod log_store;
pub(crate) mod meta;
pub(crate) mod recovery;
pub(crate) mod seal;
pub(crate) mod snapshot;
pub(crate) mod store;
