//! Finishes the stored prunes. The state checks that the successors are ready, and the leader adds what it has observed.

use std::time::Duration;

use model::failpoints::{Protection, is_left_out};
use model::observed::Service;
use model::state::{Prune, PruneStep};
use model::{Actor, Change, Command, GroupState, LogIndex, ObjectKey, RequestId, State};
use raft::Published;

use super::shared::{Assessments, Shared};
use super::status::Progress;
use super::traffic::Ingresses;
use crate::volumes::Inspection;
use crate::world::World;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Runs until the replica stops.
pub(super) async fn finish_all<W: World>(shared: &Shared<W>) {
    let mut states = shared.replica.watch_declared();
    while states.wait_for(|it| !it.state.prunes.is_empty()).await.is_ok() {
        let published = shared.replica.published();
        let prunes = &published.state.prunes;
        for (id, prune) in prunes {
            if obstacle(&published, &shared.assessments, *id, prune).is_some()
                || !refresh_volumes(shared, &published.state, prune).await
            {
                continue;
            }
            let (by, change) = (Actor("leader".into()), Change::FinishPrune { id: *id });
            let command = Command { id: RequestId(raft::unique()), by, at: shared.clock.now(), change };
            if let Err(error) = shared.lease.propose(&command).await {
                tracing::debug!(%error, "cannot finish a prune yet");
            }
        }
        // A pause that grows with the work of a pass bounds its share of the leader's time.
        let keys: usize = prunes.values().map(|it| it.keys.len() + it.successors.len()).sum();
        tokio::time::sleep(CHECK_INTERVAL + Duration::from_millis(keys as u64)).await;
    }
}

/// Brings the record of the pruned groups' volumes up to date, because the end of the prune depends on it. False if a flavor has
/// not answered.
async fn refresh_volumes<W: World>(shared: &Shared<W>, state: &State, prune: &Prune) -> bool {
    // An explicit deletion, which has no apply set, covers every volume.
    if prune.apply_set.is_empty() || state.prune_step(prune) != PruneStep::Delete {
        return true;
    }
    let groups = prune.keys.iter().filter_map(|it| state.group(&it.as_group()?));
    for group in groups.filter(|it| !it.volumes.reporting.is_empty() && !it.spec.discards_data) {
        let assessment = shared.assessments.of(&group.spec.id);
        let Some(assessment) = assessment.filter(|it| it.observed.awaited_listing.is_none()) else {
            return false;
        };
        let inspection = Inspection::of_group(group, &assessment.observed);
        if inspection.run(&*shared.world, &shared.lease, shared.clock.now()).await.is_err() {
            return false;
        }
    }
    true
}

/// Why a prune cannot end now.
pub(crate) fn obstacle(
    published: &Published,
    assessments: &Assessments,
    id: LogIndex,
    prune: &Prune,
) -> Option<String> {
    let state = &published.state;
    let deletes = state.prune_step(prune) == PruneStep::Delete && !state.left_to_prune(prune).is_empty();
    let mut successors = prune.successors.keys().filter(|_| deletes && !is_left_out(Protection::PruneWaits));
    let unknown_volumes = |key: &ObjectKey| {
        let id = key.as_group().filter(|_| deletes && !prune.apply_set.is_empty())?;
        state.group(&id).filter(|it| !it.volumes.reporting.is_empty() && !it.spec.discards_data)?;
        let trouble =
            Some(assessments.of(&id)?.observed.volume_trouble.clone()).filter(|it| !it.is_empty())?;
        Some(format!("cannot tell whether {} holds volumes: {trouble}", key.path()))
    };
    let wait = successors.find_map(|key| why_not_serving(state, assessments, key));
    wait.or_else(|| prune.keys.iter().find_map(unknown_volumes)).or_else(|| {
        state.dry_run(published.index, state.time, Change::FinishPrune { id }).err().map(|it| it.to_string())
    })
}

fn why_not_serving(state: &State, assessments: &Assessments, key: &ObjectKey) -> Option<String> {
    if let Some(group) = key.as_group().and_then(|it| state.group(&it)) {
        let (serving, desired) = (serving(state, assessments, group), group.desired());
        return (serving < desired)
            .then(|| format!("{} has {serving} of {desired} members in service", key.path()));
    }
    let object = state.objects.get(key)?;
    if object.paused.is_some() {
        return Some(format!("{} is paused", key.path()));
    }
    let Some(status) = assessments.current_status(object) else {
        return Some(format!("{} has no status yet", key.path()));
    };
    let open = status.items.iter().find(|it| it.progress != Progress::Converged && !it.is_cleanup)?;
    Some(format!("{} has not converged: {}: {}", key.path(), open.name, open.message))
}

fn serving(state: &State, assessments: &Assessments, group: &GroupState) -> usize {
    let Some(assessment) = assessments.of(&group.spec.id) else { return 0 };
    let (observed, ingresses) = (&assessment.observed, Ingresses::of(&group.spec.id, state, assessments));
    let holders = group.roster.values().filter_map(|it| it.occupied()).filter(|it| it.terminating.is_none());
    holders
        .filter(|it| observed.service(group, it) == Service::Serving)
        .map(|it| &it.instance)
        .filter(|it| {
            observed.seen(it).is_some()
                && observed.outage(it).is_none()
                && ingresses.not_serving(it).is_none()
        })
        .count()
}
