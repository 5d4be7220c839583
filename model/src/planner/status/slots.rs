//! The status of single slots.

use crate::group::remediation::{Asked, Mark};
use crate::group::spec::Allocation;
use crate::ids::{Generation, InstanceId, Revision, Slot};
use crate::planner::observed::{Health, HealthSample, InstanceState, Observed, RunStatus};
use crate::planner::plan::{Plan, Wait};
use crate::state::{GroupState, Incarnation, Lifecycle, Member, Occupied, Verdict};
use crate::time::Timestamp;

/// One slot of a group.
#[derive(Debug, Clone, PartialEq)]
pub struct SlotStatus {
    pub slot: Slot,
    pub generation: Generation,
    pub instance: Option<InstanceId>,
    pub state: SlotState,
    /// The revision of its instance's template; 0 when it is unknown.
    pub template: Revision,
    pub since: Option<Timestamp>,
    pub message: String,
    /// It replaces the current instance of the slot.
    pub incoming: bool,
}

/// The states of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SlotState {
    /// The slot has no instance yet.
    Pending,
    /// The plugin is creating the slot's instance.
    Creating,
    /// The instance exists but has not become ready yet.
    Booting,
    /// The instance is running and has passed its health checks.
    Ready,
    /// The instance is failing its health checks.
    Unhealthy,
    /// The plugin lists the instance as stopped.
    Stopped,
    /// The plugin lists the instance as paused.
    Paused,
    /// The plugin lists the instance as failed.
    Failed,
    /// An operator took the instance out of service with `infrakit instance drain`.
    Drained,
    /// The instance is being destroyed.
    Deleting,
    /// The plugin no longer lists the instance.
    Gone,
    /// The state is not known, for example because the outcome of a plugin call is still being checked.
    Unknown,
}

impl SlotState {
    fn of(state: &InstanceState) -> Self {
        match state.status {
            RunStatus::Stopped => SlotState::Stopped,
            RunStatus::Paused => SlotState::Paused,
            RunStatus::Failed => SlotState::Failed,
            RunStatus::Starting => SlotState::Booting,
            RunStatus::Running | RunStatus::Unknown => SlotState::Unhealthy,
        }
    }

    pub const ALL: [SlotState; 12] = [
        SlotState::Pending,
        SlotState::Creating,
        SlotState::Booting,
        SlotState::Ready,
        SlotState::Unhealthy,
        SlotState::Stopped,
        SlotState::Paused,
        SlotState::Failed,
        SlotState::Drained,
        SlotState::Deleting,
        SlotState::Gone,
        SlotState::Unknown,
    ];

    /// Its instance is there, and is of no use.
    pub(super) fn is_sick(self) -> bool {
        use SlotState::{Failed, Paused, Stopped, Unhealthy};
        matches!(self, Unhealthy | Stopped | Paused | Failed)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            SlotState::Pending => "Pending",
            SlotState::Creating => "Creating",
            SlotState::Booting => "Booting",
            SlotState::Ready => "Ready",
            SlotState::Unhealthy => "Unhealthy",
            SlotState::Stopped => "Stopped",
            SlotState::Paused => "Paused",
            SlotState::Failed => "Failed",
            SlotState::Drained => "Drained",
            SlotState::Deleting => "Deleting",
            SlotState::Gone => "Gone",
            SlotState::Unknown => "Unknown",
        }
    }
}

/// Some of the slots of a group, in their order.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SlotPage {
    /// A slot that is being replaced is here twice.
    pub slots: Vec<SlotStatus>,
    /// The last of them, if others follow.
    pub more_after: Option<Slot>,
}

