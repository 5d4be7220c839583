//! Machines with volumes go through outages, rollouts, scaling and operators' orders, while leaders die.
//!
//! The provider checks the invariant: data disappears only if the provider has lost its machine, or the operator has consented.
//! Afterwards, every machine that has recovered must be a member again, and a rollout with consent must complete.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::command::{Declaration, MemberOrder, Order};
use model::spec::{Amount, Healing};
use model::volumes::{UNREPORTED, VolumeRef};
use model::{Allocation, Answer, Change, GroupId, GroupSpec, GroupState, InstanceRef, Millis};
use tokio::time::Instant;

use crate::chance::one_in;
use crate::cluster::Cluster;
use crate::damage::Damage;
use crate::provider::LocalData;
use crate::rollout::BOOTS;
use crate::story::{Run, Story, some_updating};

const EPISODES: u32 = 4;
const UNHEALTHY_FOR: u64 = 10;
/// Long enough for a restart, a successor and a change of leader.
const LONG_OUTAGE: u64 = 80;
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(400);

fn any<T: Clone>(all: &[T]) -> Option<T> {
    all.get(raft::between(0, all.len().saturating_sub(1) as u64) as usize).cloned()
}

struct Scenario {
    story: Story,
    cluster: Cluster,
    damage: Damage,
    spec: GroupSpec,
}

impl Story {
    pub(crate) async fn keep_volumes(mut self) -> Run {
        let cluster = self.found().await;
        cluster.provider().boots = BOOTS;
        cluster.provider().local_data = Some(LocalData::default());
        self.groups.truncate(1);
        self.groups[0].size = raft::between(1, 4) as u32;
        self.groups[0].updating = some_updating();
        self.groups[0].healing = Healing {
            unhealthy_for: Some(Millis::seconds(UNHEALTHY_FOR)),
            check_every: Some(Millis::seconds(2)),
            absent_for: Some(Millis::seconds(30)),
            boot_deadline: Some(Millis::seconds(30)),
            max_unhealthy: Some(Amount::Percent(100)),
            ..Healing::default()
        };
        let spec = self.spec(0);
        let mut scenario = Scenario { story: self, cluster, damage: Damage::none(), spec };
        scenario.data(|it| it.is_quorum = one_in(4));
        scenario.run().await;
        // The checks of other scenarios allow no machine beside its successor.
        scenario.story.groups.clear();
        scenario.story.judge(&scenario.cluster)
    }
}

impl Scenario {
    async fn run(&mut self) {
        self.declare(false).await;
        self.until("the group is not created", |group, _| group.roster.ready() == group.desired()).await;
        self.write();
        for _ in 0..EPISODES {
            self.disturb();
            match any(self.story.plan.only_faults).unwrap_or_else(|| raft::between(0, 7)) {
                0 => self.outage().await,
                1 => self.roll_out().await,
                2 => self.scale().await,
                3 => self.order().await,
                4 => self.change_a_mind().await,
                5 => self.stop_a_workload().await,
                6 => self.lose_the_orchestrator().await,
                _ => self.lose_a_machine().await,
            }
        }
        self.check_recovery().await;
        self.check_consent_suffices().await;
    }

    fn data<T>(&self, change: impl FnOnce(&mut LocalData) -> T) -> T {
        change(self.cluster.provider().local_data.as_mut().expect("the scenario has set it"))
    }

    /// The group as the newest replica has it.
    fn group(&self) -> Option<Arc<GroupState>> {
        let replicas = (0..self.cluster.size()).filter_map(|node| self.cluster.replica(node));
        let newest = replicas.map(|it| it.published()).max_by_key(|it| it.index)?;
        newest.state.group(&self.spec.id).cloned()
    }

    fn id(&self) -> GroupId {
        self.spec.id.clone()
    }

    /// The members that have served, and still exist.
    fn members(&self) -> Vec<InstanceRef> {
        let Some(group) = self.group() else { return Vec::new() };
        let provider = self.cluster.provider();
        let has_served = |it: &InstanceRef| group.occupied(it).is_some_and(|it| it.health.is_settled());
        provider.existing().map(|it| it.at.clone()).filter(has_served).collect()
    }

    /// A member with a volume, if there is one.
    fn any_holder(&self) -> Option<InstanceRef> {
        let mut holders = self.members();
        holders.retain(|it| self.data(|data| data.on(it).next().is_some()));
        any(&holders).or_else(|| any(&self.members()))
    }

    fn write(&mut self) {
        if let Some(machine) = any(&self.members()) {
            self.story.tell(format!("a workload with a volume is scheduled on {machine}"));
            self.data(|it| it.schedule_on(&machine));
        }
    }

    async fn wait(&mut self, least: u64, most: u64) {
        let until = Instant::now() + Duration::from_millis(raft::between(least * 1000, most * 1000));
        self.story.pass(&mut self.cluster, &mut self.damage, until).await;
    }

