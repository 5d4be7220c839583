//! The managers: membership, quorum, lineage, and how the members of a group join as managers.

pub mod membership;
pub mod quorum;
pub mod retirement;
