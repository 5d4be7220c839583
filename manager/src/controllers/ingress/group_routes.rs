//! Summarizes a sync for each group behind the ingress, so that the group's health can include its routes.

use std::collections::BTreeMap;

use model::{GroupId, InstanceRef, PluginName};

use super::plan::Steps;
use super::wanted::{Wanted, WantedEntry};
use crate::controllers::status::{GroupRoutes, Item, Progress, RouteState};

/// A group that is behind several load balancers gets the worst result. A group whose load balancer does not exist yet has no entry.
pub(super) fn of(wanted: &Wanted, results: &BTreeMap<&PluginName, Result<Steps, String>>) -> GroupRoutes {
    let mut routes = GroupRoutes::new();
    for (name, result) in results {
        for entry in wanted.balancers.get(*name).into_iter().flat_map(|it| &it.0) {
            for group in &entry.groups {
                let found = match result {
                    Ok(steps) => assess(group, entry, steps, &wanted.notes),
                    Err(why) => (RouteState::Unknown, why.clone()),
                };
                if routes.get(group).is_none_or(|known| known.0 < found.0) {
                    routes.insert(group.clone(), found);
                }
            }
        }
    }
    routes
}

fn assess(group: &GroupId, entry: &WantedEntry, steps: &Steps, notes: &[Item]) -> (RouteState, String) {
    let members = entry.backends.values().filter_map(|it| it.1.as_ref()).filter(|it| it.0 == *group);
    let is_served = |it: &InstanceRef| !steps.not_serving.contains(it) && !steps.unconfirmed.contains(it);
    let (served, all) = (members.clone().filter(|it| is_served(&it.1)).count(), members.count());
    let reason = |it: &Item| format!("{}: {}", it.name, it.message);
    if served == all {
        // The notes explain why members or routes could not be determined.
        return match notes.iter().max_by_key(|it| it.progress).filter(|_| all == 0 || entry.is_incomplete) {
            Some(note) => (RouteState::Unknown, reason(note)),
            None => (RouteState::Serving, String::new()),
        };
    }
    let concerns_group =
        |it: &&Item| it.backend.as_ref().is_none_or(|it| it.member.as_ref().is_some_and(|it| it.0 == *group));
    match steps.items.iter().filter(concerns_group).find(|it| it.progress == Progress::Stalled) {
        Some(item) if served == 0 => (RouteState::Down, reason(item)),
        Some(item) => (RouteState::Degraded, reason(item)),
        None => (RouteState::Pending, format!("{served} of {all} members are served")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::status::BackendTarget;

    #[test]
    fn failing_backends_affect_only_their_own_group() {
        let (mut entry, mut steps) = (WantedEntry::default(), Steps::default());
        for (group, id, progress) in [
            ("down", "a", Progress::Stalled),
            ("degraded", "b", Progress::Stalled),
            ("degraded", "c", Progress::Converged),
            ("pending", "d", Progress::Converging),
            ("serving", "e", Progress::Converged),
        ] {
            let instance = InstanceRef { plugin: "docker".into(), id: id.into() };
            steps.not_serving.extend((progress != Progress::Converged).then(|| instance.clone()));
            let member = Some((GroupId::new(group), instance));
            entry.backends.insert(id.to_owned(), (String::new(), member.clone()));
            let backend = Some(Box::new(BackendTarget { address: String::new(), member }));
            steps.items.push(Item { backend, ..progress.of(id, "") });
        }
        assert_eq!(
            ["down", "degraded", "pending", "serving"].map(|it| assess(
                &GroupId::new(it),
                &entry,
                &steps,
                &[]
            )
            .0),
            [RouteState::Down, RouteState::Degraded, RouteState::Pending, RouteState::Serving]
        );
    }
}
