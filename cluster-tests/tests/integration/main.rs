//! The integration tests of the `infrakit` program, in one binary so that it is linked once.

mod admission;
mod bootstrap;
mod command_line;
mod compatibility;
mod disk;
mod failover;
mod half_made;
mod hostile;
mod identity;
mod members;
mod mux;
mod networks;
mod operations;
mod plans;
mod playbooks;
mod plugin_trouble;
mod providers;
mod recovery;
mod rollouts;
mod scaling;
mod sealing;
mod secrecy;
mod self_managing;
mod source;
mod tools;
