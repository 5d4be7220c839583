//! A Swarm in memory, and an unkind one: its lists are old, it changes nodes behind one's back, loses its leader and its
//! answers, takes its time to make a manager a worker, and gives all machines one host name.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use bollard::models::{Service, Task, TaskState};
use serde_json::{Value, json};
use types::Description;

use crate::engine::{
    About, Availability, Engine, EngineVolumes, Labels, Manager, Membership, Node, NodeSpec, Role, Schedule,
    State, Swarm, Tasks, Trouble,
};
use crate::link;
use crate::token::JoinToken;

#[derive(Default)]
pub(crate) struct Fake(Mutex<World>);

pub(crate) struct World {
    pub(crate) nodes: Vec<Node>,
    /// Earlier lists, the oldest first.
    past: VecDeque<Vec<Node>>,
    /// How many lists behind the answers are.
    pub(crate) lag: usize,
    /// How many of the next calls meet no leader.
    pub(crate) electing: usize,
    /// How many of the next changes are made without an answer.
    pub(crate) mute: usize,
    /// How many of the next changes find that somebody else was faster.
    pub(crate) rivals: usize,
    /// How many looks the tasks of a drained node last.
    pub(crate) tasks: BTreeMap<String, usize>,
    /// The stop grace period of those tasks.
    pub(crate) grace: Duration,
    /// How many looks what a node had takes to run elsewhere.
    pub(crate) starts: usize,
    pub(crate) services: Vec<Service>,
    /// The tasks of `services`. They do not move.
    pub(crate) history: Vec<Task>,
    /// The service of each forced update.
    pub(crate) forced: Vec<String>,
    pub(crate) volumes: EngineVolumes,
    pub(crate) notes: BTreeMap<String, Labels>,
    /// The node of the engine itself.
    pub(crate) own: String,
    pub(crate) membership: Membership,
    pub(crate) rotated: Vec<Role>,
    /// Where managers listen that the engine does not know.
    pub(crate) strangers: Vec<IpAddr>,
    pub(crate) contacted: Vec<IpAddr>,
    /// Of the ingress network.
    pub(crate) peers: BTreeSet<IpAddr>,
    slow: Duration,
    away: bool,
    lists: usize,
}

impl Default for World {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            past: VecDeque::new(),
            lag: 0,
            electing: 0,
            mute: 0,
            rivals: 0,
            tasks: BTreeMap::new(),
            grace: Duration::ZERO,
            starts: 0,
            services: Vec::new(),
            history: Vec::new(),
            forced: Vec::new(),
            notes: BTreeMap::new(),
            volumes: EngineVolumes { volumes: Vec::new(), is_complete: true },
            own: String::new(),
            membership: Membership::Manager,
            rotated: Vec::new(),
            strangers: Vec::new(),
            peers: BTreeSet::new(),
            contacted: Vec::new(),
            slow: Duration::ZERO,
            away: false,
            lists: 0,
        }
    }
}

/// A worker that is ready. Its id is its address, too.
pub(crate) fn node(id: &str, link: &str) -> Node {
    Node {
        id: id.to_owned(),
        version: 1,
        joined: None,
        hostname: "localhost".to_owned(),
        engine_version: "26.1.5".to_owned(),
        is_leader: false,
        address: id.to_owned(),
        labels: [(link::KEY.to_owned(), link.to_owned())].into(),
        os: "linux".to_owned(),
        architecture: "x86_64".to_owned(),
        resources: BTreeMap::new(),
        plugins: Vec::new(),
        state: State::Ready,
        message: String::new(),
        manager: None,
        spec: NodeSpec {
            name: None,
            labels: BTreeMap::new(),
            role: Role::Worker,
            availability: Availability::Active,
        },
    }
}

/// The instance of the node with this link.
pub(crate) fn member(link: &str) -> Description {
    let tags = [(link::KEY.to_owned(), link.to_owned())].into();
    Description { id: format!("i-{link}").into(), logical_id: None, tags, properties: None, state: None }
}

