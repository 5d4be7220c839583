//! Groups: their specs, and the values that the state machine and the planner exchange about them.

pub mod intent;
pub mod remediation;
pub mod report;
pub mod rollout;
pub mod spec;
pub mod took;
pub mod volumes;
