//! Finds the backends that this object lacks a record of, because they were registered after the backup from which the cluster was
//! restored.

use std::collections::BTreeSet;

use model::limits::LARGEST_BATCH;
use spi::{Backend, BackendState};

use super::plan::{Inputs, Pools, Steps};
use super::record::Ownership;
use crate::controllers::status::Progress;

impl Inputs<'_> {
    /// Records the backends of adopted members, which the state holds for this object. They are then drained like any other.
    pub(super) fn plan_adopted_backends(&self, pools: &Pools<'_>, steps: &mut Steps) {
        let mut room = LARGEST_BATCH;
        for (member, id) in self.wanted.held.iter().filter_map(|(member, id)| Some((member, id.as_ref()?))) {
            for (pool, _) in
                pools.iter().filter(|(_, all)| all.iter().any(|it| it.groups.contains(&member.0)))
            {
                let (key, listed) = ((*pool, id.clone()), self.listed.get(&(*pool, id.as_str())));
                let gets_requests = listed.is_some_and(|it| it.state != BackendState::Draining);
                if !gets_requests || steps.records.backends.contains_key(&key) {
                    continue;
                }
                if room == 0 {
                    steps.lacks_records = true;
                    return;
                }
                room -= 1;
                steps.items.push(Progress::Converging.of(self.backend_name(&key), "was already registered"));
                steps.records.backends.insert(key, Some(member.clone()));
            }
        }
    }

    /// A leftover is the backend of a machine that is gone. Another machine that gets its address would get the route's requests, so
    /// it is recorded, and then leaves like any backend. On a route that also has the backends of others, it cannot be recognized.
    pub(super) fn plan_unrecorded_backends(&self, routed: &Pools<'_>, steps: &mut Steps) {
        if self.state.level < 4 || self.actual.shared_backends {
            return;
        }
        let (now, records) = (self.state.lineages.now, &mut steps.records);
        for (port, entries) in routed {
            let listed = self
                .actual
                .backends
                .get(port)
                .into_iter()
                .flatten()
                .filter(|it| it.state != BackendState::Draining);
            let unrecorded =
                Vec::from_iter(listed.filter(|it| !records.backends.contains_key(&(*port, it.id.clone()))));
            match records.ownership.get(port) {
                Some(Ownership::Adopted) => {}
                _ if unrecorded.is_empty() => _ = records.ownership.insert(*port, Ownership::Exclusive(now)),
                Some(Ownership::Exclusive(then)) if *then != now => {
                    let Some(instances) = entries.first().and_then(|it| it.listed.as_ref()) else { continue };
                    let addresses = BTreeSet::from_iter(instances.values().filter(|it| !it.is_empty()));
                    // One that serves at an unknown address may be a fixed backend, or the machine of another provider.
                    let is_gone = |it: &&Backend| {
                        !instances.contains_key(&it.id)
                            && (it.state == BackendState::Unhealthy
                                || it.id != it.address && addresses.contains(&it.address))
                    };
                    records.backends.extend(
                        unrecorded.into_iter().filter(is_gone).map(|it| ((*port, it.id.clone()), None)),
                    );
                }
                _ => _ = records.ownership.remove(port),
            }
        }
    }
}
