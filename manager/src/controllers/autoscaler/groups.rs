//! Describes a group for the autoscaler's decision.

use std::collections::{BTreeMap, BTreeSet};

use autoscale::{Group, Member, MemberState};
use model::failpoints::{Protection, is_left_out};
use model::observed::{Service, Trouble};
use model::remediation::Asked;
use model::state::{Lifecycle, Occupied, Verdict};
use model::{GroupState, InstanceRef, Intent, LogIndex, Millis, Observed, Phase, Slot, State, Task};
use spi::workloads::{Node, Snapshot};

use super::records::{MeasuredTemplate, Records, WarmInstance, WarmPhase};
use crate::controllers::context::GroupView;
use crate::controllers::traffic::Ingresses;

/// A shorter outage of a zone or a provider moves no capacity.
const MIN_OUTAGE: Millis = Millis::seconds(15);

/// A flavor's answer about one group.
pub(super) struct Observation {
    pub(super) snapshot: Snapshot,
    /// The members of all groups that were ready when the flavor was asked.
    pub(super) ready: BTreeSet<InstanceRef>,
}

/// One instance for each slot that stays. During a replacement that is the successor, unless only its predecessor is ready.
fn representatives(group: &GroupState) -> impl Iterator<Item = &Occupied> {
    let is_removed = |it: &Occupied| group.care.mark(&it.instance).asked == Some(Asked::Shrink);
    let slots = group.roster.values().filter(move |slot| !slot.instances().any(is_removed));
    slots.filter_map(|slot| {
        slot.instances().filter(|it| it.terminating.is_none()).max_by_key(|it| it.is_ready())
    })
}

/// The names of the group's nodes that are about to go, or have gone since the observation.
pub(super) fn departing<'a>(view: &GroupView, observation: &'a Observation) -> Vec<&'a str> {
    let staying: BTreeSet<&str> = representatives(&view.state).map(|it| it.instance.id.as_str()).collect();
    let nodes = observation
        .snapshot
        .nodes
        .iter()
        .filter(|it| !it.instance.is_empty() && !staying.contains(it.instance.as_str()));
    nodes.map(|it| it.name.as_str()).collect()
}

