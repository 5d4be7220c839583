//! What is remembered of members that were of no use, and of single members that an operator spoke about.

use std::fmt;

use imbl::OrdMap;

use crate::ids::{InstanceRef, PluginName, Revision, Slot};
use crate::limits::{MOST_PRESERVED, MOST_REMEDIES, REMEDIES_PAUSE, REMEDIES_WINDOW};
use crate::time::{Millis, Timestamp};

/// What the managers agree on about single members, beside the roster: few members have anything here. Since feature
/// level 2.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Care {
    /// By instance, as long as it is a member.
    pub marks: OrdMap<InstanceRef, Mark>,
    /// How often healing has replaced the member of each slot. Since feature level 3, a rollout resets these counts.
    pub remedies: OrdMap<Slot, Remedies>,
    /// Instances that left their slots to be inspected, and since when: they are left as they are.
    pub preserved: OrdMap<InstanceRef, Timestamp>,
    /// When so many served again that ill members are seen to: whoever still seems ill then has its time once more, for it
    /// may get well with the others.
    pub calm_since: Timestamp,
    /// How many members that are not ready are in unreachable zones. The breaker does not count them, so that the outage of one
    /// zone does not stop healing in the others. Since feature level 3.
    pub unreachable: u32,
}

/// What is said of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Mark {
    /// Neither a rollout, nor scaling in, nor its health ends it.
    pub protected: bool,
    /// Nothing is done about its health.
    pub ignored: bool,
    /// What an operator wants to be done with it, once.
    pub asked: Option<Asked>,
    /// When it was restarted because it was unhealthy.
    pub restarted: Option<Timestamp>,
    /// Since when it has no work, by an operator's word.
    pub drained: Option<Timestamp>,
    /// Its flavor brings it to another template while it runs.
    pub updated: Option<InPlace>,
    /// Its drain for a restart has begun. Whatever becomes of the restart, it gets work again afterwards. Since feature level 4.
    pub needs_activation: bool,
    /// Since when a user keeps it drained with the orchestrator's own tools. Since feature level 5.
    pub maintenance: Option<Timestamp>,
    /// When its pending restart was ordered. This identifies the restart to its agent. Since feature level 5.
    pub restart_ordered: Option<Timestamp>,
}

/// A member that gets another template without another instance in its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InPlace {
    /// When that began.
    pub since: Timestamp,
    /// Its flavor has done it, and called it healthy after that.
    pub done: bool,
    /// Set if the member is drained for the update: the template to which it returns if the update is undone. Since feature level 5.
    pub from: Option<Revision>,
}

/// What a change of the template does to a running member, from the mildest to the most disruptive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// The member changes while it serves.
    Live,
    /// The member is drained, changes, and serves again.
    Drain,
    Replace,
}

/// An unfinished update for which a member is drained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DisruptiveUpdate {
    pub since: Timestamp,
    pub from: Revision,
}

impl Mark {
    /// What is to be done with the member next.
    pub fn order(&self) -> Option<Asked> {
        self.asked.or(self.needs_activation.then_some(Asked::Activate))
    }

    /// Whether nothing is done about its health.
    pub fn is_left_alone(&self) -> bool {
        self.ignored || self.drained.is_some() || self.maintenance.is_some()
    }

    /// Whether its flavor has still to bring it to its template.
    pub fn is_updating(&self) -> bool {
        self.updated.is_some_and(|it| !it.done)
    }

    pub fn disruptive_update(&self) -> Option<DisruptiveUpdate> {
        let update = self.updated.filter(|it| !it.done)?;
        Some(DisruptiveUpdate { since: update.since, from: update.from? })
    }

    /// Whether the member is being drained, restarted or updated with a drain, or is about to be.
    pub fn is_disrupted(&self) -> bool {
        matches!(self.asked, Some(Asked::Restart | Asked::Drain))
            || self.needs_activation
            || self.disruptive_update().is_some()
    }
}

