//! This manager among the others: joining, leadership, outages, backups and recovery.

pub mod backup;
pub(crate) mod bootstrap;
pub(crate) mod config;
pub(crate) mod dial;
pub(crate) mod join;
pub(crate) mod leadership;
pub(crate) mod members;
pub(crate) mod outage;
pub mod recovery;
pub(crate) mod restart_managers;
