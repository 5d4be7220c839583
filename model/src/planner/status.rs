//! The status of a group for users: desired and observed state, and why the plan does not proceed.

mod slots;

use std::collections::BTreeMap;
use std::fmt;

use crate::group::rollout::{Cause, Phase};
use crate::ids::{GroupId, InstanceId, Revision};
use crate::limits::{STALLED_AFTER, STALLED_ATTEMPTS};
use crate::planner::awake::Awake;
use crate::planner::observed::{Backoff, Observed};
use crate::planner::plan::{Anomaly, Plan, VolumeHold, Wait, is_own_stray};
use crate::problem::counted;
use crate::state::{GroupState, Lifecycle, Paused};
use crate::time::Timestamp;
use slots::{of_member, unfilled};

pub use slots::{SlotPage, SlotState, SlotStatus, slots};

/// The status of a group at one moment.
#[derive(Debug, Clone, PartialEq)]
pub struct GroupStatus {
    pub id: GroupId,
    pub revision: Revision,
    pub committed_at: Timestamp,
    pub committed_by: String,
    pub lifecycle: Lifecycle,
    pub phase: Phase,
    /// The template that members should have: the revision that introduced it, and its fingerprint.
    pub target: Revision,
    pub hash: String,
    pub desired: usize,
    /// Slots whose instance exists and is not terminating.
    pub running: usize,
    /// Running, and healthy as far as is known.
    pub ready: usize,
    /// Running, and created from the target's template.
    pub updated: usize,
    /// The latest revision is observed, all slots are ready, and nothing is under way.
    pub converged: bool,
    /// One sentence.
    pub summary: String,
    /// How many of its [`slots`] are in each state that occurs.
    pub by_state: BTreeMap<SlotState, usize>,
    /// Why the plan does not proceed: the first waits, and how many more there are.
    pub waits: Vec<Wait>,
    pub more_waits: usize,
    /// Instances that carry the group's tag, hold no slot, and are left alone.
    pub strays: Vec<InstanceId>,
    /// Those of them that this cluster made.
    pub own_strays: Vec<InstanceId>,
    /// Instances that left their slots and are kept to be inspected.
    pub preserved: Vec<InstanceId>,
    /// Typed facts about the group.
    pub conditions: Vec<Condition>,
    /// The state of the group in one word.
    pub state: GroupProgress,
    /// How old the observations are: when the plugin that was listed least recently was; none before the first listing
    /// of this leader.
    pub observed_at: Option<Timestamp>,
}

/// The state of a group, in one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupProgress {
    /// The group matches its spec, and no changes are in progress.
    Converged,
    /// Members are being created, destroyed or repaired so that the group matches its spec.
    Converging,
    /// A rolling update is bringing the members to a new version of the spec's `Instance` and `Flavor`
    /// sections.
    RollingOut,
    /// The group is not making progress and probably needs an operator. Run `infrakit why` to see the cause.
    Stalled,
    /// An operator paused the group. No action is taken until `infrakit group resume`.
    Paused,
    /// The group belongs to an adopted cluster with `Adopted.Observe`. Its members are checked, and left as they are.
    Observed,
    /// The spec is stored, but the group's plugins have not validated it yet.
    PendingValidation,
    /// The group's instances are being destroyed. The group is removed when none are left.
    Destroying,
    /// InfraKit is ceasing to manage the group (`infrakit group free`). The group is removed when its plugin
    /// calls have finished. Its instances keep running.
    Releasing,
}

impl GroupProgress {
    pub fn as_str(self) -> &'static str {
        match self {
            GroupProgress::Converged => "Converged",
            GroupProgress::Converging => "Converging",
            GroupProgress::RollingOut => "RollingOut",
            GroupProgress::Stalled => "Stalled",
            GroupProgress::Paused => "Paused",
            GroupProgress::Observed => "Observed",
            GroupProgress::PendingValidation => "PendingValidation",
            GroupProgress::Destroying => "Destroying",
            GroupProgress::Releasing => "Releasing",
        }
    }
}

/// A group that keeps its stable template running meanwhile is pending too.
fn shown_lifecycle(group: &GroupState) -> Lifecycle {
    if group.awaits_validation() { Lifecycle::PendingValidation } else { group.lifecycle }
}