/// At most so many slots that are taken or desired: the first, or those behind one.
pub fn slots(
    group: &GroupState,
    seen: Option<(&Observed, &Plan)>,
    after: Option<&Slot>,
    most: usize,
) -> SlotPage {
    let one_more = most.saturating_add(1);
    let taken = group.roster.taken(after).map(|(slot, member)| (slot.clone(), Some(member)));
    let unfilled = unfilled(group).0.filter(|it| Some(it) > after).map(|slot| (slot, None));
    let mut both: Vec<_> = taken.take(one_more).chain(unfilled.take(one_more)).collect();
    both.sort_by(|a, b| a.0.cmp(&b.0));
    let has_more = both.len() > most;
    both.truncate(most);
    let more_after = both.last().filter(|_| has_more).map(|(slot, _)| slot.clone());
    let mut slots = Vec::with_capacity(both.len());
    for (slot, member) in both {
        match member {
            Some(member) => slots.extend(of_member(&slot, member, group, seen)),
            None => slots.push(pending(slot, group, seen.map(|(observed, _)| observed))),
        }
    }
    SlotPage { slots, more_after }
}

/// Of whoever holds a slot, and then of whoever is to hold it next.
pub(super) fn of_member(
    slot: &Slot,
    member: &Member,
    group: &GroupState,
    seen: Option<(&Observed, &Plan)>,
) -> impl Iterator<Item = SlotStatus> {
    let both = [(member.current.as_ref(), false), (member.incoming.as_deref(), true)];
    both.into_iter().filter_map(move |(it, incoming)| Some(slot_status(slot, it?, incoming, group, seen)))
}

fn slot_status(
    slot: &Slot,
    incarnation: &Incarnation,
    incoming: bool,
    group: &GroupState,
    seen: Option<(&Observed, &Plan)>,
) -> SlotStatus {
    let generation = group.roster.get(slot).map_or(Generation(0), |member| member.generation);
    let base = SlotStatus {
        slot: slot.clone(),
        generation,
        instance: None,
        state: SlotState::Pending,
        template: group.target,
        since: None,
        message: String::new(),
        incoming,
    };
    match incarnation {
        Incarnation::Pending(id) => {
            let intent = group.intents.get(id);
            let unsure = seen.and_then(|(observed, _)| observed.unsure.get(id));
            let unknown = seen.is_some_and(|(observed, _)| !observed.in_flight.contains(id));
            let listed =
                seen.and_then(|(observed, _)| observed.views.values().find_map(|it| it.by_intent.get(id)));
            let progress = || listed.map(|it| format!("the provider is creating {it}")).unwrap_or_default();
            SlotStatus {
                state: if unknown { SlotState::Unknown } else { SlotState::Creating },
                template: intent.map_or(group.target, |intent| intent.task.template()),
                since: intent.map(|intent| intent.since),
                message: unsure.map_or_else(progress, |unsure| unsure.message.clone()),
                ..base
            }
        }
        Incarnation::Occupied(it) => {
            let plugin = &group.template_of(it.template).template.instance.plugin;
            let view = seen.and_then(|(observed, _)| observed.views.get(plugin));
            let not_running =
                view.and_then(|view| view.seen.get(view.not_running.get(&it.instance.id)?)?.not_running());
            let sample = seen.and_then(|(observed, _)| observed.health.get(&it.instance));
            let gone = seen.is_some_and(|(_, plan)| plan.gone.iter().any(|(_, lost)| *lost == it.instance));
            let is_about_it = |wait: &Wait| matches!(wait, Wait::DataMissing { instance, .. } if *instance == it.instance.id);
            let lacks_data =
                group.holds_data && seen.is_some_and(|(_, plan)| plan.waits.iter().any(is_about_it));
            let overdue = seen.is_some_and(|(_, plan)| plan.overdue.contains(&it.instance));
            let mark = group.care.mark(&it.instance);
            let drained = mark.drained.filter(|_| it.terminating.is_none());
            let outage =
                view.and_then(|view| view.zone_trouble(&it.instance.id)).filter(|_| it.terminating.is_none());
            let (state, since) = match state_of(it, not_running, sample) {
                _ if outage.is_some() => {
                    (SlotState::Unknown, outage.map_or(it.since, |(_, trouble)| trouble.since))
                }
                _ if drained.is_some() => (SlotState::Drained, drained.unwrap_or(it.since)),
                _ if gone || lacks_data => (SlotState::Gone, it.since),
                _ if overdue => (SlotState::Failed, it.since),
                told => told,
            };
            SlotStatus {
                generation: it.generation,
                instance: Some(it.instance.id.clone()),
                state,
                template: it.template,
                since: Some(since),
                message: match (outage, not_running, sample) {
                    (Some((zone, trouble)), ..) => format!("`{zone}` is unreachable: {}", trouble.message),
                    (None, Some(state), _) => state.to_string(),
                    (None, None, Some(sample)) if !sample.message.is_empty() => sample.message.clone(),
                    (None, None, _) => {
                        let state = view
                            .and_then(|view| view.seen.get(&it.instance.id)?.description.state.as_deref());
                        let mut remarks = vec![said_of(mark)];
                        remarks.extend(state.map(|it| it.message.clone()));
                        remarks.retain(|it| !it.is_empty());
                        remarks.join("; ")
                    }
                },
                ..base
            }
        }
    }
}