    /// Lets time pass, in which workloads may start and the leader may die.
    async fn wait_in_unrest(&mut self, seconds: u64) {
        for _ in 0..2 {
            self.wait(seconds / 2, seconds * 3 / 4).await;
            if one_in(3) {
                self.write();
            }
            self.disturb();
        }
    }

    fn disturb(&mut self) {
        if one_in(5) && self.damage.is_over() {
            self.story.end_leader(&mut self.cluster, &mut self.damage);
        } else if one_in(6) {
            self.story.count("a provider in trouble");
            self.cluster.provider().trouble = 30;
            self.damage.healed_at = Instant::now() + Duration::from_millis(raft::between(1000, 15_000));
        }
    }

    /// Submits a change, with the consent for what the record shows on these machines.
    async fn submit(&mut self, change: Change, given_up: Vec<InstanceRef>) -> bool {
        let group = self.group();
        let on = |it| group.iter().flat_map(move |group| group.volumes.refs_on(it));
        let consent: Vec<VolumeRef> = given_up.iter().flat_map(on).collect();
        self.story.tell(format!("{change:.60?} with consent for {consent:?}"));
        for VolumeRef { instance, name } in &consent {
            let is_named = |it: &str| name == it || name == UNREPORTED;
            self.data(|it| it.on(instance).for_each(|it| it.is_expendable |= is_named(&it.name)));
        }
        let answer = self.story.submit(&mut self.cluster, change.losing(consent)).await;
        !matches!(answer, None | Some(Answer::Refused(_)))
    }

    async fn declare(&mut self, allows_data_loss: bool) {
        let group = self.group().filter(|_| allows_data_loss);
        if let Some(group) = self.group() {
            self.spec.allocation = group.spec.allocation.clone();
        }
        let endangered =
            group.iter().flat_map(|it| it.endangered_by(&self.spec).into_keys()).cloned().collect();
        self.submit(Change::Declare { items: vec![Declaration::of(self.spec.clone())] }, endangered).await;
    }

    fn change_template(&mut self) {
        self.story.groups[0].changes(false);
        self.spec.template = self.story.spec(0).template;
    }

    async fn fail(&mut self, machine: &InstanceRef, seconds: u64) {
        self.story.tell(format!("{machine} is unhealthy for about {seconds} s"));
        self.data(|it| it.unhealthy.insert(machine.clone(), one_in(4)));
        self.wait_in_unrest(seconds).await;
        self.data(|it| it.unhealthy.clear());
    }

    async fn outage(&mut self) {
        self.story.count("an outage of a member");
        let Some(machine) = self.any_holder() else { return };
        self.fail(&machine, raft::between(5, LONG_OUTAGE)).await;
        self.wait(0, 20).await;
    }

    async fn roll_out(&mut self) {
        let allows_data_loss = one_in(2);
        self.story.count(if allows_data_loss {
            "a rollout with consent"
        } else {
            "a rollout without consent"
        });
        self.change_template();
        self.declare(allows_data_loss).await;
        self.write();
        self.wait_in_unrest(30).await;
    }

    async fn scale(&mut self) {
        self.story.count("a resize");
        let size = raft::between(1, 4) as u32;
        let group = self.group().filter(|_| one_in(2));
        let surplus =
            group.iter().flat_map(|it| it.surplus_holders(&Allocation::Size(size))).cloned().collect();
        self.write();
        self.wait(3, 4).await;
        self.submit(Change::Resize { group: self.id(), size, if_revision: None }, surplus).await;
        self.wait_in_unrest(15).await;
    }

    async fn order(&mut self) {
        self.story.count("an order to destroy a member");
        self.write();
        self.wait(3, 4).await;
        let Some(instance) = self.any_holder() else { return };
        let can_shrink = self.group().is_some_and(|it| it.desired() > 1);
        let orders =
            [Order::Replace, Order::Destroy, if can_shrink { Order::Shrink } else { Order::Restart }];
        let order = any(&orders).unwrap_or(Order::Replace);
        let given_up = Vec::from_iter((one_in(2) && order != Order::Restart).then(|| instance.clone()));
        self.submit(Change::Member(MemberOrder { group: self.id(), instance, order }), given_up).await;
        self.wait_in_unrest(20).await;
    }

    /// The operator reverts a rollout that had the consent, and one of the spared machines then fails.
    async fn change_a_mind(&mut self) {
        self.story.count("a consent that is withdrawn");
        self.wait(10, 12).await;
        let Some(before) = self.group().filter(|it| it.phase.is_complete()) else { return };
        self.change_template();
        self.declare(true).await;
        self.spec.template = before.spec.template.clone();
        self.declare(false).await;
        let Some(after) = self.group() else { return };
        let is_spared = |it: &InstanceRef| {
            let has_order = after.care.mark(it).asked.is_some() || after.present() > after.desired();
            !has_order
                && after
                    .occupied(it)
                    .is_some_and(|it| it.terminating.is_none() && it.template == after.target)
        };
        for machine in self.members().into_iter().filter(is_spared) {
            self.data(|it| it.on(&machine).for_each(|it| it.is_expendable = false));
        }
        if let Some(machine) = self.any_holder() {
            self.fail(&machine, LONG_OUTAGE).await;
        }
    }