/// A manager, down or not.
pub(crate) fn manager(id: &str, link: &str, is_up: bool) -> Node {
    let mut node = node(id, link);
    node.manager = Some(Manager { reachable: Some(is_up), address: format!("{id}:2377") });
    node.spec.role = Role::Manager;
    node.state = if is_up { State::Ready } else { State::Down };
    node
}

impl Fake {
    pub(crate) fn of(nodes: Vec<Node>) -> Self {
        Self(Mutex::new(World { nodes, ..World::default() }))
    }

    pub(crate) fn world(&self) -> MutexGuard<'_, World> {
        self.0.lock().expect("nobody panics while holding this")
    }

    pub(crate) fn is_slow(&self, slow: Duration) {
        self.world().slow = slow;
    }

    pub(crate) fn is_away(&self, away: bool) {
        self.world().away = away;
    }

    pub(crate) fn lists(&self) -> usize {
        self.world().lists
    }

    pub(crate) fn ids(&self) -> Vec<String> {
        self.world().nodes.iter().map(|node| node.id.clone()).collect()
    }
}

impl World {
    /// Creates or updates a service, and adds a running task on a node.
    pub(crate) fn deploy(&mut self, name: &str, node: &str, spec: Value) {
        let replicas = 1 + self.history.iter().filter(|it| it.service_id.as_deref() == Some(name)).count();
        let mode = json!({"Replicated": {"Replicas": replicas}});
        let service = json!({"ID": name, "Spec": {"Name": name, "TaskTemplate": spec, "Mode": mode}});
        self.services.retain(|it| it.id.as_deref() != Some(name));
        self.services.push(serde_json::from_value(service).expect("a service"));
        let task = json!({"ServiceID": name, "Slot": 1, "NodeID": node, "Spec": spec,
            "DesiredState": "running", "Status": {"State": "running"}});
        self.history.push(serde_json::from_value(task).expect("a task"));
    }

    fn answers(&mut self) -> Result<(), Trouble> {
        if self.away {
            return Err(Trouble::Unreachable("connection refused".to_owned()));
        }
        if self.electing > 0 {
            self.electing -= 1;
            return Err(Trouble::NoLeader("The swarm does not have a leader".to_owned()));
        }
        Ok(())
    }

    /// What becomes of the answer to a change that was made.
    fn made(&mut self) -> Result<(), Trouble> {
        if self.mute > 0 {
            self.mute -= 1;
            return Err(Trouble::Unreachable("connection reset".to_owned()));
        }
        Ok(())
    }
}

#[async_trait]
impl Engine for Fake {
    async fn about(&self) -> Result<About, Trouble> {
        let world = self.world();
        if world.away {
            return Err(Trouble::Unreachable("connection refused".to_owned()));
        }
        Ok(About { membership: world.membership.clone(), node: world.own.clone() })
    }

    async fn swarm(&self) -> Result<Swarm, Trouble> {
        let mut world = self.world();
        world.answers()?;
        let token = |role: Role| {
            let times = world.rotated.iter().filter(|it| **it == role).count();
            JoinToken::new(format!("SWMTKN-1-{}-{times}", role.as_str()))
        };
        let (manager_token, worker_token) = (token(Role::Manager), token(Role::Worker));
        Ok(Swarm { id: "swarm-1".to_owned(), manager_token, worker_token })
    }

    async fn nodes(&self) -> Result<Vec<Node>, Trouble> {
        self.world().lists += 1;
        let slow = self.world().slow;
        tokio::time::sleep(slow).await;
        let mut world = self.world();
        world.answers()?;
        // Whoever is told to be a worker is one some time later.
        let now = world.nodes.clone();
        for node in &mut world.nodes {
            if node.spec.role == Role::Worker && node.manager.take().is_some() {
                node.version += 1;
            }
        }
        world.past.push_back(now);
        while world.past.len() > world.lag + 1 {
            world.past.pop_front();
        }
        Ok(world.past.front().cloned().unwrap_or_default())
    }

