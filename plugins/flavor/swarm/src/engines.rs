//! What the plugin remembers about each engine that a group names, and the cleanup of the nodes of lost machines.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use spi::Error;
use tokio::time::Instant;
use types::{Description, tags};

use crate::address::Address;
use crate::config::Config;
use crate::docker::Remote;
use crate::drain::Drain;
use crate::engine::{Engine, Node, Role, State};
use crate::overlays::Overlays;
use crate::properties::Properties;
use crate::rotation::Issued;
use crate::verdict::{Past, Who};
use crate::{inheritance, link};

/// What both flavors share.
pub(crate) struct Engines {
    pub(crate) config: Config,
    known: Mutex<BTreeMap<Address, Arc<Known>>>,
}

/// An engine, with what is to be known once for all who ask it.
pub(crate) struct Known {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) nodes: crate::nodes::Nodes,
    /// Held while a manager is demoted.
    pub(crate) demotion: tokio::sync::Mutex<()>,
    /// Held while a token is fetched and noted, or replaced: nobody is given one that has just been replaced.
    pub(crate) tokens: tokio::sync::Mutex<()>,
    pub(crate) issued: Issued,
    pub(crate) overlays: Overlays,
    /// Nodes of machines that were lost, by their ids.
    lost: Mutex<BTreeMap<String, Lost>>,
    sightings: Mutex<BTreeMap<Who, Sighting>>,
    /// The links of the instances that have nothing left to inherit.
    heirs: Mutex<BTreeSet<String>>,
}

/// What earlier lists have shown of an instance's node.
#[derive(Default)]
struct Sighting {
    has_joined: bool,
    missing_since: Option<Instant>,
}

/// How many of them are remembered. Then all are forgotten, and whoever is removed within 15 minutes of its making may count as
/// one that has still to join.
const MOST_JOINED: usize = 20_000;

/// A node that is down, and not expected back.
struct Lost {
    since: Instant,
    /// When its removal was attempted last.
    tried: Option<Instant>,
}

/// How long an attempt may take, and a little more.
const AGAIN: Duration = Duration::from_secs(15);

/// How long a node is down before it counts as lost: one that was cut off comes back, and is gone once it was removed.
const LOST: Duration = Duration::from_secs(30);

/// Groups of a few Swarms are usual. Beyond that, those are forgotten that nobody speaks with.
const MOST_ENGINES: usize = 32;

impl Engines {
    pub(crate) fn new(config: Config) -> Self {
        Self { config, known: Mutex::default() }
    }

    /// The engine that these properties name.
    pub(crate) fn of(&self, properties: &Properties) -> Result<Arc<Known>, Error> {
        let address = properties.engine.as_ref().unwrap_or(&self.config.engine);
        let mut known = self.known.lock();
        if let Some(found) = known.get(address) {
            return Ok(Arc::clone(found));
        }
        let remote = Remote::at(address).map_err(|why| Error::invalid(format!("swarm: Docker.{why}")))?;
        if known.len() >= MOST_ENGINES {
            known.retain(|_, it| Arc::strong_count(it) > 1);
        }
        let made = Arc::new(Known::new(Arc::new(remote)));
        known.insert(address.clone(), Arc::clone(&made));
        Ok(made)
    }

    #[cfg(test)]
    pub(crate) fn insert(&self, engine: Arc<dyn Engine>) {
        let made = Arc::new(Known::new(engine));
        self.known.lock().insert(self.config.engine.clone(), made);
    }
}

impl Known {
    fn new(engine: Arc<dyn Engine>) -> Self {
        let (demotion, tokens) = (tokio::sync::Mutex::default(), tokio::sync::Mutex::default());
        Self {
            engine,
            nodes: crate::nodes::Nodes::default(),
            demotion,
            tokens,
            issued: Issued::default(),
            overlays: Overlays::default(),
            lost: Mutex::default(),
            sightings: Mutex::default(),
            heirs: Mutex::default(),
        }
    }

    /// The next health check repeats an attempt that has failed.
    pub(crate) async fn inherit_once(&self, instance: &Description) {
        let Some(link) = link::of(&instance.tags).filter(|it| !self.heirs.lock().contains(it)) else {
            return;
        };
        if inheritance::inherit(&*self.engine, &instance.tags).await.is_ok() {
            let mut heirs = self.heirs.lock();
            if heirs.len() >= MOST_JOINED {
                heirs.clear();
            }
            heirs.insert(link);
        }
    }

