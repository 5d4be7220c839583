//! What a forecast consists of: steps, each with its reason, and in which batch it begins.

use std::fmt;

use crate::ids::{InstanceRef, Slot};
use crate::time::Millis;

/// What a group will do, in the order in which it begins.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Forecast {
    pub steps: Vec<Step>,
    /// Instances with the group's tag that will hold no slot and be left alone.
    pub strays: Vec<InstanceRef>,
    /// The group is too large to be looked ahead to its end: more is done than these steps.
    pub truncated: bool,
    /// After this batch an operator has to promote the canaries, before the others follow.
    pub promoted_after: Option<u32>,
    /// How long all of it takes, as long as members took lately; none when that is not known.
    pub takes: Option<Millis>,
}

/// One thing that will be done, with the slot and the instance that it is done to, where it has them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub verb: Verb,
    pub slot: Option<Slot>,
    pub instance: Option<InstanceRef>,
    pub why: Why,
    /// What has the same number goes on at the same time, and what has the next one waits for it; from 1. None when it
    /// is further away than a forecast looks, or waits for something whose end is unknown.
    pub batch: Option<u32>,
    /// How long after the commit it begins, by what the spec asks to be waited for and as long as members took lately;
    /// none when nothing is known to reckon it from.
    pub after: Option<Millis>,
}

/// What is done to an instance or a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verb {
    Adopt,
    Create,
    /// An instance makes room for one that is made from the group's template.
    Replace,
    /// Its flavor brings an instance that runs to the group's template.
    Update,
    /// The same while the instance is drained.
    DrainUpdate,
    Destroy,
    /// An unhealthy member with volumes leaves its slot, and is not destroyed.
    Preserve,
    /// An open call is attempted again.
    Repeat,
    Label,
    Start,
}

/// Why it is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Why {
    /// The slot has no instance.
    Missing,
    /// The plugin no longer lists the slot's instance.
    Gone,
    /// The instance was created from a template other than the group's current one.
    Outdated,
    /// The plugin lists the instance as not running.
    Stopped,
    /// The member is unhealthy.
    Unhealthy,
    /// The group has more members than its desired size.
    TooMany,
    /// The member's logical ID was removed from `Allocation.LogicalIDs`.
    Unnamed,
    /// The instance is a second one for the same slot or the same plugin call.
    Duplicate,
    /// An operator requested the action.
    Operator,
    /// The instance has the group's tag and fits an empty slot.
    HasPlace,
    /// The instance was created manually for this group.
    ByHand,
    /// The outcome of an earlier plugin call is unknown.
    Unsure,
    /// The whole group is being destroyed.
    Destroying,
}

impl Verb {
    pub fn as_str(self) -> &'static str {
        match self {
            Verb::Adopt => "adopt",
            Verb::Create => "create",
            Verb::Replace => "replace",
            Verb::Update => "update",
            Verb::DrainUpdate => "drain-update",
            Verb::Destroy => "destroy",
            Verb::Preserve => "preserve",
            Verb::Repeat => "repeat",
            Verb::Label => "label",
            Verb::Start => "start",
        }
    }
}

impl Why {
    /// The code, for scripts: it stays the same whatever the words say.
    pub fn reason(self) -> &'static str {
        match self {
            Why::Missing => "Missing",
            Why::Gone => "Gone",
            Why::Outdated => "OutdatedTemplate",
            Why::Stopped => "NotRunning",
            Why::Unhealthy => "Unhealthy",
            Why::TooMany => "TooMany",
            Why::Unnamed => "NoLongerNamed",
            Why::Duplicate => "Duplicate",
            Why::Operator => "ByOperator",
            Why::HasPlace => "FitsSlot",
            Why::ByHand => "MadeByHand",
            Why::Unsure => "OutcomeUnknown",
            Why::Destroying => "GroupDestroyed",
        }
    }
}

/// A few words that fit a column.
impl fmt::Display for Why {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Why::Missing => "slot is empty",
            Why::Gone => "instance is gone",
            Why::Outdated => "outdated template",
            Why::Stopped => "not running",
            Why::Unhealthy => "unhealthy",
            Why::TooMany => "above the desired size",
            Why::Unnamed => "not in LogicalIDs",
            Why::Duplicate => "duplicate instance",
            Why::Operator => "requested by operator",
            Why::HasPlace => "fits an empty slot",
            Why::ByHand => "created manually",
            Why::Unsure => "last outcome unknown",
            Why::Destroying => "group being destroyed",
        })
    }
}