/// What an operator wants to be done with a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asked {
    /// Another takes its slot, within what disruptions may cost.
    Replace,
    Restart,
    /// It goes now, whatever that costs; its slot is filled again if it is wanted.
    Destroy,
    /// The same, and its group was made smaller by it.
    Shrink,
    /// Its work is to move away.
    Drain,
    /// It is to get work again.
    Activate,
    /// Its provider is about to take it away. It goes now, even if the group cannot spare it.
    Interrupted,
    /// The group stopped waiting for its creation, which may therefore never end. It goes now, unless it becomes ready first. Since
    /// feature level 4.
    Abandoned,
}

impl Asked {
    /// Whether the member goes, at once or when another is ready.
    pub fn ends_it(self) -> bool {
        self.ends() || self == Asked::Replace
    }

    /// Whether the member goes at once.
    pub fn ends(self) -> bool {
        matches!(self, Asked::Destroy | Asked::Shrink | Asked::Interrupted | Asked::Abandoned)
    }
}

/// How often the member of a slot was replaced because it was of no use: [`MOST_REMEDIES`] times in an hour, then after
/// pauses that double.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Remedies {
    pub first: Timestamp,
    pub last: Timestamp,
    /// In a row.
    pub count: u32,
}

/// Why nobody in a group is restarted or replaced for its health: it would do more harm than good.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Breaker {
    /// More members are unhealthy than `Healing.MaxUnhealthy` allows, so unhealthy members are not restarted
    /// or replaced automatically. Look for a common cause, such as the image or the network.
    TooManyUnhealthy { unhealthy: usize, most: usize },
    /// The plugin that runs the health checks (the spec's `Flavor`) finds no healthy member in any group that
    /// uses it. The checks themselves may be broken, so unhealthy members are not restarted or replaced
    /// automatically. Check whether that plugin can reach the members.
    ProbesFail { flavor: PluginName },
}

impl Care {
    /// What is said of a member; nothing of most.
    pub fn mark(&self, instance: &InstanceRef) -> Mark {
        self.marks.get(instance).copied().unwrap_or_default()
    }

    /// Changes what is said of a member, and forgets it when that is nothing.
    pub fn update(&mut self, instance: &InstanceRef, change: impl FnOnce(&mut Mark)) {
        let mut mark = self.mark(instance);
        change(&mut mark);
        if mark == Mark::default() {
            self.marks.remove(instance);
        } else {
            self.marks.insert(instance.clone(), mark);
        }
    }

    /// Keeps an instance that left its slot. Of too many, the first are forgotten, and are strays then.
    pub fn preserve(&mut self, instance: &InstanceRef, now: Timestamp) {
        self.preserved.insert(instance.clone(), now);
        while self.preserved.len() > MOST_PRESERVED {
            let first = self.preserved.iter().min_by_key(|(_, since)| **since).map(|(it, _)| it.clone());
            self.preserved.remove(&first.expect("the map is not empty"));
        }
    }

    /// From when on the member of a slot may be replaced for its health again.
    pub fn remedy_from(&self, slot: &Slot) -> Timestamp {
        self.remedies.get(slot).map_or(Timestamp(0), |it| it.next_from())
    }

    /// Takes back the replacement that was counted at this time. Its plugin call was refused, so nothing was replaced.
    pub(crate) fn uncount_remedy(&mut self, slot: &Slot, counted_at: Timestamp) {
        let Some(it) = self.remedies.get(slot).copied().filter(|it| it.last == counted_at) else { return };
        match it.count {
            0 | 1 => self.remedies.remove(slot),
            count => self.remedies.insert(slot.clone(), Remedies { count: count - 1, ..it }),
        };
    }

