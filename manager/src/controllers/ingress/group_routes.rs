//! Summarizes a sync for each group behind the ingress, so that the group's health can include its routes.

use std::collections::{BTreeMap, BTreeSet};

use model::objects::ingress::claim;
use model::{GroupId, PluginName};

use super::plan::Steps;
use super::wanted::{Wanted, WantedEntry};
use crate::controllers::status::{GroupRoutes, Item, Progress, RouteState};

type Verdict = (RouteState, String);

/// A group that is behind several load balancers gets the worst result.
pub(super) fn of(wanted: &Wanted, results: &BTreeMap<&PluginName, Result<Steps, String>>) -> GroupRoutes {
    let (mut routes, note) = (wanted.gaps.clone(), wanted.notes.iter().max_by_key(|it| it.progress));
    for (name, result) in results {
        let entries = wanted.balancers.get(*name).map_or(&[][..], |it| &it.0);
        let verdicts = match result {
            Ok(steps) => assess(name, entries, steps, note),
            Err(why) => entries
                .iter()
                .flat_map(|it| &it.groups)
                .map(|it| (it, (RouteState::Unknown, why.clone())))
                .collect(),
        };
        for (group, verdict) in verdicts {
            if routes.get(group).is_none_or(|known| known.0 < verdict.0) {
                routes.insert(group.clone(), verdict);
            }
        }
    }
    routes
}

/// The verdicts of one load balancer. `note` explains why members or routes could not be determined.
fn assess<'a>(
    balancer: &PluginName,
    entries: &'a [WantedEntry],
    steps: &Steps,
    note: Option<&Item>,
) -> Vec<(&'a GroupId, Verdict)> {
    let names_of =
        |entry: &'a WantedEntry| entry.routes.iter().map(|it| claim(balancer, it.route.load_balancer_port));
    let route_names = BTreeSet::from_iter(entries.iter().flat_map(names_of));
    let (mut of_route, mut of_group, mut of_balancer) = (BTreeMap::new(), BTreeMap::new(), None);
    for item in &steps.items {
        match &item.backend {
            None if route_names.contains(&item.name) => of_route.extend([(&item.name, item)]),
            _ if item.progress != Progress::Stalled => {}
            None => of_balancer = Some(item),
            Some(backend) => of_group.extend(backend.member.as_ref().map(|it| (&it.0, item))),
        }
    }
    let (mut verdicts, reason) = (Vec::new(), |it: &Item| format!("{}: {}", it.name, it.message));
    for entry in entries {
        let route_that_is = |progress| {
            names_of(entry).filter_map(|it| of_route.get(&it).copied()).find(|it| it.progress == progress)
        };
        let is_routed = entry.routes.is_empty() || route_that_is(Progress::Converged).is_some();
        let (stalled_route, mut counts) =
            (route_that_is(Progress::Stalled), BTreeMap::<_, (usize, usize)>::new());
        for (group, member) in entry.backends.values().filter_map(|it| it.1.as_ref()) {
            let (served, all) = counts.entry(group).or_default();
            *served += usize::from(
                is_routed && !steps.not_serving.contains(member) && !steps.unconfirmed.contains(member),
            );
            *all += 1;
        }
        for group in &entry.groups {
            let (served, all) = counts.get(group).copied().unwrap_or_default();
            let verdict = match stalled_route.or(of_group.get(group).copied()).or(of_balancer) {
                _ if served == all => match note.filter(|_| all == 0 || entry.is_incomplete) {
                    Some(note) => (RouteState::Unknown, reason(note)),
                    None => (RouteState::Serving, String::new()),
                },
                Some(item) if served == 0 => (RouteState::Down, reason(item)),
                Some(item) => (RouteState::Degraded, reason(item)),
                None => (RouteState::Pending, format!("{served} of {all} members are served")),
            };
            verdicts.push((group, verdict));
        }
    }
    verdicts
}

#[cfg(test)]
mod tests {
    use model::InstanceRef;

    use super::super::wanted::RouteConfig;
    use super::*;
    use crate::controllers::status::BackendTarget;

    #[test]
    fn a_failing_backend_or_route_affects_only_its_own_group() {
        use Progress::{Converged, Converging, Stalled};
        let cases = [
            (Converged, &[Stalled][..], RouteState::Down),
            (Converged, &[Stalled, Converged], RouteState::Degraded),
            (Converged, &[Converging], RouteState::Pending),
            (Converged, &[Converged], RouteState::Serving),
            (Stalled, &[Converged], RouteState::Down),
            (Converging, &[Converged], RouteState::Pending),
        ];
        let (balancer, mut entries, mut steps) = (PluginName::new("lb"), Vec::new(), Steps::default());
        for (port, (of_route, backends, _)) in (1..).zip(cases) {
            let (group, route) = (
                GroupId::new(format!("g{port}")),
                spi::Route { load_balancer_port: port, ..Default::default() },
            );
            let routes = vec![RouteConfig { route, check: None, is_discovered: true }];
            let mut entry = WantedEntry { routes, groups: [group.clone()].into(), ..Default::default() };
            steps.items.push(of_route.of(claim(&balancer, port), ""));
            for (at, progress) in backends.iter().enumerate() {
                let id = format!("{port}-{at}");
                let instance = InstanceRef { plugin: "docker".into(), id: id.as_str().into() };
                steps.not_serving.extend((*progress != Converged).then(|| instance.clone()));
                let member = Some((group.clone(), instance));
                entry.backends.insert(id.clone(), (String::new(), member.clone()));
                let backend = Some(Box::new(BackendTarget { address: String::new(), member }));
                steps.items.push(Item { backend, ..progress.of(id, "") });
            }
            entries.push(entry);
        }
        let verdicts = assess(&balancer, &entries, &steps, None);
        assert_eq!(Vec::from_iter(verdicts.iter().map(|it| it.1.0)), cases.map(|it| it.2));
    }
}