fn progress(group: &GroupState, converged: bool, stalled: bool) -> GroupProgress {
    match (shown_lifecycle(group), group.phase) {
        _ if group.is_observed() => GroupProgress::Observed,
        _ if group.paused.is_some() => GroupProgress::Paused,
        (Lifecycle::PendingValidation, _) => GroupProgress::PendingValidation,
        (Lifecycle::Destroying, _) => GroupProgress::Destroying,
        (Lifecycle::Releasing, _) => GroupProgress::Releasing,
        (Lifecycle::Managed, _) if converged => GroupProgress::Converged,
        (Lifecycle::Managed, _) if stalled => GroupProgress::Stalled,
        // The first members of a group replace nobody.
        (Lifecycle::Managed, phase) if !phase.is_over() && group.templates.len() > 1 => {
            GroupProgress::RollingOut
        }
        (Lifecycle::Managed, _) => GroupProgress::Converging,
    }
}

/// A typed fact about a group.
#[derive(Debug, Clone, PartialEq)]
pub struct Condition {
    pub kind: ConditionType,
    /// Whether it is true; none when it is unknown, as on a manager that does not lead.
    pub status: Option<bool>,
    pub reason: Reason,
    /// Since when, as far as is known.
    pub since: Option<Timestamp>,
}

/// The types of conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConditionType {
    /// True when the group matches its spec and no changes are in progress.
    Converged,
    /// True when all members are healthy, and false when at least one is unhealthy. It is unknown while
    /// members are being created or have not been observed.
    Healthy,
    /// An operator paused the group, so no action of any kind is taken. Run `infrakit group resume` to
    /// continue.
    Paused,
    /// The plugin lists an instance whose tags or logical ID do not match this cluster's records. Nothing is
    /// destroyed because of it; the message says what to check.
    UnexpectedInstance,
    /// The group is not making progress: an operation keeps failing, a plugin stays unreachable, or an
    /// operator must act. Run `infrakit why` to see the cause.
    Stalled,
    /// Healing cannot finish by itself: too many members are unhealthy, the same member was replaced too often, an
    /// unhealthy machine holds volumes, or a member has been in maintenance for more than a day.
    Degraded,
}

/// Why a condition has its status.
#[derive(Debug, Clone, PartialEq)]
pub enum Reason {
    /// The group matches its spec.
    AsDeclared,
    /// The group is waiting. The condition has the reason code and the message of that wait.
    Waiting(Wait),
    /// Changes are in progress. No action is needed.
    InProgress,
    /// All members are healthy.
    AllHealthy,
    /// At least one member is unhealthy or not running. `infrakit describe` shows which.
    Unhealthy { members: usize },
    /// The manager that answered has no current data on the group's instances, because that manager is not
    /// the leader or was only just elected.
    NotObserved,
    /// An operator paused the group. Run `infrakit group resume` to continue.
    Paused { by: String },
    /// The plugin lists an unexpected instance. The condition has the reason code and the message of that
    /// anomaly.
    Anomaly(Anomaly),
}

impl ConditionType {
    pub fn as_str(self) -> &'static str {
        match self {
            ConditionType::Converged => "Converged",
            ConditionType::Healthy => "Healthy",
            ConditionType::Paused => "Paused",
            ConditionType::UnexpectedInstance => "UnexpectedInstance",
            ConditionType::Stalled => "Stalled",
            ConditionType::Degraded => "Degraded",
        }
    }
}

impl Condition {
    /// Whether it needs the attention of an operator.
    pub fn is_trouble(&self) -> bool {
        match self.kind {
            ConditionType::UnexpectedInstance | ConditionType::Stalled | ConditionType::Degraded => true,
            ConditionType::Healthy => self.status == Some(false),
            ConditionType::Converged | ConditionType::Paused => false,
        }
    }
}

