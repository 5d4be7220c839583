//! What a plugin may know: values, and functions of values. Nothing here depends on a group's spec, the replicated state or the
//! planner, so a change to those recompiles no plugin.
//!
//! The state machine uses this crate, which is therefore as pure as `model`: it does no I/O, reads no clock and draws no random
//! number, and its collections keep an order.

mod allocation;
pub mod boot;
pub mod cluster;
pub mod description;
pub mod document;
pub mod failpoints;
pub mod field;
mod health;
pub mod ids;
pub mod joining;
pub mod limits;
pub mod lineage;
pub mod part;
pub mod plugin;
pub mod problem;
pub mod reference;
pub mod secret;
pub mod site;
pub mod tags;
mod template;
pub mod text;
pub mod time;
pub mod versions;

pub use allocation::{Allocation, SizeLimits};
pub use description::{Description, InstanceState, RunStatus};
pub use health::Health;
pub use ids::{GroupId, InstanceId, LogicalId, PluginName};
pub use part::Opaque;
pub use problem::{Problem, Problems};
pub use template::Template;
pub use time::{Millis, Timestamp};
