//! Rollouts against a provider that knows the ground truth, with random operator actions, broken versions and zone outages.
//!
//! Each round commits a version and disturbs its rollout. Then the faults end, and the rollout must come to rest by itself: a
//! working version is rolled out, a broken one is stopped and can be rolled back. `checks` has the guarantees that hold throughout.

mod actions;
mod checks;
mod stack;

use std::sync::Arc;
use std::time::Duration;

use model::command::Steer;
use model::rollout::Cause;
use model::spec::{Amount, Canary, OnFailure};
use model::{Allocation, GroupId, GroupState, InstanceId, Millis, Phase, Updating};
use tokio::time::Instant;

use crate::chance::one_of;
use crate::cluster::Cluster;
use crate::damage::Damage;
use crate::provider::{Behaviour, version_of};
use crate::rollout::BOOTS;
use crate::story::{Run, Story};

const ROUNDS: usize = 3;

/// `Monitor` and `Canary.Bake`.
const OBSERVATION: Millis = Millis::seconds(30);

/// How long a group may take to come to rest after the last fault.
const REST_TIMEOUT: Duration = Duration::from_secs(480);

struct Scenario {
    story: Story,
    cluster: Cluster,
    damage: Damage,
    updating: Updating,
    /// Every committed version, in order.
    committed: Vec<usize>,
    names_used: usize,
    /// The phase that was last logged.
    phase: Option<Phase>,
}

fn group_id() -> GroupId {
    GroupId::new("service")
}

fn random_updating(needs_downtime: bool) -> Updating {
    let surge = raft::between(0, 2) as u32;
    let unavailable = raft::between(u64::from(surge == 0 || needs_downtime), 2) as u32;
    let canary =
        Canary { count: raft::between(1, 2) as u32, bake: OBSERVATION, manual: one_of(&[true, false]) };
    Updating {
        max_surge: Some(Amount::Members(surge)),
        max_unavailable: Some(Amount::Members(unavailable)),
        healthy_deadline: Some(Millis::seconds(40)),
        progress_deadline: Some(Millis::seconds(120)),
        monitor: OBSERVATION,
        on_failure: one_of(&[OnFailure::Pause, OnFailure::Pause, OnFailure::Rollback]),
        canary: one_of(&[Some(canary), None]),
        ..Updating::default()
    }
}

impl Story {
    pub(crate) async fn check_ground_truth(mut self) -> Run {
        self.groups.clear();
        let cluster = self.found().await;
        let (has_disks, has_names) = one_of(&[(false, false), (false, false), (true, false), (true, true)]);
        let mut scenario = Scenario {
            story: self,
            cluster,
            damage: Damage::none(),
            updating: random_updating(has_disks),
            committed: Vec::new(),
            names_used: 0,
            phase: None,
        };
        scenario.declare(has_disks, has_names).await;
        let mut settled_in = scenario.come_to_rest().await;
        // The first leader may have a clock that is days behind the commands. The next one continues from the time in the log.
        scenario.story.end_leader(&mut scenario.cluster, &mut scenario.damage);
        if scenario.cluster.provider().has_open_creations {
            scenario.interrupt_a_creation().await;
            settled_in = settled_in.max(scenario.come_to_rest().await);
        }
        for _ in 0..ROUNDS {
            if scenario.cluster.provider().violations.is_empty() {
                scenario.disturb_a_rollout().await;
                settled_in = settled_in.max(scenario.come_to_rest().await);
            }
        }
        Run { settled_in, ..scenario.story.judge(&scenario.cluster) }
    }
}

impl Scenario {
    async fn declare(&mut self, has_disks: bool, has_names: bool) {
        let size = raft::between(3, 8) as u32;
        let allocation = if has_names {
            Allocation::LogicalIds((0..size).map(|_| self.new_logical_id()).collect())
        } else {
            Allocation::Size(size)
        };
        self.story.tell(format!("{allocation:?}, disks: {has_disks}, {:?}", self.updating));
        {
            let mut provider = self.cluster.provider();
            (provider.has_disks, provider.boots) = (has_disks, BOOTS);
            provider.has_open_creations = one_of(&[true, false, false]);
            provider.listing_time = one_of(&[20, 500, 3000]);
            provider.versions.push(Behaviour::Works);
            provider.limits.updating = self.updating;
            provider.limits.trusted.insert(0);
            provider.limits.allow(allocation);
        }
        self.commit(0).await;
    }

    /// Kills the leader during a creation. The next leader must resume the creation, although the machine is already listed.
    async fn interrupt_a_creation(&mut self) {
        // Only one manager is down at a time.
        self.pass(Duration::from_secs(30)).await;
        let size = self.cluster.provider().limits.allocation().count();
        self.scale(size + 1).await;
        self.pass(Duration::from_secs(5)).await;
        self.story.end_leader(&mut self.cluster, &mut self.damage);
        for _ in 0..15 {
            self.pass(Duration::from_secs(1)).await;
            let group = self.group().await;
            let mut provider = self.cluster.provider();
            for member in group.members() {
                if provider.get_mut(member).is_some_and(|it| it.open_until.is_some()) {
                    provider.violate(format!("{member} became a member before its creation had ended"));
                }
            }
        }
    }

