//! One turn of the reconciler for one object: what it found out, and what it wants to do.

use crate::group::intent::{Outcome, Reason};
use crate::ids::{Generation, InstanceId, InstanceRef, IntentId, ObjectKey, Revision, Slot, Term};
use crate::time::Timestamp;

/// What the reconciler found out and wants to do, in one entry: facts first, so that the claims that follow from
/// them find their slots free.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub key: ObjectKey,
    /// Applied only in this term: a deposed leader's report changes nothing.
    pub term: Term,
    /// The revision the plan was made from. A claim or an adoption that was planned from another is
    /// denied: a commit in between may have changed what is wanted, and where.
    pub revision: Revision,
    /// The group's size when the plan was made. A resize has no revision, and invalidates a plan in the same way. Since feature
    /// level 3.
    pub size: Option<u32>,
    /// In the order in which they are applied.
    pub facts: Vec<Fact>,
    pub claims: Vec<Claim>,
    /// Open intents that are attempted again, under the same token.
    pub repeats: Vec<IntentId>,
}

/// Something that the leader found out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    /// The outcome of an attempt.
    Outcome(IntentId, Outcome),
    /// The instance was recorded before its creation had ended, because the group no longer wanted it.
    Abandoned { instance: InstanceRef },
    /// It was destroyed without its drain, for this reason.
    NotDrained { instance: InstanceRef, message: String },
    /// Its plugin lists it as failed; the message has the last output of an Init that ended badly.
    Failed { instance: InstanceRef, message: String },
    /// It had stopped, and was started again.
    Started { instance: InstanceRef },
    /// It was unhealthy, or an operator asked for it, and it was restarted.
    Restarted { instance: InstanceRef },
    /// An operator asked for a restart, and the member's flavor is about to drain it.
    DrainingForRestart { instance: InstanceRef },
    /// An operator asked for it, and its flavor has moved its work away.
    Drained { instance: InstanceRef },
    /// An operator asked for it, and its flavor gives it work again.
    Activated { instance: InstanceRef },
    /// An instance that healing has set aside is healthy again. Since feature level 5.
    Returned { instance: InstanceRef },
    /// Its flavor is about to bring it to the target's template while it runs.
    Updating { slot: Slot, instance: InstanceRef },
    /// The member is about to be drained, and then updated to the target's template. Since feature level 5.
    DrainingForUpdate { slot: Slot, instance: InstanceRef },
    /// The member has its earlier template again, and may have work. The message says why the update has failed, and is empty if the
    /// update was withdrawn. Since feature level 5.
    UpdateUndone { instance: InstanceRef, message: String },
    /// Its flavor has brought it to this template.
    Updated { instance: InstanceRef, template: Revision },
    /// Fresh listings no longer show it.
    Gone { slot: Slot, instance: InstanceRef },
    /// Its flavor calls it healthy: for the first time, or again.
    Ready { slot: Slot, instance: InstanceRef },
    /// Its flavor has called it unhealthy, without a break, since then.
    Unhealthy { slot: Slot, instance: InstanceRef, since: Timestamp },
    /// An instance that is there already takes an empty slot.
    Adopted(Adoption),
    /// Every wanted member is ready at this template.
    AllReplaced(Revision),
    /// Something about the rollout to this template.
    Rollout { to: Revision, finding: Finding },
    /// Listings have shown all that a group of this name had before it was declared again.
    MembersKnown,
    /// Its members are machines of managers, and until now nobody could say for a while how they are.
    OutOfSight,
    /// Whether listings show members with exclusive attachments.
    StopFirst(bool),
    /// How many members that are not ready are in unreachable zones.
    Unreachable(u32),
    /// The group was being destroyed, and nothing of it is left.
    Emptied,
}

/// What the leader finds out about a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// The new member of this generation was not ready by its deadline, or became unhealthy or disappeared while it was monitored.
    Failed {
        slot: Slot,
        generation: Generation,
        /// What was said of it last.
        message: String,
    },
    /// No member became ready within `ProgressDeadline`.
    NoProgress {
        /// What the rollout was waiting for, such as a provider's refusal.
        message: String,
    },
    /// Creations that the provider accepted and then failed have reached `MaxFailureRatio`. Since feature level 4.
    CreationsFailed {
        /// Includes the new members that failed.
        failures: u32,
        /// The provider's latest error.
        message: String,
    },
    /// A member of the target template has passed the health gate, in a rollout without canaries.
    TemplateProven,
    /// All canaries are there and healthy.
    CanariesHealthy,
    /// They were healthy for as long as they are watched.
    CanariesProven,
    /// All members are done but those that stay: protected ones, and the machines of managers.
    OnlyStayingLeft,
    /// One of those may be replaced now.
    MoreToReplace,
}

