//! Creates, restores, recovers, upgrades and deletes a cluster, and rotates its keys.

pub(crate) mod agents;
pub(crate) mod checks;
pub mod create;
pub mod delete;
pub(crate) mod growth;
pub(crate) mod handover;
mod phases;
pub(crate) mod program;
pub mod recover;
pub(crate) mod refusals;
pub mod restore;
pub(crate) mod restore_steps;
pub mod rotate;
mod run;
mod runner;
pub(crate) mod seed;
pub mod upgrade;
