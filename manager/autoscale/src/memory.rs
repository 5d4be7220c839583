//! The timers of an autoscaler. They are replicated as JSON, so this is a stored format. Times are milliseconds since 1970.

use std::collections::BTreeMap;

use model::{Millis, Timestamp};
use serde::{Deserialize, Serialize};

/// Dropping the oldest step can only delay a shrink.
const MAX_STEPS: usize = 64;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Memory {
    /// Since when the demand has been above the size.
    pub(crate) shortage_since: Option<u64>,
    /// The sizes that would have been enough, from the largest and oldest to the smallest and newest.
    pub(crate) enough: Vec<Step>,
    /// The sum of the groups' sizes after the last decision.
    pub(crate) size: Option<u32>,
    /// When the groups last grew, and how many members were ready then.
    pub(crate) grown: Option<(u64, u32)>,
    /// The groups without capacity.
    pub(crate) exhausted: BTreeMap<String, Exhausted>,
    /// No member is moved to a preferred group before this time.
    pub(crate) no_return_until: u64,
    /// The all-or-nothing allocation in progress.
    pub(crate) allocation: Option<Allocation>,
    /// Failed allocations whose machines are being given back.
    pub(crate) releasing: Vec<Allocation>,
    /// The latest recommendation of a dry run.
    pub(crate) recommended: Option<u32>,
}

/// The demand has been at most `size` since a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Step {
    pub(crate) size: u32,
    /// `None` if the members above `size` were added only to be exchanged or stopped. No delay applies to them.
    pub(crate) since: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Exhausted {
    pub(crate) until: u64,
    pub(crate) cause: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Allocation {
    pub(crate) group: String,
    /// The group's size before.
    pub(crate) from: u32,
    pub(crate) began: u64,
}

impl Memory {
    /// Starts the delays again, because they were measured with other signals.
    pub fn reset_delays(&mut self) {
        self.shortage_since = None;
        self.enough.clear();
    }

    /// Replaces the name of each group.
    pub fn rename_groups(&mut self, current: impl Fn(&str) -> String) {
        self.exhausted = std::mem::take(&mut self.exhausted)
            .into_iter()
            .map(|(group, it)| (current(&group), it))
            .collect();
        self.allocation.iter_mut().chain(&mut self.releasing).for_each(|it| it.group = current(&it.group));
    }

    /// Whether the groups have more members than the demand.
    pub fn expects_shrink(&self) -> bool {
        !self.enough.is_empty()
    }

    pub(crate) fn record_demand(&mut self, demand: u32, total: u32, now: Timestamp) {
        let mut since = Some(now.0);
        while let Some(step) = self.enough.pop_if(|it| it.size <= demand) {
            since = step.since;
        }
        self.enough.push(Step { size: demand, since });
        self.enough.retain(|it| it.size < total);
        if self.enough.len() > MAX_STEPS {
            self.enough.remove(0);
        }
    }

    /// The smallest size that has been enough for the whole delay.
    pub(crate) fn enough_for(&self, delay: Millis, now: Timestamp, is_settled: bool) -> Option<Step> {
        self.enough
            .iter()
            .rfind(|it| it.since.map_or(is_settled, |since| Timestamp(since) + delay <= now))
            .copied()
    }
}
