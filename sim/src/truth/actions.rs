//! What the operator does during a rollout, and the faults that happen meanwhile.

use model::command::{Declaration, Steer, Verb};
use model::limits::MOST_REMEDIES;
use model::spec::Healing;
use model::{Allocation, Answer, Change, GroupSpec, LogicalId, Millis, ObjectKey};
use tokio::time::Instant;

use super::{Scenario, group_id, one_of};
use crate::provider::{Behaviour, Instance, SELECTOR, ZONES, template, version_of};

impl Scenario {
    /// One random operator action or fault.
    pub(super) async fn disturb(&mut self) {
        match raft::between(0, 15) {
            0 | 1 => self.scale(raft::between(3, 8) as usize).await,
            2 => self.commit_new_version().await,
            3 => self.undo().await,
            4 => self.steer(Steer::Pause, "a pause").await,
            5 => self.steer(Steer::Resume, "a resume").await,
            6 => self.promote().await,
            7 => self.steer(Steer::Abort, "an abort").await,
            8 | 9 => self.rename().await,
            10 => self.fail_a_member(true),
            11 => self.fail_a_member(false),
            12 => self.break_a_zone(),
            13 => self.repair_zones(),
            _ => self.story.end_leader(&mut self.cluster, &mut self.damage),
        }
    }

    pub(super) async fn commit_new_version(&mut self) {
        use Behaviour::{Crashes, FailsLate, FallsSilent, NeverHealthy, NeverRuns, Vanishes, Works};
        // Only a bake waits for a healthy answer before the other members are replaced.
        let silent = if self.updating.canary.is_some() { FallsSilent } else { NeverRuns };
        let mut behaviours = vec![Works, Works, Works, NeverRuns, NeverHealthy, Crashes, Vanishes, silent];
        if self.cluster.provider().has_open_creations {
            behaviours.extend([Works, FailsLate, FailsLate]);
        }
        let behaviour = one_of(&behaviours);
        self.story.count(if behaviour == Works { "a version that works" } else { "a broken version" });
        let version = {
            let mut provider = self.cluster.provider();
            provider.versions.push(behaviour);
            provider.versions.len() - 1
        };
        self.commit(version).await;
    }

    /// Commits the version that was committed before the latest one, which may be broken too.
    async fn undo(&mut self) {
        if let [.., before, _] = self.committed[..] {
            self.story.count("an undo");
            self.commit(before).await;
        }
    }

    pub(super) async fn commit(&mut self, version: usize) {
        self.story.tell(format!("version {version} is committed"));
        self.committed.push(version);
        let patience = Some(Millis::seconds(20));
        let boot_deadline =
            if self.cluster.provider().has_open_creations { Some(Millis::seconds(60)) } else { patience };
        let spec = GroupSpec {
            id: group_id(),
            allocation: self.cluster.provider().limits.allocation().clone(),
            template: template(SELECTOR, version, ""),
            size_limits: Default::default(),
            majors: Default::default(),
            discards_data: false,
            updating: self.updating,
            healing: Healing {
                unhealthy_for: patience,
                boot_deadline,
                replace: Some(true),
                check_every: Some(Millis::seconds(2)),
                ..Healing::default()
            },
        };
        let item = Declaration::of(spec);
        self.story.propose(&mut self.cluster, Change::Declare { items: vec![item] }).await;
    }

    pub(super) async fn scale(&mut self, size: usize) {
        self.story.count("a new size");
        self.story.tell(format!("the size is {size}"));
        if let Some(mut names) = self.logical_ids() {
            names.resize_with(size, || self.new_logical_id());
            return self.commit_logical_ids(names).await;
        }
        self.cluster.provider().limits.allow(Allocation::Size(size as u32));
        let resize = Change::Resize { group: group_id(), size: size as u32, if_revision: None };
        self.story.propose(&mut self.cluster, resize).await;
    }

    async fn rename(&mut self) {
        let Some(mut names) = self.logical_ids() else { return };
        self.story.count("a change of logical IDs");
        let count = raft::between(1, names.len() as u64) as usize;
        names.iter_mut().take(count).for_each(|name| *name = self.new_logical_id());
        self.commit_logical_ids(names).await;
    }

