//! What the reconcilers of one term share, and what they show of themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use model::{GroupId, InstanceRef, ObjectKey, Observed, Plan, Revision, Term};
use raft::Replica;
use tokio::sync::watch;

use super::observer::Observers;
use super::status::Status;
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
    /// For the controllers that read a group.
    watchers: BTreeMap<GroupId, watch::Sender<()>>,
    statuses: BTreeMap<ObjectKey, (Revision, Arc<Status>)>,
}

impl Latest {
    fn wake_watchers(&mut self, group: &GroupId) {
        if self.watchers.get(group).is_some_and(|it| it.send(()).is_err()) {
            self.watchers.remove(group);
        }
    }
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
        all.wake_watchers(group);
        drop(all);
        self.changed.send_replace(());
    }

    pub(super) fn drop_group(&self, group: &GroupId) {
        self.all().by_group.remove(group);
        self.all().retiring.remove(group);
        self.all().wake_watchers(group);
        self.changed.send_replace(());
    }

    /// Fires after each pass of the group's reconciler, and when the group is gone.
    pub(super) fn watch_group(&self, group: &GroupId) -> watch::Receiver<()> {
        let mut all = self.all();
        if all.watchers.len().is_power_of_two() {
            all.watchers.retain(|_, it| !it.is_closed());
        }
        all.watchers.entry(group.clone()).or_default().subscribe()
    }

    /// The latest status of an object, with the revision that it is about.
    pub(crate) fn status(&self, key: &ObjectKey) -> Option<(Revision, Arc<Status>)> {
        self.all().statuses.get(key).cloned()
    }

    pub(super) fn put_status(&self, key: &ObjectKey, revision: Revision, status: Status) {
        self.all().statuses.insert(key.clone(), (revision, Arc::new(status)));
    }

    pub(super) fn drop_status(&self, key: &ObjectKey) {
        self.all().statuses.remove(key);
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
