//! What a controller reads and writes. Reading a group or a listing also subscribes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use model::objects::Target;
use model::objects::change::{ObjectReport, ReportedChanges};
use model::observed::Item as Instance;
use model::plan::Wait;
use model::state::{ObjectState, Occupied};
use model::status::GroupProgress;
use model::{
    Actor, Answer, Change, Command, GroupId, GroupState, InstanceRef, Listing, ObjectKey, PluginName,
    RequestId, State, Timestamp,
};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::background::Background;
use super::balancer_states::RecentStates;
use super::observer::Latest;
use super::shared::{Assessment, Assessments, Shared};
use super::status::{Item, Problem, Problems, Progress, Status};
use super::traffic::Ingresses;
use crate::world::World;

pub(crate) struct Context<W: World> {
    /// As of the start of this pass, or of its latest write.
    pub(super) state: Arc<State>,
    pub(super) object: Arc<ObjectState>,
    shared: Arc<Shared<W>>,
    groups: BTreeMap<GroupId, watch::Receiver<()>>,
    /// The groups that this pass has read.
    read: BTreeSet<GroupId>,
    listings: BTreeMap<PluginName, watch::Receiver<Latest>>,
    wake_at: Option<Instant>,
    /// Fires when a call in the background has ended.
    waker: Arc<Notify>,
}

/// A group, and what its reconciler has observed.
pub(super) struct GroupView {
    pub(super) state: Arc<GroupState>,
    pub(super) assessment: Option<Arc<Assessment>>,
    pub(super) now: Timestamp,
}

impl GroupView {
    /// The members that are not being destroyed.
    pub(super) fn members(&self) -> impl Iterator<Item = &Occupied> {
        self.state.roster.values().flat_map(|it| it.instances()).filter(|it| it.terminating.is_none())
    }

    /// The instances that have left their slots, such as after an interruption, and may still exist.
    pub(super) fn former_members(&self) -> impl Iterator<Item = &InstanceRef> {
        let is_gone = |it: &InstanceRef| {
            self.assessment.as_ref().map(|it| &it.observed).is_some_and(|observed| {
                observed.views.contains_key(&it.plugin)
                    && observed.seen(it).is_none()
                    && observed.outage(it).is_none()
            })
        };
        // Other plugins are no longer listed.
        let is_listed = |it: &InstanceRef| {
            self.state.templates.values().any(|known| known.template.instance.plugin == it.plugin)
        };
        self.state.given_up.keys().filter(move |it| is_listed(it) && !is_gone(it))
    }

    /// `None` until a listing of this leader shows the member.
    pub(super) fn listed(&self, member: &InstanceRef) -> Option<&Arc<Instance>> {
        Some(&self.assessment.as_ref()?.observed.seen(member)?.description)
    }

    /// When the latest listing of the member's plugin began.
    pub(super) fn listed_at(&self, member: &InstanceRef) -> Option<Timestamp> {
        Some(self.assessment.as_ref()?.observed.views.get(&member.plugin)?.taken_at)
    }

    /// Whether listings prove that a member with data is missing.
    pub(super) fn lacks_data(&self) -> bool {
        self.assessment.iter().flat_map(|it| &it.plan.waits).any(|it| matches!(it, Wait::DataMissing { .. }))
    }

    /// An owned group as an item of its object's status.
    pub(super) fn item(&self, name: &str) -> Item {
        let (id, seen) = (&self.state.spec.id, self.assessment.as_ref().map(|it| (&it.observed, &it.plan)));
        let status = model::status::status(id, &self.state, seen, self.now);
        let is_rejected = seen.is_some_and(|(observed, _)| observed.is_rejected);
        let progress = match status.state {
            _ if matches!(status.waits.first(), Some(Wait::NewerThanBackup { .. })) => Progress::Stalled,
            GroupProgress::Converged => Progress::Converged,
            GroupProgress::Observed if self.state.roster.ready() >= self.state.desired() => {
                Progress::Converged
            }
            GroupProgress::Stalled | GroupProgress::Paused | GroupProgress::Observed => Progress::Stalled,
            _ if is_rejected => Progress::Stalled,
            _ => Progress::Converging,
        };
        let only = self.members().next().filter(|_| self.state.desired() == 1);
        let message = match (status.waits.first(), only) {
            (Some(wait), _) => diagnosis::phrases::without_slot(&wait.to_string()),
            (None, Some(only)) if progress == Progress::Converged => only.instance.id.to_string(),
            _ => status.summary,
        };
        let instance = only.and_then(|it| self.listed(&it.instance)).cloned();
        let awaits_consent =
            seen.is_some_and(|(_, plan)| plan.waits.iter().any(|it| matches!(it, Wait::HoldsData { .. })));
        Item { group: Some(id.clone()), instance, awaits_consent, ..progress.of(name, message) }
    }
}