    /// Records whether the list has the instance's node, and returns what all lists so far have shown.
    pub(crate) fn observe(&self, who: &Who, nodes: &[Node], age: Option<Duration>) -> Past {
        let mut sightings = self.sightings.lock();
        if sightings.len() >= MOST_JOINED {
            sightings.clear();
        }
        let sighting = sightings.entry(who.clone()).or_default();
        if nodes.iter().any(|node| who.is_node(node)) {
            // A successor can have the same address, and has still to join.
            *sighting = Sighting { has_joined: !matches!(who, Who::Address(_)), missing_since: None };
        } else {
            sighting.missing_since.get_or_insert_with(Instant::now);
        }
        let missing_for = sighting.missing_since.map(|since| since.elapsed()).unwrap_or_default();
        Past { age, has_joined: sighting.has_joined, missing_for }
    }

    /// Takes the nodes of those out of the Swarm that were there before this instance, and are down: nobody drains a machine
    /// that is lost, and as a manager it would count for the quorum for ever.
    pub(crate) fn bury(
        self: &Arc<Self>,
        role: Role,
        instance: &Description,
        nodes: &[Node],
        patience: Duration,
    ) {
        let own = link::of(&instance.tags);
        let has_joined = nodes
            .iter()
            .any(|it| it.state == State::Ready && own.is_some() && it.labels.get(link::KEY) == own.as_ref());
        // One that was adopted had another link, and its successor has its address.
        let address =
            instance.logical_id.as_ref().and_then(|id| id.as_str().parse().ok()).filter(|_| has_joined);
        // An earlier worker of the slot may still exist, preserved for its volumes or in a warm pool, and needs its node to return.
        // `Flavor.Lost` removes that node when the machine is gone.
        let before = if role == Role::Manager { link::before(&instance.tags) } else { Vec::new() };
        let succeeds_seed = has_joined
            && has_first_slot(&instance.tags)
            && Who::is(instance).among(nodes).iter().any(|it| it.manager.is_some())
            && instance.tags.contains_key(tags::QUORUM);
        let was_there = |node: &&Node| {
            let by_link = node.labels.get(link::KEY).is_some_and(|link| before.contains(link));
            // The link of a machine that ran `infrakit bootstrap` is random, and without LogicalIDs its address is not reused.
            let is_seed = succeeds_seed && link::is_founder(&node.labels);
            by_link || is_seed || address.is_some_and(|address| Who::Address(address).is_node(node))
        };
        // Its engine was ended as it joined, and has joined as another node since, or never.
        let never_came = |it: &Node| it.hostname.is_empty() && it.labels.is_empty() && it.manager.is_none();
        let is_left = |it: &&Node| it.state == State::Down && (was_there(it) || never_came(it));
        for node in nodes.iter().filter(is_left) {
            let mut lost = self.lost.lock();
            let known = lost.entry(node.id.clone()).or_insert(Lost { since: Instant::now(), tried: None });
            // Whoever has a successor in the Swarm does not come back, and each dead manager costs its quorum something.
            let is_due = match known.tried {
                Some(tried) => tried.elapsed() >= AGAIN,
                None => has_joined && !never_came(node) || known.since.elapsed() >= LOST,
            };
            if !is_due {
                continue;
            }
            known.tried = Some(Instant::now());
            let (known, node) = (Arc::clone(self), node.id.clone());
            tokio::spawn(async move {
                let drain = Drain::new(&*known.engine, patience, &known.demotion);
                match drain.run(&Who::Node(node.clone())).await {
                    Ok(()) => {
                        known.lost.lock().remove(&node);
                        tracing::info!(node, "the node of a lost machine was removed from the Swarm");
                    }
                    Err(error) => {
                        tracing::warn!(node, %error, "cannot remove the node of a lost machine from the Swarm; will retry")
                    }
                }
            });
        }
    }

    /// Replaces the token that a machine has joined with, unless others are still to use it.
    pub(crate) async fn rotate(&self, link: &str) {
        let _held = self.tokens.lock().await;
        let Some((swarm, role)) = self.issued.used_up(link) else { return };
        match self.engine.rotate(role).await {
            Ok(()) => {
                self.issued.replaced(link);
                tracing::info!(%swarm, role = role.as_str(), "rotated the join token after use");
            }
            Err(trouble) => tracing::warn!(%swarm, %trouble, "cannot rotate the join token; will retry"),
        }
    }
}

/// The member in this slot of a group with a `Size` creates the Swarm. A seed is adopted into it.
pub(crate) fn has_first_slot(tags: &tags::Tags) -> bool {
    tags.get(tags::SLOT).is_some_and(|it| it == "0")
}
