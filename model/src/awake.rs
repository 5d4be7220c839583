//! Which slots of a group have to be looked at, so that a plan and a status cost what is going on, and not what is there.
//!
//! A slot *rests* when one ready instance of the target's template holds it, and nothing else is known of either. All that
//! rest are alike, so they are counted. Every other slot that is taken is *awake*.

use crate::ids::Slot;
use crate::observed::Observed;
use crate::rollout::Phase;
use crate::spec::HealthGate;
use crate::state::{GroupState, Member};

/// The slots of a group that are not free.
pub(crate) struct Awake<'a> {
    /// Those that are awake, in their order.
    pub(crate) slots: Vec<AwakeSlot<'a>>,
    /// How many rest.
    pub(crate) resting: usize,
}

pub(crate) struct AwakeSlot<'a> {
    pub(crate) slot: &'a Slot,
    pub(crate) member: &'a Member,
    /// Something is known of it beside the roster: an answer about health, an absence, a mark, a failure, a manager.
    pub(crate) noted: bool,
}

impl<'a> Awake<'a> {
    pub(crate) fn of(group: &'a GroupState, observed: Option<&'a Observed>) -> Self {
        let roster = &group.roster;
        let noted = sorted(noted(group, observed));
        let awake = |(slot, member)| AwakeSlot { slot, member, noted: noted.binary_search(&slot).is_ok() };
        if !may_rest(group) {
            return Self { slots: roster.taken(None).map(awake).collect(), resting: 0 };
        }
        let slots = sorted(roster.unsettled().chain(noted.iter().copied()).collect());
        let taken = |slot| Some((slot, roster.get(slot).filter(|it| !it.is_free())?));
        let slots: Vec<_> = slots.into_iter().filter_map(taken).map(awake).collect();
        let resting = roster.ready() - slots.iter().filter(|it| it.member.is_ready()).count();
        Self { slots, resting }
    }
}

/// Named members are not alike. A rollout asks every old member how it is, and every new one that has a gate to pass.
fn may_rest(group: &GroupState) -> bool {
    let is_over = matches!(group.phase, Phase::Succeeded { .. } | Phase::RolledBack { .. });
    group.spec.allocation.logical_ids().is_none()
        && group.roster.templates().all(|it| it == group.target)
        && (is_over || group.spec.updating.gate == HealthGate::Once)
}

fn noted<'a>(group: &'a GroupState, observed: Option<&'a Observed>) -> Vec<&'a Slot> {
    let roster = &group.roster;
    #[cfg(test)]
    if EVERYBODY.get() {
        return roster.iter().map(|(slot, _)| slot).collect();
    }
    let mut noted: Vec<&Slot> = group.care.marks.keys().filter_map(|it| roster.slot_of(it)).collect();
    if let Some(observed) = observed {
        let stopped = observed.views.values().flat_map(|view| &view.not_running);
        let by_id = stopped.chain(observed.bounds.hosts.ids()).flat_map(|id| roster.with_id(id));
        let members = observed.health.keys().chain(observed.missing.keys()).chain(&observed.leader_on);
        noted.extend(members.chain(by_id).filter_map(|it| roster.slot_of(it)));
        noted.extend(observed.backoff.keys());
    }
    noted
}

fn sorted(mut slots: Vec<&Slot>) -> Vec<&Slot> {
    slots.sort();
    slots.dedup();
    slots
}

#[cfg(test)]
std::thread_local! {
    static EVERYBODY: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// The law of this module: whoever looks at every slot, and looks up all that is known of it, comes to the same.
#[cfg(test)]
pub(crate) fn checked<T: PartialEq + std::fmt::Debug>(reckon: impl Fn() -> T) -> T {
    let usual = reckon();
    EVERYBODY.set(true);
    let whole = reckon();
    EVERYBODY.set(false);
    assert_eq!(usual, whole);
    usual
}
