//! Moves the tasks of a node away, for a while or for good. For good it takes the node of an instance out of its Swarm:
//! its tasks move away, a manager becomes a worker, the node is removed.
//!
//! Each round looks at the nodes again and takes the next step, so that a call may be broken off anywhere and repeated:
//!
//! ```text
//!  active --> drained, its tasks end and run elsewhere --> a worker --> removed
//!             (until the patience ends, or a longer stop grace period)
//! ```
//!
//! Of a node that is down, it is unknown what it still runs. That ends with its machine, and is not waited for.

use parking_lot::Mutex as Now;
use std::time::Duration;

use spi::{Class, Error, Finding};
use tokio::sync::Mutex;

use crate::engine::{Availability, Engine, Node, NodeSpec, Role, State, Tasks, Trouble};
use crate::verdict::{REMOVED_AFTER, Who};
use crate::{convert, maintenance, pinning, quorum};

/// How long a call works on it: callers wait for 15 s, and ask again.
const CALL: Duration = Duration::from_secs(12);
/// How long it waits before it looks again.
const PAUSE: Duration = Duration::from_millis(300);
/// How long a node may take, beyond a task's stop grace period, to learn of the drain and to report the task's end.
const GRACE_MARGIN: Duration = Duration::from_secs(30);
/// The label of a node with the time since when it is drained. It outlasts this process.
const SINCE: &str = "infrakit_drained";
/// The label of a node that has been in maintenance. It stays afterwards.
const MAINTAINED: &str = "infrakit_maintained";
/// The label with the availability to which a node returns after its maintenance, unless that is `active`.
const RETURNS_TO: &str = "infrakit_returns_to";
/// The label with the time since when a node is paused, so that replicas move away before its drain.
const PAUSED: &str = "infrakit_paused";

/// Whether a user has drained or paused the node with Docker, also if a drain of ours has followed.
pub(crate) fn is_drained_by_user(node: &Node) -> bool {
    match node.spec.availability {
        Availability::Active => false,
        Availability::Pause => {
            !node.spec.labels.contains_key(PAUSED) || node.spec.labels.contains_key(RETURNS_TO)
        }
        Availability::Drain => began(node).is_none() || node.spec.labels.contains_key(RETURNS_TO),
    }
}

/// A drain of one instance.
pub(crate) struct Drain<'a> {
    pub(crate) engine: &'a dyn Engine,
    /// How long tasks may take to end.
    pub(crate) patience: Duration,
    /// Held while a manager is demoted: two at once might leave no quorum, though each alone would.
    pub(crate) turn: &'a Mutex<()>,
    /// What it waits for.
    waits_for: Now<String>,
}

impl<'a> Drain<'a> {
    pub(crate) fn new(engine: &'a dyn Engine, patience: Duration, turn: &'a Mutex<()>) -> Self {
        Self { engine, patience, turn, waits_for: Now::default() }
    }

    /// Ends when the Swarm has no node of this instance any more.
    pub(crate) async fn run(&self, who: &Who) -> Result<(), Error> {
        self.in_time(self.steps(who)).await
    }

    /// Ends when the node of this instance has no tasks any more. It stays in the Swarm with its data, so the drain is refused while
    /// a task would start elsewhere without that data.
    pub(crate) async fn rest(&self, who: &Who) -> Result<(), Error> {
        self.in_time(async {
            loop {
                let node = self.node_of(who).await?;
                let is_marked = node.spec.labels.contains_key(MAINTAINED);
                match node.state {
                    // The call is repeated after the machine was stopped.
                    State::Down if is_marked && node.spec.availability == Availability::Drain => {
                        return Ok(());
                    }
                    State::Down | State::Unknown => return Err(no_ready_node()),
                    State::Ready => {}
                }
                let has_begun = match node.spec.availability {
                    Availability::Active => false,
                    Availability::Pause => node.spec.labels.contains_key(PAUSED),
                    Availability::Drain => is_marked && since(&node).is_some(),
                };
                if !has_begun {
                    self.begin_maintenance(&node).await?;
                    continue;
                }
                if node.spec.availability == Availability::Pause {
                    if !self.spread(&node).await? {
                        continue;
                    }
                    self.refuse_fork(&node).await?;
                }
                let left = self.left(&node).await?;
                let is_over = self.is_over(&node, left);
                // What fits nowhere else, such as a task that is bound to this node, comes back with it.
                if left == Left::Nothing || left == Left::Elsewhere && is_over {
                    return Ok(());
                }
                if left == Left::Elsewhere {
                    let schedule = self.answer(|| self.engine.schedule()).await?;
                    if maintenance::only_bound_tasks_wait(&schedule, &node) {
                        return Ok(());
                    }
                }
                if is_over {
                    let waits_for = self.waits_for.lock().clone();
                    return Err(Error::new(
                        Class::Conflict,
                        format!("swarm: {waits_for}, and the drain timeout has passed"),
                    ));
                }
            }
        })
        .await
    }