impl Reason {
    /// The code, for scripts: it stays the same whatever the sentence says.
    pub fn code(&self) -> &'static str {
        match self {
            Reason::AsDeclared => "AsDeclared",
            Reason::Waiting(wait) => wait.reason(),
            Reason::InProgress => "InProgress",
            Reason::AllHealthy => "AllHealthy",
            Reason::Unhealthy { .. } => "MembersUnhealthy",
            Reason::NotObserved => "NotObserved",
            Reason::Paused { .. } => "PausedByOperator",
            Reason::Anomaly(anomaly) => anomaly.reason(),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::AsDeclared => f.write_str("The group matches its spec."),
            Reason::Waiting(wait) => wait.fmt(f),
            Reason::InProgress => f.write_str("Changes are in progress."),
            Reason::AllHealthy => f.write_str("All members are healthy."),
            Reason::Unhealthy { members: 1 } => f.write_str("1 member is unhealthy."),
            Reason::Unhealthy { members } => write!(f, "{members} members are unhealthy."),
            Reason::NotObserved => f.write_str(
                "This manager has not observed the group, because it is not the leader or was only just \
                 elected.",
            ),
            Reason::Paused { by } => write!(f, "The group was paused by {by}."),
            Reason::Anomaly(anomaly) => anomaly.fmt(f),
        }
    }
}

/// The status of a group at `now`. A manager that does not lead has no observations and no plan: `seen` is none.
pub fn status(
    id: &GroupId,
    group: &GroupState,
    seen: Option<(&Observed, &Plan)>,
    now: Timestamp,
) -> GroupStatus {
    let Awake { slots, resting, outdated } = Awake::of(group, seen.map(|(observed, _)| observed));
    let slots: Vec<SlotStatus> =
        slots.iter().flat_map(|it| of_member(it.slot, it.member, group, seen)).collect();
    let mut by_state = BTreeMap::from([(SlotState::Ready, resting), (SlotState::Pending, unfilled(group).1)]);
    slots.iter().for_each(|it| *by_state.entry(it.state).or_default() += 1);
    by_state.retain(|_, slots| *slots > 0);
    // A slot counts by all that is there in it: while the old one goes, the new one serves already. It is updated when
    // nobody else stays.
    let (mut running, mut ready, mut drained, mut updated) = (resting, resting, 0, resting - outdated);
    for both in slots.chunk_by(|one, other| one.slot == other.slot) {
        let is_there = |slot: &&SlotStatus| {
            use SlotState::{Booting, Drained, Ready, Unhealthy};
            matches!(slot.state, Booting | Ready | Unhealthy | Drained)
        };
        let Some(first) = both.iter().find(is_there) else { continue };
        running += 1;
        let is_ready = both.iter().any(|slot| slot.state == SlotState::Ready);
        ready += usize::from(is_ready);
        drained += usize::from(!is_ready && first.state == SlotState::Drained);
        updated += usize::from(first.template == group.target);
    }
    // Only an earlier leader's calls have no message: this leader has no error of its own about them.
    let is_inherited =
        |it: &&SlotStatus| it.state == SlotState::Unknown && it.instance.is_none() && it.message.is_empty();
    let unconfirmed = slots.iter().filter(is_inherited).filter(|it| !it.incoming).count();
    let desired = group.desired();
    let lacks_data = |it: &Wait| matches!(it, Wait::ResourceMissing { .. });
    // The planner answers an order with an action or a wait, so a plan with neither is older than the order.
    let has_new_order = || {
        seen.is_none_or(|(_, plan)| plan.waits.is_empty())
            && group.care.marks.values().any(|it| it.asked.is_some())
    };
    let converged = group.lifecycle == Lifecycle::Managed
        // No rollout of an observed group begins or ends.
&& (group.is_observed() || matches!(group.phase, Phase::Succeeded { at } | Phase::RolledBack { at } if at == group.target))
        // A member that an operator has drained is in its desired state.
        && (running, ready + drained, updated) == (desired, desired, desired)
        && group.intents.is_empty()
        && seen.is_none_or(|(_, plan)| plan.is_at_rest() && !plan.waits.iter().any(lacks_data))
        && !has_new_order();
    let all = seen.map_or(&[][..], |(_, plan)| &plan.waits[..]);
    // The waits of many members must not crowd out their cause. The order stays that of the plan.
    let mut shown = Vec::from_iter(0..all.len());
    shown.sort_by_cached_key(|at| all[*at].rank());
    shown.truncate(MOST_REASONS);
    shown.sort_unstable();
    let waits: Vec<Wait> = shown.into_iter().map(|at| all[at].clone()).collect();
    let observed_at = seen.and_then(|(observed, _)| observed.views.values().map(|view| view.taken_at).min());
    let conditions = conditions(group, &slots, &by_state, converged, seen, now);
    let stands_still = |it: &Condition| matches!(it.kind, ConditionType::Stalled | ConditionType::Degraded);
    let is_stalled = conditions.iter().any(stands_still);
    GroupStatus {
        id: id.clone(),
        revision: group.revision,
        committed_at: group.committed_at,
        committed_by: group.committed_by.to_string(),
        lifecycle: shown_lifecycle(group),
        phase: group.phase,
        target: group.target,
        hash: group.template().hash.clone(),
        desired,
        running,
        ready,
        updated,
        converged,
        summary: summary(group, (running, ready, updated), unconfirmed, converged),
        conditions,
        by_state,
        more_waits: all.len() - waits.len(),
        waits,
        strays: seen.map_or_else(Vec::new, |(_, plan)| plan.strays.iter().map(|it| it.id.clone()).collect()),
        own_strays: seen.map_or_else(Vec::new, |(observed, plan)| {
            let own = plan.strays.iter().filter(|it| is_own_stray(observed, it));
            own.map(|it| it.id.clone()).collect()
        }),
        preserved: group.care.preserved.keys().map(|it| it.id.clone()).collect(),
        state: progress(group, converged, is_stalled),
        observed_at,
    }
}

