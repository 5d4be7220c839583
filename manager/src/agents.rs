//! What the managers know of the agents on the members. None of it is in the log.

pub(crate) mod access;
pub(crate) mod network;
pub(crate) mod reports;
pub(crate) mod step_cache;
pub(crate) mod subject;
