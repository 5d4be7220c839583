//! Removes members that have not been needed for the whole delay.

use model::Timestamp;

use crate::decision::Level;
use crate::inputs::MemberState;
use crate::pass::Pass;
use crate::workloads::{Removals, Unit};

/// How many members are drained at the same time.
const MAX_DRAINS: usize = 10;

impl Pass<'_> {
    pub(crate) fn shrink(&mut self, desired: u32, removals: &Removals<'_>, reason: &str) {
        let delay = self.policy.scale_down_delay;
        let Some(step) = self.memory.enough_for(delay, self.now, self.is_settled()) else {
            let verb = if self.policy.dry_run { "would shrink" } else { "shrinks" };
            let (size, when) = match self.memory.enough.first().map(|it| (it.size, it.since)) {
                Some((size, Some(since))) => {
                    (size, format!("in {} (ScaleDownDelay)", self.wait_until(Timestamp(since) + delay)))
                }
                _ => (desired, "when the new members are ready".to_owned()),
            };
            let message = match self.why_none_can_go(removals) {
                Some(why) => format!("a size of {size} would be enough, but {why}"),
                None => format!("{verb} to {size} {when}"),
            };
            return self.note("size", Level::Steady, message);
        };
        let draining = self.groups.iter().map(|it| it.leaving as usize).sum::<usize>();
        let mut obstacle = removals.obstacle.clone();
        // Members that do not serve may have to stay. No serving member goes in their place.
        let count = |state| self.groups.iter().map(|it| it.count(state)).sum::<u32>();
        let mut spare =
            [MemberState::Doubtful, MemberState::Ready].map(|it| (it, count(it).saturating_sub(step.size)));
        let lacks_serving = count(MemberState::Ready) < step.size;
        for unit in removals.units.iter().take(self.total().saturating_sub(step.size) as usize) {
            let counts = |state: MemberState| unit.member.is_some_and(|it| it.state >= state);
            // A registering member may serve already: its load balancer's latest reply can be old or lost.
            if lacks_serving && counts(MemberState::Registering)
                || spare.iter().any(|(state, left)| counts(*state) && *left == 0)
            {
                obstacle.get_or_insert_with(|| "too few other members serve traffic".to_owned());
                break;
            }
            if self.resizes.iter().map(|it| it.remove.len() + it.park.len()).sum::<usize>() + draining
                >= MAX_DRAINS
            {
                obstacle =
                    Some(format!("the limit on concurrent drains is reached ({draining} in progress)"));
                break;
            }
            match self.remove(unit) {
                Ok(()) => spare.iter_mut().filter(|it| counts(it.0)).for_each(|it| it.1 -= 1),
                Err(why) => obstacle = Some(why),
            }
        }
        if !self.is_resized() {
            let why = obstacle.unwrap_or_default();
            return self.note(
                "size",
                Level::Steady,
                format!("a size of {} would be enough, but {why}", step.size),
            );
        }
        let reason = match step.since {
            Some(_) => format!("a size of {} has been enough for {delay}; {reason}", step.size),
            None => "the new members are ready".to_owned(),
        };
        let first_shrunk = self.resizes.iter().position(|it| it.from != it.to).unwrap_or(0);
        let was_in_vain = self.counted[first_shrunk + 1..].iter().any(|it| *it > 0)
            || self.policy.warm_pool > 0 && first_shrunk == 0;
        if step.since.is_none() && was_in_vain && !self.resizes[first_shrunk].remove.is_empty() {
            // The same attempt would fail again.
            self.memory.no_return_until = (self.now + self.policy.capacity_backoff).0;
        }
        for it in self.resizes.iter().filter(|it| it.from != it.to) {
            let named = |verb: &str, list: &[model::InstanceRef]| {
                let ids = Vec::from_iter(list.iter().map(|it| it.id.as_str())).join(", ");
                if ids.is_empty() { ids } else { format!(", {verb} {ids}") }
            };
            let (removed, parked) = (named("removing", &it.remove), named("stopping", &it.park));
            self.events.push(format!(
                "shrinking group/{} from {} to {}{removed}{parked}: {reason}",
                it.group, it.from, it.to
            ));
        }
    }

    /// The obstacle to removing the unit that lasts beyond the calls under way.
    fn lasting_obstacle(&self, unit: &Unit<'_>) -> Option<String> {
        let group = &self.groups[unit.group];
        if self.resizes[unit.group].to <= group.min_size() {
            return Some(format!("group/{} is at its Allocation.Min", group.id));
        }
        unit.member.and(group.no_shrink.as_ref()).map(|why| format!("group/{} {why}", group.id))
    }

    fn why_none_can_go(&self, removals: &Removals<'_>) -> Option<String> {
        let obstacles: Option<Vec<String>> =
            removals.units.iter().map(|it| self.lasting_obstacle(it)).collect();
        obstacles?.into_iter().next().or_else(|| removals.obstacle.clone())
    }

    /// A unit that cannot go now is not substituted, or a serving member would go in place of an empty slot.
    fn remove(&mut self, unit: &Unit<'_>) -> Result<(), String> {
        self.lasting_obstacle(unit).map_or(Ok(()), Err)?;
        let (group, resize) = (&self.groups[unit.group], &mut self.resizes[unit.group]);
        let staying = group.filled() - (resize.remove.len() + resize.park.len()) as u32;
        match unit.member {
            None if resize.to <= staying => return Err("a create call is under way".to_owned()),
            None => {}
            Some(_) if resize.to < staying => {
                return Err(format!("group/{} has more members than its size", group.id));
            }
            Some(member) => {
                let has_room =
                    unit.group == 0 && group.warm + (resize.park.len() as u32) < self.policy.warm_pool;
                let parks = has_room && member.is_current && member.state.is_healthy();
                if parks { &mut resize.park } else { &mut resize.remove }.push(member.instance.clone());
            }
        }
        resize.to -= 1;
        Ok(())
    }
}
