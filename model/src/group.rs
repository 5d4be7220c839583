//! Groups: their specs, what the leader observes about them, the planner, and their status. `state` applies the resulting changes.

pub(crate) mod awake;
pub mod bounds;
pub mod forecast;
pub mod intent;
pub mod next;
pub mod observed;
pub mod plan;
pub mod remediation;
pub mod report;
pub mod rollout;
pub mod spec;
pub mod status;
pub mod took;
pub mod volumes;
