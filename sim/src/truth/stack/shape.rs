//! The parts that a stack has.

use model::spec::{Amount, OnFailure};
use model::{Millis, Updating};

use crate::truth::one_of;

/// The group that every stack has.
pub(super) const FIRST: &str = "first";

/// `Allocation.Max` of each group.
pub(super) const MAX_SIZE: u32 = 30;

#[derive(Debug, Clone, Copy)]
pub(super) struct Shape {
    pub(super) balancers: usize,
    pub(super) is_autoscaled: bool,
    /// There are two groups, each in a zone of its own. Otherwise one group spreads over all zones.
    pub(super) has_fallback: bool,
    pub(super) warm_pool: u32,
    pub(super) has_probe: bool,
    /// There are also a resource, an enrollment and `gc`.
    pub(super) has_dependents: bool,
    pub(super) surge: u32,
    pub(super) unavailable: u32,
}

impl Shape {
    pub(super) fn random() -> Self {
        let (is_autoscaled, has_fallback) = one_of(&[(false, false), (true, false), (true, true)]);
        let surge = raft::between(u64::from(has_fallback), 2) as u32;
        Self {
            balancers: one_of(&[1, 2]),
            is_autoscaled,
            has_fallback,
            warm_pool: if is_autoscaled { one_of(&[0, 1]) } else { 0 },
            has_probe: one_of(&[true, true, false]),
            has_dependents: one_of(&[true, false, false]),
            surge,
            unavailable: u32::from(surge == 0),
        }
    }

    pub(super) fn updating(self) -> Updating {
        Updating {
            max_surge: Some(Amount::Members(self.surge)),
            max_unavailable: Some(Amount::Members(self.unavailable)),
            healthy_deadline: Some(Millis::seconds(150)),
            on_failure: OnFailure::Rollback,
            ..Updating::default()
        }
    }
}
