//! The progress of a group's rollout: its phase, and what the managers agree on about it.

use std::fmt;

use imbl::{OrdMap, OrdSet};

use crate::access::Actor;
use crate::ids::{Generation, Revision, Slot};
use crate::time::Timestamp;

/// The phase of a group's rollout, replicated: a new leader has nothing to resume.
///
/// ```text
///   Succeeded --Target--> Running --AllReplaced--> Succeeded
///                         |  |  ^
///                         |  |  +-- Promote, by itself or by an operator
///                         |  +----> Baking: the canaries are watched
///                         |
///                         +-- too many failed, no progress, or an operator -->  Paused --resume--> Running
///                         |                                                       |
///                         +-- the same, where the group asks for a rollback --+   | abort
///                         |                                                   v   v
///                         |                                               RollingBack --AllReplaced--> RolledBack
///                         |                                                   |
///                         +-- no progress, and nothing is to be done --> Failed <-- no progress
/// ```
///
/// A commit with another template begins a new rollout from any phase. A commit with the stable template begins a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Members are being created, or replaced.
    Running { to: Revision },
    /// The canaries are there and healthy, and are watched.
    Baking { to: Revision },
    /// No further member is replaced until an operator says how it goes on, or until those that stay may go.
    Paused { to: Revision },
    /// The template of before was declared again, for the reason in [`Rollout::cause`].
    RollingBack { to: Revision },
    /// Every desired member was ready at this template once. Remediation and scaling do not change it.
    Succeeded { at: Revision },
    /// Every desired member has the template of before.
    RolledBack { at: Revision },
    /// It has not got on for longer than it may, and nothing more is tried.
    Failed { to: Revision },
}

/// What the managers agree on about a rollout, beside its phase. Since feature level 2.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rollout {
    /// When its target was declared.
    pub began: Timestamp,
    /// When its phase began.
    pub since: Timestamp,
    /// When a member became ready at the target last, or an operator resumed it.
    pub progressed: Timestamp,
    /// The canaries have proven the template, or there are none.
    pub promoted: bool,
    /// The new members that have failed.
    pub failed: OrdSet<(Slot, Generation)>,
    /// Why it is paused, rolls back, or has failed.
    pub cause: Option<Cause>,
    /// It takes another one back.
    pub back: bool,
    /// The latest revision whose rollout succeeded: what a rollback declares again.
    pub stable: Option<Revision>,
    /// It replaces members by others of the same template: to take it back is to keep them as they are.
    pub restart: bool,
    /// New members that had failed when an operator resumed it. They are not counted; those that take a slot over and are
    /// not ready yet make room for another try.
    pub forgiven: OrdSet<(Slot, Generation)>,
    /// When each new member became ready, where the group has a `Monitor`: it is watched from then on.
    pub ready_at: OrdMap<(Slot, Generation), Timestamp>,
    /// The last template whose rollout succeeded with running members, as a key of the group's templates. This field and the
    /// following ones are set since feature level 3.
    pub stable_template: Option<Revision>,
    /// A member of the target template has passed the health gate. Only counts in a rollout without canaries.
    pub proven: bool,
    /// How many of the slots that were added together with the target template are still empty.
    pub growth: u32,
    /// What a plugin reported about the cause, such as `quota exceeded`.
    pub detail: String,
    /// The plugins have not accepted the target yet, so only the stable template is used. This field and the following one are set
    /// since feature level 4.
    pub unvalidated: bool,
    /// The operator has asked this rollout not to wait for an update window.
    pub ignores_windows: bool,
}

/// Why a rollout does not go on to its target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    /// The rollout stopped because its failed new members reached the limit `Updating.MaxFailureRatio` (by
    /// default, one member). Apply a corrected spec, or run `infrakit rollout abort` or `resume`.
    Failures(u32),
    /// The rollout stopped because no new member became ready (running and healthy) within the time
    /// `Updating.ProgressDeadline`. Apply a corrected spec, or run `infrakit rollout abort` or `resume`.
    NoProgress,
    /// An operator paused or aborted the rollout. `infrakit rollout resume` continues a paused rollout.
    Operator(Actor),
    /// The rollout cannot replace its remaining members, because each one is protected (`infrakit instance
    /// protect`) or runs an InfraKit manager. The rollout continues automatically when that changes.
    MembersStay,
}