    async fn tasks(&self, node: &str, _: Option<jiff::Timestamp>) -> Result<Tasks, Trouble> {
        let mut world = self.world();
        world.answers()?;
        let drained =
            world.nodes.iter().any(|it| it.id == node && it.spec.availability == Availability::Drain);
        let mut tasks = Tasks { grace: world.grace, ..Tasks::default() };
        let starts = world.starts;
        let told = "task 1 of service web".to_owned();
        match world.tasks.get_mut(node) {
            Some(left) if *left > 0 => {
                *left -= usize::from(drained);
                tasks.here.push(told);
            }
            Some(_) if starts > 0 => {
                world.starts = starts - 1;
                tasks.nowhere.push(format!("{told} (no suitable node)"));
            }
            Some(_) | None => {}
        }
        Ok(tasks)
    }

    async fn schedule(&self) -> Result<Schedule, Trouble> {
        let mut schedule = self.history().await?;
        schedule.tasks.retain(|it| it.desired_state != Some(TaskState::SHUTDOWN));
        Ok(schedule)
    }

    async fn history(&self) -> Result<Schedule, Trouble> {
        let nodes = self.nodes().await?;
        let world = self.world();
        Ok(Schedule { nodes, services: world.services.clone(), tasks: world.history.clone() })
    }

    async fn volumes(&self) -> Result<EngineVolumes, Trouble> {
        Ok(self.world().volumes.clone())
    }

    async fn update(&self, node: &str, version: u64, spec: &NodeSpec) -> Result<(), Trouble> {
        let mut world = self.world();
        world.answers()?;
        let rivals = world.rivals;
        world.rivals = rivals.saturating_sub(1);
        let Some(found) = world.nodes.iter_mut().find(|it| it.id == node) else {
            return Err(Trouble::Outdated);
        };
        found.version += u64::from(rivals > 0);
        if found.version != version {
            return Err(Trouble::Outdated);
        }
        found.spec = spec.clone();
        found.version += 1;
        world.made()
    }

    async fn list_services(&self) -> Result<Vec<Service>, Trouble> {
        Ok(self.history().await?.services)
    }

    async fn notes(&self, prefix: &str) -> Result<BTreeMap<String, Labels>, Trouble> {
        let mut world = self.world();
        world.answers()?;
        Ok(world.notes.clone().into_iter().filter(|(name, _)| name.starts_with(prefix)).collect())
    }

    async fn add_note(&self, name: &str, labels: &Labels) -> Result<(), Trouble> {
        let mut world = self.world();
        world.answers()?;
        if world.notes.contains_key(name) {
            return Err(Trouble::Refused(format!("config {name} already exists")));
        }
        world.notes.insert(name.to_owned(), labels.clone());
        world.made()
    }

    async fn remove_note(&self, name: &str) -> Result<(), Trouble> {
        let mut world = self.world();
        world.answers()?;
        world.notes.remove(name).ok_or(Trouble::Outdated)?;
        world.made()
    }

    async fn force_update(&self, service: &Service) -> Result<(), Trouble> {
        let mut world = self.world();
        world.answers()?;
        world.forced.push(crate::convert::name(service).to_owned());
        for it in world.services.iter_mut().filter(|it| it.id == service.id) {
            let template = it.spec.get_or_insert_default().task_template.get_or_insert_default();
            *template.force_update.get_or_insert_default() += 1;
        }
        world.made()
    }

    async fn remove(&self, node: &str) -> Result<(), Trouble> {
        let mut world = self.world();
        world.answers()?;
        if world.nodes.iter().any(|it| it.id == node && it.manager.is_some()) {
            return Err(Trouble::Outdated);
        }
        world.nodes.retain(|it| it.id != node);
        world.made()
    }

    async fn rotate(&self, role: Role) -> Result<(), Trouble> {
        let mut world = self.world();
        world.answers()?;
        world.rotated.push(role);
        Ok(())
    }

    async fn overlay_peers(&self) -> Result<BTreeSet<IpAddr>, Trouble> {
        Ok(self.world().peers.clone())
    }

    async fn is_manager(&self, address: IpAddr) -> bool {
        self.world().contacted.push(address);
        self.world().strangers.contains(&address)
    }
}