fn conditions(
    group: &GroupState,
    slots: &[SlotStatus],
    by_state: &BTreeMap<SlotState, usize>,
    converged: bool,
    seen: Option<(&Observed, &Plan)>,
    now: Timestamp,
) -> Vec<Condition> {
    let first = seen.and_then(|(_, plan)| plan.waits.first().cloned());
    let why_not = if seen.is_none() { Reason::NotObserved } else { Reason::InProgress };
    let reason = if converged { Reason::AsDeclared } else { first.map_or(why_not, Reason::Waiting) };
    let mut all =
        vec![Condition { kind: ConditionType::Converged, status: Some(converged), reason, since: None }];
    let sick: Vec<&SlotStatus> = slots.iter().filter(|it| it.state.is_sick()).collect();
    let (status, reason) = match (sick.len(), seen) {
        (0, None) => (None, Reason::NotObserved),
        (0, Some(_)) if by_state.keys().any(|it| !matches!(it, SlotState::Ready | SlotState::Drained)) => {
            (None, Reason::InProgress)
        }
        (0, Some(_)) => (Some(true), Reason::AllHealthy),
        (members, _) => (Some(false), Reason::Unhealthy { members }),
    };
    let since = sick.iter().filter_map(|it| it.since).min();
    all.push(Condition { kind: ConditionType::Healthy, status, reason, since });
    if let Some(Paused { since, by }) = group.paused.as_ref().filter(|_| !group.is_observed()) {
        let reason = Reason::Paused { by: by.to_string() };
        let (kind, since) = (ConditionType::Paused, Some(*since));
        all.push(Condition { kind, status: Some(true), reason, since });
    }
    let anomalies = seen.map_or(&[][..], |(_, plan)| &plan.anomalies[..]);
    all.extend(anomalies.iter().take(MOST_REASONS).map(|anomaly| Condition {
        kind: ConditionType::UnexpectedInstance,
        status: Some(true),
        reason: Reason::Anomaly(anomaly.clone()),
        since: None,
    }));
    let given_up = |wait: &&Wait| match wait {
        Wait::Breaker { .. } | Wait::Remedies { .. } => true,
        Wait::Volumes { hold, .. } => *hold != VolumeHold::Due,
        Wait::Maintenance { is_overdue, .. } => *is_overdue,
        _ => false,
    };
    if let Some(wait) = seen.and_then(|(_, plan)| plan.waits.iter().find(given_up)) {
        let (kind, reason) = (ConditionType::Degraded, Reason::Waiting(wait.clone()));
        all.push(Condition { kind, status: Some(true), reason, since });
    }
    if let Some((observed, plan)) = seen
        && group.paused.is_none()
        && let Some((wait, since)) = stalled(group, slots, observed, plan, now)
    {
        let (kind, reason) = (ConditionType::Stalled, Reason::Waiting(wait));
        all.push(Condition { kind, status: Some(true), reason, since });
    }
    all
}

