//! What a group will do if everything is done that it asks for: the planner itself, again and again on a copy of
//! the state, until it rests.
//!
//! The plugins of this copy do what they are told, at once; nothing else changes: whoever is sick stays sick, and a
//! plugin that does not answer goes on not answering.

mod patience;
mod provider;
mod reason;
mod rehearsal;
mod step;
mod timeline;

use crate::command::MIN_CONTROLLER_LEVEL;
use crate::ids::{GroupId, LogIndex};
use crate::planner::observed::Observed;
use crate::state::State;
use crate::time::Timestamp;
use rehearsal::Rehearsal;

pub use step::{Forecast, Step, Verb, Why};

/// What the group `id` of `state` will do from `now` on, when the latest entry of the log is `index`.
///
/// Members of an older template are foretold to be replaced even when that is further away than a forecast looks,
/// or waits for something: it is what the group will do as soon as it can.
pub fn forecast(
    state: &State,
    id: &GroupId,
    observed: &Observed,
    index: LogIndex,
    now: Timestamp,
) -> Forecast {
    // The controllers act only after the feature level has risen this far.
    let mut state = state.clone();
    state.rises_to(state.level.max(MIN_CONTROLLER_LEVEL));
    Rehearsal::of(&state, id, observed, index, now).run()
}