    /// Records what runs, and pauses or drains the node in the same write.
    async fn begin_maintenance(&self, node: &Node) -> Result<(), Error> {
        if node.spec.availability != Availability::Drain {
            self.refuse_fork(node).await?;
        }
        let schedule = self.answer(|| self.engine.schedule()).await?;
        let mut spec = node.spec.clone();
        spec.labels.insert(MAINTAINED.to_owned(), "true".to_owned());
        match spec.availability {
            Availability::Active => spec.labels.remove(RETURNS_TO),
            Availability::Pause => spec.labels.insert(RETURNS_TO.to_owned(), "pause".to_owned()),
            Availability::Drain if since(node).is_some() => None,
            Availability::Drain => spec.labels.insert(RETURNS_TO.to_owned(), "drain".to_owned()),
        };
        maintenance::record(&schedule, node, &mut spec);
        if spec.availability == Availability::Drain || maintenance::concentrated(&schedule, node).is_empty() {
            set_drained(&mut spec);
        } else {
            spec.availability = Availability::Pause;
            spec.labels.remove(SINCE);
            spec.labels.insert(PAUSED.to_owned(), jiff::Timestamp::now().to_string());
        }
        self.change(node, &spec).await
    }

    /// A drain stops all replicas of a node together, but a rolling update moves them in turn. Returns whether the drain may begin.
    async fn spread(&self, node: &Node) -> Result<bool, Error> {
        let schedule = self.answer(|| self.engine.schedule()).await?;
        let services = maintenance::still_concentrated(&schedule, node);
        let Some((first, _)) = services.first() else { return Ok(true) };
        let waits_for = format!("service `{}` runs only on {} so far", convert::name(first), name(node));
        if age(node, PAUSED).is_none_or(|it| it >= self.patience) {
            tracing::warn!(node = %node.id, "{waits_for}; draining the node nevertheless");
            return Ok(true);
        }
        for (service, _) in services.iter().filter(|(_, is_updated)| !is_updated) {
            if let Err(trouble) = self.engine.force_update(service).await {
                self.passes(trouble, node).await?;
            }
        }
        self.pause(waits_for).await;
        Ok(false)
    }

    /// Fails if a drain would start a task elsewhere without its data. Swarm has already moved the tasks of a node that is down.
    pub(crate) async fn check_forks_nothing(&self, who: &Who) -> Result<(), Error> {
        self.in_time(async {
            for node in who.among(&self.nodes().await?) {
                if node.state == State::Ready && node.spec.availability != Availability::Drain {
                    self.refuse_fork(node).await?;
                }
            }
            Ok(())
        })
        .await
    }

    async fn refuse_fork(&self, node: &Node) -> Result<(), Error> {
        let schedule = self.answer(|| self.engine.schedule()).await?;
        let Some(task) = pinning::unpinned_tasks(&schedule).into_iter().find(|it| it.node_id == node.id)
        else {
            return Ok(());
        };
        let Finding { what, remedy, .. } = task.finding;
        Err(Error::new(Class::Conflict, format!("swarm: the node is not drained, because {what}; {remedy}")))
    }

    /// Ends when the node of this instance has its earlier availability again. Its machine may have been started just now.
    pub(crate) async fn resume(&self, who: &Who) -> Result<(), Error> {
        self.in_time(async {
            loop {
                let node = self.node_of(who).await?;
                if node.state != State::Ready {
                    self.pause(format!("{} has not reconnected to the Swarm yet", name(&node))).await;
                    continue;
                }
                if [SINCE, PAUSED, RETURNS_TO].iter().all(|it| !node.spec.labels.contains_key(*it)) {
                    return Ok(());
                }
                let mut spec = node.spec.clone();
                spec.availability = match spec.labels.remove(RETURNS_TO).as_deref() {
                    Some("pause") => Availability::Pause,
                    Some(_) => Availability::Drain,
                    None => Availability::Active,
                };
                spec.labels.remove(SINCE);
                spec.labels.remove(PAUSED);
                self.change(&node, &spec).await?;
            }
        })
        .await
    }

    /// The node of an instance that is part of the Swarm; if it has several, one that is ready.
    async fn node_of(&self, who: &Who) -> Result<Node, Error> {
        let nodes = self.nodes().await?;
        let found = who.among(&nodes).into_iter().min_by_key(|it| it.state != State::Ready).cloned();
        found.ok_or_else(no_ready_node)
    }

