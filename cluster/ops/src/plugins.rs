//! The plugins that a command runs on this machine.

pub mod local;
pub mod manager_setup;
pub mod served;
pub mod tips;
