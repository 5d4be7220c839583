//! Some managers in one thread, with the power switch of each.

use std::sync::{Arc, MutexGuard};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use manager::{Clock, Statuses};
use model::command::Manager;
use model::{Actor, Change, ClusterId, Command, LogId, NodeId, RequestId, State, Term, Timestamp};
use raft::{
    Application, Disk, Identity, JoinError, JoinHandler, Joined, MemoryDisk, PeerIdentity, Profile,
    Published, Replica, Role, Sync,
};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::moment::Moment;
use crate::net::{Net, answer};
use crate::outside::Outside;
use crate::plugins::Plugins;
use crate::provider::Provider;

pub(crate) const CLUSTER: &str = "0123456789abcdef0123456789abcdef";

/// In milliseconds.
const DAY: u64 = 24 * 3600 * 1000;

/// One manager: what survives it, and what is running of it.
struct Node {
    disk: MemoryDisk,
    lifecycle: u64,
    running: Option<Running>,
    /// A copy of its disk that may be put in the place of it.
    copy: Option<MemoryDisk>,
    /// It has found out that its disk went back in time: it takes no part any more.
    is_out: bool,
}

struct Running {
    replica: Replica,
    role: watch::Receiver<Role>,
    statuses: Statuses,
    work: JoinHandle<()>,
}

/// All of them, and the world they live in.
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    pub(crate) net: Net,
    pub(crate) outside: Outside,
    clock: Clock,
}

pub(crate) struct NobodyJoins;

impl JoinHandler for NobodyJoins {
    fn join(&self, _: Application, _: PeerIdentity) -> BoxFuture<'_, Result<Joined, JoinError>> {
        async { Err(JoinError::Refused("nobody joins here".into())) }.boxed()
    }
}

pub(crate) fn address(node: usize) -> String {
    format!("m{node}:1")
}

impl Cluster {
    pub(crate) async fn of(n: usize, dies_at: Option<Moment>) -> Self {
        let new = |at| {
            let disk = MemoryDisk::default();
            if let Some(Moment::Disk { node, operation }) = dies_at
                && node == at
            {
                disk.fail_at(operation);
            }
            Node { disk, lifecycle: 0, running: None, copy: None, is_out: false }
        };
        let nodes: Vec<Node> = (0..n).map(new).collect();
        let net = Net::of(nodes.iter().map(|node| node.disk.clone()).collect());
        let mut cluster = Cluster {
            nodes,
            net,
            outside: Outside::default(),
            clock: Clock::simulated(Timestamp(1_000_000_000)),
        };
        if let Some(Moment::Call(moment)) = dies_at {
            cluster.provider().dies_at = Some(moment);
        }
        for node in 0..n {
            cluster.start(node).await;
        }
        cluster
    }

    pub(crate) fn provider(&self) -> MutexGuard<'_, Provider> {
        self.outside.provider()
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// A command with a new request ID.
    pub(crate) fn command(&self, change: Change) -> Command {
        Command { id: RequestId(raft::unique()), by: Actor("sim".into()), at: self.now(), change }
    }

    /// A manager's clock: up to a minute ahead of the others', or days ahead or behind, and another in every life of it.
    fn wrong_clock(&self) -> Clock {
        let now = self.now().0;
        let time = match raft::between(0, 11) {
            0 => now + raft::between(1, 30) * DAY,
            1 => now - raft::between(1, 10) * DAY,
            _ => now + raft::between(0, 60_000),
        };
        Clock::simulated(Timestamp(time))
    }

