//! The leader's loop: one task for each group and each other object, and one listing for all that use a plugin.

mod absence;
mod autoscaler;
mod background;
mod balancer_states;
mod caught;
mod cluster;
mod context;
pub(crate) mod controller;
mod enrollment;
mod gc;
mod group;
pub(crate) mod image_watch;
mod ingress;
mod inherited;
mod inventory;
mod lines;
mod observer;
mod pool;
mod protection;
pub(crate) mod prune;
pub(crate) mod registry;
mod resource;
mod runner;
pub(crate) mod scaling_history;
mod selector;
mod shared;
pub(crate) mod status;
mod traffic;
mod users;
pub(crate) mod workload_view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::command::MIN_CONTROLLER_LEVEL;
use model::failpoints::{Protection, is_left_out};
use model::{ObjectKey, State, Term};
use raft::Replica;
use tokio::sync::Notify;
use tokio::sync::watch::error::RecvError;
use tokio::task::JoinSet;

use crate::call_gate::CallGate;
use crate::clock::Clock;
use crate::lease::Lease;
use crate::task::SpawnBoxed;
use crate::world::World;
use caught::caught;
use group::Reconciler;
use observer::Observers;
use shared::Shared;
use users::Users;

pub(crate) use shared::{Assessment, Assessments};

/// Reconciles every group and object for as long as this manager leads in `term`; dropping it stops all of it.
pub(crate) async fn run<W: World>(
    term: Term,
    replica: Replica,
    world: Arc<W>,
    assessments: Assessments,
    clock: Clock,
    gate: CallGate,
) {
    // The barrier: everything that earlier leaders had committed is applied here first, so every intent
    // with a call under way is in the state.
    while !is_left_out(Protection::Barrier)
        && let Err(error) = replica.read().await
    {
        tracing::debug!(%term, %error, "waiting for leadership to be confirmed before reconciling groups");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assessments.clear();
    clock.raise(replica.published().state.time);
    if until_level_suffices(&replica).await.is_err() {
        return;
    }
    let mut states = replica.watch_declared();
    let mut tasks = JoinSet::new();
    let lease = Lease::new(replica.clone(), term);
    let observers = Arc::new(Observers::new(replica.clone(), world.clone(), clock.clone(), lease.clone()));
    let shared = Arc::new(Shared {
        term,
        replica,
        world,
        observers,
        assessments,
        clock,
        lease,
        gate,
        balancers: Default::default(),
        users: Default::default(),
    });
    // Each is woken only by the changes that concern it.
    let mut running: BTreeMap<ObjectKey, Arc<Notify>> = BTreeMap::new();
    let start =
        |tasks: &mut JoinSet<ObjectKey>, key: &ObjectKey| {
            let (shared, changed) = (shared.clone(), Arc::new(Notify::new()));
            match key.as_group() {
                Some(id) => tasks
                    .spawn_boxed(contained(key.clone(), Reconciler::new(id, shared, changed.clone()).run())),
                None => tasks
                    .spawn_boxed(contained(key.clone(), runner::run(key.clone(), shared, changed.clone()))),
            };
            changed
        };
    let mut prunes = std::pin::pin!(prune::finish_all(&shared));
    let (mut known, mut users) = (Arc::new(State::default()), Users::default());
    loop {
        let latest = states.borrow_and_update().state.clone();
        for key in concerned(&known, &latest, &mut users) {
            match running.get(&key) {
                Some(changed) => changed.notify_one(),
                None if exists(&latest, &key) => drop(running.insert(key.clone(), start(&mut tasks, &key))),
                None => {}
            }
        }
        known = latest;
        tokio::select! {
            biased;
            changed = states.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            () = &mut prunes => return,
            Some(Ok(key)) = tasks.join_next() => {
                match key.as_group() {
                    Some(id) => shared.assessments.drop_group(&id),
                    None => shared.assessments.drop_status(&key, &shared.replica.published().state),
                }
                running.remove(&key);
                // It panicked, or it was declared again meanwhile.
                if exists(&known, &key) {
                    running.insert(key.clone(), start(&mut tasks, &key));
                }
            }
        }
    }
}

/// Waits until every manager can read what the controllers write. Fails if the replica stops.
async fn until_level_suffices(replica: &Replica) -> Result<(), RecvError> {
    let state = replica.published().state;
    if state.level >= MIN_CONTROLLER_LEVEL {
        return Ok(());
    }
    if state.cluster.is_some() {
        tracing::warn!(feature_level = state.level, "{}", Assessments::AWAITS_UPGRADE);
    }
    replica.watch_state().wait_for(|it| it.state.level >= MIN_CONTROLLER_LEVEL).await?;
    tracing::info!("the feature level has risen; starting the controllers");
    Ok(())
}

fn exists(state: &State, key: &ObjectKey) -> bool {
    key.as_group().map_or_else(|| state.objects.contains_key(key), |id| state.groups.contains_key(&id))
}

/// The groups and objects that have changed, the objects that refer to a changed resource, and those that have lost a user.
fn concerned(before: &State, after: &Arc<State>, users: &mut Users) -> BTreeSet<ObjectKey> {
    let mut changed = users.follow(after);
    for key in users::changed_objects(before, after) {
        changed.extend(users.of(&key.clone().into()).filter(|it| it.as_group().is_none()).cloned());
        changed.insert(key);
    }
    for target in before.missing_data.clone().symmetric_difference(after.missing_data.clone()) {
        changed.extend(users.of(&target).cloned());
    }
    // A controller may have more to record at a higher level, or when a plugin declares data.
    if before.level != after.level || before.data_types != after.data_types {
        changed.extend(after.objects.keys().cloned());
    }
    changed.extend(after.groups.changed_since(&before.groups).map(ObjectKey::group));
    changed
}

/// A panic in one task must not stop the others: it is started again after a pause.
async fn contained(key: ObjectKey, task: impl Future<Output = ()>) -> ObjectKey {
    if caught(task).await.is_none() {
        tracing::error!(object = key.path(), "the reconciler panicked (a bug); restarting it in 1 s");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    key
}

#[cfg(test)]
mod tests;