    async fn disturb_a_rollout(&mut self) {
        // A rollout of an empty group succeeds at once, and proves nothing.
        let is_emptied = self.logical_ids().is_none() && raft::between(0, 9) == 0;
        if is_emptied {
            self.scale(0).await;
            self.pass(Duration::from_secs(15)).await;
        }
        self.commit_new_version().await;
        if is_emptied {
            self.pass(Duration::from_secs(10)).await;
            self.scale(raft::between(3, 8) as usize).await;
        }
        for _ in 0..raft::between(0, 8) {
            self.pass(Duration::from_millis(raft::between(100, 20_000))).await;
            self.disturb().await;
        }
        self.pass(Duration::from_millis(raft::between(100, 40_000))).await;
        self.repair_zones();
    }

    /// Waits until every member serves with a working target. The operator does only what the group's status asks for.
    async fn come_to_rest(&mut self) -> Duration {
        let began = Instant::now();
        let mut is_reverted = false;
        while began.elapsed() < REST_TIMEOUT {
            self.pass(Duration::from_secs(2)).await;
            let group = self.group().await;
            let version = version_of(&group.spec.template);
            let works = self.behaviour(version) == Behaviour::Works;
            let is_stopped = matches!(group.phase, Phase::Paused { .. } | Phase::Failed { .. });
            let has_failed = is_stopped && group.rollout.cause.as_ref().is_some_and(Cause::is_failure);
            let needs_promotion = matches!(group.phase, Phase::Baking { .. })
                && self.updating.canary.is_some_and(|it| it.manual)
                && began.elapsed() > Duration::from_millis(OBSERVATION.0);
            if group.phase.is_complete() && works && self.all_serve(version) {
                return began.elapsed();
            } else if !works && (has_failed || needs_promotion) && !is_reverted {
                self.revert(&group).await;
                is_reverted = true;
            } else if is_stopped {
                self.steer(Steer::Resume, "a resume").await;
            } else if needs_promotion && !is_reverted {
                self.promote().await;
            }
        }
        let group = self.group().await;
        let behaviour = self.behaviour(version_of(&group.spec.template));
        let what = format!("not at rest after {REST_TIMEOUT:?}: {:?} with {behaviour:?}", group.phase);
        self.cluster.provider().violate(what);
        began.elapsed()
    }

    /// Returns to the stable version, by `abort` or by committing it again.
    async fn revert(&mut self, group: &GroupState) {
        if raft::between(0, 1) == 0 {
            return self.steer(Steer::Abort, "an abort").await;
        }
        self.story.count("the stable version committed again");
        self.commit(stable_version(group).unwrap_or_default()).await;
    }

    fn all_serve(&self, version: usize) -> bool {
        let provider = self.cluster.provider();
        provider.machines().count() == provider.limits.allocation().count()
            && provider.machines().all(|it| it.version == version && provider.serves(it, Duration::ZERO))
    }

    fn behaviour(&self, version: usize) -> Behaviour {
        self.cluster.provider().versions[version]
    }

    /// The group as the leader has it. Waits for a leader.
    async fn group(&mut self) -> Arc<GroupState> {
        loop {
            let replica = self.cluster.leader().and_then(|leader| self.cluster.replica(leader));
            if let Some(group) = replica.and_then(|it| it.published().state.group(&group_id()).cloned()) {
                return group;
            }
            let until = Instant::now() + Duration::from_millis(100);
            self.story.pass(&mut self.cluster, &mut self.damage, until).await;
        }
    }

    /// Lets time pass, and checks every second that the stable version works.
    async fn pass(&mut self, span: Duration) {
        let end = Instant::now() + span;
        while Instant::now() < end {
            let until = end.min(Instant::now() + Duration::from_secs(1));
            self.story.pass(&mut self.cluster, &mut self.damage, until).await;
            let group = self.group().await;
            let broken = stable_version(&group).filter(|it| self.behaviour(*it) != Behaviour::Works);
            let mut provider = self.cluster.provider();
            if let Some(version) = broken {
                provider.violations.insert(format!("the broken version {version} became stable"));
            }
            let failed = failed_members(&group);
            provider.instances.iter_mut().for_each(|it| it.failed_rollout |= failed.contains(&&it.at.id));
            if self.phase.replace(group.phase) != Some(group.phase) {
                provider.note(format!("{:?} {:?}", group.phase, group.rollout.cause));
            }
            for (at, what) in provider.log.drain(..) {
                self.story.tell_at(at, what);
            }
        }
    }
}

fn failed_members(group: &GroupState) -> Vec<&InstanceId> {
    let failed = group.rollout.failed.iter().filter_map(|(slot, generation)| {
        group.roster.get(slot)?.instances().find(|it| it.generation == *generation)
    });
    failed.map(|it| &it.instance.id).collect()
}

fn stable_version(group: &GroupState) -> Option<usize> {
    Some(version_of(&group.templates.get(&group.rollout.stable_template?)?.template))
}
