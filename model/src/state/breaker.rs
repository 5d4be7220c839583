//! Suspends healing while so many members are unhealthy that they probably share a cause.

use super::bounds::Bounds;
use super::group::GroupState;
use crate::failpoints::{Protection, is_left_out};
use crate::group::remediation::Breaker;
use crate::ids::InstanceRef;

impl GroupState {
    /// Why no member is restarted or replaced for its health now; none when members may be.
    pub fn breaker(&self, bounds: &Bounds) -> Option<Breaker> {
        self.tripped_by(self.roster.unhealthy(), bounds).or_else(|| {
            (self.roster.unhealthy() > 0 && bounds.probes_fail && self.has_breaker(bounds))
                .then(|| Breaker::ProbesFail { flavor: self.template().template.flavor.plugin.clone() })
        })
    }

    /// Like [`GroupState::breaker`], right before a restart or replacement. Members that still boot count as unhealthy.
    pub fn breaker_now(&self, bounds: &Bounds) -> Option<Breaker> {
        self.tripped_by(self.desired().saturating_sub(self.roster.ready()), bounds)
            .or_else(|| self.breaker(bounds))
    }

    /// Whether the breaker would open if this many ready members turned out to be unhealthy.
    pub(crate) fn would_trip_with(&self, suspects: usize, bounds: &Bounds) -> bool {
        self.tripped_by(self.desired().saturating_sub(self.roster.ready()) + suspects, bounds).is_some()
    }

    fn has_breaker(&self, bounds: &Bounds) -> bool {
        (bounds.level < 3 || self.spec.healing.has_breaker()) && !is_left_out(Protection::Breaker)
    }

    fn tripped_by(&self, unhealthy: usize, bounds: &Bounds) -> Option<Breaker> {
        // An operator already knows about the members that are excluded from healing.
        let is_out = |instance: &InstanceRef| self.occupied(instance).is_some_and(|it| !it.is_ready());
        let ignored = self.care.marks.iter().filter(|(it, mark)| mark.is_left_alone() && is_out(it)).count();
        let unhealthy = unhealthy.saturating_sub(ignored + self.care.unreachable as usize);
        let most = self.spec.healing.most_ill(self.desired());
        let nobody_is_well = unhealthy > 1 && self.roster.ready() == 0;
        (self.has_breaker(bounds) && (unhealthy > most || nobody_is_well))
            .then(|| Breaker::TooManyUnhealthy { unhealthy, most: most.min(unhealthy - 1) })
    }
}
