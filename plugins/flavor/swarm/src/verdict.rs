//! Which node an instance is, and what the Swarm's view of that node says about its health.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use spi::Verdict;
use types::{Description, Health, tags};

use crate::engine::{Node, Role, State};
use crate::link;

/// By what the node of an instance is known.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Who {
    Link(String),
    /// Of an instance that was not made here, and has no tag with its node: its logical id.
    Address(IpAddr),
    /// This node, whatever it was.
    Node(String),
    /// Nothing tells.
    Nobody,
}

impl Who {
    pub(crate) fn is(instance: &Description) -> Self {
        if let Some(node) = instance.tags.get(tags::SWARM_NODE) {
            return Who::Node(node.clone());
        }
        let address = || instance.logical_id.as_ref().and_then(|id| id.as_str().parse().ok());
        match link::of(&instance.tags) {
            Some(link) => Who::Link(link),
            None => address().map_or(Who::Nobody, Who::Address),
        }
    }

    /// Its nodes: a machine that has left and joined again has an old one beside the new one.
    pub(crate) fn among<'a>(&self, nodes: &'a [Node]) -> Vec<&'a Node> {
        nodes.iter().filter(|node| self.is_node(node)).collect()
    }

    pub(crate) fn is_node(&self, node: &Node) -> bool {
        match self {
            Who::Link(link) => node.labels.get(link::KEY) == Some(link),
            Who::Address(address) => {
                let of_manager = node.manager.as_ref().and_then(|it| it.address.parse().ok());
                let of_manager = of_manager.map(|it: SocketAddr| it.ip());
                of_manager == Some(*address) || node.address.parse() == Ok(*address)
            }
            Who::Node(id) => node.id == *id,
            Who::Nobody => false,
        }
    }
}

/// Finds the nodes of many instances, without a pass over all nodes for each.
pub(crate) struct NodeIndex<'a> {
    nodes: &'a [Node],
    by_link: HashMap<&'a str, Vec<&'a Node>>,
    by_id: HashMap<&'a str, &'a Node>,
}

impl<'a> NodeIndex<'a> {
    pub(crate) fn new(nodes: &'a [Node]) -> Self {
        let mut by_link: HashMap<&str, Vec<&Node>> = HashMap::new();
        for node in nodes {
            if let Some(link) = node.labels.get(link::KEY) {
                by_link.entry(link).or_default().push(node);
            }
        }
        Self { nodes, by_link, by_id: nodes.iter().map(|it| (it.id.as_str(), it)).collect() }
    }

    pub(crate) fn nodes_of(&self, instance: &Description) -> Vec<&'a Node> {
        match Who::is(instance) {
            Who::Link(link) => self.by_link.get(link.as_str()).cloned().unwrap_or_default(),
            Who::Node(id) => Vec::from_iter(self.by_id.get(id.as_str()).copied()),
            who @ (Who::Address(_) | Who::Nobody) => who.among(self.nodes),
        }
    }

    /// Of a machine that has joined twice, it is the node that is ready, or else the newer one.
    pub(crate) fn current_node(&self, instance: &Description) -> Option<&'a Node> {
        self.nodes_of(instance).into_iter().max_by_key(|it| (it.state == State::Ready, it.joined))
    }
}

/// How long a machine may take to join, with the installation of an engine.
pub(crate) const JOINS_WITHIN: Duration = Duration::from_secs(15 * 60);

/// How long a node must be missing before it counts as removed. While a manager's engine restarts, a list can lack a node.
pub(crate) const REMOVED_AFTER: Duration = Duration::from_secs(4);

/// What is known of an instance, beside the nodes that there are.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Past {
    /// How long ago it was prepared.
    pub(crate) age: Option<Duration>,
    /// Its node was in the Swarm before.
    pub(crate) has_joined: bool,
    /// For how long every list has lacked its node.
    pub(crate) missing_for: Duration,
}

/// The health of an instance.
pub(crate) fn judge(role: Role, who: &Who, nodes: &[Node], past: Past) -> Verdict {
    let verdict = |health, message: String| Verdict::new(health, message);
    let found = who.among(nodes);
    let ready: Vec<&str> =
        found.iter().filter(|node| node.state == State::Ready).map(|node| node.id.as_str()).collect();
    if let [one, other, ..] = ready[..] {
        // The old node of a machine that has joined again is down within half a minute.
        let message = format!(
            "the nodes {one} and {other} both have this instance's link label, which should identify a \
             single Swarm node; if this persists, one machine is a clone of the other"
        );
        return verdict(Health::Unknown, message);
    }
    let best = found.iter().map(|node| of_node(role, node)).min_by_key(|it| match it.health {
        Health::Healthy => 0,
        Health::Unknown => 1,
        Health::Unhealthy => 2,
    });
    match best {
        Some(best) => best,
        None if *who == Who::Nobody => {
            let message = "cannot identify the instance's Swarm node: the instance has no link tag (the tag that \
                 matches it to a node), and its logical ID is missing or is not an IP address";
            verdict(Health::Unknown, message.to_owned())
        }
        None if !past.has_joined && past.age.is_none_or(|age| age <= JOINS_WITHIN) => {
            verdict(Health::Unknown, "the instance has not joined the Swarm yet".to_owned())
        }
        None if past.missing_for < REMOVED_AFTER => {
            verdict(Health::Unknown, "the Swarm's latest list lacks the instance's node".to_owned())
        }
        None if past.has_joined => {
            verdict(Health::Unhealthy, "the instance's node was removed from the Swarm".to_owned())
        }
        None => verdict(
            Health::Unhealthy,
            "the instance is not a Swarm node: it never joined, or was removed".to_owned(),
        ),
    }
}