    pub(super) fn logical_ids(&self) -> Option<Vec<LogicalId>> {
        self.cluster.provider().limits.allocation().logical_ids().map(|ids| ids.to_vec())
    }

    pub(super) fn new_logical_id(&mut self) -> LogicalId {
        self.names_used += 1;
        format!("member-{:03}", self.names_used).as_str().into()
    }

    async fn commit_logical_ids(&mut self, names: Vec<LogicalId>) {
        let version = version_of(&self.group().await.spec.template);
        self.story.tell(format!("the logical IDs are {names:?}"));
        self.cluster.provider().limits.allow(Allocation::LogicalIds(names.into_iter().collect()));
        self.commit(version).await;
    }

    /// An operator may promote a broken version, unless its canaries give no answer.
    pub(super) async fn promote(&mut self) {
        let version = version_of(&self.group().await.spec.template);
        if self.updating.canary.is_none() || self.behaviour(version) == Behaviour::FallsSilent {
            return;
        }
        // The managers may act before their answer arrives.
        let is_new = self.cluster.provider().limits.trusted.insert(version);
        if !self.try_to_steer(Steer::Promote, "a promotion").await && is_new {
            self.cluster.provider().limits.trusted.remove(&version);
        }
    }

    pub(super) async fn steer(&mut self, steer: Steer, name: &'static str) {
        self.try_to_steer(steer, name).await;
    }

    /// Whether the cluster accepted the command.
    async fn try_to_steer(&mut self, steer: Steer, name: &'static str) -> bool {
        let change = Change::Object { key: ObjectKey::group(&group_id()), verb: Verb::Rollout(steer) };
        let answer = self.story.submit(&mut self.cluster, change).await;
        let is_accepted = answer.is_some_and(|it| !matches!(it, Answer::Refused(_)));
        if is_accepted {
            self.story.count(name);
        }
        is_accepted
    }

    /// A working member disappears or becomes unhealthy. One at a time, so that healing is not suspended.
    pub(super) fn fail_a_member(&mut self, disappears: bool) {
        let (now, mut provider) = (Instant::now(), self.cluster.provider());
        let works = |it: &&Instance| it.behaviour == Behaviour::Works;
        let has_failed = provider.machines().filter(works).any(|it| it.fails_at.is_some());
        // Healing rightly waits for an hour in a slot that fails too often. One replacement is left for a broken version.
        let can_be_healed = |member: &&Instance| {
            let in_slot = provider.instances.iter().filter(works).filter(|it| it.slot == member.slot);
            in_slot.filter(|it| it.fails_at.is_some()).count() < MOST_REMEDIES - 1
        };
        let ids: Vec<_> =
            provider.machines().filter(works).filter(can_be_healed).map(|it| it.at.id.clone()).collect();
        if has_failed || ids.is_empty() {
            return;
        }
        let id = one_of(&ids);
        for instance in provider.instances.iter_mut().filter(|it| it.at.id == id) {
            (instance.fails_at, instance.gone_at) = (Some(now), disappears.then_some(now));
        }
        provider.note(format!("{id} fails"));
        self.story.count(if disappears { "a member that disappeared" } else { "an unhealthy member" });
    }

    fn break_a_zone(&mut self) {
        let (zone, mut provider) = (raft::between(0, ZONES as u64 - 1) as usize, self.cluster.provider());
        if raft::between(0, 1) == 0 {
            provider.full_zone = Some(zone);
            self.story.count("a full zone");
        } else if provider.outage.is_none() {
            provider.outage = Some((zone, Instant::now()));
            provider
                .instances
                .iter_mut()
                .filter(|it| it.zone == Some(zone))
                .for_each(|it| it.was_cut_off = true);
            self.story.count("a zone outage");
        }
        provider.note(format!("zone {zone} is broken"));
    }

    pub(super) fn repair_zones(&mut self) {
        let mut provider = self.cluster.provider();
        (provider.outage, provider.full_zone) = (None, None);
        provider.note("all zones work".into());
    }
}
