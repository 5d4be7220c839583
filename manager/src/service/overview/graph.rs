//! Which groups and objects use which. A node is the index of a row on the board.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use api::proto as pb;
use model::ObjectKey;
use model::objects::Target;

const MAX_RELATIONS: usize = 1000;
const MAX_PARTS: usize = 10;

pub(super) struct Graph {
    pub(super) keys: Vec<ObjectKey>,
    /// For each node, the nodes that it uses, with the parts that it refers to.
    uses: Vec<BTreeMap<usize, Vec<String>>>,
    pub(super) users: Vec<Vec<usize>>,
}

#[derive(Clone, Copy)]
enum Direction {
    ToUsed,
    ToUsers,
}

impl Graph {
    pub(super) fn new(nodes: &[(ObjectKey, &BTreeSet<Target>)]) -> Self {
        let index: BTreeMap<_, _> = nodes.iter().enumerate().map(|(at, it)| (&it.0, at)).collect();
        let mut graph = Self {
            keys: nodes.iter().map(|it| it.0.clone()).collect(),
            uses: vec![BTreeMap::new(); nodes.len()],
            users: vec![Vec::new(); nodes.len()],
        };
        for (user, (_, targets)) in nodes.iter().enumerate() {
            for target in *targets {
                let Some(&used) = index.get(&target.key) else { continue };
                let parts = graph.uses[user].entry(used).or_default();
                if parts.len() < MAX_PARTS {
                    parts.extend(target.part.clone());
                }
            }
            for used in graph.uses[user].keys() {
                graph.users[*used].push(user);
            }
        }
        graph
    }

    /// Each seed, followed by what it uses and what uses it, nearest first. A used group also brings its other users, such as its
    /// autoscaler. A used resource does not, because one network may connect everything.
    pub(super) fn around(&self, seeds: &[usize]) -> Vec<usize> {
        let (mut found, mut visited) = (Vec::new(), vec![[false; 2]; self.keys.len()]);
        for &seed in seeds {
            let mut pending = VecDeque::from([(seed, Direction::ToUsed), (seed, Direction::ToUsers)]);
            while let Some((node, direction)) = pending.pop_front() {
                if visited[node] == [false; 2] {
                    found.push(node);
                }
                if std::mem::replace(&mut visited[node][direction as usize], true) {
                    continue;
                }
                match direction {
                    Direction::ToUsers => pending.extend(self.users[node].iter().map(|it| (*it, direction))),
                    Direction::ToUsed => {
                        pending.extend(self.uses[node].keys().map(|it| (*it, direction)));
                        pending.extend(self.keys[node].as_group().map(|_| (node, Direction::ToUsers)));
                    }
                }
            }
        }
        found
    }

    pub(super) fn relations_between(&self, nodes: &[usize]) -> Vec<pb::Relation> {
        let shown = &BTreeSet::from_iter(nodes.iter().copied());
        let relations = nodes.iter().flat_map(|&user| {
            self.uses[user].iter().filter(move |it| shown.contains(it.0)).map(move |(used, parts)| {
                pb::Relation {
                    user: self.keys[user].path(),
                    used: self.keys[*used].path(),
                    parts: parts.clone(),
                }
            })
        });
        relations.take(MAX_RELATIONS).collect()
    }
}