/// Why an operator cannot do that to a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoSteer {
    /// No rollout is in progress.
    NotGoingOn,
    /// The rollout cannot be resumed, because it is neither paused nor failed.
    NotPaused,
    /// The rollout is paused or has failed. Run `infrakit rollout abort` or `resume` first.
    NotOver,
    /// The rollout has no canaries, or they are already promoted.
    NoCanary,
    /// The history has no earlier successful revision with a different template to roll back to. Commit the
    /// spec that you want instead.
    NothingBefore,
    /// The group has not been validated yet, or is being destroyed or freed.
    NotManaged,
}

impl NoSteer {
    /// The code, for the wire and for scripts.
    pub fn code(self) -> &'static str {
        match self {
            NoSteer::NotGoingOn => "NotGoingOn",
            NoSteer::NotPaused => "NotPaused",
            NoSteer::NotOver => "NotOver",
            NoSteer::NoCanary => "NoCanary",
            NoSteer::NothingBefore => "NothingBefore",
            NoSteer::NotManaged => "NotManaged",
        }
    }

    pub const ALL: [NoSteer; 6] = [
        NoSteer::NotGoingOn,
        NoSteer::NotPaused,
        NoSteer::NoCanary,
        NoSteer::NothingBefore,
        NoSteer::NotManaged,
        NoSteer::NotOver,
    ];
}

impl fmt::Display for NoSteer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NoSteer::NotGoingOn => "no rollout is in progress",
            NoSteer::NotPaused => "the rollout is not paused",
            NoSteer::NotOver => {
                "the rollout is paused or has failed; run `infrakit rollout abort` or `resume` first"
            }
            NoSteer::NoCanary => "the rollout has no canaries awaiting promotion",
            NoSteer::NothingBefore => {
                "the history has no earlier successful revision with a different template"
            }
            NoSteer::NotManaged => "the group has not been validated yet, or is being destroyed or freed",
        })
    }
}

impl Rollout {
    /// The rollout that begins at `at`. Only what is known about the templates carries over.
    pub(crate) fn next(&self, at: Timestamp) -> Self {
        let Rollout { stable, stable_template, unvalidated, .. } = *self;
        Rollout {
            began: at,
            since: at,
            progressed: at,
            stable,
            stable_template,
            unvalidated,
            ..Rollout::default()
        }
    }

    /// Why it is paused, rolls back or has failed, as a sentence; empty if there is no cause.
    pub fn explanation(&self) -> String {
        match &self.cause {
            None => String::new(),
            Some(cause) if self.detail.is_empty() => cause.to_string(),
            Some(cause) => format!("{cause}: {}", self.detail),
        }
    }

    /// Whether it has done all that it may, and is paused for that alone.
    pub fn is_held_by_members(&self) -> bool {
        self.cause == Some(Cause::MembersStay)
    }

    /// Whether this new member has failed.
    pub fn has_failed(&self, slot: &Slot, generation: Generation) -> bool {
        let member = (slot.clone(), generation);
        self.failed.contains(&member) || self.forgiven.contains(&member)
    }

    /// How often a new member of this slot has failed, since an operator resumed it last.
    pub fn failures_of(&self, slot: &Slot) -> usize {
        let from = (slot.clone(), Generation(0));
        self.failed.range(from..).take_while(|(it, _)| it == slot).count()
    }
}

impl Phase {
    /// The template that it leads to, or has led to.
    pub fn target(self) -> Revision {
        match self {
            Phase::Running { to }
            | Phase::Baking { to }
            | Phase::Paused { to }
            | Phase::RollingBack { to }
            | Phase::Failed { to } => to,
            Phase::Succeeded { at } | Phase::RolledBack { at } => at,
        }
    }

    /// Whether every member has reached the target template.
    pub fn is_complete(self) -> bool {
        matches!(self, Phase::Succeeded { .. } | Phase::RolledBack { .. })
    }