/// What the group does not get on for, and since when that is known.
fn stalled(
    group: &GroupState,
    slots: &[SlotStatus],
    observed: &Observed,
    plan: &Plan,
    now: Timestamp,
) -> Option<(Wait, Option<Timestamp>)> {
    let is_long = |since: &Timestamp| now.since(*since) >= STALLED_AFTER;
    let waits = plan.waits.iter().find_map(|wait| match wait {
        Wait::Ceiling
        | Wait::DataMissing { .. }
        | Wait::ResourceMissing { .. }
        | Wait::NewerThanBackup { .. }
        | Wait::HoldsData { .. }
        | Wait::Volumes { hold: VolumeHold::Due, .. }
        | Wait::ExclusiveAttachment
        | Wait::Operator { .. }
        | Wait::Validation { was_accepted: true, .. } => Some((wait.clone(), None)),
        Wait::VolumeReport { message, .. } if !message.is_empty() => Some((wait.clone(), None)),
        Wait::Rollout { cause: Some(Cause::Failures(_) | Cause::NoProgress), .. } => {
            Some((wait.clone(), Some(group.rollout.since)))
        }
        Wait::Plugin { since, .. } | Wait::Start { since, .. } if is_long(since) => {
            Some((wait.clone(), Some(*since)))
        }
        Wait::Validation { .. } if is_long(&group.committed_at) => {
            Some((wait.clone(), Some(group.committed_at)))
        }
        _ => None,
    });
    // While the next attempt is under way, the plan waits for its call.
    let failing = || {
        let lasts = |it: &Backoff| group.creates_from(it.template) && it.failures > 1 && is_long(&it.since);
        let (last, _) = observed.backoff.iter().rfind(|(_, it)| lasts(it))?;
        let due = slots.iter().filter(|it| it.state != SlotState::Ready).map(|it| it.slot.clone());
        due.chain(unfilled(group).0.take_while(|it| it <= last))
            .find_map(|slot| observed.backoff.get(&slot).filter(|it| lasts(it)).map(|it| (slot, it)))
    };
    let blocked = || {
        let is_blocked = |id| group.intents.get(id).is_some_and(|it| it.attempt >= STALLED_ATTEMPTS);
        let (id, trouble) = observed.unsettled.iter().find(|(id, _)| is_blocked(*id))?;
        let until = observed.unsure.get(id).map_or(now, |it| it.retry_at);
        Some((Wait::Settling { intent: *id, until, message: trouble.message.clone() }, Some(trouble.since)))
    };
    waits.or_else(blocked).or_else(|| {
        let (slot, Backoff { since, until, message, .. }) = failing()?;
        Some((Wait::Backoff { slot, until: *until, message: message.clone() }, Some(*since)))
    })
}

/// The maximal number of reasons: about a screenful; a group of thousands of members could have thousands.
const MOST_REASONS: usize = 10;

/// `unconfirmed` slots may have healthy instances that the leader has not recorded yet, so they are not reported as not ready.
fn summary(
    group: &GroupState,
    (running, ready, updated): (usize, usize, usize),
    unconfirmed: usize,
    converged: bool,
) -> String {
    let desired = group.desired();
    match shown_lifecycle(group) {
        Lifecycle::PendingValidation => "waiting for its plugins to validate the spec".to_owned(),
        Lifecycle::Destroying => format!("being destroyed: {running} still running"),
        Lifecycle::Releasing => {
            format!("being released: waiting for {} to finish", counted(group.intents.len(), "plugin call"))
        }
        Lifecycle::Managed if group.is_observed() => format!("only observed: {ready}/{desired} ready"),
        Lifecycle::Managed if group.paused.is_some() => format!("paused: {ready}/{desired} ready"),
        Lifecycle::Managed if converged => format!("{ready}/{desired} ready at revision {}", group.revision),
        Lifecycle::Managed if unconfirmed > 0 && ready == 0 => {
            format!("{unconfirmed}/{desired} being confirmed")
        }
        Lifecycle::Managed if unconfirmed > 0 => {
            format!("{ready}/{desired} ready, {unconfirmed} being confirmed")
        }
        Lifecycle::Managed if updated < running => {
            format!("{ready}/{desired} ready, {updated}/{desired} updated")
        }
        Lifecycle::Managed => format!("{ready}/{desired} ready"),
    }
}
