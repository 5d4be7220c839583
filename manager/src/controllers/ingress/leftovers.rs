//! Finds the backends that were registered after the backup from which the cluster was restored, and whose machines are gone.
//! Another machine that gets such an address would get the route's requests.

use std::collections::BTreeSet;

use spi::{Backend, BackendState};

use super::plan::{Inputs, Pools, Steps};
use super::record::Ownership;

impl Inputs<'_> {
    /// A leftover is recorded, and then leaves like any backend. On a route that also has the backends of others, a leftover cannot
    /// be recognized.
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
