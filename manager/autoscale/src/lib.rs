//! The decisions of an autoscaler, as a pure function of its policy, its signals and its replicated memory.

mod capacity;
mod cron;
mod decide;
mod decision;
mod demand;
mod evictions;
mod grow;
mod inputs;
mod matching;
mod memory;
mod packing;
mod pass;
mod schedule;
mod shrink;
mod template;
mod workloads;

pub use decide::decide;
pub use decision::{Decision, Level, Note};
pub use evictions::{Departure, Evictions, evictions};
pub use inputs::{Cluster, Group, Inputs, Measure, Member, MemberState, Policy, Reading, Signal};
pub use memory::Memory;
pub use schedule::Schedule;
pub use template::{template_from, template_of};
