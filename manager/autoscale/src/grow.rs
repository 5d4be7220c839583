//! Adds members: for a demand, for the warm pool, and to return to a preferred group.

use model::Timestamp;

use crate::decision::Level;
use crate::memory::{Allocation, Step};
use crate::packing::Availability;
use crate::pass::Pass;
use crate::workloads::Layout;

impl<'a> Pass<'a> {
    /// For each group, how many members it can take now.
    pub(crate) fn available_room(&self) -> Vec<u32> {
        let all = 0..self.groups.len();
        let mut room: Vec<u32> =
            all.clone().map(|it| if self.is_exhausted(it) { 0 } else { self.room(it) }).collect();
        if self.policy.all_or_nothing.is_some() {
            if let Some(holder) = self.counted.iter().position(|it| *it > 0) {
                all.filter(|it| *it != holder).for_each(|it| room[it] = 0);
            }
        } else if room.iter().all(|it| *it == 0) && self.groups.iter().all(|it| it.refusal.is_none()) {
            // Trying a group that had no capacity is better than trying none.
            room = all.map(|it| self.room(it)).collect();
        }
        room
    }

    /// Grows to `desired`. `added` has the members that pending workloads need in particular groups.
    pub(crate) fn grow(&mut self, desired: u32, mut added: Vec<u32>, reason: &str) {
        let due =
            Timestamp(*self.memory.shortage_since.get_or_insert(self.now.0)) + self.policy.scale_up_delay;
        let mut room = self.available_room();
        if self.now < due {
            let (left, verb) =
                (self.wait_until(due), if self.policy.dry_run { "would grow" } else { "grows" });
            let message = match room.iter().fold(self.total(), |sum, it| sum.saturating_add(*it)).min(desired)
            {
                size if size > self.total() => format!("{verb} to {size} in {left} (ScaleUpDelay)"),
                _ => format!("the desired size is {desired}, but {}", self.why_no_room()),
            };
            return self.note("size", Level::Waiting, message);
        }
        if self.policy.all_or_nothing.is_some() {
            let only = added.iter().position(|it| *it > 0).or(room.iter().position(|it| *it > 0));
            room.iter_mut().enumerate().filter(|(at, _)| Some(*at) != only).for_each(|(_, it)| *it = 0);
        }
        let mut missing = (desired - self.total()).saturating_sub(added.iter().sum());
        for (at, count) in added.iter_mut().enumerate() {
            let more = missing.min(room[at].saturating_sub(*count));
            (*count, missing) = (*count + more, missing - more);
        }
        for (at, count) in added.into_iter().enumerate().filter(|(_, count)| *count > 0) {
            let group = &self.groups[at];
            if self.policy.all_or_nothing.is_some() && self.memory.allocation.is_none() {
                self.memory.allocation =
                    Some(Allocation { group: group.id.to_string(), from: group.size, began: self.now.0 });
            }
            self.resizes[at].unpark = group.startable.iter().take(count as usize).cloned().collect();
            self.memory.grown = Some((self.now.0, self.ready()));
            self.add(at, count, reason);
        }
        if missing > 0 {
            self.note(
                "size",
                Level::Trouble,
                format!("needs to grow by {missing}, but {}", self.why_no_room()),
            );
        }
    }

    pub(crate) fn why_no_room(&self) -> String {
        let why = |(at, group): (usize, &crate::inputs::Group)| match &group.no_growth {
            Some(why) => Some(format!("group/{} {why}", group.id)),
            None if self.is_exhausted(at) || self.is_releasing(at) => {
                Some(format!("group/{} has no capacity", group.id))
            }
            None => (self.room(at) == 0).then(|| format!("group/{} is at its Allocation.Max", group.id)),
        };
        Vec::from_iter(self.groups.iter().enumerate().filter_map(why)).join(", and ")
    }

    fn add(&mut self, group: usize, count: u32, reason: &str) {
        let resize = &mut self.resizes[group];
        resize.to += count;
        self.counted[group] += count;
        let warm = match resize.unpark.len() {
            0 => String::new(),
            count => format!(", {count} from the warm pool"),
        };
        self.events.push(format!(
            "growing group/{} from {} to {}{warm}: {reason}",
            resize.group,
            resize.to - count,
            resize.to
        ));
    }

    /// Adds members that the next shrink removes again without a delay. That shrink takes the members of fallback groups first,
    /// and stops members of the first group while the warm pool has room.
    pub(crate) fn add_temporary_members(&mut self, layout: Layout<'a>) {
        if self.policy.all_or_nothing.is_some() || self.policy.dry_run {
            return;
        }
        let (total, groups) = (self.total(), self.groups);
        let last_used = self.counted.iter().rposition(|it| *it > 0).unwrap_or(0);
        let can_grow =
            |at: &usize| !self.is_exhausted(*at) && self.room(*at) > 0 && groups[*at].no_shrink.is_none();
        let Some(first) = (0..groups.len()).find(can_grow) else { return };
        if first < last_used && self.policy.returns_to_preferred {
            if self.now.0 < self.memory.no_return_until {
                self.wait_until(Timestamp(self.memory.no_return_until));
                return;
            }
            let mut with_one_more = layout;
            with_one_more.add(&groups[first].template, Availability::Now);
            let removals = with_one_more.removals(groups, true).units;
            if !removals.first().is_some_and(|it| it.group > first && groups[it.group].no_shrink.is_none()) {
                return;
            }
            self.add(first, 1, "to take over from a member of a fallback group");
        } else if first == 0 && last_used == 0 && !groups[0].is_rolling {
            let missing = self.policy.warm_pool.saturating_sub(groups[0].warm);
            let count = missing.min(self.room(0)).min(self.policy.max.saturating_sub(total));
            if count == 0 || self.now.0 < self.memory.no_return_until {
                return;
            }
            self.add(0, count, "to fill the warm pool");
        } else {
            return;
        }
        self.memory.enough = vec![Step { size: total, since: None }];
    }
}
