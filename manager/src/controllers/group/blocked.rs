//! Has a new machine replaced if a download site blocks its address.

use model::boot::MAX_BLOCKED_MACHINES;
use model::limits::REMEDIES_WINDOW;
use model::{GroupState, Health, InstanceRef, Timestamp};
use spi::Verdict;

use super::Reconciler;
use crate::world::World;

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
        let (blocked, slot) = (&mut self.observed.blocked, &boot.seat.slot);
        blocked.retain(|it, (_, at)| now.since(*at) < REMEDIES_WINDOW || group.occupied(it).is_some());
        self.always_blocked.retain(|_, at| now.since(*at) < REMEDIES_WINDOW);
        blocked.entry(instance.clone()).or_insert((slot.clone(), now));
        if blocked.values().filter(|(it, _)| it == slot).count() > MAX_BLOCKED_MACHINES {
            self.always_blocked.insert(slot.clone(), now);
        }
        // Other addresses have not helped, so this is an ordinary failed boot.
        if self.always_blocked.contains_key(slot) {
            blocked.retain(|_, (it, _)| it != slot);
            return Some(verdict);
        }
        let message = "a download site blocks its address, so it is being replaced";
        Some(Verdict::new(Health::Unknown, message.to_owned()))
    }
}