/// `merged` is the observation that supplies the cluster's nodes. It can be older or newer than the group's own.
pub(super) fn describe(
    state: &State,
    view: &GroupView,
    ingresses: &Ingresses,
    observation: Option<&Observation>,
    merged: Option<&Observation>,
    records: &mut Records,
) -> Group {
    let (group, id) = (&*view.state, &view.state.spec.id);
    let bounds = state.bounds(LogIndex(0), id);
    let nodes = observation.iter().flat_map(|it| &it.snapshot.nodes).filter(|it| !it.instance.is_empty());
    let nodes: BTreeMap<&str, &Node> = nodes.map(|it| (it.instance.as_str(), it)).collect();
    let unobserved = Observed::default();
    let observed = view.assessment.as_ref().map_or(&unobserved, |it| &it.observed);
    let sees_outages = !is_left_out(Protection::ReachableCapacity);
    let outage = |it: &Occupied| observed.outage(&it.instance).filter(|_| sees_outages);
    let lasts = |it: &Trouble| sees_outages && view.now.since(it.since) >= MIN_OUTAGE;
    let is_bound = |it: &Occupied| {
        group.care.mark(&it.instance).protected
            || group.keeps_volumes_on(&it.instance)
            || bounds.hosts.has(&it.instance)
            || outage(it).is_some()
    };
    let member = |it: &Occupied| {
        let slot = group.roster.slot_of(&it.instance);
        let has_failed = slot.is_some_and(|it| has_failed_to_boot(view, it, is_bound));
        let is_paired = slot.and_then(|it| group.roster.get(it)).is_some_and(|it| it.incoming.is_some());
        // The ingresses know more recently than the group's reconciler what they serve.
        let is_served = ingresses.not_serving(&it.instance).is_none();
        let is_young = view.now.since(it.since) < group.spec.updating.healthy_within();
        Member {
            instance: it.instance.clone(),
            state: match observed.service(group, it) {
                _ if has_failed => MemberState::Failed,
                _ if it.health == Verdict::Booting => MemberState::Booting,
                Service::Drained | Service::Down | Service::Unhealthy => MemberState::Unusable,
                _ if outage(it).is_some() => MemberState::Doubtful,
                Service::Unserved if is_served => MemberState::Ready,
                _ if is_young && !is_served => MemberState::Registering,
                Service::Booting | Service::Unserved => MemberState::Doubtful,
                Service::Serving => MemberState::Ready,
            },
            since: it.since,
            slot: if let Some(Slot::Ordinal(number)) = slot { *number } else { 0 },
            stays: if has_failed {
                !group.spec.healing.replaces(&group.spec.allocation)
            } else {
                is_bound(it) || is_paired
            },
            is_current: it.template == group.target,
            node: nodes.get(it.instance.id.as_str()).map(|it| it.name.clone()),
            is_new: merged.is_none_or(|seen| !seen.ready.contains(&it.instance)),
        }
    };
    let (mut members, mut unreachable, mut drained) = (Vec::new(), 0, 0);
    for it in representatives(group) {
        match observed.service(group, it) {
            Service::Drained => drained += 1,
            _ if outage(it).is_some_and(lasts) => unreachable += 1,
            _ => members.push(member(it)),
        }
    }
    if observed.views.values().flat_map(|it| it.unreachable.values()).any(lasts) {
        unreachable += creations_in_doubt(group, observed);
    }
    let occupied = members.len() + (unreachable + drained) as usize;
    let creating = group.staying().saturating_sub(occupied) as u32;
    let blocked = replaced_in_turn(group)
        .filter(|it| outage(it).is_some_and(lasts))
        .count()
        .min(group.desired().saturating_sub(group.staying()));
    let provider_outage =
        observed.troubles.get(group.plugin_of(group.fill_template())).filter(|it| lasts(it));
    let provider_outage =
        provider_outage.map(|it| format!("cannot be listed: {}", model::problem::excerpt(&it.message)));
    let (refusal, retrying) =
        provider_outage.clone().map_or_else(|| refusals(view), |why| (Some(why), creating));
    let is_unlisted = view.assessment.is_none() || observed.awaited_listing.is_some();
    let paused = (group.paused.is_some() || group.lifecycle != Lifecycle::Managed)
        .then(|| "is paused or not validated".to_owned());
    let breaker = group.breaker(&bounds).map(|it| format!("has healing suspended: {it}"));
    // A rollout that waits for a window, a promotion or an operator does not hold the size.
    let is_replacing = matches!(group.phase, Phase::Running { .. } | Phase::RollingBack { .. })
        && group.roster.other_than(group.target) > 0
        && (group.roster.pairs() > 0 || group.roster.existing() > group.roster.ready());
    let warm = || records.warm.iter().filter(|it| it.is_of(id));
    let is_startable = |it: &&WarmInstance| {
        it.phase == WarmPhase::Stopped && it.is_current(group) && group.fill_template() == group.target
    };
    let stopping = warm().filter(|it| it.phase == WarmPhase::Stopping).count();
    let is_leaving = |it: &&InstanceRef| group.care.mark(it).asked == Some(Asked::Shrink);
    Group {
        id: id.clone(),
        size: group.desired() as u32,
        limits: group.spec.size_limits,
        unreachable: unreachable + blocked as u32,
        drained,
        creating,
        retrying,
        leaving: (stopping + group.care.marks.keys().filter(is_leaving).count()) as u32,
        refusal: refusal.filter(|_| occupied + blocked < group.desired()),
        is_paused: paused.is_some(),
        no_growth: paused
            .clone()
            .or(provider_outage)
            .or_else(|| group.spec.allocation.logical_ids().map(|_| "has LogicalIDs".to_owned())),
        no_shrink: paused
            .or(breaker)
            .or_else(|| is_replacing.then(|| "is replacing members".to_owned()))
            .or_else(|| is_unlisted.then(|| "has not been listed yet".to_owned())),
        is_rolling: !group.phase.is_complete(),
        warm: warm().filter(|it| it.phase != WarmPhase::Starting).count() as u32,
        startable: warm().filter(is_startable).map(|it| it.instance()).collect(),
        template: observation.map(|it| template(group, it, &nodes, records)).unwrap_or_default(),
        members,
    }
}

