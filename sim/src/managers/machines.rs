//! A provider whose instances run managers.

mod agents;
pub(super) mod software;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use manager::{
    AgentReply, AgentRequest, Clock, InstanceEvent, Lease, Listed, ListingError, Rejection, Upkeep, Verdict,
    Work, World,
};
use model::command::{self, LEVEL, Manager, MemberRole, Program};
use model::plugin::{Guarantees, PluginClass};
use model::remediation::Effect;
use model::state::TemplateRecord;
use model::tags::{self, Tags};
use model::{
    Actor, Answer, Change, ClusterId, Command, Description, GroupSpec, Health, InstanceId, InstanceRef,
    Millis, NodeId, Outcome, Part, PluginName, RequestId, Task, Timestamp,
};
use raft::{Disk, Identity, MemoryDisk, Profile, Replica, Role, Sync};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::cluster::{CLUSTER, NobodyJoins, address};
use crate::net::{Net, answer};
use crate::story::Run;
use software::Software;

/// The boot script fails before it starts the manager.
const FAILS_EARLY: &str = "fails-early";
/// The manager joins, and a firewall keeps the leader from reaching it.
const BLOCKS_PORT: &str = "blocks-port";
/// The manager becomes a voter, and the boot script fails afterwards.
const FAILS_LATE: &str = "fails-late";
/// The provider refuses to create the machine.
const MISSING: &str = "missing";
pub(super) const BROKEN_IMAGES: [&str; 4] = [MISSING, FAILS_EARLY, BLOCKS_PORT, FAILS_LATE];

const SEED: NodeId = NodeId(1);
/// Longer than any run.
const FOR_GOOD: Duration = Duration::from_secs(24 * 3600);

#[derive(Default)]
struct Machine {
    tags: Tags,
    image: String,
    disk: MemoryDisk,
    node: Option<NodeId>,
    boots: u64,
    running: Option<(Replica, JoinHandle<()>)>,
    refused_drains: u32,
    /// The drain is refused for as long as that other machine exists.
    drains_after: Option<usize>,
    /// The machine never finishes joining, and no other machine is created while it exists.
    blocks_creation: bool,
    /// Until then, the machine's workloads hold its drain if its number is even. Otherwise the provider refuses to destroy it.
    undeletable_until: Option<Instant>,
    /// The health check fails until then, although the manager may be running.
    unhealthy_until: Option<Instant>,
    is_destroyed: bool,
    software: Software,
}

impl Machine {
    fn is_healthy(&self) -> bool {
        self.image != FAILS_LATE
            && !self.blocks_creation
            && self.software.works()
            && self.unhealthy_until.is_none_or(|it| it <= Instant::now())
    }
}

/// Machine 0 is the seed, which belongs to no group.
#[derive(Clone)]
pub(super) struct Machines {
    all: Arc<Mutex<Vec<Machine>>>,
    violations: Arc<Mutex<Vec<String>>>,
    /// The number of the machine whose boot hangs. That is never the seed's.
    hanging_boot: Arc<AtomicUsize>,
    next_drain_is_blocked: Arc<AtomicBool>,
    net: Net,
    clock: Clock,
}

fn id_of(number: usize) -> InstanceId {
    InstanceId::new(number.to_string())
}

fn number_of(id: &InstanceId) -> usize {
    id.as_str().parse().expect("an ID is a number")
}

fn manager_on(number: usize) -> Manager {
    Manager {
        name: format!("m{number}"),
        address: address(number),
        storage: format!("disk-{number}"),
        instance: Some(command::Machine::new(id_of(number), None)),
        program: Program { version: String::new(), level: LEVEL },
    }
}

async fn sleep_between(least: u64, most: u64) {
    tokio::time::sleep(Duration::from_millis(raft::between(least, most))).await;
}

