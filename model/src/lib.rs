//! What is true, and what follows from it: values and functions of values.
//!
//! Nothing in this crate does I/O, reads a clock, draws a random number or waits. Every manager
//! applies the same commands to the same state and must reach the same result, so the collections
//! keep an order and the time is always an argument.

pub mod access;
pub mod answer;
pub mod boot;
#[cfg(test)]
mod chance;
pub mod command;
pub mod draft;
pub mod event;
mod group;
mod managers;
pub mod objects;
mod planner;
pub mod state;
pub mod terraform;
#[cfg(test)]
mod test_ids;

pub use access::Role;
pub use access::{redaction, secret};
pub use answer::{Answer, Refusal};
pub use command::{Actor, Change, Command};
pub use group::intent::{Intent, Outcome, Task};
pub use group::rollout::Phase;
pub use group::spec::{Allocation, GroupSpec, Spec, Template, Updating};
pub use group::{intent, remediation, report, rollout, spec, took, volumes};
pub use ids::{
    ClusterId, Generation, GroupId, InstanceId, InstanceRef, IntentId, LogId, LogIndex, LogicalId, NodeId,
    ObjectKey, PluginName, RequestId, Revision, Slot, Term,
};
pub use managers::{membership, quorum, retirement};
pub use part::{Opaque, Part};
pub use planner::observed::{Description, Health, InstanceState, Listing, Observed, RunStatus};
pub use planner::plan::{Plan, Wait, plan};
pub use planner::{forecast, next, observed, plan, status};
pub use problem::{Problem, Problems};
pub use state::{GroupState, State, bounds};
pub use time::{Millis, Timestamp};
pub use types::{
    failpoints, ids, joining, limits, lineage, part, plugin, problem, tags, text, time, versions,
};
