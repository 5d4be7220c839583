//! What is asked of a Docker engine about its Swarm, and what it answers.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::time::Duration;

use async_trait::async_trait;
use bollard::models::{Service, Task, Volume};
use spi::workloads::Amounts;
use spi::{Class, Error};

use crate::token::JoinToken;

pub(crate) type Labels = BTreeMap<String, String>;

/// An engine: a way into its Swarm. All calls end within seconds.
#[async_trait]
pub(crate) trait Engine: Send + Sync + 'static {
    /// What the engine says of itself; it answers whatever becomes of the Swarm.
    async fn about(&self) -> Result<About, Trouble>;

    /// The Swarm, with its tokens.
    async fn swarm(&self) -> Result<Swarm, Trouble>;

    /// All nodes.
    async fn nodes(&self) -> Result<Vec<Node>, Trouble>;

    /// The tasks of a node that is drained since then, and where they went.
    async fn tasks(&self, node: &str, since: Option<jiff::Timestamp>) -> Result<Tasks, Trouble>;

    /// All nodes and services, and the tasks that are not meant to stop.
    async fn schedule(&self) -> Result<Schedule, Trouble>;

    /// All nodes and services, and every task that the Swarm remembers.
    async fn history(&self) -> Result<Schedule, Trouble>;

    /// The volumes on the engine's own machine.
    async fn volumes(&self) -> Result<EngineVolumes, Trouble>;

    /// Changes the spec of a node, if this version is its newest.
    async fn update(&self, node: &str, version: u64, spec: &NodeSpec) -> Result<(), Trouble>;

    /// Replaces the tasks of a service by a rolling update, like `docker service update --force`, unless the service has changed.
    async fn force_update(&self, service: &Service) -> Result<(), Trouble>;

    async fn list_services(&self) -> Result<Vec<Service>, Trouble>;

    /// The labels of the configs whose names have this prefix, by name.
    async fn notes(&self, prefix: &str) -> Result<BTreeMap<String, Labels>, Trouble>;

    /// Creates a config that has only labels. Fails if the name is taken.
    async fn add_note(&self, name: &str, labels: &Labels) -> Result<(), Trouble>;

    async fn remove_note(&self, name: &str) -> Result<(), Trouble>;

    /// Removes a node that is no manager, running or not. One that is gone counts as removed.
    async fn remove(&self, node: &str) -> Result<(), Trouble>;

    /// Replaces the join token of a role: the old one lets nobody in any more.
    async fn rotate(&self, role: Role) -> Result<(), Trouble>;

    /// The addresses of the nodes that the engine knows on the ingress network, with its own. Empty without that network.
    async fn overlay_peers(&self) -> Result<BTreeSet<IpAddr>, Trouble>;

    /// Whether somebody listens at this address where managers do.
    async fn is_manager(&self, address: IpAddr) -> bool;
}

/// What a node is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Manager,
    Worker,
}

/// An engine and its own place in a Swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct About {
    pub(crate) membership: Membership,
    /// The id of its node; empty without one.
    pub(crate) node: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Membership {
    /// It is in no Swarm.
    None,
    Manager,
    Worker,
    /// It waits for somebody to unlock it.
    Locked,
    /// It is about to join or to come back, or cannot; in its own words.
    Unsettled(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Swarm {
    pub(crate) id: String,
    pub(crate) manager_token: JoinToken,
    pub(crate) worker_token: JoinToken,
}

impl Swarm {
    pub(crate) fn token(&self, role: Role) -> &JoinToken {
        match role {
            Role::Manager => &self.manager_token,
            Role::Worker => &self.worker_token,
        }
    }
}

/// A node as the managers see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) id: String,
    /// The entry of the Swarm's log that changed it last.
    pub(crate) version: u64,
    /// When it joined, by the clock of the Swarm's leader.
    pub(crate) joined: Option<jiff::Timestamp>,
    pub(crate) hostname: String,
    /// The address that the managers see it at.
    pub(crate) address: String,
    /// The labels of its engine.
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) engine_version: String,
    pub(crate) is_leader: bool,
    pub(crate) os: String,
    pub(crate) architecture: String,
    /// What it offers to all its tasks together.
    pub(crate) resources: Amounts,
    /// The type and the name of each plugin of its engine.
    pub(crate) plugins: Vec<(String, String)>,
    pub(crate) state: State,
    /// What the managers say about that state.
    pub(crate) message: String,
    /// Its place in Raft. This, and not the spec, says whether it is a manager.
    pub(crate) manager: Option<Manager>,
    pub(crate) spec: NodeSpec,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Ready,
    /// Gone, or cut off.
    Down,
    /// A new leader has not heard of it yet.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Manager {
    /// `None` if the leader does not know yet.
    pub(crate) reachable: Option<bool>,
    /// Where others join, as `HOST:PORT`.
    pub(crate) address: String,
}

/// What people and programs may change of a node; it is written as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeSpec {
    pub(crate) name: Option<String>,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) role: Role,
    pub(crate) availability: Availability,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Availability {
    Active,
    Pause,
    Drain,
}

/// What a node that is drained still has to do with its tasks; each is told in a few words.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tasks {
    /// They have not ended on the node.
    pub(crate) here: Vec<String>,
    /// The longest stop grace period of the tasks in `here`.
    pub(crate) grace: Duration,
    /// They have ended on the node, and do not run elsewhere yet.
    pub(crate) nowhere: Vec<String>,
}

/// What Swarm's scheduler works with.
#[derive(Debug, Clone)]
pub(crate) struct Schedule {
    pub(crate) nodes: Vec<Node>,
    pub(crate) services: Vec<Service>,
    pub(crate) tasks: Vec<Task>,
}

impl Schedule {
    pub(crate) fn services_by_id(&self) -> HashMap<&str, &Service> {
        self.services.iter().filter_map(|it| Some((it.id.as_deref()?, it))).collect()
    }
}

/// The volumes of one engine.
#[derive(Debug, Clone)]
pub(crate) struct EngineVolumes {
    pub(crate) volumes: Vec<Volume>,
    /// False if a volume driver did not answer.
    pub(crate) is_complete: bool,
}

/// Why an engine did not do something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// Somebody else has changed the node since it was read.
    Outdated,
    /// The managers elect a leader, or cannot: it may pass.
    NoLeader(String),
    /// There was no answer: it may have been done.
    Unreachable(String),
    /// It was refused, and nothing was done.
    Refused(String),
}

impl Trouble {
    /// Whether the same may be done a moment later.
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            Trouble::Outdated | Trouble::NoLeader(_) | Trouble::Unreachable(_) => true,
            Trouble::Refused(_) => false,
        }
    }
}

impl std::fmt::Display for Trouble {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Trouble::Outdated => f.write_str("another client keeps changing the node"),
            Trouble::NoLeader(why) => write!(f, "the Swarm has no leader at the moment: {why}"),
            Trouble::Unreachable(why) => write!(f, "Docker Engine is not responding: {why}"),
            Trouble::Refused(why) => f.write_str(why),
        }
    }
}

/// For calls that change nothing, or may be repeated.
impl From<Trouble> for Error {
    fn from(trouble: Trouble) -> Self {
        let class = if trouble.may_pass() { Class::Unavailable } else { Class::Internal };
        Error::new(class, format!("swarm: {trouble}"))
    }
}

impl Role {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Role::Manager => "manager",
            Role::Worker => "worker",
        }
    }
}
