//! Groups without capacity: their empty slots and their failed members are withdrawn, and a failed all-or-nothing allocation is given back.

use model::{Millis, Timestamp};

use crate::decision::{Level, members};
use crate::inputs::Group;
use crate::memory::{Allocation, Exhausted};
use crate::pass::Pass;

impl Pass<'_> {
    pub(crate) fn handle_refusals(&mut self) {
        let (now, groups) = (self.now, self.groups);
        // An allocation can take longer than the back-off, and the later groups must get their turn.
        let is_allocating = self.memory.allocation.is_some();
        self.memory
            .exhausted
            .retain(|id, it| (is_allocating || it.until > now.0) && position(groups, id).is_some());
        match self.policy.all_or_nothing {
            Some(deadline) => self.judge_allocation(deadline),
            None => {
                self.withdraw_refused_slots();
                self.withdraw_failed_members();
            }
        }
        for allocation in std::mem::take(&mut self.memory.releasing) {
            self.release(allocation);
        }
        for (id, it) in self.memory.exhausted.clone().into_iter().filter(|(_, it)| it.until > now.0) {
            let left = self.wait_until(Timestamp(it.until));
            self.note(
                &format!("group/{id}"),
                Level::Steady,
                format!("skipped for scale-up for another {left}: {}", it.cause),
            );
        }
    }

    fn mark_exhausted(&mut self, group: &Group, cause: String) {
        if !self.memory.exhausted.contains_key(group.id.as_str()) {
            let backoff = self.policy.capacity_backoff;
            self.events.push(format!("group/{} is skipped for scale-up for {backoff}: {cause}", group.id));
            self.memory
                .exhausted
                .insert(group.id.to_string(), Exhausted { until: (self.now + backoff).0, cause });
        }
    }

    fn withdraw_refused_slots(&mut self) {
        self.memory.allocation = None;
        let refusing =
            || self.groups.iter().enumerate().filter_map(|(at, it)| Some((at, it, it.refusal.clone()?)));
        let refusing: Vec<_> = refusing().collect();
        refusing.iter().for_each(|(_, group, cause)| self.mark_exhausted(group, cause.clone()));
        // Without an alternative the slots stay, and the group's own retries get the first capacity that appears.
        let has_alternative = (0..self.groups.len()).any(|it| !self.is_exhausted(it) && self.room(it) > 0);
        for (at, group, cause) in refusing {
            if has_alternative {
                self.resizes[at].to = group.limits.nearest(group.filled()).min(group.size);
                self.counted[at] = group
                    .filled()
                    .saturating_sub(group.retrying)
                    .min(group.size)
                    .saturating_sub(group.absent());
                self.skip_scale_up_delay();
            } else {
                self.note(
                    &format!("group/{}", group.id),
                    Level::Trouble,
                    format!("no group has capacity; retrying: {cause}"),
                );
            }
        }
    }

    /// Members that never became ready are no capacity. Without an alternative they stay, for the group's own healing.
    fn withdraw_failed_members(&mut self) {
        let groups = self.groups;
        let has_failed = |at: usize| groups[at].failed().next().is_some();
        if !(0..groups.len()).any(|it| !has_failed(it) && !self.is_exhausted(it) && self.room(it) > 0) {
            return;
        }
        for (at, group) in groups.iter().enumerate().filter(|(at, _)| has_failed(*at)) {
            let failed = group.failed().count() as u32;
            self.mark_exhausted(group, format!("{} missed Healing.BootDeadline", members(failed)));
            self.counted[at] = self.counted[at].saturating_sub(failed);
            let resize = &mut self.resizes[at];
            let above_min = resize.to.saturating_sub(group.limits.nearest(0));
            let removable = group.failed().filter(|it| !it.stays);
            resize.remove = removable.take(above_min as usize).map(|it| it.instance.clone()).collect();
            resize.to -= resize.remove.len() as u32;
            if !resize.remove.is_empty() {
                let count = members(resize.remove.len() as u32);
                self.events.push(format!("removing {count} of group/{} that never became ready", group.id));
            }
            self.skip_scale_up_delay();
        }
    }

    /// The demand for the lost slots has waited already.
    fn skip_scale_up_delay(&mut self) {
        self.memory.shortage_since = Some(0);
    }

    fn judge_allocation(&mut self, deadline: Millis) {
        let Some(allocation) = self.memory.allocation.take() else { return };
        let Some(group) = position(self.groups, &allocation.group).map(|at| &self.groups[at]) else { return };
        let end = Timestamp(allocation.began) + deadline;
        let is_old = |since: Timestamp| since.0 < allocation.began;
        let ready = group.members.iter().filter(|it| it.state.is_healthy() || is_old(it.since)).count()
            as u32
            + group.absent();
        if ready >= group.size {
            return self.events.push(format!("group/{} has all its {}", group.id, members(group.size)));
        }
        let progress = format!("{ready} of {} ready", members(group.size));
        let late =
            (self.now >= end).then(|| format!("only {progress} after AllOrNothing.Deadline ({deadline})"));
        match group.refusal.clone().or(late).filter(|_| !group.is_paused) {
            Some(cause) => {
                self.mark_exhausted(group, cause);
                self.memory.releasing.push(allocation);
                self.skip_scale_up_delay();
            }
            None => {
                let left = if self.now < end { self.wait_until(end) } else { Millis(0) };
                self.note(
                    "allocation",
                    Level::Waiting,
                    format!("{progress} in group/{}; the deadline is in {left}", group.id),
                );
                self.memory.allocation = Some(allocation);
            }
        }
    }

    /// A create call cannot be cancelled, so this repeats until the last of them has ended.
    fn release(&mut self, allocation: Allocation) {
        let Some(at) = position(self.groups, &allocation.group) else { return };
        let group = &self.groups[at];
        let floor = group.limits.nearest(allocation.from);
        self.counted[at] = floor.min(group.size).saturating_sub(group.absent());
        if group.is_paused {
            return self.memory.releasing.push(allocation);
        }
        let mut new =
            Vec::from_iter(group.members.iter().filter(|it| it.since.0 >= allocation.began && !it.stays));
        new.sort_by_key(|it| (it.state, std::cmp::Reverse(it.since)));
        let resize = &mut self.resizes[at];
        resize.remove = new
            .iter()
            .take(group.filled().saturating_sub(floor) as usize)
            .map(|it| it.instance.clone())
            .collect();
        resize.to = (group.filled() - resize.remove.len() as u32).max(floor).min(group.size);
        if !resize.remove.is_empty() {
            let count = members(resize.remove.len() as u32);
            self.events.push(format!(
                "removing {count} of the incomplete AllOrNothing allocation in group/{}",
                group.id
            ));
        }
        if resize.from != resize.to || group.creating > 0 && group.size > floor {
            self.memory.releasing.push(allocation);
        }
    }
}

fn position(groups: &[Group], id: &str) -> Option<usize> {
    groups.iter().position(|it| it.id.as_str() == id)
}
