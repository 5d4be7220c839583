//! Fits pending workloads onto the nodes that exist, are on their way or could be added, and finds the members that are not needed.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use spi::workloads::{Node, Workload};

use crate::inputs::{Cluster, Group, Member, MemberState};
use crate::packing::{Availability, Bin, Item, Packing};
use crate::pass::Pass;

/// One counted slot of a group.
#[derive(Clone)]
pub(crate) struct Unit<'a> {
    pub(crate) group: usize,
    /// `None` while the slot has no instance.
    pub(crate) member: Option<&'a Member>,
    /// The bin of its node, and the bin that stands in for it while it is on its way.
    bins: Vec<usize>,
}

/// The groups' slots on a simulated cluster. Without an orchestrator there are no bins.
#[derive(Clone, Default)]
pub(crate) struct Layout<'a> {
    packing: Packing<'a>,
    units: Vec<Unit<'a>>,
    has_cluster: bool,
    /// A workload of a departing node for which there is no room.
    displaced: Option<&'a Workload>,
}

/// Where the pending workloads went.
#[derive(Default)]
pub(crate) struct Fit<'a> {
    /// For each group, the members to add.
    pub(crate) added: Vec<u32>,
    pub(crate) on_existing: u32,
    pub(crate) on_coming: u32,
    pub(crate) on_added: u32,
    /// They fit on a group that cannot grow.
    pub(crate) blocked: u32,
    /// They fit on no group.
    pub(crate) unfit: Vec<&'a Workload>,
}

#[derive(Default)]
pub(crate) struct Removals<'a> {
    /// In the order of removal. Any prefix can be removed alone.
    pub(crate) units: Vec<Unit<'a>>,
    /// How many of the others have no workload.
    pub(crate) idle: u32,
    /// Why the first of the others must stay.
    pub(crate) obstacle: Option<String>,
}

impl<'a> Layout<'a> {
    pub(crate) fn new(pass: &Pass<'a>, cluster: Option<&Cluster<'a>>) -> Self {
        let mut layout = Self { has_cluster: cluster.is_some(), ..Self::default() };
        let (mut by_name, mut departing) = (BTreeMap::new(), Vec::new());
        for (node, cluster) in
            cluster.into_iter().flat_map(|cluster| cluster.nodes.iter().map(move |it| (*it, cluster)))
        {
            let is_departing = cluster.departing.contains(node.name.as_str());
            let at = layout.add(
                node,
                if node.schedulable && !is_departing { Availability::Now } else { Availability::Never },
            );
            by_name.insert(node.name.as_str(), at);
            departing.extend(is_departing.then_some(at));
        }
        for (at, group) in pass.groups.iter().enumerate() {
            let node_of = |it: &Member| by_name.get(it.node.as_deref()?).copied();
            let (released, mut members): (Vec<_>, Vec<_>) =
                group.members.iter().partition(|it| pass.resizes[at].remove.contains(&it.instance));
            for bin in released.into_iter().filter_map(node_of) {
                layout.packing.bins[bin].availability = Availability::Never;
                departing.push(bin);
            }
            // Failed members at Allocation.Min stay, but may not be counted.
            members.sort_by_key(|it| it.state == MemberState::Failed);
            let slots = members.into_iter().map(Some).chain(std::iter::repeat(None));
            for member in slots.take(pass.counted[at] as usize) {
                let mut bins = Vec::from_iter(member.and_then(node_of));
                let is_there =
                    bins.iter().any(|it| layout.packing.bins[*it].availability == Availability::Now);
                if layout.has_cluster
                    && !is_there
                    && member.is_none_or(|it| it.is_new && it.state != MemberState::Unusable)
                {
                    bins.push(layout.add(&group.template, Availability::Soon));
                }
                layout.units.push(Unit { group: at, member, bins });
            }
        }
        let targets = layout.fullest_first();
        for bin in departing {
            layout.displaced = layout.packing.evict(bin, &targets).err().or(layout.displaced);
        }
        layout
    }

    pub(crate) fn add(&mut self, node: &'a Node, availability: Availability) -> usize {
        let bin = self.packing.bin(node, availability);
        self.packing.push(bin)
    }

