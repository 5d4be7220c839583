//! Checks an autoscaler's groups and signals before its spec is applied.

use autoscale::Schedule;
use futures_util::future::join_all;
use model::GroupState;
use model::objects::autoscaler::Autoscaler;
use spi::Class;

use super::records::Records;
use crate::controllers::controller::{Preview, Proposal};
use crate::world::World;

pub(super) async fn of<W: World>(spec: &Autoscaler, proposal: &Proposal<'_, W>) -> Preview {
    let mut preview = Preview::default();
    let groups: Vec<&GroupState> =
        spec.groups.iter().filter_map(|it| Some(&**proposal.after.group(it)?)).collect();
    let names = Vec::from_iter(spec.groups.iter().map(|it| format!("group/{it}"))).join(", then ");
    let verb = if spec.dry_run { "recommend sizes for" } else { "resize" };
    preview.actions.push(format!("{verb} {names} between {} and {} members", spec.min, spec.max));
    for group in &groups {
        preview
            .problems
            .extend(group_problem(spec, group).map(|it| format!("group/{}: {it}", group.spec.id)));
        if !group.spec.size_limits.keeps_size {
            preview.actions.push(format!(
                "note: each apply of group/{} resets its Size; replace Size with Min and Max",
                group.spec.id
            ));
        }
    }
    let sum = |size| groups.iter().map(|it| u64::from(it.spec.size_limits.nearest(size))).sum::<u64>();
    if sum(0) > spec.max.into() {
        preview.problems.push(format!(
            "Max is {}, but Allocation.Min of the groups adds up to {}",
            spec.max,
            sum(0)
        ));
    }
    if sum(u32::MAX) < spec.min.into() {
        preview.problems.push(format!(
            "Min is {}, but Allocation.Max of the groups adds up to {}",
            spec.min,
            sum(u32::MAX)
        ));
    }
    let stored =
        proposal.before.objects.get(&proposal.spec.key).map(|it| Records::read(it).warm).unwrap_or_default();
    if let Some(it) = stored.iter().find(|it| !spec.groups.iter().any(|id| it.is_of(id))) {
        preview.problems.push(format!(
            "group/{} has instances in the warm pool; apply `WarmPool: 0` before you remove the group",
            it.group
        ));
    }
    for (at, it) in spec.schedules.iter().enumerate() {
        let schedule = Schedule::new(&it.start, &it.end, &it.time_zone, proposal.after.time);
        preview.problems.extend(schedule.err().map(|why| format!("Schedules[{at}]: {why}")));
    }
    if let Some(world) = proposal.world {
        ask(world, spec, &groups, &mut preview).await;
    }
    preview
}

fn group_problem(spec: &Autoscaler, group: &GroupState) -> Option<&'static str> {
    let limits = group.spec.size_limits;
    if group.spec.allocation.logical_ids().is_some() {
        Some("a group with LogicalIDs cannot be resized; use Allocation.Min and Allocation.Max")
    } else if group.spec.template.makes_managers() {
        Some("its members run managers, and the number of managers must not be autoscaled")
    } else if spec.all_or_nothing.is_some() && !(limits.allows(0) && limits.allows(spec.max)) {
        Some(
            "AllOrNothing needs every size from 0 to Max; set Allocation.Min to 0, and Allocation.Max to at least Max",
        )
    } else {
        None
    }
}

/// A signal that is unreachable does not refuse the spec: the cluster or its Prometheus may not exist yet.
async fn ask<W: World>(world: &W, spec: &Autoscaler, groups: &[&GroupState], preview: &mut Preview) {
    let answers = join_all(spec.metrics.iter().map(|it| world.query(&it.source))).await;
    for (at, answer) in answers.into_iter().enumerate() {
        match answer {
            Ok(Ok(_)) => {}
            Ok(Err(why)) => preview.problems.push(format!("Prometheus[{at}]: {why}")),
            Err(why) => preview.actions.push(format!("note: Prometheus[{at}] has no value now: {why}")),
        }
    }
    for group in groups.iter().filter(|_| spec.follows_workloads) {
        let flavor = &group.spec.template.flavor;
        if let Ok(None) = world.workloads(&group.spec.id, flavor, &[]).await {
            let (id, plugin) = (&group.spec.id, &flavor.plugin);
            preview.problems.push(format!("Workloads: the flavor `{plugin}` of group/{id} reports no workloads; use Prometheus or Schedules"));
        }
    }
    if let Some(group) = groups.first().filter(|_| spec.warm_pool > 0) {
        let plugin = &group.spec.template.instance.plugin;
        match world.can_suspend(plugin).await {
            Ok(()) => {}
            Err(error) if error.class == Class::InvalidSpec => {
                preview.problems.push(format!(
                    "WarmPool needs a plugin that stops and starts instances: {}",
                    error.message
                ));
            }
            Err(error) => preview.add_absent(plugin, "WarmPool".to_owned(), error.message),
        }
    }
}
