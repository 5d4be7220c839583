//! `MaxAge`: starts a rollout in a pool whose oldest machine is too old. The rollout's own rules do the rest.

use std::collections::BTreeMap;
use std::time::Duration;

use model::command::{Declaration, Steer, Verb};
use model::objects::cluster::{Cluster, ImageSource};
use model::rollout::Phase;
use model::state::Lifecycle;
use model::{
    Actor, Answer, Change, Command, GroupId, GroupSpec, GroupState, Millis, ObjectKey, RequestId, Timestamp,
};

use crate::controllers::background::Background;
use crate::controllers::context::{Context, GroupView};
use crate::controllers::status::Problem;
use crate::world::World;

/// The author of these revisions in a group's history.
const ACTOR: &str = "max-age";
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Millis = Millis::seconds(60);
/// A shorter outage of the provider needs no person.
const REPORT_AFTER_FAILURES: u32 = 10;
/// A weekly update window has opened by then.
const OVERDUE_AFTER: Millis = Millis::seconds(8 * 24 * 3600);

/// When the oldest member that a rollout may replace was created.
fn oldest(group: &GroupView) -> Option<Timestamp> {
    group.members().filter(|it| !group.state.care.mark(&it.instance).protected).map(|it| it.since).min()
}

/// A renewal would leave a member with volumes due to be destroyed, and its rollout stalled.
fn held_by_volumes(group: &GroupState) -> Option<Problem> {
    let holder = group.members().find(|it| group.keeps_volumes_on(it) && !group.care.mark(it).protected)?;
    Some(Problem {
        message: format!(
            "the machines of group `{}` are older than MaxAge and are not replaced, because {} holds {}; protect that \
             machine, so that only the others are replaced",
            group.spec.id,
            holder.id,
            group.volumes.describe(holder)
        ),
        next: format!("infrakit instance protect {}", holder.id),
    })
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

/// A new image becomes a new template, so healing keeps the old image until a machine has proven the new one.
async fn renewing_change(
    spec: &GroupSpec,
    source: Option<ImageSource>,
    world: &impl World,
) -> Result<Change, String> {
    let restart = Change::Object { key: ObjectKey::group(&spec.id), verb: Verb::Rollout(Steer::Restart) };
    let Some(source) = source.filter(|it| it.describes(&spec.template.instance.properties)) else {
        return Ok(restart);
    };
    let with_image = |image: &str| {
        let mut changed = spec.clone();
        changed.template.instance.properties =
            source.with_image(&spec.template.instance.properties, image)?;
        Some(changed)
    };
    let Some(query) = with_image(&source.newest) else { return Ok(restart) };
    let newest = source.image_in(&world.resolved(query).await?.template.instance.properties);
    let newest = newest.filter(|it| *it != source.newest).ok_or("its instance plugin does not respond")?;
    Ok(with_image(&newest).filter(|it| it != spec).map_or(restart, |it| {
        let mut item = Declaration::of(it);
        item.origin.note = format!("the newest image is {newest}");
        Change::Declare { items: vec![item] }
    }))
}

pub(super) struct Renewal {
    /// Each group with its `MaxAge`, the control plane first.
    pools: Vec<(GroupId, Option<Millis>)>,
    images: BTreeMap<GroupId, ImageSource>,
    starting: Option<Background<Result<(), String>>>,
    not_before: Timestamp,
    /// How many attempts in a row have failed, and the latest error.
    failures: (u32, String),
}

impl Renewal {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            pools: cluster.groups.iter().cloned().zip(cluster.pools().map(|it| it.max_age)).collect(),
            images: cluster.images.clone(),
            starting: None,
            not_before: Timestamp(0),
            failures: Default::default(),
        }
    }

    /// Renews at most one pool at a time.
    pub(super) fn advance<W: World>(&mut self, context: &mut Context<W>) -> Option<Problem> {
        if let Some(result) = self.starting.as_mut().and_then(Background::take) {
            // After a success, this pass may still have the state from before it.
            self.not_before =
                context.now() + if result.is_ok() { Millis::seconds(1) } else { RETRY_INTERVAL };
            self.failures = result.err().map(|why| (self.failures.0 + 1, why)).unwrap_or_default();
            self.starting = None;
        }
        self.check_pools(context)
    }

    /// Returns a problem if earlier attempts keep failing.
    fn start<W: World>(&mut self, group: &GroupState, context: &Context<W>) -> Option<Problem> {
        let (spec, version, at) = (group.spec.clone(), group.version(), context.now());
        let source = self.images.get(&spec.id).cloned();
        if self.starting.is_none() && at >= self.not_before {
            self.starting = Some(context.spawn(|world, lease| async move {
                let changes = vec![renewing_change(&spec, source, &*world).await?];
                let change = Change::IfVersion { group: spec.id.clone(), version, changes };
                let command =
                    Command { id: RequestId(raft::unique()), by: Actor(ACTOR.to_owned()), at, change };
                match lease.propose(&command).await.map_err(|it| it.to_string())? {
                    Answer::Refused(refusal) => Err(refusal.to_string()),
                    _ => Ok(()),
                }
            }));
        }
        (self.failures.0 >= REPORT_AFTER_FAILURES).then(|| Problem {
            message: format!(
                "cannot start replacing the machines of group `{}` that are older than MaxAge: {}",
                group.spec.id, self.failures.1
            ),
            next: "infrakit doctor".to_owned(),
        })
    }

    fn check_pools<W: World>(&mut self, context: &mut Context<W>) -> Option<Problem> {
        self.pools.iter().find_map(|it| it.1)?;
        context.wake_in(CHECK_INTERVAL);
        let now = context.now();
        let groups =
            Vec::from_iter(self.pools.iter().filter_map(|(id, age)| Some((context.group(id)?, *age))));
        if let Some((group, _)) = groups.iter().find(|(it, age)| age.is_some() && has_stopped(it)) {
            let (id, why) = (&group.state.spec.id, group.state.rollout.explanation());
            let verb = if group.state.rollout.back { "restart" } else { "resume" };
            let advice = if group.state.fallback().is_some() {
                "; if the new image is at fault, abort that rollout"
            } else {
                ""
            };
            return Some(Problem {
                message: format!(
                    "machines older than MaxAge are not being replaced, because the rollout of group `{id}` has stopped: {why}{advice}"
                ),
                next: format!("infrakit rollout {verb} {id}"),
            });
        }
        // The order keeps a short MaxAge from starving the other pools.
        let mut due = Vec::from_iter(groups.iter().filter_map(|(it, age)| Some((oldest(it)? + (*age)?, it))));
        due.retain(|(at, _)| *at <= now);
        due.sort_by_key(|(at, _)| *at);
        let held = due.iter().find_map(|(_, it)| held_by_volumes(&it.state));
        due.retain(|(_, it)| held_by_volumes(&it.state).is_none());
        // The state machine refuses to restart the only manager's machine in place, which must not hold the other pools.
        let control_plane = &groups.first()?.0;
        let is_alone =
            |it: &GroupView| it.state.spec.id == control_plane.state.spec.id && it.state.has_no_successor();
        let obstacle = due.extract_if(.., |(_, it)| is_alone(it)).next().map(|_| Problem {
        message: "MaxAge cannot replace the only control-plane machine; add a spare host, or set ControlPlane.MaxAge to never".to_owned(),
        next: String::new(),
        }).or(held);
        let is_quiet = is_steady(control_plane) && !groups.iter().any(|(it, _)| is_rolling(&it.state));
        let may_begin = |it: &GroupView| {
            is_quiet
                && is_steady(it)
                && it.state.paused.is_none()
                && it.state.spec.updating.windows.open_next(now).is_none()
        };
        if let Some((_, group)) = due.iter().find(|(_, it)| may_begin(it)) {
            return self.start(&group.state, context).or(obstacle);
        }
        let since = |at: Timestamp| now.since(at.max(context.object.committed_at));
        let Some((_, late)) = due.iter().find(|(at, _)| since(*at) > OVERDUE_AFTER) else {
            return obstacle;
        };
        let id = &late.state.spec.id;
        Some(Problem {
            message: format!(
                "group `{id}` has exceeded MaxAge by more than a week; its machines are replaced only when they and the control plane are ready, the group is not paused, its update window is open and no other rollout is running"
            ),
            next: "infrakit status".to_owned(),
        })
    }
}
