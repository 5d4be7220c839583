//! Turns the signals into a number of members. The largest demand wins.

use model::Timestamp;

use crate::decision::{Level, members};
use crate::inputs::{Measure, MemberState, Reading, Signal};
use crate::pass::Pass;

/// An average this close to its target causes no change.
const TOLERANCE: f64 = 0.1;

#[derive(Default)]
pub(crate) struct Demand {
    pub(crate) size: u32,
    /// The signal that asks for `size`, with its arithmetic.
    pub(crate) reason: String,
    /// The first signal without a value.
    pub(crate) missing: Option<String>,
    pub(crate) is_awaited: bool,
}

impl Demand {
    pub(crate) fn raise(&mut self, size: u32, reason: String) {
        if size > self.size || size == self.size && self.reason.is_empty() {
            (self.size, self.reason) = (size, reason);
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.missing.is_none() && !self.is_awaited
    }
}

impl Pass<'_> {
    /// The value of a reading. Without one, the demand becomes incomplete.
    pub(crate) fn value<'r, T>(
        &mut self,
        name: &str,
        reading: &'r Reading<T>,
        demand: &mut Demand,
    ) -> Option<&'r T> {
        match reading {
            Reading::Value(value) => return Some(value),
            Reading::Awaited => {
                demand.is_awaited = true;
                self.note(name, Level::Waiting, "waiting for the first reading");
            }
            Reading::Missing(why) => self.lacks(name, why, demand),
        }
        None
    }

    fn lacks(&mut self, name: &str, why: &str, demand: &mut Demand) {
        demand.missing.get_or_insert_with(|| name.to_owned());
        self.note(name, Level::Trouble, format!("no data, so no member within Max is removed: {why}"));
    }

    /// Adds `Spare` to a measured need.
    pub(crate) fn measured(&mut self, name: &str, needed: u32, mut arithmetic: String, demand: &mut Demand) {
        if self.policy.spare > 0 {
            arithmetic += &format!(", plus {} spare", self.policy.spare);
        }
        demand.raise(needed.saturating_add(self.policy.spare), format!("{name}: {arithmetic}"));
        self.note(name, Level::Steady, arithmetic);
    }

    pub(crate) fn ready(&self) -> u32 {
        self.groups.iter().map(|it| it.count(MemberState::Doubtful)).sum()
    }

    pub(crate) fn read_signal(&mut self, Signal { name, reading }: &Signal, demand: &mut Demand) {
        match self.value(name, reading, demand) {
            None => {}
            Some(Measure::Scheduled(None)) => self.note(name, Level::Steady, "not active"),
            Some(Measure::Scheduled(Some(size))) => {
                let text = format!("active, with at least {}", members(*size));
                demand.raise(*size, format!("{name}: {text}"));
                self.note(name, Level::Steady, text);
            }
            Some(Measure::Total { value, target }) => {
                let needed = round_up(value / target);
                self.measured(
                    name,
                    needed,
                    format!("{} / {target} per member = {}", short(*value), members(needed)),
                    demand,
                );
            }
            Some(Measure::Average { .. }) if self.ready() == 0 => {
                self.lacks(name, "an average needs a ready member", demand)
            }
            Some(Measure::Average { value, target, warmup }) => {
                // Members that were added only to be exchanged or stopped are no reason for more.
                let lasting =
                    self.memory.enough.iter().find(|it| it.since.is_none()).map_or(u32::MAX, |it| it.size);
                let (ratio, ready) = (value / target, self.ready().min(lasting));
                let mut needed = round_up(f64::from(ready) * ratio);
                let mut text = format!("{ready} ready x {} / {target} = {}", short(*value), members(needed));
                let before = self.memory.grown.filter(|(at, _)| self.now < Timestamp(*at) + *warmup);
                let present = self.total().saturating_sub(self.policy.spare);
                if (ratio - 1.0).abs() <= TOLERANCE {
                    needed = ready.saturating_sub(self.policy.spare);
                    text = format!(
                        "{} is within 10% of {target}, so {} are enough",
                        short(*value),
                        members(needed)
                    );
                } else if let Some((_, before)) = before.filter(|it| needed > present && it.1 < ready) {
                    // The value may still be that of the members from before.
                    needed = round_up(f64::from(before) * ratio).max(present);
                    text += &format!(", limited to {needed} during Warmup");
                }
                self.measured(name, needed, text, demand);
            }
        }
    }
}

/// 2.1 / 0.7 is slightly above 3 in floating point.
fn round_up(value: f64) -> u32 {
    (value - 1e-9).ceil() as u32
}

fn short(value: f64) -> f64 {
    (value * 1000.0).round() / 1000.0
}
