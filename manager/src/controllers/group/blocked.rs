//! Has a new machine replaced if a download site blocks its address.

use std::collections::BTreeMap;

use model::boot::MAX_BLOCKED_MACHINES;
use model::limits::REMEDIES_WINDOW;
use model::{GroupState, Health, InstanceRef, Slot, Timestamp};
use spi::Verdict;

use super::Reconciler;
use crate::world::World;

/// Whether `slot` is past the limit. If so, its machines leave `blocked`, from which the planner replaces them.
fn gives_up_on(
    slot: &Slot,
    blocked: &mut BTreeMap<InstanceRef, (Slot, Timestamp)>,
    always_blocked: &mut BTreeMap<Slot, Timestamp>,
    now: Timestamp,
) -> bool {
    always_blocked.retain(|_, at| now.since(*at) < REMEDIES_WINDOW);
    if blocked.values().filter(|(it, _)| it == slot).count() > MAX_BLOCKED_MACHINES {
        always_blocked.insert(slot.clone(), now);
    }
    blocked.retain(|_, (it, _)| !always_blocked.contains_key(it));
    always_blocked.contains_key(slot)
}

impl<W: World> Reconciler<W> {
    /// The verdict on a member whose boot is unfinished. A blocked address is no fault of the template, so it fails no rollout.
    pub(super) fn unfinished_boot(
        &mut self,
        group: &GroupState,
        instance: &InstanceRef,
        now: Timestamp,
    ) -> Option<Verdict> {
        let verdict = self.shared.world.unfinished_boot(group, instance)?;
        if verdict.health != Health::Unhealthy || !group.spec.healing.replaces(&group.spec.allocation) {
            return Some(verdict);
        }
        let state = self.shared.replica.published().state;
        let Some((_, boot)) = state.boot_of(group, instance).filter(|(_, it)| it.is_blocked()) else {
            return Some(verdict);
        };
        let blocked = &mut self.observed.blocked;
        blocked.retain(|it, (_, at)| now.since(*at) < REMEDIES_WINDOW || group.occupied(it).is_some());
        blocked.entry(instance.clone()).or_insert((boot.seat.slot.clone(), now));
        // Other addresses have not helped, so this is an ordinary failed boot.
        if gives_up_on(&boot.seat.slot, blocked, &mut self.always_blocked, now) {
            return Some(verdict);
        }
        let message = "a download site blocks its address, so it is being replaced";
        Some(Verdict::new(Health::Unknown, message.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use model::InstanceId;

    use super::*;

    #[test]
    fn a_slot_gets_two_replacements_for_blocked_addresses_in_an_hour() {
        let mut always_blocked = BTreeMap::new();
        let mut blocked = BTreeMap::new();
        let mut is_replaced = |id: &str, slot: u32, now: Timestamp| {
            let instance = InstanceRef::of_any_plugin(&InstanceId::new(id));
            blocked.insert(instance.clone(), (Slot::Ordinal(slot), now));
            let gives_up = gives_up_on(&Slot::Ordinal(slot), &mut blocked, &mut always_blocked, now);
            assert_eq!(blocked.contains_key(&instance), !gives_up);
            !gives_up
        };
        let now = Timestamp(0);
        let replaced = ["a", "a", "b", "c", "c", "d"].map(|id| is_replaced(id, 0, now));
        assert_eq!(replaced, [true, true, true, false, false, false]);
        assert!(is_replaced("in another slot", 1, now));
        assert!(is_replaced("later", 0, now + REMEDIES_WINDOW));
    }
}
