//! The desired state, as a user declares it. Valid by type: a [`GroupSpec`] need not be checked again.

mod check;
mod updating;
mod window;

use crate::ids::{GroupId, ObjectKey};
use crate::limits::{
    BOOTS_WITHIN, GROUPS_ASKED_AT_REST, HEALTH_AT_REST, ILL_AT_ONCE, MAX_MEMBERS, MAX_SPEC_BYTES, NAMED_GONE,
    UNHEALTHY_FOR,
};
use crate::problem::counted;
use crate::time::Millis;

pub use check::{SpecError, check_allocation, check_limited_allocation};
pub use types::{Allocation, SizeLimits, Template};
pub use updating::{Amount, Canary, Disruption, HealthGate, OnFailure, Updating};
pub(crate) use window::time_of_week;
pub use window::{Window, Windows};

/// Everything that can be declared. Closed: each kind has its own reconciler, and its own form in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Spec {
    Group(GroupSpec),
}

impl Spec {
    pub fn key(&self) -> ObjectKey {
        match self {
            Spec::Group(group) => ObjectKey::group(&group.id),
        }
    }

    /// The feature level whose programs know all of this.
    pub fn level(&self) -> u32 {
        match self {
            Spec::Group(group) if group.discards_data => 5,
            Spec::Group(group) if group.size_limits != SizeLimits::default() => 3,
            Spec::Group(group) => {
                let is_new = group.healing != Healing::default()
                    || group.majors != Majors::default()
                    || group.updating.is_of_level_2();
                if is_new { 2 } else { 0 }
            }
        }
    }

    pub fn as_group(&self) -> Option<&GroupSpec> {
        match self {
            Spec::Group(group) => Some(group),
        }
    }
}

impl From<GroupSpec> for Spec {
    fn from(group: GroupSpec) -> Self {
        Spec::Group(group)
    }
}

/// What is done about members that are missing, stopped, ill, or do not become ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Healing {
    /// How long listings must lack a member, without notice of its plugin, before it is considered gone; if none,
    /// [`NAMED_GONE`] for pets, and as soon as listings prove it for cattle.
    pub absent_for: Option<Millis>,
    /// Start members that have stopped or failed, where the plugin can (`Start/0.1.0`).
    pub start: bool,
    /// How long after it was made a member may take to become ready, before it counts as failed; [`BOOTS_WITHIN`] if none.
    pub boot_deadline: Option<Millis>,
    /// How long a member may be of no use before it is restarted or replaced; [`UNHEALTHY_FOR`] if none.
    pub unhealthy_for: Option<Millis>,
    /// Whether members that stay of no use are replaced; if it is not said, cattle are and pets are not.
    pub replace: Option<bool>,
    /// When more members than this are ill at once, none is restarted or replaced; if none, a fifth of the group, and at
    /// least [`ILL_AT_ONCE`].
    pub max_unhealthy: Option<Amount>,
    /// How often members at rest are asked how they are; [`HEALTH_AT_REST`] if none.
    pub check_every: Option<Millis>,
}

impl Healing {
    /// How long listings must lack a member, with a name or without, before it is considered gone.
    pub fn absence(&self, named: bool) -> Millis {
        self.absent_for.unwrap_or(if named { NAMED_GONE } else { Millis(0) })
    }

    /// How long a member may take to become ready for the first time.
    pub fn boots_within(&self) -> Millis {
        self.boot_deadline.unwrap_or(BOOTS_WITHIN)
    }

    /// How long a member may be unhealthy: `UnhealthyFor` or its default.
    pub fn patience(&self) -> Millis {
        self.unhealthy_for.unwrap_or(UNHEALTHY_FOR)
    }

    /// How long a flapping member must stay healthy until its failures are forgotten.
    pub fn flap_memory(&self) -> Millis {
        self.patience().max(crate::limits::MIN_FLAP_MEMORY)
    }

    /// Whether members of such a group are replaced when they stay unhealthy.
    pub fn replaces(&self, allocation: &Allocation) -> bool {
        self.replace.unwrap_or(matches!(allocation, Allocation::Size(_)))
    }

    /// How many members may be ill at once before nobody is treated for it any more.
    pub fn most_ill(&self, size: usize) -> usize {
        self.max_unhealthy.map_or_else(|| (size / 5).max(ILL_AT_ONCE), |most| most.rounded_down(size).max(1))
    }

    /// How long the machine of a manager gets to recover. After a partition, that can take longer than `UnhealthyFor`.
    pub fn managers_recovery_timeout(&self) -> Millis {
        self.patience().max(crate::limits::MANAGERS_REST)
    }

    /// `MaxUnhealthy: 100%` turns the breaker off.
    pub fn has_breaker(&self) -> bool {
        self.max_unhealthy != Some(Amount::Percent(100))
    }

    /// How often members at rest are asked how they are, in a cluster of so many groups.
    pub fn asked_every(&self, groups: usize) -> Millis {
        self.check_every.unwrap_or(HEALTH_AT_REST.max(Millis(1000 * groups as u64 / GROUPS_ASKED_AT_REST)))
    }
}

/// The major versions that the plugins of a group must have, where its spec names them. They determine no instance: a plugin
/// of another version makes none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Majors {
    pub instance: Option<u32>,
    pub flavor: Option<u32>,
}

/// A group as declared: valid, complete, and without the text it came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSpec {
    pub id: GroupId,
    /// In a stored spec this is the current size, which a resize changes without a new revision.
    pub allocation: Allocation,
    pub size_limits: SizeLimits,
    pub template: Template,
    pub majors: Majors,
    pub updating: Updating,
    pub healing: Healing,
    /// `Data: Discard`: members are destroyed whatever volumes they hold. Since feature level 5.
    pub discards_data: bool,
}

impl GroupSpec {
    pub const LARGEST: usize = MAX_SPEC_BYTES;
    pub const MOST_MEMBERS: u32 = MAX_MEMBERS;

    /// The other spec with what a rollout of this one brings: the size and the rules stay.
    #[must_use]
    pub fn rolled_into(&self, other: &Self) -> Self {
        Self { template: self.template.clone(), majors: self.majors, ..other.clone() }
    }

    /// The spec that is stored when this one is committed over `stored`. A spec without `Size` takes the current size.
    #[must_use]
    pub fn committed_over(&self, stored: Option<&Self>) -> Self {
        match stored.map(|it| &it.allocation) {
            Some(Allocation::Size(size)) if self.size_limits.keeps_size => {
                Self { allocation: Allocation::Size(self.size_limits.nearest(*size)), ..self.clone() }
            }
            _ => self.clone(),
        }
    }

    /// It in a few words.
    pub fn describe(&self) -> String {
        let members = match &self.allocation {
            Allocation::Size(n) => format!("size {n}"),
            Allocation::LogicalIds(ids) => counted(ids.len(), "logical ID"),
        };
        format!("{members} of {} with {}", self.template.instance.plugin, self.template.flavor.plugin)
    }

    /// Bytes that the opaque properties take.
    pub fn weight(&self) -> usize {
        self.template.instance.properties.as_json().len() + self.template.flavor.properties.as_json().len()
    }
}
