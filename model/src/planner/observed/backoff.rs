//! What failed, and when it is tried again.

use crate::group::spec::Healing;
use crate::ids::Revision;
use crate::limits::MANAGERS_REST;
use crate::time::Timestamp;

/// A slot, or an instance, that failed, and when it is tried again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backoff {
    /// When the first of the failures in a row was.
    pub since: Timestamp,
    /// How many there were in a row.
    pub failures: u32,
    /// How many of them were definite refusals for lack of capacity or quota.
    pub capacity_refusals: u32,
    /// The template of the group that failed: another one is tried at once.
    pub template: Revision,
    pub until: Timestamp,
    pub message: String,
}

/// When the first and the latest of a series of refusals came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Refusals {
    pub since: Timestamp,
    pub last: Timestamp,
}

impl Refusals {
    /// The series after another refusal of a drain. It continues across a rollout's wait for an unhealthy manager, but not across a
    /// longer pause.
    pub fn and_one(earlier: Option<Self>, now: Timestamp, healing: &Healing) -> Self {
        let max_gap = healing.managers_recovery_timeout() + MANAGERS_REST;
        Self { since: earlier.filter(|it| now < it.last + max_gap).map_or(now, |it| it.since), last: now }
    }
}

/// An attempt whose outcome is not known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unsure {
    /// When the call ended here; it may still take effect there until its limit has passed.
    pub ended_at: Timestamp,
    pub retry_at: Timestamp,
    pub message: String,
}

/// How often in a row a member was not shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Absence {
    /// When the first look began that did not show it.
    pub since: Timestamp,
    /// The same, whatever listings failed in between.
    pub first: Timestamp,
    /// When the last listing began that may have shown it.
    pub last_seen: Timestamp,
    pub listings_seen: u32,
}

/// Why a plugin cannot be asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    pub since: Timestamp,
    pub message: String,
    /// The provider's rate limit is the cause, so waiting helps.
    pub is_throttled: bool,
}

impl Trouble {
    pub fn new(since: Timestamp, message: String) -> Self {
        Self { since, message, is_throttled: false }
    }
}
