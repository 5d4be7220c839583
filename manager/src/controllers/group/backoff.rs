//! How long a slot or an instance waits after a failed call or a denied action.

use std::time::Duration;

use model::answer::Denial;
use model::observed::Backoff;
use model::report::Claim;
use model::{GroupState, InstanceRef, Millis, Revision, Slot, Timestamp};

use super::{FIRST_PAUSE, LAST_PAUSE, Reconciler};
use crate::world::World;

impl<W: World> Reconciler<W> {
    /// Backs off from an instance without a slot, longer after each failure in a row.
    pub(super) fn hold_off(
        &mut self,
        instance: InstanceRef,
        template: Revision,
        now: Timestamp,
        message: &str,
    ) {
        let failures = self.strays.entry(instance.clone()).or_default();
        *failures += 1;
        let before = self.observed.held_off.get(&instance);
        let backoff = Backoff {
            since: before.map_or(now, |before| before.since),
            failures: *failures,
            capacity_refusals: 0,
            template,
            until: now + pause_after(*failures),
            message: message.to_owned(),
        };
        self.observed.held_off.insert(instance, backoff);
    }

    /// What was denied is claimed again after a pause, unless the state that it was planned from was simply not the
    /// latest.
    pub(super) fn on_denial(&mut self, group: &GroupState, claim: &Claim, why: Denial, now: Timestamp) {
        tracing::debug!(group = %self.id, %why, "a planned action was denied");
        if matches!(why, Denial::OtherTerm | Denial::OtherRevision | Denial::Paused) {
            return;
        }
        let message = format!("denied: {why}");
        let template = match claim {
            Claim::Provision { creation, .. } | Claim::Replace { creation, .. } if creation.stable => {
                group.fallback()
            }
            _ => None,
        };
        let template = template.unwrap_or(group.target);
        // Groups that were planned at the same time compete for the cluster's limits. Losing is not a failure of the slot.
        if let (
            Denial::TooManyOpen
            | Denial::Ceiling
            | Denial::SlotTaken
            | Denial::EnoughMembers
            | Denial::TrialFull,
            Claim::Provision { slot, .. }
            | Claim::Replace { slot, .. }
            | Claim::Destroy { slot: Some(slot), .. },
        ) = (&why, claim)
        {
            self.hold_slot(slot.clone(), template, 0, now, message);
            return;
        }
        match claim {
            Claim::Provision { slot, .. } | Claim::Replace { slot, .. } => {
                self.slot_failed(slot.clone(), template, now, message)
            }
            Claim::Destroy { slot: Some(slot), .. } => {
                self.slot_failed(slot.clone(), group.target, now, message)
            }
            Claim::Destroy { instance, slot: None, template, .. } => {
                self.hold_off(
                    InstanceRef::new(group.plugin_of(*template), instance),
                    group.target,
                    now,
                    &message,
                );
            }
            Claim::Label { instance } => {
                self.hold_off(
                    InstanceRef::new(group.plugin_of(group.target), instance),
                    group.target,
                    now,
                    &message,
                );
            }
        }
    }

    /// Backs off from a slot, longer after each failure in a row.
    pub(super) fn slot_failed(&mut self, slot: Slot, template: Revision, now: Timestamp, message: String) {
        self.hold_slot(slot, template, 1, now, message);
    }

    /// The same, after as many more failures of this template.
    pub(super) fn hold_slot(
        &mut self,
        slot: Slot,
        template: Revision,
        more: u32,
        now: Timestamp,
        message: String,
    ) -> &mut Backoff {
        let before = self.observed.backoff.get(&slot).filter(|before| before.template == template);
        let (since, failures) = before.map_or((now, more), |before| (before.since, before.failures + more));
        let until = now + if more == 0 { FIRST_PAUSE } else { pause_after(failures) };
        let capacity_refusals = before.map_or(0, |before| before.capacity_refusals);
        let backoff = Backoff { since, failures, capacity_refusals, template, until, message };
        self.observed.unprepared.remove(&slot);
        self.observed.backoff.remove(&slot);
        self.observed.backoff.entry(slot).or_insert(backoff)
    }
}

/// Doubles with every failure, with a jitter of a fifth, so that many slots are not attempted again at
/// the same moment.
pub(super) fn pause_after(failures: u32) -> Millis {
    Millis(doubled(FIRST_PAUSE, LAST_PAUSE, failures).0 * raft::between(80, 120) / 100)
}

pub(super) fn doubled(first: Millis, max: Millis, failures: u32) -> Millis {
    let backoff = spi::Backoff::new(Duration::from_millis(first.0), Duration::from_millis(max.0));
    Millis(backoff.after(failures).as_millis() as u64)
}
