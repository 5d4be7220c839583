//! What an operator's machine does for a cluster: create, restore, recover, upgrade, delete, drill and log in.
//!
//! This crate parses no arguments and prints nothing. It reaches the user through [`console`], and returns its results.

pub mod access;
pub mod adoption;
pub mod backups;
pub mod bootstrap;
pub mod console;
mod control_plane;
pub mod drill;
pub mod exit;
pub mod failure;
pub mod interrupt;
pub mod lifecycle;
pub mod login;
pub mod managers;
pub mod plugins;
mod provider;
pub mod spec;
pub mod wording;