    /// Whether the rollout is replacing members with a new template, or watching canaries.
    pub fn is_rolling_forward(self) -> bool {
        matches!(self, Phase::Running { .. } | Phase::Baking { .. })
    }

    /// Whether it is over, one way or the other.
    pub fn is_over(self) -> bool {
        match self {
            Phase::Succeeded { .. } | Phase::RolledBack { .. } | Phase::Failed { .. } => true,
            Phase::Running { .. }
            | Phase::Baking { .. }
            | Phase::Paused { .. }
            | Phase::RollingBack { .. } => false,
        }
    }

    /// The phase when this is the template that members should have.
    #[must_use]
    pub fn with_target(self, target: Revision) -> Phase {
        match self {
            Phase::Succeeded { at } | Phase::RolledBack { at } if at == target => self,
            Phase::Running { to }
            | Phase::Baking { to }
            | Phase::Paused { to }
            | Phase::RollingBack { to }
                if to == target =>
            {
                self
            }
            _ => Phase::Running { to: target },
        }
    }

    /// The phase when every desired member is ready at this template; one of another template changes nothing.
    #[must_use]
    pub fn when_all_replaced(self, at: Revision) -> Phase {
        match self {
            Phase::RollingBack { to } if to == at => Phase::RolledBack { at },
            Phase::Running { to } | Phase::Baking { to } | Phase::Paused { to } | Phase::Failed { to }
                if to == at =>
            {
                Phase::Succeeded { at }
            }
            _ => self,
        }
    }

    /// The phase when a member of another template was adopted: it is replaced by one of this template.
    #[must_use]
    pub fn when_outdated(self) -> Phase {
        match self {
            Phase::Succeeded { at } => Phase::Running { to: at },
            Phase::RolledBack { at } => Phase::RollingBack { to: at },
            _ => self,
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Phase::Running { .. } => "Running",
            Phase::Baking { .. } => "Baking",
            Phase::Paused { .. } => "Paused",
            Phase::RollingBack { .. } => "RollingBack",
            Phase::Succeeded { .. } => "Succeeded",
            Phase::RolledBack { .. } => "RolledBack",
            Phase::Failed { .. } => "Failed",
        })
    }
}

impl Cause {
    /// Whether the rollout stopped because of the new template, not because of an operator.
    pub fn is_failure(&self) -> bool {
        matches!(self, Cause::Failures(_) | Cause::NoProgress)
    }

    /// The code, for scripts.
    pub fn code(&self) -> &'static str {
        match self {
            Cause::Failures(_) => "TooManyFailures",
            Cause::NoProgress => "ProgressDeadlineExceeded",
            Cause::Operator(_) => "ByOperator",
            Cause::MembersStay => "MembersStay",
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Failures(1) => f.write_str("a new member failed"),
            Cause::Failures(failed) => write!(f, "{failed} new members failed"),
            Cause::NoProgress => f.write_str("no new member became ready within its ProgressDeadline"),
            Cause::Operator(by) => write!(f, "requested by {by}"),
            Cause::MembersStay => {
                f.write_str("the remaining members are protected, hold data or run managers")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(of: Revision) -> [Phase; 7] {
        [
            Phase::Running { to: of },
            Phase::Baking { to: of },
            Phase::Paused { to: of },
            Phase::RollingBack { to: of },
            Phase::Succeeded { at: of },
            Phase::RolledBack { at: of },
            Phase::Failed { to: of },
        ]
    }

    #[test]
    fn only_the_current_target_can_succeed() {
        let (old, new) = (Revision(1), Revision(2));
        for phase in all(old) {
            assert_eq!(phase.with_target(new), Phase::Running { to: new }, "{phase}: another template");
            assert_eq!(phase.when_all_replaced(new), phase, "a late word about another target");
            let done = phase.when_all_replaced(old);
            assert!(done.is_over() && done.target() == old, "{phase}");
            assert_eq!(done.with_target(old), done, "declared once more");
            assert!(!done.when_outdated().is_over(), "{phase}: somebody of another template came");
        }
        assert_eq!(Phase::Failed { to: old }.with_target(old), Phase::Running { to: old }, "tried again");
    }
}
