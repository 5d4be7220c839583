//! Simulates the placement of workloads on nodes.

use std::collections::BTreeMap;

use spi::workloads::{CPU, MEMORY, Node, PODS, STORAGE, Workload};

use crate::matching::admits;

/// Every machine has some of these. A template that does not say how much is assumed to have enough, so that one machine is created
/// and measured.
const UNIVERSAL: [&str; 4] = [CPU, MEMORY, PODS, STORAGE];

#[derive(Clone, Default)]
pub(crate) struct Packing<'a> {
    /// The index of each resource in `Bin::free`.
    resources: BTreeMap<&'a str, usize>,
    pub(crate) bins: Vec<Bin<'a>>,
}

/// A node with its free room.
#[derive(Clone)]
pub(crate) struct Bin<'a> {
    pub(crate) node: &'a Node,
    pub(crate) availability: Availability,
    /// Negative if the node is overcommitted.
    free: Vec<i128>,
    /// How many of its workloads have each key of `Workload::limits`.
    used_keys: BTreeMap<&'a str, u32>,
    /// Without daemons.
    pub(crate) items: Vec<Item<'a>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Availability {
    Now,
    /// Its machine is on its way. It gets pending workloads, but none that run elsewhere.
    Soon,
    Never,
}

/// A workload with its requests by index.
#[derive(Clone)]
pub(crate) struct Item<'a> {
    pub(crate) workload: &'a Workload,
    requests: Vec<(usize, i128)>,
}

impl Item<'_> {
    /// Whether both fit on exactly the same nodes.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        let (a, b) = (self.workload, other.workload);
        self.requests == other.requests
            && (&a.selectors, &a.tolerations, &a.limits) == (&b.selectors, &b.tolerations, &b.limits)
    }
}

impl<'a> Bin<'a> {
    pub(crate) fn fits(&self, item: &Item<'_>) -> bool {
        let is_below =
            |(key, limit): (&String, &u32)| self.used_keys.get(key.as_str()).is_none_or(|it| it < limit);
        item.requests.iter().all(|(at, amount)| self.free.get(*at).is_some_and(|free| free >= amount))
            && item.workload.limits.iter().all(is_below)
            && admits(self.node, item.workload)
    }

    pub(crate) fn add(&mut self, item: Item<'a>) {
        self.account(&item, 1);
        if !item.workload.daemon {
            self.items.push(item);
        }
    }

    /// Takes back the latest [`Bin::add`] of a workload that is no daemon.
    pub(crate) fn undo_add(&mut self) {
        self.items.pop().into_iter().for_each(|it| self.account(&it, -1));
    }

    fn account(&mut self, item: &Item<'a>, sign: i32) {
        for (at, amount) in &item.requests {
            self.free.get_mut(*at).into_iter().for_each(|free| *free -= i128::from(sign) * amount);
        }
        for key in item.workload.limits.keys() {
            let count = self.used_keys.entry(key).or_default();
            *count = count.saturating_add_signed(sign);
        }
    }

    /// Its most used resource in millionths, and then the number of its workloads.
    pub(crate) fn load(&self) -> (u128, usize) {
        let used = |name: &String| {
            self.items
                .iter()
                .filter_map(|it| it.workload.requests.get(name))
                .map(|it| u128::from(*it))
                .sum::<u128>()
        };
        let shares =
            self.node.capacity.iter().map(|(name, all)| used(name) * 1_000_000 / u128::from(*all).max(1));
        (shares.max().unwrap_or(0), self.items.len())
    }
}

impl<'a> Packing<'a> {
    fn index(&mut self, resource: &'a str) -> usize {
        let next = self.resources.len();
        *self.resources.entry(resource).or_insert(next)
    }

    pub(crate) fn item(&mut self, workload: &'a Workload) -> Item<'a> {
        let requests = workload.requests.iter().filter(|(_, amount)| **amount > 0);
        Item {
            workload,
            requests: requests.map(|(name, amount)| (self.index(name), i128::from(*amount))).collect(),
        }
    }

    /// A bin that is not part of the packing yet.
    pub(crate) fn bin(&mut self, node: &'a Node, availability: Availability) -> Bin<'a> {
        let unknown = UNIVERSAL.into_iter().filter(|_| node.name.is_empty()).map(|name| (name, u64::MAX));
        let mut free = Vec::new();
        for (name, amount) in
            unknown.chain(node.capacity.iter().map(|(name, amount)| (name.as_str(), *amount)))
        {
            let at = self.index(name);
            free.resize(free.len().max(at + 1), 0);
            free[at] = amount.into();
        }
        let mut bin = Bin { node, availability, free, used_keys: BTreeMap::new(), items: Vec::new() };
        node.workloads.iter().for_each(|it| bin.add(self.item(it)));
        bin
    }

    pub(crate) fn push(&mut self, bin: Bin<'a>) -> usize {
        self.bins.push(bin);
        self.bins.len() - 1
    }

    /// Moves all workloads of a bin to the first of `targets` with room for each, and closes the bin. If a workload has nowhere to
    /// go, nothing changes, and the error is that workload.
    pub(crate) fn evict(&mut self, from: usize, targets: &[usize]) -> Result<(), &'a Workload> {
        let mut moved = Vec::new();
        for item in self.bins[from].items.clone() {
            let takes = |at: &&usize| {
                **at != from
                    && self.bins[**at].availability == Availability::Now
                    && self.bins[**at].fits(&item)
            };
            let Some(&to) = targets.iter().find(takes).filter(|_| item.workload.pinned.is_empty()) else {
                for at in moved.into_iter().rev() {
                    Bin::undo_add(&mut self.bins[at]);
                }
                return Err(item.workload);
            };
            self.bins[to].add(item);
            moved.push(to);
        }
        self.bins[from].items.clear();
        self.bins[from].availability = Availability::Never;
        Ok(())
    }
}
