//! Intents: replicated records that are written before a plugin call, so that a crash cannot hide the call.
//!
//! Every attempt of an intent uses the same token. The placement is fixed when the intent is admitted, so
//! every attempt also goes to the same zone. A slot moves to another zone only through a new intent. A drain
//! is part of the intent to destroy.

use crate::ids::{Generation, InstanceId, InstanceRef, IntentId, LogIndex, Revision, Slot, Term};
use crate::limits::LONGEST_CALL;
use crate::time::Timestamp;

/// A side effect that was admitted and whose outcome is not yet known.
///
/// ```text
///            claimed                  Done, Refused
///  (nothing) --------> open (attempt n) ------------> closed
///                       |   ^
///                Unsure |   | repeated: same intent, same token, attempt n+1
///                       v   |
///                      searched for in listings
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Intent {
    pub id: IntentId,
    pub task: Task,
    /// From 1.
    pub attempt: u32,
    /// The log index that admitted this attempt.
    pub admitted: LogIndex,
    /// The term of the leader that makes this attempt.
    pub term: Term,
    /// When this attempt was admitted.
    pub since: Timestamp,
    /// Since feature level 3.
    pub placement: Placement,
}

/// What decides the zone of a new instance. It is fixed with the intent, so that every attempt goes to the same zone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Placement {
    /// How many zones the slot skips because they had no capacity.
    pub detour: u32,
    /// The position of the slot in `LogicalIDs`, from 0.
    pub position: Option<u32>,
}

/// What an intent is to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    Provision {
        slot: Slot,
        generation: Generation,
        /// The revision whose template is used.
        template: Revision,
    },
    /// Drain an instance by its flavor, and destroy it.
    Destroy {
        instance: InstanceRef,
        /// The slot it holds; none for an instance of this cluster without a slot.
        slot: Option<Slot>,
        /// The revision whose plugins drain and destroy it.
        template: Revision,
        reason: Reason,
    },
    /// Tag an instance that was created by hand with the fingerprint of its group. Safe to repeat.
    Label {
        instance: InstanceId,
        /// The revision whose fingerprint it gets, and whose plugin lists it.
        template: Revision,
    },
}

/// Why an instance is destroyed: InfraKit's `Context.Reason`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    Terminate,
    RollingUpdate,
    /// It is of no use, or an operator wants another in its place. Since feature level 2.
    Remediation,
    /// It is unhealthy and holds volumes, so it only leaves its slot, without any plugin call. Since feature level 5.
    SetAside,
    /// The same for a member of a quorum, which is drained first. Since feature level 5.
    Evict,
}

/// The result of an attempt. A timeout is `Unsure`, never "not created".
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It succeeded: this instance exists (provision), no longer exists (destroy), or has its label.
    Done(InstanceId),
    /// It was refused, and nothing was done.
    Refused { message: String, retryable: bool },
    /// It may have been done. Nothing else is done for it before a listing has been checked.
    Unsure { message: String },
}

impl Outcome {
    /// What the outcome of a provision means while an earlier attempt may still take effect: a refusal
    /// says only that *this* attempt did nothing. If the intent were closed now, its slot would be filled
    /// under another token, and the first call might still create a second instance.
    ///
    /// `ended_at` is when the earlier attempt ended here without a reply, `looked_at` when the latest
    /// listing began; that listing does not have the token, or the intent would be closed.
    #[must_use]
    pub fn given_doubt(self, attempt: u32, ended_at: Timestamp, looked_at: Timestamp) -> Outcome {
        match self {
            Outcome::Refused { message, .. } if attempt > 1 && looked_at < ended_at + LONGEST_CALL => {
                Outcome::Unsure { message }
            }
            Outcome::Done(_) | Outcome::Refused { .. } | Outcome::Unsure { .. } => self,
        }
    }
}

impl Task {
    pub fn template(&self) -> Revision {
        match self {
            Task::Provision { template, .. }
            | Task::Destroy { template, .. }
            | Task::Label { template, .. } => *template,
        }
    }

    pub fn slot(&self) -> Option<&Slot> {
        match self {
            Task::Provision { slot, .. } => Some(slot),
            Task::Destroy { slot, .. } => slot.as_ref(),
            Task::Label { .. } => None,
        }
    }
}

impl Reason {
    /// Whether another is to take the place of the one that goes.
    pub fn replaces(self) -> bool {
        match self {
            Reason::RollingUpdate | Reason::Remediation | Reason::SetAside | Reason::Evict => true,
            Reason::Terminate => false,
        }
    }

    /// Whether the instance is preserved instead of destroyed.
    pub fn preserves(self) -> bool {
        matches!(self, Reason::SetAside | Reason::Evict)
    }

    /// Whether the intent belongs to healing, and counts toward its limits.
    pub fn is_remedy(self) -> bool {
        self == Reason::Remediation || self.preserves()
    }

    /// The text on the wire. The protocol has two reasons: `terminate` lets a plugin delete the instance's disks, and
    /// `rolling_update` tells it that a successor needs them.
    pub fn as_str(self) -> &'static str {
        if self.replaces() { "rolling_update" } else { "terminate" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_repeat_closes_nothing_while_the_first_call_may_still_take_effect() {
        let refused = || Outcome::Refused { message: "full".into(), retryable: true };
        let unsure = Outcome::Unsure { message: "full".into() };
        let (ended, over) = (Timestamp(1000), Timestamp(1000) + LONGEST_CALL);
        assert_eq!(refused().given_doubt(1, ended, ended), refused(), "a first attempt has no earlier one");
        assert_eq!(refused().given_doubt(2, ended, ended), unsure);
        assert_eq!(refused().given_doubt(2, ended, Timestamp(over.0 - 1)), unsure);
        assert_eq!(refused().given_doubt(2, ended, over), refused(), "a late look has shown nothing");
        let done = Outcome::Done("i".into());
        assert_eq!(done.clone().given_doubt(2, ended, ended), done);
    }
}