impl<W: World> Context<W> {
    pub(super) fn new(key: &ObjectKey, shared: Arc<Shared<W>>) -> Option<Self> {
        let state = shared.replica.published().state;
        let object = state.objects.get(key)?.clone();
        Some(Self {
            state,
            object,
            shared,
            groups: BTreeMap::new(),
            read: BTreeSet::new(),
            listings: BTreeMap::new(),
            wake_at: None,
            waker: Arc::default(),
        })
    }

    /// Starts a pass. False if the controller's revision is no longer the current one.
    pub(super) fn begin(&mut self) -> bool {
        // Before the state is read, so that no later change is missed.
        self.groups.values_mut().for_each(watch::Receiver::mark_unchanged);
        self.listings.values_mut().for_each(watch::Receiver::mark_unchanged);
        self.read.clear();
        self.wake_at = None;
        self.refresh()
    }

    fn refresh(&mut self) -> bool {
        let state = self.shared.replica.published().state;
        let same = state.objects.get(self.key()).filter(|it| it.revision == self.object.revision).cloned();
        same.map(|object| (self.state, self.object) = (state, object)).is_some()
    }

    pub(super) fn key(&self) -> &ObjectKey {
        &self.object.spec.key
    }

    pub(super) fn world(&self) -> &W {
        &self.shared.world
    }

    pub(super) fn balancer_states(&self) -> &RecentStates {
        &self.shared.balancers
    }

    /// Wait for it before every call that changes something.
    pub(super) fn lease(&self) -> &crate::lease::Lease {
        &self.shared.lease
    }

    pub(super) fn now(&self) -> Timestamp {
        self.shared.clock.now()
    }

    pub(super) fn wall_time(&self) -> Timestamp {
        self.shared.clock.wall_time()
    }

