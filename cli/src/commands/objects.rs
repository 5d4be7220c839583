//! `infrakit get`, `describe` and `delete`, which work for every kind, and the parts of `plan`, `apply` and `why` for the kinds
//! other than group.

pub(crate) mod changes;
pub(crate) mod delete;
pub(crate) mod deletion;
pub(crate) mod show;
pub(crate) mod wait;

pub(crate) use diagnosis::reads::{object as get, objects as list};
use model::ObjectKey;

use crate::report::Failure;

/// Reads `KIND/NAME`. A name alone is that of a group.
fn key(text: &str) -> Result<ObjectKey, Failure> {
    let whole = if text.contains('/') { text.to_owned() } else { format!("group/{text}") };
    model::objects::key(&whole).map_err(Failure::usage)
}