    /// Counts a member that is replaced for its health.
    pub fn count_remedy(&mut self, slot: &Slot, now: Timestamp) {
        let before = self.remedies.get(slot).copied().unwrap_or_default();
        self.remedies.insert(slot.clone(), before.and_one(now));
        // What was long ago counts for nothing.
        let old: Vec<Slot> =
            self.remedies.iter().filter(|(_, it)| it.is_over(now)).map(|(slot, _)| slot.clone()).collect();
        for slot in old {
            self.remedies.remove(&slot);
        }
    }
}

impl Remedies {
    /// How long the next has to wait after [`MOST_REMEDIES`].
    fn pause(self) -> Millis {
        let doubled = REMEDIES_WINDOW.0 << self.count.saturating_sub(MOST_REMEDIES as u32).min(10);
        Millis(doubled.min(REMEDIES_PAUSE.0))
    }

    /// From when on another may follow.
    pub fn next_from(self) -> Timestamp {
        match (self.count as usize).cmp(&MOST_REMEDIES) {
            std::cmp::Ordering::Less => Timestamp(0),
            std::cmp::Ordering::Equal => self.first + REMEDIES_WINDOW,
            std::cmp::Ordering::Greater => self.last + self.pause(),
        }
    }

    /// Whether its members have been well for so long that the next one that is not begins a new count.
    fn is_over(self, now: Timestamp) -> bool {
        now.since(self.last) >= self.pause() * 2
    }

    fn and_one(self, now: Timestamp) -> Self {
        if self.count == 0 || self.is_over(now) {
            return Self { first: now, last: now, count: 1 };
        }
        Self { last: now, count: self.count.saturating_add(1), ..self }
    }
}

impl Breaker {
    /// The code, for scripts.
    pub fn code(&self) -> &'static str {
        match self {
            Breaker::TooManyUnhealthy { .. } => "TooManyUnhealthy",
            Breaker::ProbesFail { .. } => "ProbesFailTogether",
        }
    }
}

impl fmt::Display for Breaker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Breaker::TooManyUnhealthy { unhealthy, most } => {
                write!(
                    f,
                    "{unhealthy} members are unhealthy, which exceeds the limit of {most} \
                     (Healing.MaxUnhealthy)"
                )
            }
            Breaker::ProbesFail { flavor } => {
                write!(
                    f,
                    "all members that flavor `{flavor}` checks are unhealthy, so the health check itself \
                     may be broken"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whoever replaces as soon as it may: never more than three in any hour, and ever more rarely.
    #[test]
    fn a_slot_that_never_gets_well_is_tried_three_times_an_hour_and_then_ever_more_rarely() {
        for patience in [1, 60, 300, 1800, 3599, 3601] {
            let mut care = Care::default();
            let slot = Slot::Ordinal(1);
            let (mut now, mut all) = (Timestamp(5_000_000), Vec::new());
            for _ in 0..12 {
                now = (now + Millis::seconds(patience)).max(care.remedy_from(&slot));
                care.count_remedy(&slot, now);
                all.push(now);
            }
            for four in all.windows(MOST_REMEDIES + 1) {
                assert!(four[MOST_REMEDIES].since(four[0]) >= REMEDIES_WINDOW, "{patience}: {all:?}");
            }
            let pauses: Vec<Millis> =
                all[MOST_REMEDIES..].windows(2).map(|two| two[1].since(two[0])).collect();
            assert!(pauses.is_sorted() && pauses[7] == REMEDIES_PAUSE, "{patience}: {pauses:?}");
        }
    }

    #[test]
    fn who_was_well_for_long_begins_a_new_count() {
        let mut care = Care::default();
        let slot = Slot::Ordinal(1);
        let start = Timestamp(5_000_000);
        (0..3).for_each(|_| care.count_remedy(&slot, start));
        assert_eq!(care.remedy_from(&slot), start + REMEDIES_WINDOW);
        care.count_remedy(&Slot::Ordinal(2), start + REMEDIES_WINDOW * 2);
        assert_eq!(care.remedies.len(), 1, "the first is forgotten");
        assert_eq!(care.remedy_from(&slot), Timestamp(0));
    }
}
