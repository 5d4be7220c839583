//! Describes a group for the autoscaler's decision.

use std::collections::{BTreeMap, BTreeSet};

use autoscale::{Group, Member, MemberState};
use model::remediation::Asked;
use model::state::{Lifecycle, Occupied, Verdict};
use model::{GroupState, InstanceRef, LogIndex, State};
use spi::workloads::{Node, Snapshot};

use super::records::{MeasuredTemplate, Records, WarmPhase};
use crate::controllers::context::GroupView;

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
    observation: Option<&Observation>,
    merged: Option<&Observation>,
    records: &mut Records,
) -> Group {
    let (group, id) = (&*view.state, &view.state.spec.id);
    let bounds = state.bounds(LogIndex(0), id);
    let nodes = observation.iter().flat_map(|it| &it.snapshot.nodes).filter(|it| !it.instance.is_empty());
    let nodes: BTreeMap<&str, &Node> = nodes.map(|it| (it.instance.as_str(), it)).collect();
    let member = |it: &Occupied| {
        let mark = group.care.mark(&it.instance);
        Member {
            instance: it.instance.clone(),
            state: match it.health {
                Verdict::Booting => MemberState::Booting,
                Verdict::Ready => MemberState::Ready,
                Verdict::Unhealthy { .. } => MemberState::Unusable,
            },
            since: it.since,
            stays: mark.protected || mark.drained.is_some() || bounds.hosts.has(&it.instance),
            is_current: it.template == group.target,
            node: nodes.get(it.instance.id.as_str()).map(|it| it.name.clone()),
            is_new: merged.is_none_or(|seen| !seen.ready.contains(&it.instance)),
        }
    };
    let members: Vec<Member> = representatives(group).map(member).collect();
    let (refusal, retrying) = refusals(view);
    let paused = (group.paused.is_some() || group.lifecycle != Lifecycle::Managed)
        .then(|| "is paused or not validated".to_owned());
    let breaker = group.breaker(&bounds).map(|it| format!("is not healed: {it}"));
    let is_replacing = !group.phase.is_complete() || group.roster.pairs() > 0;
    let warm = || records.warm.iter().filter(|it| it.is_of(id));
    let is_startable = |phase, fingerprint: &String| {
        phase == WarmPhase::Stopped
            && *fingerprint == group.template().hash
            && group.fill_template() == group.target
    };
    let stopping = warm().filter(|it| it.phase == WarmPhase::Stopping).count();
    let is_leaving = |it: &&InstanceRef| group.care.mark(it).asked == Some(Asked::Shrink);
    Group {
        id: id.clone(),
        size: group.desired() as u32,
        limits: group.spec.size_limits,
        creating: group.staying().saturating_sub(members.len()) as u32,
        retrying,
        leaving: (stopping + group.care.marks.keys().filter(is_leaving).count()) as u32,
        refusal: refusal.filter(|_| members.len() < group.desired()),
        is_paused: paused.is_some(),
        no_growth: paused
            .clone()
            .or(breaker.clone())
            .or_else(|| group.spec.allocation.logical_ids().map(|_| "has LogicalIDs".to_owned())),
        no_shrink: paused.or(breaker).or_else(|| is_replacing.then(|| "is replacing members".to_owned())),
        warm: warm().filter(|it| it.phase != WarmPhase::Starting).count() as u32,
        startable: warm()
            .filter(|it| is_startable(it.phase, &it.fingerprint))
            .map(|it| it.instance())
            .collect(),
        template: observation.map(|it| template(group, it, &nodes, records)).unwrap_or_default(),
        members,
    }
}

/// The provider's refusal of an empty slot for lack of capacity, and how many refused slots are being tried again.
fn refusals(view: &GroupView) -> (Option<String>, u32) {
    let backoffs =
        view.assessment.iter().flat_map(|it| &it.observed.backoff).filter(|(_, it)| it.capacity_refusals > 0);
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