    /// A workload is removed, with or without its volume, and a rollout follows.
    async fn stop_a_workload(&mut self) {
        self.story.count("a workload that is removed");
        let Some(machine) = self.any_holder() else { return };
        self.wait(12, 15).await;
        let group = self.group();
        // No flavor can report a volume whose workload has come and gone between two inspections.
        let is_recorded = |name: &str| group.iter().any(|it| it.volumes.on(&machine).any(|it| it.0 == name));
        let is_deleted = one_in(3);
        self.data(|data| {
            for volume in data.on(&machine).filter(|it| is_recorded(&it.name)) {
                (volume.is_in_use, volume.is_deleted) = (false, is_deleted);
            }
        });
        self.change_template();
        self.declare(false).await;
        self.wait_in_unrest(30).await;
    }

    /// The orchestrator stops answering just after a workload has started, and a rollout begins.
    async fn lose_the_orchestrator(&mut self) {
        self.story.count("an orchestrator that does not answer");
        self.write();
        self.data(|it| it.is_api_down = true);
        self.change_template();
        self.declare(false).await;
        self.wait_in_unrest(30).await;
        self.data(|it| it.is_api_down = false);
    }

    /// The provider loses a machine. Its successor may get a volume and leave the orchestrator before its first report.
    async fn lose_a_machine(&mut self) {
        self.story.count("a machine that the provider loses");
        let before = BTreeSet::from_iter(self.cluster.provider().existing().map(|it| it.at.clone()));
        let Some(machine) = any(&self.members()) else { return };
        self.cluster
            .provider()
            .get_mut(&machine)
            .into_iter()
            .for_each(|it| it.gone_at = Some(Instant::now()));
        let is_api_down = one_in(2);
        self.data(|it| it.is_api_down = is_api_down);
        self.wait(55, 60).await;
        let successor = self.members().into_iter().find(|it| !before.contains(it));
        if let Some(successor) = successor.filter(|_| is_api_down) {
            self.data(|it| it.schedule_on(&successor));
            self.wait(4, 5).await;
            self.data(|it| it.removed.insert(successor));
        }
        self.data(|it| it.is_api_down = false);
        self.wait_in_unrest(if is_api_down { 50 } else { 4 }).await;
    }

    /// Waits for a state of the group and its existing machines.
    async fn until(&mut self, violation: &str, holds: impl Fn(&GroupState, &[InstanceRef]) -> bool) {
        let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
        loop {
            let machines = Vec::from_iter(self.cluster.provider().existing().map(|it| it.at.clone()));
            let group = self.group();
            if group.as_ref().is_some_and(|it| holds(it, &machines)) {
                return;
            }
            if Instant::now() > deadline {
                self.story.tell(format!("{group:#?}"));
                return self.story.break_promise(format!("{violation} after {CONVERGENCE_TIMEOUT:?}"));
            }
            self.wait(1, 1).await;
        }
    }

    async fn check_recovery(&mut self) {
        let removed = self.data(|it| it.removed.clone());
        self.until("a machine that has recovered is not taken back", |group, machines| {
            group.volumes.set_aside.keys().all(|it| removed.contains(it) || !machines.contains(it))
        })
        .await;
        self.until("an empty machine stays above the size", |group, _| {
            let is_empty = |it: &InstanceRef| !group.volumes.exist_on(it);
            let successors = group.roster.values().filter_map(|it| it.incoming_occupied());
            let mut surplus = successors
                .map(|it| &it.instance)
                .chain(group.members().filter(|_| group.present() > group.desired()));
            !surplus.any(is_empty)
        })
        .await;
    }

    /// The operator gives up all data, and nothing is then held up.
    async fn check_consent_suffices(&mut self) {
        self.wait(12, 15).await;
        self.change_template();
        self.declare(true).await;
        let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
        let is_done = |group: &GroupState| {
            group.phase.is_complete()
                && group.roster.existing() == group.desired()
                && group.care.preserved.is_empty()
        };
        while Instant::now() < deadline
            && let Some(group) = self.group().filter(|it| !is_done(it))
        {
            for instance in group.care.preserved.keys() {
                let order =
                    MemberOrder { group: self.id(), instance: instance.clone(), order: Order::Destroy };
                self.submit(Change::Member(order), vec![instance.clone()]).await;
            }
            self.wait(2, 2).await;
        }
        self.until("the rollout with consent is not complete", |group, machines| {
            is_done(group) && machines.len() == group.desired()
        })
        .await;
    }
}
