//! `MaxAge`: starts a rolling restart of a pool whose oldest machine is too old. The rollout's own rules do the rest.

use std::time::Duration;

use model::command::{Steer, Verb};
use model::rollout::Phase;
use model::state::Lifecycle;
use model::{Actor, Change, Command, GroupId, GroupState, Millis, ObjectKey, RequestId, Timestamp};

use crate::controllers::context::{Context, GroupView};
use crate::controllers::status::Problem;
use crate::world::World;

/// The author of these revisions in a group's history.
const ACTOR: &str = "max-age";
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A weekly update window has opened by then.
const OVERDUE_AFTER: Millis = Millis::seconds(8 * 24 * 3600);

/// When the oldest member that a rollout may replace was created.
fn oldest(group: &GroupView) -> Option<Timestamp> {
    group.members().filter(|it| !group.state.care.mark(&it.instance).protected).map(|it| it.since).min()
}

/// The newest image may be broken, so a renewal that has not succeeded stops all others until an operator acts.
fn has_stopped(group: &GroupView) -> bool {
    let state = &group.state;
    let is_unfinished = |since| state.revisions.values().any(|it| it.by.0 == ACTOR && it.at > since);
    matches!(
        state.phase,
        Phase::Paused { .. } | Phase::Failed { .. } | Phase::RollingBack { .. } | Phase::RolledBack { .. }
    ) && !state.rollout.is_held_by_members()
        && oldest(group).is_some_and(is_unfinished)
}

fn is_rolling(group: &GroupState) -> bool {
    !group.phase.is_complete() && !group.rollout.is_held_by_members()
}

fn is_steady(group: &GroupView) -> bool {
    let state = &group.state;
    state.lifecycle == Lifecycle::Managed
        && state.intents.is_empty()
        && state.roster.ready() == state.desired()
        && group
            .assessment
            .as_ref()
            .is_some_and(|it| !it.observed.views.is_empty() && it.observed.troubles.is_empty())
}

/// Renews at most one pool at a time. `pools` begins with the control plane.
pub(super) async fn advance<W: World>(
    pools: &[(GroupId, Option<Millis>)],
    context: &mut Context<W>,
) -> Option<Problem> {
    pools.iter().find_map(|it| it.1)?;
    context.wake_in(CHECK_INTERVAL);
    let now = context.now();
    let groups = Vec::from_iter(pools.iter().filter_map(|(id, age)| Some((context.group(id)?, *age))));
    if let Some((group, _)) = groups.iter().find(|(it, age)| age.is_some() && has_stopped(it)) {
        let (id, why) = (&group.state.spec.id, group.state.rollout.explanation());
        let verb = if group.state.rollout.back { "restart" } else { "resume" };
        return Some(Problem {
            message: format!(
                "MaxAge replaces no machines, because the renewal of group `{id}` has stopped: {why}"
            ),
            next: format!("infrakit rollout {verb} {id}"),
        });
    }
    // The order keeps a short MaxAge from starving the other pools.
    let mut due = Vec::from_iter(groups.iter().filter_map(|(it, age)| Some((oldest(it)? + (*age)?, it))));
    due.retain(|(at, _)| *at <= now);
    due.sort_by_key(|(at, _)| *at);
    // The state machine refuses to restart the only manager's machine in place, which must not hold the other pools.
    let control_plane = &groups.first()?.0;
    let is_alone =
        |it: &GroupView| it.state.spec.id == control_plane.state.spec.id && it.state.has_no_successor();
    let irreplaceable = due.extract_if(.., |(_, it)| is_alone(it)).next().map(|_| Problem {
        message: "MaxAge cannot replace the only control-plane machine; add a spare host, or set ControlPlane.MaxAge to never".to_owned(),
        next: String::new(),
    });
    let is_quiet = is_steady(control_plane) && !groups.iter().any(|(it, _)| is_rolling(&it.state));
    let may_begin = |it: &GroupView| {
        is_quiet
            && is_steady(it)
            && it.state.paused.is_none()
            && it.state.spec.updating.windows.open_next(now).is_none()
    };
    if let Some((_, group)) = due.iter().find(|(_, it)| may_begin(it)) {
        let id = &group.state.spec.id;
        let restart = Change::Object { key: ObjectKey::group(id), verb: Verb::Rollout(Steer::Restart) };
        let change =
            Change::IfVersion { group: id.clone(), version: group.state.version(), changes: vec![restart] };
        let command = Command { id: RequestId(raft::unique()), by: Actor(ACTOR.to_owned()), at: now, change };
        // If this fails, the next pass tries again.
        drop(context.lease().propose(&command).await);
        return irreplaceable;
    }
    let since = |at: Timestamp| now.since(at.max(context.object.committed_at));
    let Some((_, late)) = due.iter().find(|(at, _)| since(*at) > OVERDUE_AFTER) else { return irreplaceable };
    let id = &late.state.spec.id;
    Some(Problem {
        message: format!(
            "group `{id}` has exceeded MaxAge by more than a week; a renewal needs ready machines, and no other rollout"
        ),
        next: "infrakit status".to_owned(),
    })
}