    async fn in_time(&self, work: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
        match tokio::time::timeout(CALL, work).await {
            Ok(ended) => ended,
            Err(_) => {
                let waits_for = self.waits_for.lock().clone();
                Err(Error::unsure(format!(
                    "swarm: {waits_for}; the operation continues when the call is retried"
                )))
            }
        }
    }

    async fn steps(&self, who: &Who) -> Result<(), Error> {
        let mut nodes = self.nodes().await?;
        if who.among(&nodes).is_empty() {
            tokio::time::sleep(REMOVED_AFTER).await;
            nodes = self.nodes().await?;
        }
        loop {
            let found = who.among(&nodes);
            // The old node of a machine that has joined again goes first: it costs nothing.
            let next = found.iter().find(|it| it.state == State::Down).or(found.first());
            let Some(node) = next else { return Ok(()) };
            // A machine that keeps failing to join as a manager leaves a new node behind each time.
            let is_one_machine = found.iter().all(|it| {
                it.manager.is_none() && it.spec.role == Role::Manager && it.address == node.address
            });
            if node.state != State::Down && found.len() > 1 && !is_one_machine {
                let ids: Vec<&str> = found.iter().map(|it| it.id.as_str()).collect();
                return Err(Error::new(
                    Class::Conflict,
                    format!(
                        "swarm: the nodes {} all have this instance's link label (which matches a node to its instance), so the node to drain \
                         cannot be identified; if the machine rejoined, its old node will be reported \
                         down within a minute; otherwise remove the instance's node manually; nothing was \
                         changed",
                        ids.join(", ")
                    ),
                ));
            }
            self.step(node, &nodes).await?;
            nodes = self.nodes().await?;
        }
    }

    async fn step(&self, node: &Node, nodes: &[Node]) -> Result<(), Error> {
        if node.manager.is_some() {
            self.may_leave(node, nodes).await?;
        }
        match node.state {
            State::Unknown => {
                self.pause(format!("{} has not reported to the new leader of the Swarm yet", name(node)))
                    .await;
                return Ok(());
            }
            State::Ready => {
                let left = self.left(node).await?;
                if left != Left::Nothing {
                    if !self.is_over(node, left) {
                        return Ok(());
                    }
                    tracing::warn!(node = %node.id, "drain timed out; removing the node before its tasks are running elsewhere");
                }
            }
            State::Down => {}
        }
        if node.manager.is_some() {
            self.demote(&node.id).await?;
        }
        match self.engine.remove(&node.id).await {
            Ok(()) => {
                tracing::info!(node = %node.id, hostname = %node.hostname, "removed the node from the Swarm");
                Ok(())
            }
            Err(trouble) => self.passes(trouble, node).await,
        }
    }

    /// Whether the drain has waited long enough for what is left.
    fn is_over(&self, node: &Node, left: Left) -> bool {
        let timeout = match left {
            Left::Here { grace } => self.patience.max(grace + GRACE_MARGIN),
            Left::Nothing | Left::Elsewhere => self.patience,
            Left::Unknown => return false,
        };
        since(node).is_some_and(|it| it >= timeout)
    }

    /// Has the Swarm move the tasks of a node away; says what is left of that.
    async fn left(&self, node: &Node) -> Result<Left, Error> {
        if node.spec.availability != Availability::Drain || since(node).is_none() {
            let mut spec = node.spec.clone();
            set_drained(&mut spec);
            self.change(node, &spec).await?;
            return Ok(Left::Unknown);
        }
        match self.engine.tasks(&node.id, began(node)).await {
            Ok(Tasks { here, nowhere, .. }) if here.is_empty() && nowhere.is_empty() => Ok(Left::Nothing),
            Ok(Tasks { here, nowhere, .. }) if here.is_empty() => {
                let what =
                    format!("tasks from {} are not running elsewhere yet: {}", name(node), listed(&nowhere));
                self.pause(what).await;
                Ok(Left::Elsewhere)
            }
            Ok(Tasks { here, grace, .. }) => {
                let mut what = format!("{} still runs {}", name(node), listed(&here));
                if !grace.is_zero() && since(node).is_some_and(|it| it < grace + GRACE_MARGIN) {
                    // The managers do not give up on a drain with these words.
                    what += &format!(
                        ", and the stop grace period of {} s {}",
                        grace.as_secs(),
                        spi::STILL_RUNNING
                    );
                }
                self.pause(what).await;
                Ok(Left::Here { grace })
            }
            Err(trouble) => self.passes(trouble, node).await.map(|()| Left::Unknown),
        }
    }

