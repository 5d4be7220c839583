//! The one pipeline that plans and applies specs. Each RPC converts its request to a [`ChangeSet`], and has no rules of its own.
//!
//! A plan and an apply run the same checks. A plan then forecasts the actions, and an apply writes one log entry.

mod cluster_checks;
pub(super) mod documents;
mod effects;
mod entry;
mod evictions;
mod expansion;
pub(super) mod forecast;
pub(super) mod groups;
mod imports;
mod limits;
mod literal_secrets;
mod losses;
pub(super) mod masks;
mod misnamed;
mod objects;
mod patch_releases;
mod pipeline;
pub(super) mod prune;
mod renames;
mod request;
mod resolved;
mod reviewed;
mod saved;
mod scripts;
mod set;
pub(super) mod sizes;
mod spelling;
mod takeover;

pub(super) use request::{confirmations, set_specs};
pub(super) use set::ChangeSet;
