//! Creations that outlast their call, and can fail after the machine was listed.

use std::sync::atomic::Ordering;

use manager::Work;
use model::limits::CAPACITY_REFUSALS;
use model::{InstanceId, Outcome};
use tokio::time::Instant;

use super::instance::Behaviour;
use super::state::{Provider, refused};

impl Provider {
    /// Does the last step of a creation if it is due, or deletes the machine if it has failed. Returns `None` while it is pending.
    pub(crate) fn continue_creation(&mut self, work: &Work, id: &InstanceId) -> Option<Outcome> {
        let (now, machine) = (Instant::now(), self.find(id.as_str())?);
        let Some(until) = machine.open_until else { return Some(Outcome::Done(id.clone())) };
        if now < until || self.is_unreachable(machine.zone) {
            return None;
        }
        let (at, is_full) = (machine.at.clone(), self.full_zone == machine.zone);
        match self.get_mut(&at) {
            Some(machine) if is_full || machine.behaviour == Behaviour::FailsLate => {
                machine.gone_at = Some(now)
            }
            Some(machine) => {
                machine.open_until = None;
                machine.booted_at += now - machine.created_at;
                machine.draw_lifetime();
                self.note(format!("the creation of {at} has ended"));
                return Some(Outcome::Done(id.clone()));
            }
            None => {}
        }
        self.note(format!("the creation of {at} has failed"));
        self.count(if is_full { "a late shortage" } else { "a creation that failed late" });
        work.notes.has_failed_late.store(true, Ordering::Relaxed);
        work.notes.capacity_refusals.store(if is_full { CAPACITY_REFUSALS } else { 0 }, Ordering::Relaxed);
        Some(refused("the creation has failed"))
    }
}
