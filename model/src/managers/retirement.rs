//! What a group requires of the remaining voters when one of its managers leaves with its machine.

use crate::failpoints::{Protection, is_left_out};
use crate::ids::{GroupId, InstanceRef};
use crate::managers::quorum::majority;
use crate::state::State;

/// The conditions under which a manager leaves the cluster because its machine is to be destroyed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Retirement {
    /// The manager leaves before a successor has joined, or gets none, so fault tolerance may drop. While another manager is missing,
    /// that is allowed only for an urgent retirement.
    pub stop_first: bool,
    /// How many voters must remain, unless the manager is down.
    ///
    /// Fault tolerance alone would allow a step from two voters to one, because neither tolerates a failure. A group that already
    /// lacks a manager therefore keeps a majority of those that it should have.
    pub min_voters: usize,
}

impl Retirement {
    /// The conditions for the manager on this machine of the group. An urgent retirement does not wait for missing managers; see
    /// `Plan::urgent`.
    pub fn of(state: &State, group: &GroupId, machine: &InstanceRef, is_urgent: bool) -> Self {
        let Some(group) = state.group(group) else { return Self::default() };
        if state.voters().count() >= group.desired() {
            let slot = group.roster.slot_of(machine).and_then(|slot| group.roster.get(slot));
            return Self { stop_first: slot.is_none_or(|member| member.incoming.is_none()), min_voters: 0 };
        }
        let waits = !is_urgent && !is_left_out(Protection::VotersRemain);
        Self { stop_first: is_urgent, min_voters: if waits { majority(group.desired()) } else { 0 } }
    }
}
