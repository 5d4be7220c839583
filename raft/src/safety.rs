//! Checks beyond Raft: leases, lost log entries, diverged states and duplicated managers.

pub(crate) mod acks;
pub(crate) mod agreed;
pub(crate) mod divergence;
pub(crate) mod processes;
pub(crate) mod reason;