/// An instance that fills an empty slot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Adoption {
    pub slot: Slot,
    /// Of the plugin of its template.
    pub instance: InstanceId,
    /// The template it was made from; 0 when it is none that is known.
    pub template: Revision,
}

/// A side effect for which an intent is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Claim {
    /// An instance for an empty slot.
    Provision { slot: Slot, creation: Creation },
    /// An instance that is to take the slot over from the one that holds it: start-first.
    Replace { slot: Slot, creation: Creation },
    /// The end of an instance of the plugin of that template.
    Destroy { instance: InstanceId, slot: Option<Slot>, template: Revision, reason: Reason },
    /// A label for an instance of the target's plugin.
    Label { instance: InstanceId },
}

/// How a new instance is created. Anything but the default needs feature level 3.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Creation {
    /// From the stable template, not the target.
    pub stable: bool,
    /// See [`Placement::detour`](crate::group::intent::Placement::detour).
    pub detour: u32,
}

impl Claim {
    /// An instance of the target template for an empty slot.
    pub fn provision(slot: Slot) -> Self {
        Claim::Provision { slot, creation: Creation::default() }
    }

    /// A successor of the target template.
    pub fn replace(slot: Slot) -> Self {
        Claim::Replace { slot, creation: Creation::default() }
    }
}

impl Report {
    /// A report that says nothing yet.
    pub fn new(key: ObjectKey, revision: Revision, term: Term) -> Self {
        Self { key, term, revision, size: None, facts: Vec::new(), claims: Vec::new(), repeats: Vec::new() }
    }

    #[must_use]
    pub fn with_facts(mut self, facts: impl IntoIterator<Item = Fact>) -> Self {
        self.facts.extend(facts);
        self
    }

    #[must_use]
    pub fn with_claims(mut self, claims: impl IntoIterator<Item = Claim>) -> Self {
        self.claims.extend(claims);
        self
    }

    #[must_use]
    pub fn with_repeats(mut self, repeats: impl IntoIterator<Item = IntentId>) -> Self {
        self.repeats.extend(repeats);
        self
    }

    /// Nothing is written when nothing changes.
    pub fn is_empty(&self) -> bool {
        self.facts.is_empty() && self.claims.is_empty() && self.repeats.is_empty()
    }

    /// The outcomes among the facts.
    pub fn outcomes(&self) -> impl Iterator<Item = (IntentId, &Outcome)> {
        self.facts.iter().filter_map(|fact| match fact {
            Fact::Outcome(intent, outcome) => Some((*intent, outcome)),
            _ => None,
        })
    }

    /// The feature level whose programs know all of this.
    pub fn level(&self) -> u32 {
        let fact = |fact: &Fact| match fact {
            Fact::Returned { .. } | Fact::DrainingForUpdate { .. } | Fact::UpdateUndone { .. } => 5,
            Fact::DrainingForRestart { .. }
            | Fact::Abandoned { .. }
            | Fact::Rollout { finding: Finding::CreationsFailed { .. }, .. } => 4,
            Fact::StopFirst(_)
            | Fact::Unreachable(_)
            | Fact::Rollout { finding: Finding::TemplateProven, .. } => 3,
            Fact::Unhealthy { .. }
            | Fact::NotDrained { .. }
            | Fact::Failed { .. }
            | Fact::Started { .. }
            | Fact::Restarted { .. }
            | Fact::Drained { .. }
            | Fact::Activated { .. }
            | Fact::Updating { .. }
            | Fact::Updated { .. }
            | Fact::Rollout { .. }
            | Fact::MembersKnown
            | Fact::OutOfSight => 2,
            Fact::Outcome(..)
            | Fact::Gone { .. }
            | Fact::Ready { .. }
            | Fact::Adopted(_)
            | Fact::AllReplaced(_)
            | Fact::Emptied => 0,
        };
        let claim = |claim: &Claim| match claim {
            Claim::Provision { creation, .. } | Claim::Replace { creation, .. }
                if *creation != Creation::default() =>
            {
                3
            }
            Claim::Destroy { reason, .. } if reason.preserves() => 5,
            Claim::Replace { .. } | Claim::Destroy { reason: Reason::Remediation, .. } => 2,
            Claim::Provision { .. } | Claim::Destroy { .. } | Claim::Label { .. } => 0,
        };
        self.facts
            .iter()
            .map(fact)
            .chain(self.claims.iter().map(claim))
            .chain(self.size.map(|_| 3))
            .max()
            .unwrap_or(0)
    }
}