/// What an operator said of a member.
fn said_of(mark: Mark) -> String {
    let words = [
        (mark.protected, "protected"),
        (mark.ignored, "health checks ignored"),
        (matches!(mark.asked, Some(Asked::Replace)), "to be replaced"),
        (matches!(mark.asked, Some(Asked::Restart)), "to be restarted"),
        (mark.asked.is_some_and(Asked::ends), "to be destroyed"),
        (matches!(mark.asked, Some(Asked::Drain)), "to be drained"),
        (mark.order() == Some(Asked::Activate), "to be activated"),
        (mark.is_updating(), "being updated"),
    ];
    let said: Vec<&str> = words.iter().filter(|(holds, _)| *holds).map(|(_, word)| *word).collect();
    said.join(", ")
}

/// The state of a member, and since when. Only one that runs, and whose latest health sample agrees with its verdict, is
/// called ready.
fn state_of(
    it: &Occupied,
    not_running: Option<&InstanceState>,
    sample: Option<&HealthSample>,
) -> (SlotState, Timestamp) {
    match (it.health, sample.map(|sample| sample.health)) {
        _ if it.terminating.is_some() => (SlotState::Deleting, it.since),
        (Verdict::Unhealthy { since }, _) => (not_running.map_or(SlotState::Unhealthy, SlotState::of), since),
        _ if not_running.is_some() => (not_running.map_or(SlotState::Unhealthy, SlotState::of), it.since),
        // Whoever boots serves nobody yet: that is no illness before its deadline.
        (Verdict::Ready, Some(Health::Unhealthy)) => {
            (SlotState::Unhealthy, sample.map_or(it.since, |sample| sample.since))
        }
        (Verdict::Ready, _) => (SlotState::Ready, it.since),
        (Verdict::Booting, _) => (SlotState::Booting, it.since),
    }
}

/// Desired slots without an instance, in their order, and how many they are.
pub(super) fn unfilled(group: &GroupState) -> (Box<dyn Iterator<Item = Slot> + '_>, usize) {
    match &group.spec.allocation {
        _ if matches!(group.lifecycle, Lifecycle::Destroying | Lifecycle::Releasing) => {
            (Box::new(std::iter::empty()), 0)
        }
        Allocation::LogicalIds(_) => {
            (Box::new(group.roster.vacant().iter().cloned()), group.roster.vacant().len())
        }
        Allocation::Size(size) => {
            let missing = (*size as usize).saturating_sub(group.roster.present());
            (Box::new(group.roster.free().take(missing)), missing)
        }
    }
}

fn pending(slot: Slot, group: &GroupState, observed: Option<&Observed>) -> SlotStatus {
    let failed = observed.and_then(|observed| observed.backoff.get(&slot));
    let failed = failed.filter(|it| group.creates_from(it.template));
    SlotStatus {
        generation: group.roster.get(&slot).map_or(Generation(0), |member| member.generation),
        slot,
        instance: None,
        state: SlotState::Pending,
        template: group.target,
        since: failed.map(|it| it.since),
        message: failed.map_or_else(String::new, |it| it.message.clone()),
        incoming: false,
    }
}
