//! Decisions over time, on a model of groups and of an orchestrator.

mod capacity;
mod fleet;
mod schedules;
mod signals;
mod workloads;
