//! What the leader observes about a group, and what it computes from that: the plan, the forecast and the status. `state` applies the
//! resulting changes.

mod awake;
pub mod forecast;
pub mod next;
pub mod observed;
pub mod plan;
pub mod status;
