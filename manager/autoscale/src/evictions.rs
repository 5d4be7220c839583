//! What happens to the workloads of the nodes that a plan drains.

use std::collections::BTreeMap;

use spi::workloads::{Node, Workload};

use crate::matching::admits;
use crate::packing::{Availability, Packing};

/// Each of these costs a pass over all nodes.
const MAX_UNPLACED: usize = 20;

/// How a node stops running its workloads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Departure {
    /// It is drained, and then returns.
    Drained,
    /// A new node with its labels takes over.
    Replaced,
    /// It goes without a successor.
    Removed,
}

/// Daemons are left out, because they need no other node.
#[derive(Debug, Default)]
pub struct Evictions<'a> {
    /// Every workload that stops on its node.
    pub evicted: Vec<(&'a Node, &'a Workload)>,
    /// The first of those for which no other node has room, or the required labels.
    pub unplaced: Vec<(&'a Node, &'a Workload)>,
}

/// `departures` is by instance. Removed nodes go together, and the others one at a time.
pub fn evictions<'a>(nodes: &'a [Node], departures: &BTreeMap<&str, Departure>) -> Evictions<'a> {
    let departure_of = |node: &Node| departures.get(node.instance.as_str()).copied();
    let mut packing = Packing::default();
    for node in nodes {
        let stays = node.schedulable && departure_of(node) != Some(Departure::Removed);
        let bin = packing.bin(node, if stays { Availability::Now } else { Availability::Never });
        packing.push(bin);
    }
    let mut leaving =
        Vec::from_iter(nodes.iter().enumerate().filter_map(|(at, it)| Some((at, departure_of(it)?))));
    leaving.sort_by_key(|(_, departure)| *departure != Departure::Removed);

    let mut result = Evictions::default();
    // Each search continues where the last one ended, so that full nodes are not tried again and again.
    let mut cursor = 0;
    for (from, departure) in leaving {
        let node = &nodes[from];
        let successor = (departure == Departure::Replaced).then(|| successor_of(node));
        let mut moved = Vec::new();
        for workload in node.workloads.iter().filter(|it| !it.daemon) {
            result.evicted.push((node, workload));
            if result.unplaced.len() >= MAX_UNPLACED
                || successor.as_ref().is_some_and(|it| admits(it, workload))
            {
                continue;
            }
            let item = packing.item(workload);
            let takes = |at: &usize| {
                *at != from
                    && packing.bins[*at].availability == Availability::Now
                    && packing.bins[*at].fits(&item)
            };
            match (cursor..nodes.len()).chain(0..cursor).find(takes) {
                Some(to) => {
                    cursor = to;
                    packing.bins[to].add(item);
                    moved.push(to);
                }
                None => result.unplaced.push((node, workload)),
            }
        }
        if departure != Departure::Removed {
            moved.into_iter().rev().for_each(|at| packing.bins[at].undo_add());
        }
    }
    result
}

/// A successor inherits every label, except those that name the node itself.
fn successor_of(node: &Node) -> Node {
    let name = node.name.to_lowercase();
    let names_node = |value: &str| {
        name.split([' ', '(', ')']).any(|it| it == value)
            || node.facts.as_ref().is_some_and(|it| it.address == value)
    };
    let mut own_labels = node.own_labels.clone();
    own_labels.retain(|_, value| !names_node(value));
    Node { labels: node.labels.clone(), own_labels, taints: node.taints.clone(), ..Node::default() }
}
