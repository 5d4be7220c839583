//! The leader's loop: one reconciler for each group, and one listing for all groups of a plugin.

mod caught;
mod group;
mod observer;
mod shared;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::failpoints::{Protection, is_left_out};
use model::{GroupId, State, Term};
use raft::Replica;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::call_gate::CallGate;
use crate::clock::Clock;
use crate::lease::Lease;
use crate::world::World;
use caught::caught;
use group::Reconciler;
use observer::Observers;
use shared::Shared;

pub(crate) use shared::Assessments;

/// Reconciles every group for as long as this manager leads in `term`; dropping it stops all of it.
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
    let mut states = replica.watch_declared();
    let mut tasks = JoinSet::new();
    let lease = Lease::new(replica.clone(), term);
    let observers = Arc::new(Observers::new(replica.clone(), world.clone(), clock.clone(), lease.clone()));
    let shared = Arc::new(Shared { term, replica, world, observers, assessments, clock, lease, gate });
    // Each is woken by the changes of its own group: of thousands, few concern it.
    let mut running: BTreeMap<GroupId, Arc<Notify>> = BTreeMap::new();
    let start = |tasks: &mut JoinSet<GroupId>, id: &GroupId| {
        let changed = Arc::new(Notify::new());
        let reconciler = Reconciler::new(id.clone(), shared.clone(), changed.clone());
        tasks.spawn(contained(id.clone(), reconciler.run()));
        changed
    };
    let mut known = Arc::new(State::default());
    loop {
        let latest = states.borrow_and_update().state.clone();
        for id in latest.groups.changed_since(&known.groups) {
            match running.get(id) {
                Some(changed) => changed.notify_one(),
                None if latest.groups.contains_key(id) => {
                    drop(running.insert(id.clone(), start(&mut tasks, id)))
                }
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
            Some(Ok(id)) = tasks.join_next() => {
                shared.assessments.drop_group(&id);
                running.remove(&id);
                // It panicked, or its group was declared again meanwhile.
                if known.groups.contains_key(&id) {
                    running.insert(id.clone(), start(&mut tasks, &id));
                }
            }
        }
    }
}

/// A panic in one group must not stop the others: its reconciler is started again after a pause.
async fn contained(id: GroupId, reconciler: impl Future<Output = ()>) -> GroupId {
    if caught(reconciler).await.is_none() {
        tracing::error!(group = %id, "the group's reconciler panicked (a bug); restarting it in 1 s");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    id
}

#[cfg(test)]
mod tests;
