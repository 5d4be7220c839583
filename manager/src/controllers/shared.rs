//! What the reconcilers of one term share, and what they show of themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::command::MIN_CONTROLLER_LEVEL;
use model::{
    GroupId, GroupState, Health, InstanceRef, Millis, ObjectKey, Observed, Plan, Revision, State, Term, tags,
};
use parking_lot::Mutex;
use raft::Replica;
use spi::AddOnStatus;
use tokio::sync::watch;

use super::balancer_states::RecentStates;
use super::observer::Observers;
use super::scaling_history::{Sample, ScalingHistory};
use super::status::{Problem, Problems, Progress, Status};
use super::users::Users;
use super::workload_view::WorkloadView;
use crate::call_gate::CallGate;
use crate::clock::Clock;
use crate::lease::Lease;

/// Longer than an election in a Swarm or in etcd takes.
const UNKNOWN_HOST_TIMEOUT: Millis = Millis::seconds(60);

/// What the reconcilers know and intend, for whoever asks for a status.
#[derive(Clone, Default)]
pub(crate) struct Assessments {
    latest: Arc<Mutex<Latest>>,
    changed: Arc<watch::Sender<()>>,
    /// This manager runs no controllers.
    pub(crate) is_paused: bool,
}

#[derive(Default)]
struct Latest {
    by_group: BTreeMap<GroupId, Arc<Assessment>>,
    retiring: BTreeMap<GroupId, Arc<Assessment>>,
    with_unknown_host: BTreeSet<GroupId>,
    /// For the controllers that read a group.
    watchers: BTreeMap<GroupId, watch::Sender<()>>,
    statuses: BTreeMap<ObjectKey, (Revision, Arc<Status>)>,
    /// The few statuses that have unserved members.
    with_unserved: BTreeMap<ObjectKey, Arc<Status>>,
    scaling: BTreeMap<ObjectKey, ScalingHistory>,
    /// From the latest review of each group, with the template that it was about.
    add_ons: BTreeMap<GroupId, (Revision, Vec<AddOnStatus>)>,
    /// Computed only while a cluster has notifications.
    problems: Option<Problems>,
    /// Why the cluster does not get the newest patch release of Kubernetes.
    release_problem: Option<Problem>,
    /// The maintenance window is open, and its security updates and reboots have all succeeded.
    is_window_free: bool,
    workloads: Option<Arc<WorkloadView>>,
    /// Describes a service that has not recovered from a change of the cluster's machines.
    stranded: Option<String>,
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
    group: Arc<GroupState>,
    pub(crate) observed: Observed,
    pub(crate) plan: Plan,
}

impl Assessment {
    pub(super) fn new(group: Arc<GroupState>, observed: Observed, plan: Plan) -> Self {
        Self { group, observed, plan }
    }

    /// Whether the leader runs on a voter of this group, whose health the flavor has been unable to tell for a while.
    fn is_host_unknown(&self) -> bool {
        let Some(host) = &self.observed.leader_on else { return false };
        let unknown = self.observed.health.get(host).filter(|it| it.health == Health::Unknown);
        unknown.is_some_and(|it| it.answered_at.since(it.since) >= UNKNOWN_HOST_TIMEOUT)
            && self.observed.seen(host).is_some_and(|it| it.tag(tags::QUORUM) == Some("true"))
    }

    /// Whether the group was idle before and still is, with the same state and the same listed instances.
    fn repeats(&self, before: &Self) -> bool {
        let is_idle =
            |it: &Self| it.plan.is_at_rest() && it.plan.waits.is_empty() && it.observed.troubles.is_empty();
        let (old, new) = (&before.observed.views, &self.observed.views);
        Arc::ptr_eq(&self.group, &before.group)
            && is_idle(self)
            && is_idle(before)
            && old.keys().eq(new.keys())
            && old
                .values()
                .zip(new.values())
                .all(|(old, new)| old.seen == new.seen && old.unreachable == new.unreachable)
    }
}

impl Assessments {
    pub(crate) const PAUSED: &str =
        "the leader was started with --pause-controllers, so nothing is created, healed or deleted";
    pub(super) const AWAITS_UPGRADE: &str = "a manager is older than 0.4.0, so nothing is created, healed or deleted; \
         upgrade the other managers (`infrakit manager ls` shows versions)";