    /// Starts a call that must not delay the passes. Its end causes a pass.
    pub(super) fn spawn<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        call: impl FnOnce(Arc<W>, crate::lease::Lease) -> F,
    ) -> Background<T> {
        Background::spawn(call(self.shared.world.clone(), self.shared.lease.clone()), self.waker.clone())
    }

    pub(super) fn group(&mut self, id: &GroupId) -> Option<GroupView> {
        self.read.insert(id.clone());
        self.groups.entry(id.clone()).or_insert_with(|| {
            let mut changes = self.shared.assessments.watch_group(id);
            // The group may have changed since the state was read.
            changes.mark_changed();
            changes
        });
        let state = self.state.group(id)?.clone();
        Some(GroupView { state, assessment: self.shared.assessments.of(id), now: self.shared.clock.now() })
    }

    /// Something that may still depend on a resource of this object. Its end causes a pass.
    pub(super) fn user_of(&self, target: &Target) -> Option<ObjectKey> {
        let mut users = self.shared.users.lock();
        users.follow(&self.state);
        users.of(target).next().cloned()
    }

    pub(super) fn ingresses_of(&self, group: &GroupId) -> Ingresses {
        Ingresses::of(group, &self.state, &self.shared.assessments)
    }

    /// The latest status of another object. A change of it causes no pass.
    pub(super) fn status_of(&self, key: &ObjectKey) -> Option<Arc<Status>> {
        self.shared.assessments.status(key).map(|(_, it)| it)
    }

    /// `None` until this leader has computed them. A change causes no pass.
    pub(super) fn problems(&self) -> Option<Problems> {
        self.shared.assessments.problems()
    }

    pub(super) fn assessments(&self) -> &Assessments {
        &self.shared.assessments
    }

    pub(super) fn clock(&self) -> &crate::clock::Clock {
        &self.shared.clock
    }

    /// Lets a patch release of Kubernetes begin, or holds it.
    pub(super) fn set_window_free(&self, is_free: bool) {
        self.shared.assessments.set_window_free(is_free);
    }

    /// A change causes no pass.
    pub(super) fn release_problem(&self) -> Option<Problem> {
        self.shared.assessments.release_problem()
    }

    /// `None` until this leader has reviewed the group.
    pub(super) fn add_ons(&self, group: &GroupView) -> Option<Vec<spi::AddOnStatus>> {
        self.shared.assessments.add_ons(&group.state)
    }

    /// The same as [`Context::group`], for a group that belongs to this object.
    pub(super) fn owned(&mut self, id: &GroupId) -> Option<GroupView> {
        if self.object.owned.contains(id) { self.group(id) } else { None }
    }

    /// The latest listing of a plugin. If the latest attempt failed, the error is an item for the status.
    pub(super) fn listing(&mut self, plugin: &PluginName) -> Result<Arc<Listing>, Item> {
        let listings =
            self.listings.entry(plugin.clone()).or_insert_with(|| self.shared.observers.watch(plugin));
        match &*listings.borrow() {
            Latest { trouble: Some(trouble), .. } => {
                Err(Progress::Stalled.of(plugin.as_str(), format!("cannot be listed: {}", trouble.message)))
            }
            Latest { listing, .. } => listing.clone().ok_or_else(|| {
                Progress::Converging.of(plugin.as_str(), "waiting for the plugin to list its instances")
            }),
        }
    }

    /// Asks for a listing as soon as the plugin's pace allows.
    pub(super) fn request_listing(&self, plugin: &PluginName) {
        self.shared.observers.poke(plugin);
    }

    pub(super) fn wake_in(&mut self, delay: Duration) {
        let at = Instant::now() + delay;
        self.wake_at = Some(self.wake_at.map_or(at, |it| it.min(at)));
    }

    /// Writes to the Raft log, unless nothing changes.
    pub(super) async fn write(&mut self, mut changes: ReportedChanges) -> Result<(), String> {
        crate::budget::check()?;
        changes.events.iter_mut().for_each(|it| *it = self.world().redacted(it));
        if changes == ReportedChanges::default() {
            return Ok(());
        }
        let report = ObjectReport {
            key: self.key().clone(),
            revision: self.object.revision,
            term: self.shared.term,
            changes,
        };
        let (id, by, at) = (RequestId(raft::unique()), Actor("leader".into()), self.shared.clock.now());
        match self.shared.lease.propose(&Command { id, by, at, change: Change::ReportObject(report) }).await {
            Ok(Answer::Refused(refusal)) => Err(refusal.to_string()),
            Ok(_) => {
                self.refresh();
                Ok(())
            }
            Err(error) => Err(format!("cannot write to the Raft log: {error}")),
        }
    }

    /// Completes the deletion of the object.
    pub(super) async fn finish_deletion(&mut self) -> Result<(), String> {
        self.write(ReportedChanges { deleted: true, ..ReportedChanges::default() }).await
    }

    /// Waits for a reason for the next pass.
    pub(super) async fn wait(&mut self, changed: &Notify) {
        self.groups.retain(|id, _| self.read.contains(id));
        // A pass looks at every group, and every group causes passes. This pause keeps the total work linear.
        tokio::time::sleep(Duration::from_millis(self.groups.len() as u64)).await;
        let groups = self.groups.values_mut().map(|it| it.changed().map(drop).boxed());
        let listings = self.listings.values_mut().map(|it| it.changed().map(drop).boxed());
        let alarm = self.wake_at.map(|at| tokio::time::sleep_until(at).boxed());
        select_all(
            [changed.notified().boxed(), self.waker.notified().boxed()]
                .into_iter()
                .chain(alarm)
                .chain(groups)
                .chain(listings),
        )
        .await;
    }
}

impl<W: World> Drop for Context<W> {
    fn drop(&mut self) {
        let name = GroupId::new(self.key().path());
        for (plugin, listings) in std::mem::take(&mut self.listings) {
            self.shared.observers.leave(&plugin, &name, listings);
        }
    }
}
