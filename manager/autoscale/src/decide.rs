//! One decision: handle missing capacity, find the demand, and then grow or shrink.

use crate::decision::{Decision, Level, members};
use crate::demand::Demand;
use crate::inputs::{Cluster, Inputs, Policy};
use crate::memory::Memory;
use crate::pass::Pass;
use crate::workloads::{Fit, Layout, Removals};

const WORKLOADS: &str = "workloads";

pub fn decide(policy: &Policy, inputs: &Inputs<'_>, memory: &Memory) -> Decision {
    let mut pass = Pass::new(policy, inputs.groups, memory.clone(), inputs.now);
    // Members that an operator has added get the whole delay.
    if memory.size.is_some_and(|before| inputs.groups.iter().map(|it| it.size).sum::<u32>() > before) {
        pass.memory.enough.clear();
    }
    pass.handle_refusals();
    let (total, mut demand) = (pass.total(), Demand::default());
    let cluster = inputs.cluster.as_ref().and_then(|it| pass.value(WORKLOADS, it, &mut demand));
    let mut layout = Layout::new(&pass, cluster);
    let followed = cluster.filter(|_| policy.follows_workloads);
    let fit = followed.map(|it| pass.fit_pending(&mut layout, it));
    let removals = layout.clone().removals(inputs.groups, policy.returns_to_preferred);
    if let Some(fit) = &fit {
        pass.read_workloads(fit, &removals, &mut demand);
    }
    inputs.signals.iter().for_each(|it| pass.read_signal(it, &mut demand));
    demand.raise(policy.min, format!("Min is {}", policy.min));
    let withdrawn: u32 = pass.resizes.iter().map(|it| it.from - it.to).sum();
    if withdrawn > 0 && !demand.is_complete() {
        demand.raise(total + withdrawn, "the size is held while a signal has no data".to_owned());
    }
    let max = policy.max.saturating_sub(inputs.groups.iter().map(|it| it.drained).sum());
    if demand.size > max {
        pass.note(
            "limit",
            Level::Steady,
            format!("the demand is {}, but Max is {}", members(demand.size), policy.max),
        );
    }
    let desired = demand.size.min(max);

    if demand.missing.is_some() {
        // No value of the signal could ask for more.
        pass.memory.record_demand(max, total, inputs.now);
    } else if demand.is_complete() || desired > total {
        pass.memory.record_demand(desired, total, inputs.now);
    }
    if desired > total {
        pass.grow(desired, fit.map_or_else(|| vec![0; inputs.groups.len()], |it| it.added), &demand.reason);
    } else if !demand.is_awaited {
        pass.memory.shortage_since = None;
    }
    if !pass.is_resized() && pass.memory.releasing.is_empty() {
        if demand.missing.is_some() && max < total {
            pass.shrink(max, &removals, &format!("Max is {}", policy.max));
        } else if demand.is_complete() && desired < total {
            pass.shrink(desired, &removals, &demand.reason);
        } else if demand.is_complete() && desired == total && pass.is_settled() {
            pass.add_temporary_members(layout);
        }
    }
    let desired = if demand.is_complete() { desired } else { desired.max(total.min(max)) };
    if policy.dry_run {
        pass.only_recommend(memory);
    }
    pass.memory.grown.take_if(|_| inputs.signals.is_empty());
    pass.memory.size = Some(pass.resizes.iter().map(|it| it.to).sum());
    pass.finish(desired)
}

impl<'a> Pass<'a> {
    fn fit_pending(&self, layout: &mut Layout<'a>, cluster: &Cluster<'a>) -> Fit<'a> {
        let (mut room, total_room) = (self.available_room(), self.policy.max.saturating_sub(self.total()));
        if self.policy.all_or_nothing.is_some() {
            let only = layout
                .clone()
                .fit(&cluster.pending, self.groups, &room, total_room)
                .added
                .iter()
                .position(|it| *it > 0);
            room.iter_mut().enumerate().filter(|(at, _)| Some(*at) != only).for_each(|(_, it)| *it = 0);
        }
        layout.fit(&cluster.pending, self.groups, &room, total_room)
    }

    fn read_workloads(&mut self, fit: &Fit<'_>, removals: &Removals<'_>, demand: &mut Demand) {
        let (total, added) = (self.total(), fit.added.iter().sum::<u32>());
        let busy = total - removals.units.len() as u32 - removals.idle;
        let parts = [
            (fit.on_existing, "fit on existing nodes".to_owned()),
            (fit.on_coming, "fit on members that are starting".to_owned()),
            (fit.on_added, format!("would add {}", members(added))),
        ];
        let pending: String = parts
            .iter()
            .filter(|it| it.0 > 0)
            .map(|(count, what)| format!("; {count} pending {what}"))
            .collect();
        let arithmetic = format!("{busy} of {} needed{pending}", members(total));
        // Members that are not needed do not help: the pending workloads did not fit on them.
        demand.raise(if added > 0 { total + added } else { 0 }, format!("{WORKLOADS}: {arithmetic}"));
        self.measured(WORKLOADS, busy + added, arithmetic, demand);
        if let Some(first) = fit.unfit.first() {
            let count = fit.unfit.len();
            self.note(
                "pending",
                Level::Steady,
                format!(
                    "pending workloads that would not fit on a new member either: {count}, such as {}",
                    first.name
                ),
            );
        }
        if fit.blocked > 0 && total + added >= self.policy.max {
            self.note(
                "limit",
                Level::Steady,
                format!(
                    "pending workloads ({}) need more members, but Max is {}",
                    fit.blocked, self.policy.max
                ),
            );
        } else if fit.blocked > 0 {
            self.note(
                "pending",
                Level::Trouble,
                format!("pending workloads ({}) need more members, but {}", fit.blocked, self.why_no_room()),
            );
        }
    }

    /// Keeps the delays running, and forgets whatever assumes that the resizes happen.
    fn only_recommend(&mut self, before: &Memory) {
        let recommended = self.is_resized().then(|| self.resizes.iter().map(|it| it.to).sum());
        let Memory { shortage_since, enough, exhausted, .. } = std::mem::take(&mut self.memory);
        self.memory = Memory { shortage_since, enough, exhausted, recommended, ..before.clone() };
        for it in &mut self.resizes {
            *it = model::objects::change::GroupResize::new(it.group.clone(), it.from, it.from);
        }
        for event in std::mem::take(&mut self.events) {
            self.note("dry run", Level::Steady, format!("recommends {event}"));
            self.events.extend(
                (recommended != before.recommended).then(|| format!("the dry run recommends {event}")),
            );
        }
    }
}
