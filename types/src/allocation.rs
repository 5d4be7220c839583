//! How many members a group has, and whether they have names.

use std::collections::BTreeSet;

use crate::ids::LogicalId;

/// How many members, and whether they have names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Allocation {
    /// Cattle: interchangeable, any number of them.
    Size(u32),
    /// Pets: exactly these, each keeping its identity. Never empty, no id twice.
    LogicalIds(Vec<LogicalId>),
}

/// `Allocation.Min` and `Allocation.Max`: the range within which a group may be resized. Since feature level 3.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SizeLimits {
    pub min: Option<u32>,
    pub max: Option<u32>,
    /// The spec has no `Size`, so a commit keeps the group's current size. A new group starts at `min`.
    pub keeps_size: bool,
}

impl SizeLimits {
    /// The allowed size that is nearest to `size`.
    pub fn nearest(&self, size: u32) -> u32 {
        size.max(self.min.unwrap_or(0)).min(self.max.unwrap_or(u32::MAX))
    }

    pub fn allows(&self, size: u32) -> bool {
        self.nearest(size) == size
    }

    /// Names the limit that `size` violates.
    pub fn violation(&self, size: u32) -> String {
        match self.nearest(size) {
            min if min > size => format!("size {size} is below Allocation.Min, which is {min}"),
            max => format!("size {size} is above Allocation.Max, which is {max}"),
        }
    }
}

impl Allocation {
    /// How many members are desired.
    pub fn count(&self) -> usize {
        match self {
            Allocation::Size(n) => *n as usize,
            Allocation::LogicalIds(ids) => ids.len(),
        }
    }

    /// How many of its slots `other` does not have.
    pub fn added_since(&self, other: &Allocation) -> usize {
        match (self, other) {
            (Allocation::LogicalIds(ids), Allocation::LogicalIds(others)) => {
                let others: BTreeSet<&LogicalId> = others.iter().collect();
                ids.iter().filter(|id| !others.contains(id)).count()
            }
            (Allocation::Size(size), Allocation::Size(other)) => size.saturating_sub(*other) as usize,
            (Allocation::Size(_), Allocation::LogicalIds(_))
            | (Allocation::LogicalIds(_), Allocation::Size(_)) => self.count(),
        }
    }

    /// Whether it has a slot that `other` does not have, or slots of another kind.
    pub fn wants_more_than(&self, other: &Allocation) -> bool {
        self.added_since(other) > 0 || self.logical_ids().is_some() != other.logical_ids().is_some()
    }

    pub fn logical_ids(&self) -> Option<&[LogicalId]> {
        match self {
            Allocation::Size(_) => None,
            Allocation::LogicalIds(ids) => Some(ids),
        }
    }
}
