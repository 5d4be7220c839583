//! Selects the slots that a plan or a status has to inspect, so that their cost depends on the activity, not on the group's size.
//!
//! A slot *rests* when one ready instance holds it, nothing else is recorded about either, and it is not next in line to be
//! replaced. Resting slots of one template are alike, so they are only counted. Every other slot that is taken is *awake*.

use crate::group::spec::HealthGate;
use crate::ids::{OF_CHOICE, Slot};
use crate::limits::LARGEST_BATCH;
use crate::planner::observed::Observed;
use crate::state::{GroupState, Member};

/// The slots of a group that are not free.
pub(crate) struct Awake<'a> {
    /// Those that are awake, in their order.
    pub(crate) slots: Vec<AwakeSlot<'a>>,
    /// How many rest.
    pub(crate) resting: usize,
    /// How many of those have an older template than the target's.
    pub(crate) outdated: usize,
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
            return Self { slots: roster.taken(None).map(awake).collect(), resting: 0, outdated: 0 };
        }
        let mut slots = sorted(roster.unsettled().chain(noted.iter().copied()).collect());
        for template in roster.templates().filter(|it| *it != group.target) {
            let plain = roster.with_template(template).filter(|(it, _)| slots.binary_search(it).is_err());
            let next: Vec<&Slot> = plain.take(in_line(group)).map(|(slot, _)| slot).collect();
            slots = sorted([slots, next].concat());
        }
        let taken = |slot| Some((slot, roster.get(slot).filter(|it| !it.is_free())?));
        let slots: Vec<_> = slots.into_iter().filter_map(taken).map(awake).collect();
        let resting = roster.ready() - slots.iter().filter(|it| it.member.is_ready()).count();
        let old = slots.iter().flat_map(|it| it.member.instances()).filter(|it| it.template != group.target);
        let outdated = roster.other_than(group.target) - old.count();
        Self { slots, resting, outdated }
    }
}

/// How many replacements one plan may begin. So many of each older template are awake beside those that are anyway.
pub(crate) fn in_line(group: &GroupState) -> usize {
    // A cluster that is full lets one more be away: see `GroupState::disruption`.
    (group.updated_at_once() + 1).min(LARGEST_BATCH)
}

/// A rollout with a health gate needs the health samples of all members.
fn may_rest(group: &GroupState) -> bool {
    group.phase.is_complete() || group.spec.updating.gate == HealthGate::Once
}

fn noted<'a>(group: &'a GroupState, observed: Option<&'a Observed>) -> Vec<&'a Slot> {
    let roster = &group.roster;
    #[cfg(test)]
    if EVERYBODY.get() {
        return roster.iter().map(|(slot, _)| slot).collect();
    }
    let mut noted: Vec<&Slot> = group.care.marks.keys().filter_map(|it| roster.slot_of(it)).collect();
    noted.extend(group.rollout.failed.iter().map(|(slot, _)| slot));
    noted.extend(roster.unwanted());
    // Rollouts and scale-in pass over members with volumes, so those members must not fill the line.
    if roster.other_than(group.target) > 0 || roster.present() > group.desired() {
        noted.extend(group.volumes.instances().filter_map(|it| roster.slot_of(it)));
    }
    if group.observes_new_members() {
        noted.extend(roster.with_template(group.target).map(|(slot, _)| slot));
    }
    if let Some(observed) = observed {
        for zone in observed.views.values().flat_map(|view| view.unreachable.keys()) {
            noted.extend(roster.with_id_prefix(format!("{zone}{OF_CHOICE}")));
        }
        let stopped = observed.views.values().flat_map(|view| &view.not_running);
        let by_id = stopped.chain(observed.bounds.hosts.ids()).flat_map(|id| roster.with_id(id));
        let single = [&observed.leader_on, &observed.leading_member, &observed.restarting];
        let members = observed.health.keys().chain(observed.missing.keys()).chain(&observed.unchecked);
        let members = members.chain(&observed.unserved).chain(single.into_iter().flatten());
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

/// Asserts that inspecting every slot gives the same result as inspecting only the awake ones.
#[cfg(test)]
pub(crate) fn checked<T: PartialEq + std::fmt::Debug>(reckon: impl Fn() -> T) -> T {
    let usual = reckon();
    EVERYBODY.set(true);
    let whole = reckon();
    EVERYBODY.set(false);
    assert_eq!(usual, whole);
    usual
}