impl Machines {
    pub(super) async fn with_seed_manager() -> Self {
        let machines = Self {
            all: Arc::new(Mutex::new(vec![Machine { node: Some(SEED), ..Machine::default() }])),
            violations: Arc::default(),
            hanging_boot: Arc::default(),
            next_drain_is_blocked: Arc::default(),
            net: Net::default(),
            clock: Clock::simulated(Timestamp(1_000_000_000)),
        };
        machines.start(0).await.initialize(&address(0)).await.expect("the disk is empty");
        let (cluster, manager) = (ClusterId::new(CLUSTER), manager_on(0));
        machines.submit(Change::Bootstrap { cluster, lineage: 1, manager, authority: None }).await;
        machines
    }

    pub(super) fn remove_seed() -> Change {
        Change::SetMemberRole { nodes: vec![SEED], role: MemberRole::Removed }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Machine>> {
        self.all.lock().expect("the lock is not poisoned")
    }

    fn leader(&self) -> Option<(usize, Replica)> {
        let all = self.lock();
        let leading = all.iter().enumerate().filter_map(|(number, it)| {
            let (replica, _) = it.running.as_ref()?;
            let Role::Leader { term } = *replica.watch_role().borrow() else { return None };
            Some((term, number, replica))
        });
        leading.max_by_key(|(term, ..)| *term).map(|(_, number, replica)| (number, replica.clone()))
    }

    pub(super) async fn submit(&self, change: Change) -> Answer {
        let command =
            Command { id: RequestId(raft::unique()), by: Actor("sim".into()), at: self.clock.now(), change };
        loop {
            if let Some((_, leader)) = self.leader()
                && let Ok(Ok(answer)) =
                    tokio::time::timeout(Duration::from_secs(2), leader.propose(&command, None)).await
            {
                return answer;
            }
            sleep_between(100, 200).await;
        }
    }

    async fn start(&self, number: usize) -> Replica {
        let (disk, node, boots) = {
            let it = &self.lock()[number];
            (it.disk.clone(), it.node.expect("the manager has joined"), it.boots)
        };
        let disk = Disk::in_memory(&disk, || manager_on(number).storage).expect("the disk works");
        let identity = Identity { cluster: ClusterId::new(CLUSTER), lineage: 1, node };
        disk.bind(&identity, &[]).expect("the disk is this manager's");
        let dial = self.net.dial_from(number, boots);
        let replica = Replica::start(disk, identity, Profile::Default, Sync::Simulated, dial)
            .await
            .expect("the disk is readable");
        self.net.serve(&address(number), number, boots, answer(replica.peer_server(Arc::new(NobodyJoins))));
        let work = self.spawn_manager(number, replica.clone());
        self.lock()[number].running = Some((replica.clone(), work));
        if self.lock()[number].is_destroyed {
            self.cut_power(number);
        }
        replica
    }

    /// Like the daemon, the manager exits when it learns of its removal.
    fn spawn_manager(&self, number: usize, replica: Replica) -> JoinHandle<()> {
        let machines = Arc::new(self.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = replica.expelled() => machines.cut_power(number),
                () = manager::manage_while_leading(replica.clone(), machines.clone(), machines.clock.clone()) => {}
            }
        })
    }

    fn cut_power(&self, number: usize) {
        let machine = &mut self.lock()[number];
        let Some((replica, work)) = machine.running.take() else { return };
        machine.boots += 1;
        self.net.kill(&address(number));
        machine.disk.cut_power(|pending| raft::between(0, pending as u64) as usize);
        work.abort();
        tokio::spawn(async move { replica.shutdown().await });
    }

    /// Returns the name of the fault.
    pub(super) fn inject_fault(&self) -> &'static str {
        let machines = self.clone();
        let Some((leader, _)) = self.leader().filter(|_| raft::between(0, 1) == 0) else {
            self.net.slow(raft::between(20, 200));
            tokio::spawn(async move {
                sleep_between(2000, 10_000).await;
                machines.net.heal();
            });
            return "a slow network";
        };
        self.reboot(leader);
        "the leader killed"
    }

    fn reboot(&self, number: usize) {
        let machines = self.clone();
        self.cut_power(number);
        tokio::spawn(async move {
            sleep_between(100, 4000).await;
            machines.start(number).await;
        });
    }

    /// Kills the leader between the removal of a manager and the destruction of its machine. The leader's own machine is then
    /// unhealthy for a while or for good, which makes it a candidate for the next leader.
    pub(super) async fn kill_leader_after_a_removal(&self, recovers: bool) -> &'static str {
        loop {
            if let Some((number, leader)) = self.leader()
                && !leader.published().state.leaving.is_empty()
            {
                self.reboot(number);
                self.make_unhealthy(
                    number,
                    if recovers { Duration::from_secs(raft::between(0, 60)) } else { FOR_GOOD },
                );
                return "the leader killed after a removal";
            }
            sleep_between(5, 20).await;
        }
    }

    /// Makes two machines unhealthy for good, and leaves their managers running. With `in_order`, the flavor releases the second only
    /// after the first, as Kubernetes does when only the first machine's etcd member has failed. Otherwise neither can be destroyed for a while.
    pub(super) fn break_two(&self, in_order: bool) {
        let mut numbers = self.existing();
        let [first, second] =
            [(); 2].map(|()| numbers.remove(raft::between(0, numbers.len() as u64 - 1) as usize));
        let outage_ends = Instant::now() + Duration::from_secs(raft::between(0, 240));
        for number in [first, second] {
            self.make_unhealthy(number, FOR_GOOD);
            self.lock()[number].undeletable_until = (!in_order).then_some(outage_ends);
        }
        self.lock()[second].drains_after = in_order.then_some(first);
    }

    /// After that many working machines, the next one's manager joins and the rest of its boot hangs, like a Kubernetes machine whose
    /// etcd member stays a learner.
    pub(super) fn break_boot_after(&self, working: usize) {
        self.hanging_boot.store(self.lock().len() + working, Ordering::Relaxed);
    }

    /// Another machine breaks for good during the next drain, which is refused until that machine is gone.
    pub(super) fn block_next_drain(&self) {
        self.next_drain_is_blocked.store(true, Ordering::Relaxed);
    }

    /// The numbers of the group's machines.
    fn existing(&self) -> Vec<usize> {
        self.lock().iter().enumerate().skip(1).filter(|(_, it)| !it.is_destroyed).map(|(it, _)| it).collect()
    }

    fn make_unhealthy(&self, number: usize, duration: Duration) {
        let until = &mut self.lock()[number].unhealthy_until;
        *until = (*until).max(Some(Instant::now() + duration));
    }

    /// How many managers should vote, according to the leader's state.
    pub(super) fn voters(&self) -> Option<usize> {
        self.leader().map(|(_, it)| it.published().state.voters().count())
    }

    fn is_creation_blocked(&self, work: &Work) -> bool {
        let is_other = |it: &Machine| it.tags.get(tags::INTENT) != Some(&work.token);
        self.lock().iter().any(|it| it.blocks_creation && !it.is_destroyed && is_other(it))
    }

    fn provision(&self, work: &Work) -> InstanceId {
        let mut all = self.lock();
        if let Some(number) = all.iter().position(|it| it.tags.get(tags::INTENT) == Some(&work.token)) {
            return id_of(number);
        }
        let image = work.known.template.instance.properties.as_json().trim_matches('"').to_owned();
        let (machines, number) = (self.clone(), all.len());
        let blocks_creation = self.hanging_boot.load(Ordering::Relaxed) == number;
        all.push(Machine {
            tags: work.tags.clone(),
            image: image.clone(),
            blocks_creation,
            software: Software::new(work.known.template.flavor.properties.as_json()),
            ..Machine::default()
        });
        tokio::spawn(async move {
            sleep_between(200, 5000).await;
            if image == FAILS_EARLY {
                return;
            }
            let destroyed = async {
                while !machines.lock()[number].is_destroyed {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            let answer = tokio::select! {
                biased;
                () = destroyed => return,
                answer = machines.submit(Change::Join { manager: manager_on(number), token: None }) => answer,
            };
            let Answer::Joined(node) = answer else { panic!("{answer:?}") };
            machines.lock()[number].node = Some(node);
            if image != BLOCKS_PORT {
                machines.start(number).await;
            }
        });
        id_of(number)
    }

    /// The drain of a broken machine takes more calls than a slot may have replacements in an hour.
    fn refuses_drain(&self, number: usize) -> bool {
        let machine = &mut self.lock()[number];
        let refuses = BROKEN_IMAGES.contains(&machine.image.as_str()) && machine.refused_drains < 5;
        machine.refused_drains += u32::from(refuses);
        refuses
    }

    fn is_needed(&self, number: usize) -> bool {
        if self.next_drain_is_blocked.swap(false, Ordering::Relaxed) {
            let others = Vec::from_iter(self.existing().into_iter().filter(|it| *it != number));
            let broken = others[raft::between(0, others.len() as u64 - 1) as usize];
            self.make_unhealthy(broken, FOR_GOOD);
            self.lock()[number].drains_after = Some(broken);
        }
        let all = self.lock();
        all[number].drains_after.is_some_and(|other| !all[other].is_destroyed)
    }

    fn destroy(&self, number: usize) {
        let voters = self.leader().map(|(_, it)| it.voter_sets()).unwrap_or_default();
        if self.lock()[number].node.is_some_and(|node| voters.iter().any(|it| it.contains(&node))) {
            let violation = format!("machine {number} was destroyed while its manager still voted");
            self.violations.lock().expect("the lock is not poisoned").push(violation);
        }
        self.lock()[number].is_destroyed = true;
        self.cut_power(number);
    }

    /// Whether the group's rollout has ended or stopped, with exactly these numbers of running voters and of working machines.
    pub(super) fn is_whole(&self, group: &str, voters: usize, members: usize) -> bool {
        let Some((_, leader)) = self.leader() else { return false };
        let Some(group) = leader.published().state.group(&group.into()).cloned() else { return false };
        let all = self.lock();
        let running: std::collections::BTreeSet<_> =
            all.iter().filter(|it| it.running.is_some()).filter_map(|it| it.node).collect();
        let is_broken =
            BROKEN_IMAGES.iter().any(|it| group.spec.template.instance.properties.as_json().contains(it));
        (if is_broken { group.is_stopped_by_failure() } else { group.phase.is_complete() })
            && group.roster.ready() == members
            && group.roster.unwanted().is_empty()
            && all[1..].iter().filter(|it| !it.is_destroyed).count() == members
            && all.iter().all(|it| it.is_destroyed || it.is_healthy())
            && matches!(&leader.voter_sets()[..], [set] if set.len() == voters && set.is_subset(&running))
    }

    pub(super) fn describe(&self) -> String {
        let leader = self
            .leader()
            .map(|(number, it)| (number, it.published().state.groups.values().next().map(|it| it.phase)));
        let all = self.lock();
        let existing = all.iter().filter(|it| !it.is_destroyed);
        let views: Vec<_> = existing
            .map(|it| (&it.image, it.node, it.running.as_ref().map(|(it, _)| it.voter_sets())))
            .collect();
        format!("the leader is {leader:?}, and the machines are {views:?}")
    }

    pub(super) fn add_results_to(&self, run: &mut Run) {
        let all = self.lock();
        (run.made, run.destroyed) = (all.len() - 1, all.iter().filter(|it| it.is_destroyed).count());
        run.violations.append(&mut self.violations.lock().expect("the lock is not poisoned"));
        let broken = all.iter().filter(|it| BROKEN_IMAGES.contains(&it.image.as_str())).count();
        run.violations.extend((broken > 1).then(|| format!("{broken} machines got the broken template")));
    }
}

impl World for Machines {
    async fn list(&self, _: &PluginName, _: &Lease) -> Result<Listed, ListingError> {
        let describe = |(number, it): (usize, &Machine)| {
            let logical_id = it.tags.get(tags::LOGICAL_ID).map(|it| it.as_str().into());
            Arc::new(Description {
                id: id_of(number),
                logical_id,
                tags: it.tags.clone(),
                properties: None,
                state: None,
            })
        };
        let items: Vec<_> =
            self.lock().iter().enumerate().skip(1).filter(|(_, it)| !it.is_destroyed).map(describe).collect();
        sleep_between(1, 300).await;
        Ok(Listed {
            holds_data: false,
            items: Description::listed(items),
            guarantees: Guarantees {
                class: PluginClass::A,
                lists_within: Some(Millis(0)),
                ..Default::default()
            },
            unreachable: Default::default(),
            min_interval: Duration::ZERO,
        })
    }

    async fn next_event(&self, _: &PluginName) -> Result<InstanceEvent, String> {
        std::future::pending().await
    }

    async fn perform(&self, work: &Work) -> Outcome {
        work.lease.held().await;
        let id = match &work.intent.task {
            Task::Provision { .. } if work.known.template.instance.properties.as_json().contains(MISSING) => {
                return Outcome::Refused { message: "no such image".into(), retryable: true };
            }
            Task::Provision { .. } if self.is_creation_blocked(work) => {
                work.notes.is_unprepared.store(true, Ordering::Relaxed);
                return Outcome::Refused { message: "another machine is joining".into(), retryable: true };
            }
            Task::Provision { .. } => self.provision(work),
            Task::Destroy { instance, .. } if self.is_needed(number_of(&instance.id)) => {
                work.notes.is_needed.store(true, Ordering::Relaxed);
                return Outcome::Refused {
                    message: "another member must be healthy first".into(),
                    retryable: true,
                };
            }
            Task::Destroy { instance, .. }
                if self.lock()[number_of(&instance.id)].undeletable_until > Some(Instant::now()) =>
            {
                let is_held = number_of(&instance.id).is_multiple_of(2);
                work.notes.is_needed.store(is_held, Ordering::Relaxed);
                work.notes.is_held_by_workloads.store(is_held, Ordering::Relaxed);
                let message = if is_held { "a pod cannot be evicted" } else { "the provider is down" };
                return Outcome::Refused { message: message.into(), retryable: true };
            }
            Task::Destroy { instance, .. } if self.refuses_drain(number_of(&instance.id)) => {
                return Outcome::Refused { message: "still draining".into(), retryable: true };
            }
            Task::Destroy { instance, .. } => {
                self.destroy(number_of(&instance.id));
                instance.id.clone()
            }
            Task::Label { instance, .. } => instance.clone(),
        };
        sleep_between(1, 500).await;
        Outcome::Done(id)
    }

    async fn tend(
        &self,
        _: &TemplateRecord,
        of: &Description,
        what: Upkeep,
        lease: &Lease,
    ) -> Result<(), String> {
        if matches!(what, Upkeep::Drain | Upkeep::Activate) {
            lease.held().await;
            self.set_drained(number_of(&of.id), what == Upkeep::Drain);
            sleep_between(1, 3000).await;
        }
        Ok(())
    }

    async fn can_update(&self, _: &model::GroupId, _: &Part, _: &Part) -> Result<Effect, String> {
        Ok(Effect::Drain)
    }

    fn may_serve(&self, _: &Part, extension: &str) -> bool {
        extension.starts_with("Maintenance/")
    }

    async fn ask_agent(
        &self,
        known: &TemplateRecord,
        member: &InstanceRef,
        request: AgentRequest,
    ) -> AgentReply {
        self.answer(number_of(&member.id), known.template.flavor.properties.as_json(), request).await
    }

    async fn check_workloads(&self, _: &Part, instance: &Description) -> Result<(), String> {
        let runs = self.lock()[number_of(&instance.id)].software.runs_workloads();
        runs.ok_or_else(|| "a service does not run".to_owned())
    }

    async fn health(&self, _: &Part, instance: &Description) -> Verdict {
        sleep_between(1, 20).await;
        let is_healthy = self.lock()[number_of(&instance.id)].is_healthy();
        Verdict::new(if is_healthy { Health::Healthy } else { Health::Unhealthy }, String::new())
    }

    async fn validate(&self, _: &GroupSpec) -> Vec<Rejection> {
        Vec::new()
    }
}

#[cfg(test)]
mod tests;
