//! Finds the backends that this object lacks a record of, because they were registered after the backup from which the cluster was
//! restored.

use std::collections::BTreeSet;

use model::limits::LARGEST_BATCH;
use spi::{Backend, BackendState};

use super::plan::{Inputs, Pools, Steps};
use super::record::Ownership;
use crate::controllers::status::Progress;

impl Inputs<'_> {
    /// Records the backends of adopted members and of strays that are being destroyed, which the state holds for this object. They are then drained like any other.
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
        let is_shared = self.actual.shared_backends;
        if self.state.level < if is_shared { 5 } else { 4 } {
            return;
        }
        let (now, records) = (self.state.lineages.now, &mut steps.records);
        let mut doubtful = BTreeSet::new();
        for (port, entries) in routed {
            let pool = if is_shared { 0 } else { *port };
            let listed = self
                .actual
                .backends
                .get(&pool)
                .into_iter()
                .flatten()
                .filter(|it| it.state != BackendState::Draining);
            let unrecorded =
                Vec::from_iter(listed.filter(|it| !records.backends.contains_key(&(pool, it.id.clone()))));
            match records.ownership.get(port) {
                Some(Ownership::Adopted) => {}
                _ if unrecorded.is_empty() => _ = records.ownership.insert(*port, Ownership::Exclusive(now)),
                Some(Ownership::Exclusive(then)) if *then != now => {
                    let Some(instances) = entries.first().and_then(|it| it.listed.as_ref()) else { continue };
                    let addresses = BTreeSet::from_iter(instances.values().filter(|it| !it.is_empty()));
                    // One that serves at an unknown address may be a fixed backend, or the machine of another provider.
                    let is_gone = |it: &Backend| {
                        it.state == BackendState::Unhealthy
                            || it.id != it.address && addresses.contains(&it.address)
                    };
                    for backend in unrecorded.into_iter().filter(|it| !instances.contains_key(&it.id)) {
                        if is_gone(backend) {
                            records.backends.insert((pool, backend.id.clone()), None);
                        } else {
                            doubtful.insert((pool, backend.id.clone()));
                        }
                    }
                }
                _ => _ = records.ownership.remove(port),
            }
        }
        let message = "is newer than the restored backup, and the groups' plugins do not list it; if its machine is gone, remove it from the load balancer";
        steps.items.extend(doubtful.iter().map(|it| Progress::Converged.of(self.backend_name(it), message)));
    }
}