/// Whether a manager may still lack a part of the Swarm's log. It has a vote and is called reachable from its first moment, and
/// the API tells nothing of how far it is: if another one left before it had all, the Swarm would stand still until then, and
/// for good if its engine died meanwhile.
fn may_be_behind(node: &Node) -> bool {
    /// For one entry. On two busy cores it took a little more than half of it.
    const EACH: Duration = Duration::from_millis(10);
    /// By default a Swarm takes a snapshot every 10,000 entries, and keeps 500 before it.
    const MOST: u64 = 10_500;
    let age = node.joined.map(|at| jiff::Timestamp::now().duration_since(at).unsigned_abs());
    age.is_some_and(|age| age < EACH * node.version.min(MOST) as u32)
}

fn boot_is(node: &Node, state: &str) -> bool {
    let boot = [&node.labels, &node.spec.labels].map(|it| it.get(link::BOOT).map(String::as_str));
    boot.contains(&Some(state)) && !boot.contains(&Some("finished"))
}

pub(crate) fn is_booting(node: &Node) -> bool {
    boot_is(node, "running")
}

fn of_node(role: Role, node: &Node) -> Verdict {
    let verdict = |health, message: String| {
        let message = format!("node {} ({}) {message}", node.id, node.hostname);
        Verdict::new(health, message)
    };
    match (node.state, role, &node.manager) {
        (State::Ready, ..) if boot_is(node, "failed") => {
            verdict(Health::Unhealthy, "has joined, but its boot script failed".to_owned())
        }
        (State::Ready, ..) if is_booting(node) => {
            verdict(Health::Unknown, "has joined, but its boot script has not finished".to_owned())
        }
        (State::Down, ..) => {
            let why = if node.message.is_empty() { String::new() } else { format!(": {}", node.message) };
            verdict(Health::Unhealthy, format!("is down{why}"))
        }
        (State::Unknown, ..) => {
            verdict(Health::Unknown, "has not reported to the new leader of the Swarm yet".to_owned())
        }
        (State::Ready, Role::Worker, _) => Verdict::healthy(),
        (State::Ready, Role::Manager, Some(place)) => match place.reachable {
            Some(true) if may_be_behind(node) => verdict(
                Health::Unknown,
                "has just joined and is catching up on the Swarm's Raft log".to_owned(),
            ),
            Some(true) => Verdict::healthy(),
            Some(false) => verdict(Health::Unhealthy, "cannot be reached by the other managers".to_owned()),
            None => verdict(Health::Unknown, "is a manager whose reachability is not known yet".to_owned()),
        },
        (State::Ready, Role::Manager, None) if node.spec.role == Role::Manager => {
            verdict(Health::Unknown, "is being promoted to a manager".to_owned())
        }
        (State::Ready, Role::Manager, None) => {
            verdict(Health::Unhealthy, "is a worker but should be a manager".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Manager;
    use crate::fake;

    fn said(role: Role, nodes: &[Node], age: u64) -> (Health, String) {
        let past =
            Past { age: Some(Duration::from_secs(age)), has_joined: false, missing_for: REMOVED_AFTER };
        let verdict = judge(role, &Who::Link("x".into()), nodes, past);
        (verdict.health, verdict.message)
    }

    fn manager(reachable: Option<bool>) -> Option<Manager> {
        Some(Manager { reachable, address: "10.0.0.1:2377".into() })
    }

    #[test]
    fn a_node_is_as_well_as_the_managers_say() {
        let node = |state, manager| Node { state, manager, ..fake::node("a", "x") };
        for (role, node, health) in [
            (Role::Worker, node(State::Ready, None), Health::Healthy),
            (Role::Worker, node(State::Ready, manager(Some(true))), Health::Healthy),
            (Role::Worker, node(State::Down, None), Health::Unhealthy),
            (Role::Worker, node(State::Unknown, None), Health::Unknown),
            (Role::Manager, node(State::Ready, manager(Some(true))), Health::Healthy),
            (Role::Manager, node(State::Ready, manager(Some(false))), Health::Unhealthy),
            (Role::Manager, node(State::Ready, manager(None)), Health::Unknown),
            (Role::Manager, node(State::Down, manager(Some(true))), Health::Unhealthy),
            (Role::Manager, node(State::Ready, None), Health::Unhealthy),
        ] {
            let (found, message) = said(role, std::slice::from_ref(&node), 0);
            assert_eq!(found, health, "{role:?} {node:?}: {message}");
            assert_eq!(message.is_empty(), health == Health::Healthy, "the reason is told");
        }
        let mut promoted = fake::node("a", "x");
        promoted.spec.role = Role::Manager;
        assert_eq!(said(Role::Manager, &[promoted], 0).0, Health::Unknown);
    }

    #[test]
    fn a_node_is_healthy_only_when_its_boot_script_has_finished() {
        for (engine, own, health) in [
            ("running", None, Health::Unknown),
            ("running", Some("failed"), Health::Unhealthy),
            ("running", Some("finished"), Health::Healthy),
            ("finished", Some("failed"), Health::Healthy),
        ] {
            let mut node = fake::node("a", "x");
            node.labels.insert(link::BOOT.into(), engine.into());
            node.spec.labels.extend(own.map(|it| (link::BOOT.into(), it.into())));
            assert_eq!(said(Role::Worker, &[node], 0).0, health, "{engine} {own:?}");
        }
    }

    #[test]
    fn a_machine_has_time_to_join() {
        let others = [fake::node("a", "y"), fake::node("b", "z")];
        assert_eq!(said(Role::Worker, &others, 60).0, Health::Unknown);
        assert_eq!(said(Role::Worker, &others, 3600).0, Health::Unhealthy);
        let unknown = judge(Role::Worker, &Who::Link("x".into()), &others, Past::default());
        assert_eq!(unknown.health, Health::Unknown, "nobody knows since when");
        assert_eq!(judge(Role::Worker, &Who::Nobody, &others, Past::default()).health, Health::Unknown);
        // Whoever was there has not to join: it runs its containers on, and no manager knows of them.
        let removed =
            Past { age: Some(Duration::from_secs(60)), has_joined: true, missing_for: REMOVED_AFTER };
        let removed = judge(Role::Worker, &Who::Link("x".into()), &others, removed);
        assert_eq!(removed.health, Health::Unhealthy, "{}", removed.message);
    }

    #[test]
    fn the_old_node_of_a_machine_that_joined_again_does_not_count() {
        let old = Node { state: State::Down, ..fake::node("old", "x") };
        let new = fake::node("new", "x");
        assert_eq!(said(Role::Worker, &[old.clone(), new.clone()], 0).0, Health::Healthy);
        assert_eq!(said(Role::Worker, &[new.clone(), old], 0).0, Health::Healthy);
        let (health, message) = said(Role::Worker, &[new, fake::node("copy", "x")], 0);
        assert!(health == Health::Unknown && message.contains("is a clone of"), "{message}");
    }

    #[test]
    fn a_host_name_proves_nothing_and_an_address_only_where_there_is_no_link() {
        let nodes = [fake::node("10.0.0.1", "x"), fake::node("10.0.0.2", "y")];
        let ids = |who: Who| who.among(&nodes).iter().map(|it| it.id.clone()).collect::<Vec<_>>();
        assert_eq!(ids(Who::Link("y".into())), ["10.0.0.2"]);
        assert_eq!(ids(Who::Address("10.0.0.1".parse().expect("an address"))), ["10.0.0.1"]);
        let mut instance = Description {
            id: "i".into(),
            logical_id: Some("10.0.0.1".into()),
            tags: [(link::KEY.to_owned(), "y".to_owned())].into(),
            properties: None,
            state: None,
        };
        assert_eq!(Who::is(&instance), Who::Link("y".into()));
        instance.tags.clear();
        assert!(matches!(Who::is(&instance), Who::Address(_)));
        instance.logical_id = None;
        assert_eq!(Who::is(&instance), Who::Nobody);
    }

    #[test]
    fn a_new_manager_is_healthy_when_it_has_had_the_time_to_get_the_log() {
        for (entries, seconds, health) in [
            (50, 1, Health::Healthy),
            (2_500, 5, Health::Unknown),
            (2_500, 30, Health::Healthy),
            (9_000_000, 60, Health::Unknown),
            (9_000_000, 110, Health::Healthy),
        ] {
            let joined = Some(jiff::Timestamp::now() - Duration::from_secs(seconds));
            let node = Node { version: entries, joined, ..crate::fake::manager("m", "x", true) };
            assert_eq!(of_node(Role::Manager, &node).health, health, "{entries} entries, {seconds} s");
        }
    }
}