    fn fullest_first(&self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.packing.bins.len()).collect();
        order.sort_by_cached_key(|it| Reverse(self.packing.bins[*it].load()));
        order
    }

    /// First fit, largest workload first. Each group may get `room` more members, and all together `total_room`.
    pub(crate) fn fit(
        &mut self,
        pending: &[&'a Workload],
        groups: &'a [Group],
        room: &[u32],
        total_room: u32,
    ) -> Fit<'a> {
        let mut fit = Fit { added: vec![0; groups.len()], ..Fit::default() };
        let templates: Vec<Bin<'a>> =
            groups.iter().map(|it| self.packing.bin(&it.template, Availability::Soon)).collect();
        let first_added = self.packing.bins.len();
        let mut previous: Option<(Item<'a>, usize)> = None;
        for workload in self.largest_first(pending, groups) {
            let item = self.packing.item(workload);
            // Bins only fill up, so a replica need not try those that its predecessor has passed.
            let start = previous.take().filter(|(it, _)| it.is_like(&item)).map_or(0, |(_, at)| at);
            let takes = |it: &Bin<'a>| it.availability != Availability::Never && it.fits(&item);
            let mut at = self.packing.bins[start..].iter().position(takes).map(|it| it + start);
            if at.is_none() {
                let has_room =
                    |it: &usize| fit.added[*it] < room[*it] && fit.added.iter().sum::<u32>() < total_room;
                let group = (0..groups.len()).filter(has_room).find(|it| templates[*it].fits(&item));
                group.into_iter().for_each(|it| fit.added[it] += 1);
                at = group.map(|it| self.packing.push(templates[it].clone()));
            }
            match at {
                Some(at) if at >= first_added => fit.on_added += 1,
                Some(at) if self.packing.bins[at].availability == Availability::Soon => fit.on_coming += 1,
                Some(_) => fit.on_existing += 1,
                None if templates.iter().any(|it| it.fits(&item)) => fit.blocked += 1,
                None => fit.unfit.push(workload),
            }
            at.into_iter().for_each(|at| self.packing.bins[at].add(item.clone()));
            previous = Some((item, at.unwrap_or(self.packing.bins.len())));
        }
        fit
    }

    fn largest_first(&self, pending: &[&'a Workload], groups: &'a [Group]) -> Vec<&'a Workload> {
        let mut largest: BTreeMap<&str, u64> = BTreeMap::new();
        let nodes = self.packing.bins.iter().map(|it| it.node).chain(groups.iter().map(|it| &it.template));
        for (name, amount) in nodes.flat_map(|it| &it.capacity) {
            let known = largest.entry(name).or_insert(1);
            *known = (*known).max(*amount);
        }
        let share = |(name, amount): (&String, &u64)| {
            u128::from(*amount) * 1_000_000 / u128::from(*largest.get(name.as_str()).unwrap_or(&u64::MAX))
        };
        let mut sorted: Vec<_> = pending.iter().copied().filter(|it| !it.daemon).collect();
        sorted.sort_by_cached_key(|it| {
            (Reverse(it.requests.iter().map(share).sum::<u128>()), &it.selectors, &it.limits)
        });
        sorted
    }

    /// Empty slots and members that do not serve come first, and then the emptiest members. With `last_group_first`, the members
    /// of a fallback group come before those of a preferred one. Otherwise the highest slot goes first, as in `infrakit scale`. Slots
    /// take turns in the zones, so that keeps the zones balanced.
    pub(crate) fn removals(mut self, groups: &[Group], last_group_first: bool) -> Removals<'a> {
        let (mut units, targets) = (std::mem::take(&mut self.units), self.fullest_first());
        let mut spare: Vec<u32> = groups.iter().map(|it| it.size.saturating_sub(it.min_size())).collect();
        units.sort_by_cached_key(|it| {
            let load = it.bins.iter().map(|at| self.packing.bins[*at].load()).max();
            let preference = Reverse(if last_group_first { it.group } else { 0 });
            (it.member.map(|it| it.state), preference, load, Reverse(it.member.map(|it| it.slot)))
        });
        let (mut removals, mut kept) = (Removals::default(), Vec::new());
        for unit in units {
            let removed = match unit.member {
                Some(_) if spare[unit.group] == 0 => {
                    Err(format!("group/{} is at its Allocation.Min", groups[unit.group].id))
                }
                _ => self.remove(&unit, &targets),
            };
            match removed {
                Ok(()) => {
                    spare[unit.group] = spare[unit.group].saturating_sub(1);
                    removals.units.push(unit);
                }
                Err(why) => {
                    removals.obstacle.get_or_insert(why);
                    kept.push(unit);
                }
            }
        }
        removals.idle =
            kept.iter().filter(|it| it.bins.iter().all(|at| self.packing.bins[*at].items.is_empty())).count()
                as u32;
        removals
    }

    fn remove(&mut self, unit: &Unit<'a>, targets: &[usize]) -> Result<(), String> {
        let name = unit.member.map_or("a member that is being created", |it| it.instance.id.as_str());
        if unit.member.is_some_and(|it| it.stays)
            || unit.bins.iter().any(|it| self.packing.bins[*it].node.manager)
        {
            return Err(format!(
                "{name} is protected, holds volumes, runs a manager, is unreachable or is being replaced"
            ));
        }
        if unit.member.is_some_and(|it| it.state.is_healthy()) {
            if self.has_cluster && unit.bins.is_empty() {
                return Err(format!("the orchestrator shows no node for {name}"));
            }
            if let Some(workload) = self.displaced {
                return Err(format!("workload {} of a departing node has no room yet", workload.name));
            }
        }
        unit.bins.iter().try_for_each(|it| self.packing.evict(*it, targets)).map_err(|it| {
            match it.pinned.as_str() {
                "" => format!("workload {} of {name} fits nowhere else", it.name),
                why => format!("workload {} of {name} cannot be moved: {why}", it.name),
            }
        })
    }
}
