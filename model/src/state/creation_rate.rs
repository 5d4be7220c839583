//! Limits how quickly a group creates instances.

use super::group::GroupState;
use crate::limits::{RATE_BASE, RATE_PER_MEMBER, RATE_WINDOW};
use crate::time::{Millis, Timestamp};

impl GroupState {
    /// The time of the rate window that one created instance uses up.
    fn price(&self) -> Millis {
        let most = RATE_BASE + RATE_PER_MEMBER * self.desired() as u64;
        Millis((RATE_WINDOW.0 / most).max(1))
    }

    /// Until when the rate is used up, by a clock that may have been set back.
    fn paid(&self, now: Timestamp) -> Timestamp {
        self.paid_until.clamp(now, now + RATE_WINDOW)
    }

    /// How many instances may be created now by the rate limit.
    pub fn may_make(&self, now: Timestamp) -> usize {
        ((now + RATE_WINDOW).since(self.paid(now)).0 / self.price().0) as usize
    }

    /// When at least one instance may be created by the rate limit.
    pub fn may_make_from(&self, now: Timestamp) -> Timestamp {
        (self.paid(now) + self.price() - RATE_WINDOW).max(now)
    }

    /// Counts one created instance; false when the rate is used up.
    pub(super) fn pay(&mut self, now: Timestamp) -> bool {
        let may = self.may_make(now) > 0;
        if may {
            self.paid_until = self.paid(now) + self.price();
        }
        may
    }

    /// Lets the rate limit allow `instances` more.
    pub(super) fn refund(&mut self, instances: u32, now: Timestamp) {
        self.paid_until = self.paid(now) - self.price() * u64::from(instances);
    }
}