/// Whether no instance of the slot has ever served, and one has missed `Healing.BootDeadline`. A rollout judges its own template.
fn has_failed_to_boot(view: &GroupView, slot: &Slot, is_bound: impl Fn(&Occupied) -> bool) -> bool {
    let group = &*view.state;
    let (Some(assessment), Some(slot)) = (&view.assessment, group.roster.get(slot)) else { return false };
    let observed = &assessment.observed;
    let is_overdue = |it: &Occupied| {
        assessment.plan.overdue.contains(&it.instance) && observed.is_created_by(group, &it.instance)
    };
    let is_disposable = |it: &Occupied| {
        it.health == Verdict::Booting
            && it.template == group.fill_template()
            && observed.service(group, it) != Service::Unserved
            && !group.care.mark(&it.instance).is_left_alone()
            && !is_bound(it)
    };
    !group.holds_data && slot.occupied().is_some_and(is_overdue) && slot.instances().all(is_disposable)
}

/// The instances whose slot gets a successor only after they have been destroyed.
fn replaced_in_turn(group: &GroupState) -> impl Iterator<Item = &Occupied> {
    group.intents.values().filter_map(|intent| match &intent.task {
        Task::Destroy { slot: Some(slot), reason, .. } if reason.replaces() => {
            let first = group.roster.get(slot).filter(|it| !it.counts())?.instances().next();
            first.filter(|it| it.terminating == Some(intent.id))
        }
        _ => None,
    })
}

/// How many empty slots have a create call whose outcome is unknown. It stays unknown while a zone cannot be listed.
fn creations_in_doubt(group: &GroupState, observed: &Observed) -> u32 {
    let is_in_doubt = |it: &&Intent| {
        let is_empty = |slot| group.roster.get(slot).is_some_and(|it| it.instances().next().is_none());
        matches!(&it.task, Task::Provision { slot, .. } if is_empty(slot))
            && (it.attempt > 1 || it.since < observed.leading_since || observed.unsure.contains_key(&it.id))
    };
    group.intents.values().filter(is_in_doubt).count() as u32
}

/// The provider's refusal of an empty slot, and how many refused slots are being tried again. A lack of capacity counts immediately,
/// and any other error when it has lasted for `Healing.BootDeadline`.
fn refusals(view: &GroupView) -> (Option<String>, u32) {
    let deadline = view.state.spec.healing.boots_within();
    let all = view.assessment.iter().flat_map(|it| &it.observed.backoff);
    let backoffs = all.filter(|(_, it)| it.capacity_refusals > 0 || view.now.since(it.since) >= deadline);
    let (mut message, mut retrying) = (None, 0);
    for (slot, backoff) in backoffs {
        let slot = view.state.roster.get(slot);
        if slot.is_none_or(|it| it.instances().next().is_none()) {
            message.get_or_insert_with(|| model::problem::excerpt(&backoff.message));
            retrying += u32::from(slot.is_some_and(|it| !it.is_free()));
        }
    }
    (message, retrying)
}

/// The node of a new member: as the present members show it, or as earlier members did, or else as the flavor declares it.
fn template(
    group: &GroupState,
    observation: &Observation,
    nodes: &BTreeMap<&str, &Node>,
    records: &mut Records,
) -> Node {
    let (revision, declared) = (group.fill_template(), &observation.snapshot.template);
    let fingerprint = &group.template_of(revision).hash;
    // A member whose update in place has not ended still shows its former template.
    let alike = representatives(group).filter(|it| {
        it.template == revision && it.is_ready() && !group.care.mark(&it.instance).is_updating()
    });
    if let Some(node) =
        autoscale::template_from(declared, alike.filter_map(|it| nodes.get(it.instance.id.as_str()).copied()))
    {
        records
            .templates
            .insert(group.spec.id.to_string(), MeasuredTemplate { fingerprint: fingerprint.clone(), node });
    }
    let measured = records.templates.get(group.spec.id.as_str()).filter(|it| it.fingerprint == *fingerprint);
    Node { name: String::new(), ..measured.map_or(declared, |it| &it.node).clone() }
}