    pub(crate) fn size(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn runs(&self, node: usize) -> bool {
        self.nodes[node].running.is_some()
    }

    pub(crate) async fn start(&mut self, node: usize) {
        if self.runs(node) || self.nodes[node].is_out {
            return;
        }
        let replica = loop {
            match self.serving_replica(node).await {
                Ok(replica) => break replica,
                // The power went as it started: it starts once more.
                Err(_) if self.nodes[node].disk.has_failed() => {}
                Err(error) => panic!("what is on the disk can be read: {error}"),
            }
        };
        let clock = self.wrong_clock();
        let plugins = Plugins::new(self.outside.clone(), node, replica.watch_state());
        let statuses = Statuses::default();
        let work =
            tokio::spawn(statuses.clone().reconcile_while_leading(replica.clone(), Arc::new(plugins), clock));
        let role = replica.watch_role();
        self.nodes[node].running = Some(Running { replica, role, statuses, work });
    }

    /// A replica that its peers reach, and that has a log.
    async fn serving_replica(&mut self, node: usize) -> Result<Replica, String> {
        let members: Vec<(NodeId, String)> =
            (0..self.nodes.len()).map(|it| (NodeId(it as u64 + 1), address(it))).collect();
        let lifecycle = self.nodes[node].lifecycle;
        let replica = self.replica_on(node, lifecycle).await?;
        let server = replica.peer_server(Arc::new(NobodyJoins));
        self.net.serve(&address(node), node, lifecycle, answer(server));
        if let Err(error) = replica.initialize_with(&members).await {
            self.nodes[node].lifecycle += 1;
            self.net.kill(&address(node));
            replica.shutdown().await;
            return Err(error.to_string());
        }
        Ok(replica)
    }

    async fn replica_on(&self, node: usize, lifecycle: u64) -> Result<Replica, String> {
        let disk = Disk::in_memory(&self.nodes[node].disk, || format!("disk-{node}"));
        let disk = disk.map_err(|error| error.to_string())?;
        let identity =
            Identity { cluster: ClusterId::new(CLUSTER), lineage: 1, node: NodeId(node as u64 + 1) };
        let identity = disk.identity().map_err(|error| error.to_string())?.unwrap_or(identity);
        disk.bind(&identity, &[]).map_err(|error| error.to_string())?;
        let dial = self.net.dial_from(node, lifecycle);
        let started = Replica::start(disk, identity, Profile::Default, Sync::Simulated, dial).await;
        started.map_err(|error| error.to_string())
    }

    /// The power goes: what was not synced may be lost, and nothing is said to anybody.
    pub(crate) fn crash(&mut self, node: usize) {
        let Some(running) = self.nodes[node].running.take() else { return };
        self.nodes[node].lifecycle += 1;
        self.net.kill(&address(node));
        self.nodes[node].disk.cut_power(|pending| raft::between(0, pending as u64) as usize);
        running.work.abort();
        // It can neither write nor speak any more; this only ends its tasks.
        tokio::spawn(async move { running.replica.shutdown().await });
        self.provider().frozen.retain(|it| *it != node);
    }

    /// Loses all managers, and starts one from a backup.
    pub(crate) async fn restore(&mut self, backup: &Published, me: Manager) {
        (0..self.size()).for_each(|node| self.crash(node));
        // The check for deposed leaders compares terms, and knows no lineages.
        let term = Term(self.provider().calls.iter().map(|it| it.term).max().unwrap_or_default());
        let (disk, last) = (MemoryDisk::default(), LogId { term, index: backup.index });
        Disk::in_memory(&disk, || me.storage.clone())
            .and_then(|it| {
                it.begin_anew(&backup.state, Vec::new(), last, backup.state.lineages.now + 1, None, me)
            })
            .expect("a disk in memory can be written");
        // This releases the disk, as the end of `infrakit restore` does.
        disk.cut_power(|_| 0);
        self.net = Net::of(vec![disk.clone()]);
        self.nodes = vec![Node { disk, lifecycle: 0, running: None, copy: None, is_out: false }];
        self.start(0).await;
    }

    /// Keeps a copy of a disk.
    pub(crate) fn copy_disk(&mut self, node: usize) {
        self.nodes[node].copy = Some(self.nodes[node].disk.copy());
    }

    /// Starts a manager on the copy of its disk that was kept, if one was. False if not.
    pub(crate) async fn set_back(&mut self, node: usize) -> bool {
        let Some(copy) = self.nodes[node].copy.take() else { return false };
        self.crash(node);
        self.nodes[node].disk.set_back(&copy);
        self.start(node).await;
        true
    }

    /// Stops those who have found out that their disk went back in time, and gives what they say.
    pub(crate) fn stop_who_went_back(&mut self) -> Vec<String> {
        let mut said = Vec::new();
        for node in 0..self.size() {
            let out = |replica: &Replica| {
                replica.went_back().now_or_never().or_else(|| replica.expelled().now_or_never())
            };
            if let Some(why) = self.replica(node).and_then(out) {
                said.push(format!("m{node} stops: {why}"));
                self.crash(node);
                self.nodes[node].is_out = true;
            }
        }
        said
    }

    /// Whether everybody runs who ever will, and nobody has gone for good.
    pub(crate) fn is_whole(&self) -> bool {
        self.nodes.iter().all(|node| node.running.is_some())
    }

    pub(crate) fn is_out(&self, node: usize) -> bool {
        self.nodes[node].is_out
    }

    /// Those whose power went by itself, in the middle of a write.
    pub(crate) fn failed_disks(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].disk.has_failed()).collect()
    }

    /// Nobody's power is to go any more; who lost it already starts again.
    pub(crate) async fn mend(&mut self) {
        for node in &self.nodes {
            node.disk.hold();
        }
        self.net.spare_voters();
        for node in self.failed_disks().into_iter().chain(self.net.died()) {
            self.crash(node);
        }
        self.net.heal();
        for node in 0..self.size() {
            self.start(node).await;
        }
    }

    /// Lets the power of a manager go right before one of its next writes to the disk.
    pub(crate) fn doom_a_write(&self, node: usize) {
        self.nodes[node].disk.fail_after(raft::between(0, 40));
    }

    /// Every moment so far at which a manager could have died.
    pub(crate) fn moments(&self) -> Vec<Moment> {
        let disks = self.nodes.iter().enumerate().flat_map(|(node, it)| {
            (0..it.disk.operations()).map(move |operation| Moment::Disk { node, operation })
        });
        let calls = self.provider().moments;
        disks.chain((0..calls).map(Moment::Call)).collect()
    }

    pub(crate) fn replica(&self, node: usize) -> Option<&Replica> {
        self.nodes[node].running.as_ref().map(|running| &running.replica)
    }

    /// The leader's state, and the statuses of its objects.
    pub(crate) fn leaders_view(&self) -> Option<(Arc<State>, &Statuses)> {
        let leader = self.nodes[self.leader()?].running.as_ref()?;
        Some((leader.replica.published().state, &leader.statuses))
    }

    /// The metrics of one that runs, and whose disk has not failed.
    pub(crate) fn working(&self, node: usize) -> Option<raft::ReplicaMetrics> {
        self.replica(node).filter(|it| it.failed().now_or_never().is_none()).map(Replica::metrics)
    }

    /// Whoever believes to lead, in the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |node: &usize| match *self.nodes[*node].running.as_ref()?.role.borrow() {
            Role::Leader { term } => Some((term, *node)),
            Role::Other { .. } => None,
        };
        (0..self.nodes.len()).filter_map(|node| leads(&node)).max().map(|(_, node)| node)
    }
}