    /// Makes a manager a worker, one at a time.
    async fn demote(&self, id: &str) -> Result<(), Error> {
        let _turn = self.turn.lock().await;
        loop {
            let nodes = self.nodes().await?;
            let Some(node) = nodes.iter().find(|it| it.id == id) else { return Ok(()) };
            if node.manager.is_none() {
                return Ok(());
            }
            if node.spec.role == Role::Worker {
                self.pause(format!("{} is being demoted to a worker", name(node))).await;
                continue;
            }
            self.may_leave(node, &nodes).await?;
            self.change(node, &NodeSpec { role: Role::Worker, ..node.spec.clone() }).await?;
        }
    }

    /// Whether this manager may go.
    async fn may_leave(&self, node: &Node, nodes: &[Node]) -> Result<(), Error> {
        let refused = |why: String| {
            let left = match node.spec.availability {
                Availability::Drain => "the node remains a manager, with availability Drain",
                Availability::Active | Availability::Pause => "nothing was changed",
            };
            Err(Error::new(
                Class::Conflict,
                format!("swarm: {} cannot be drained: {why}; {left}", name(node)),
            ))
        };
        if node.spec.role == Role::Manager
            && let Err(why) = quorum::can_lose(nodes, &node.id)
        {
            return refused(format!("{why}; bring up another manager first"));
        }
        match self.engine.about().await {
            // It could not remove itself afterwards.
            Ok(about) if about.node == node.id => refused(
                "the plugin is connected to this manager; set Docker.Host to another manager".to_owned(),
            ),
            Ok(_) => Ok(()),
            Err(trouble) => Err(trouble.into()),
        }
    }

    async fn nodes(&self) -> Result<Vec<Node>, Error> {
        self.answer(|| self.engine.nodes()).await
    }

    /// Repeats a read during an election.
    async fn answer<T, F: Future<Output = Result<T, Trouble>>>(
        &self,
        read: impl Fn() -> F,
    ) -> Result<T, Error> {
        loop {
            match read().await {
                Ok(answer) => return Ok(answer),
                Err(trouble) if trouble.may_pass() => self.pause(trouble.to_string()).await,
                Err(trouble) => return Err(trouble.into()),
            }
        }
    }

    async fn change(&self, node: &Node, spec: &NodeSpec) -> Result<(), Error> {
        match self.engine.update(&node.id, node.version, spec).await {
            Ok(()) => Ok(()),
            Err(trouble) => self.passes(trouble, node).await,
        }
    }

    /// What may pass is waited for, and then looked at again: it may have been done.
    async fn passes(&self, trouble: Trouble, node: &Node) -> Result<(), Error> {
        if !trouble.may_pass() {
            return Err(trouble.into());
        }
        self.pause(format!("{}: {trouble}", name(node))).await;
        Ok(())
    }

    async fn pause(&self, waits_for: String) {
        *self.waits_for.lock() = waits_for;
        tokio::time::sleep(PAUSE).await;
    }
}

fn no_ready_node() -> Error {
    Error::new(Class::Conflict, "swarm: the instance has no Swarm node in the Ready state")
}

fn name(node: &Node) -> String {
    format!("node {} ({})", node.id, node.hostname)
}

/// What is left of the work of a node that is drained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Left {
    /// All of it runs elsewhere.
    Nothing,
    /// It has ended on the node, and some of it is still to start elsewhere.
    Elsewhere,
    /// Some of it still runs on the node, and may take this long to stop.
    Here { grace: Duration },
    /// The drain has just begun, or the Swarm did not list the tasks.
    Unknown,
}

fn set_drained(spec: &mut NodeSpec) {
    spec.availability = Availability::Drain;
    spec.labels.insert(SINCE.to_owned(), jiff::Timestamp::now().to_string());
    spec.labels.remove(PAUSED);
}

fn began(node: &Node) -> Option<jiff::Timestamp> {
    node.spec.labels.get(SINCE)?.parse().ok()
}

/// For how long it has been drained.
fn since(node: &Node) -> Option<Duration> {
    age(node, SINCE)
}

/// The age of the time in a label. Another clock wrote it, so a time that is far off counts as long ago.
fn age(node: &Node, label: &str) -> Option<Duration> {
    let time = node.spec.labels.get(label)?.parse().ok()?;
    Some(jiff::Timestamp::now().duration_since(time).unsigned_abs())
}

/// How many tasks are told by name.
const TOLD: usize = 5;

fn listed(tasks: &[String]) -> String {
    let mut told = tasks.iter().take(TOLD).cloned().collect::<Vec<_>>().join(", ");
    if tasks.len() > TOLD {
        told.push_str(&format!(" and {} more", tasks.len() - TOLD));
    }
    told
}

#[cfg(test)]
mod tests;
