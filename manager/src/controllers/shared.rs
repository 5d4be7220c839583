//! What the reconcilers of one term share, and what they show of themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use model::{GroupId, InstanceRef, Observed, Plan, Term};
use raft::Replica;
use tokio::sync::watch;

use super::observer::Observers;
use crate::call_gate::CallGate;
use crate::clock::Clock;
use crate::lease::Lease;

/// What the reconcilers know and intend, for whoever asks for a status.
#[derive(Clone, Default)]
pub(crate) struct Assessments {
    latest: Arc<Mutex<Latest>>,
    changed: Arc<watch::Sender<()>>,
}

#[derive(Default)]
struct Latest {
    by_group: BTreeMap<GroupId, Arc<Assessment>>,
    retiring: BTreeMap<GroupId, BTreeSet<InstanceRef>>,
}

/// What one reconciler last saw and planned.
pub(crate) struct Assessment {
    pub(crate) observed: Observed,
    pub(crate) plan: Plan,
}

impl Assessments {
    pub(crate) fn of(&self, group: &GroupId) -> Option<Arc<Assessment>> {
        self.all().by_group.get(group).cloned()
    }

    /// The members that are to go and whose managers leave first, of the groups that have any.
    pub(crate) fn retiring(&self) -> BTreeMap<GroupId, BTreeSet<InstanceRef>> {
        self.all().retiring.clone()
    }

    /// Fires whenever any report changes.
    pub(crate) fn watch(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    pub(super) fn put(&self, group: &GroupId, assessment: Assessment) {
        let mut all = self.all();
        match assessment.plan.retire.is_empty() {
            true => all.retiring.remove(group),
            false => all.retiring.insert(group.clone(), assessment.plan.retire.clone()),
        };
        // It is freed when the lock is.
        let _before = all.by_group.insert(group.clone(), Arc::new(assessment));
        drop(all);
        self.changed.send_replace(());
    }

    pub(super) fn drop_group(&self, group: &GroupId) {
        self.all().by_group.remove(group);
        self.all().retiring.remove(group);
        self.changed.send_replace(());
    }

    pub(crate) fn clear(&self) {
        *self.all() = Latest::default();
    }

    fn all(&self) -> std::sync::MutexGuard<'_, Latest> {
        self.latest.lock().expect("the lock is not poisoned")
    }
}

/// What every reconciler of one term works with.
pub(super) struct Shared<W> {
    pub(super) term: Term,
    pub(super) replica: Replica,
    pub(super) world: Arc<W>,
    pub(super) observers: Arc<Observers<W>>,
    pub(super) assessments: Assessments,
    pub(super) clock: Clock,
    pub(super) lease: Lease,
    pub(super) gate: CallGate,
}