    /// Why no controller runs while this manager leads, if none does.
    pub(crate) fn pause_reason(&self, state: &State) -> Option<&'static str> {
        if self.is_paused {
            return Some(Self::PAUSED);
        }
        (state.level < MIN_CONTROLLER_LEVEL).then_some(Self::AWAITS_UPGRADE)
    }

    pub(crate) fn of(&self, group: &GroupId) -> Option<Arc<Assessment>> {
        self.all().by_group.get(group).cloned()
    }

    /// The groups whose plans wait for a manager to leave the cluster.
    pub(crate) fn retiring(&self) -> BTreeMap<GroupId, Arc<Assessment>> {
        self.all().retiring.clone()
    }

    /// A group that has reported, since the last call, that it cannot tell the health of the leader's machine.
    pub(crate) fn take_unknown_host(&self) -> Option<GroupId> {
        self.all().with_unknown_host.pop_first()
    }

    /// Fires whenever any report changes.
    pub(crate) fn watch(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// A pass that finds nothing new in an owned group wakes no controller, unless the owner is still converging.
    pub(super) fn put(&self, group: &GroupId, owner: Option<&ObjectKey>, assessment: Assessment) {
        let assessment = Arc::new(assessment);
        let mut all = self.all();
        match assessment.plan.retire.is_empty() {
            true => all.retiring.remove(group),
            false => all.retiring.insert(group.clone(), assessment.clone()),
        };
        if assessment.is_host_unknown() {
            all.with_unknown_host.insert(group.clone());
        }
        let status = owner.and_then(|it| all.statuses.get(it));
        let is_old_news = status.is_some_and(|(_, it)| it.progress() == Progress::Converged)
            && all.by_group.get(group).is_some_and(|before| assessment.repeats(before));
        // It is freed when the lock is.
        let _before = all.by_group.insert(group.clone(), assessment);
        if !is_old_news {
            all.wake_watchers(group);
        }
        drop(all);
        self.changed.send_replace(());
    }

    pub(super) fn drop_group(&self, group: &GroupId) {
        self.all().by_group.remove(group);
        self.all().retiring.remove(group);
        self.all().add_ons.remove(group);
        self.all().wake_watchers(group);
        self.changed.send_replace(());
    }

    /// Fires after the passes of the group's reconciler (see `put`), and when the group is gone.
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

    /// The latest status of an object, unless it is about an earlier revision.
    pub(crate) fn current_status(&self, object: &model::state::ObjectState) -> Option<Arc<Status>> {
        self.status(&object.spec.key).filter(|it| it.0 == object.revision).map(|it| it.1)
    }

    pub(super) fn put_status(&self, key: &ObjectKey, revision: Revision, status: Status) {
        let (mut all, status) = (self.all(), Arc::new(status));
        match status.traffic.unserved.is_empty() {
            true => all.with_unserved.remove(key),
            false => all.with_unserved.insert(key.clone(), status.clone()),
        };
        if let Some(measurement) = &status.measurement {
            all.scaling.entry(key.clone()).or_default().add(measurement);
        }
        all.statuses.insert(key.clone(), (revision, status));
    }

    pub(crate) fn scaling_samples(&self, key: &ObjectKey) -> Vec<Sample> {
        self.all().scaling.get(key).map(|it| it.samples.clone()).unwrap_or_default()
    }

    pub(super) fn put_add_ons(&self, group: &GroupId, target: Revision, add_ons: Vec<AddOnStatus>) {
        self.all().add_ons.insert(group.clone(), (target, add_ons));
    }

    /// `None` until this leader has reviewed the group's latest template.
    pub(crate) fn add_ons(&self, group: &GroupState) -> Option<Vec<AddOnStatus>> {
        self.all().add_ons.get(&group.spec.id).filter(|it| it.0 == group.target).map(|it| it.1.clone())
    }

    pub(crate) fn put_problems(&self, problems: Option<Problems>) {
        self.all().problems = problems;
    }

    /// Keeps the later of two readings.
    pub(crate) fn put_workloads(&self, view: Arc<WorkloadView>) {
        let mut all = self.all();
        if all.workloads.as_ref().is_none_or(|it| it.read_at <= view.read_at) {
            // It is freed after the lock.
            let _before = all.workloads.replace(view);
            drop(all);
        }
    }

    pub(crate) fn workloads(&self) -> Option<Arc<WorkloadView>> {
        self.all().workloads.clone()
    }

    pub(super) fn set_stranded(&self, service: Option<String>) {
        self.all().stranded = service;
    }

    pub(super) fn stranded(&self) -> Option<String> {
        self.all().stranded.clone()
    }

    /// The members of these groups that the latest listings show.
    pub(crate) fn listed_members(&self, groups: &[GroupId]) -> Vec<(InstanceRef, model::Description)> {
        let mut listed = Vec::new();
        for assessment in groups.iter().filter_map(|it| self.of(it)) {
            let describe =
                |it: &InstanceRef| Some((it.clone(), assessment.observed.seen(it)?.description.unpack()));
            listed.extend(
                assessment.group.members().chain(assessment.group.care.preserved.keys()).filter_map(describe),
            );
        }
        listed
    }

    pub(super) fn set_window_free(&self, is_free: bool) {
        self.all().is_window_free = is_free;
    }

    pub(crate) fn is_window_free(&self) -> bool {
        self.all().is_window_free
    }

    pub(crate) fn put_release_problem(&self, problem: Option<Problem>) {
        self.all().release_problem = problem;
    }

    pub(super) fn release_problem(&self) -> Option<Problem> {
        self.all().release_problem.clone()
    }

    pub(super) fn problems(&self) -> Option<Problems> {
        self.all().problems.clone()
    }

    /// An autoscaler's history stays if the object only has another revision.
    pub(super) fn drop_status(&self, key: &ObjectKey, state: &State) {
        if !state.objects.contains_key(key) {
            self.all().scaling.remove(key);
        }
        self.all().statuses.remove(key);
        self.all().with_unserved.remove(key);
    }

    /// The ready members of the group that a load balancer reports as not serving.
    pub(super) fn unserved(&self, group: &GroupState) -> BTreeSet<InstanceRef> {
        let statuses = Vec::from_iter(self.all().with_unserved.values().cloned());
        let members = statuses.iter().flat_map(|it| &it.traffic.unserved);
        members.filter(|it| group.occupied(it).is_some_and(|it| it.is_ready())).cloned().collect()
    }

    pub(crate) fn clear(&self) {
        *self.all() = Latest::default();
    }

    fn all(&self) -> parking_lot::MutexGuard<'_, Latest> {
        self.latest.lock()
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
    pub(super) balancers: RecentStates,
    pub(super) users: Mutex<Users>,
}
