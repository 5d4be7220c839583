//! The connections between replicas, and what a replica learns about its peers through them.

pub(crate) mod addresses;
pub(crate) mod clocks;
pub(crate) mod detector;
pub(crate) mod joining;
pub(crate) mod line;
pub(crate) mod peers;
