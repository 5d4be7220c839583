//! Why a step is done, as the group and what was observed of it show.

use super::step::Why;
use crate::ids::{InstanceRef, Slot};
use crate::planner::observed::Observed;
use crate::state::{GroupState, Lifecycle, Verdict};

/// Why a member makes room for another one.
pub(super) fn of_replacement(group: &GroupState, observed: &Observed, instance: &InstanceRef) -> Why {
    match group.occupied(instance) {
        Some(held) if held.template == group.target => of_trouble(group, observed, instance),
        _ => Why::Outdated,
    }
}

/// Why an instance is destroyed that nobody replaces.
pub(super) fn of_end(
    group: &GroupState,
    observed: &Observed,
    instance: &InstanceRef,
    slot: Option<&Slot>,
) -> Why {
    match slot {
        _ if group.lifecycle == Lifecycle::Destroying => Why::Destroying,
        None if group.given_up.contains_key(instance) => Why::Operator,
        None => Why::Duplicate,
        Some(slot) if !group.wants(slot) => Why::Unnamed,
        Some(_) if group.present() > group.desired() => Why::TooMany,
        Some(_) => of_trouble(group, observed, instance),
    }
}

/// What is wrong with a member that is as the group wants it.
fn of_trouble(group: &GroupState, observed: &Observed, instance: &InstanceRef) -> Why {
    let is_stopped = observed.seen(instance).is_some_and(|seen| seen.not_running().is_some());
    let is_ill = |verdict| matches!(verdict, Verdict::Unhealthy { .. });
    match group.occupied(instance) {
        _ if is_stopped => Why::Stopped,
        Some(held) if is_ill(held.health) => Why::Unhealthy,
        // Its slot is that of one that came back.
        _ => Why::Duplicate,
    }
}
