//! Finds the backends that were registered after the backup from which the cluster was restored, and whose machines are gone.
//! Another machine that gets such an address would get the route's requests.

use spi::BackendState;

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
            let unrecorded = Vec::from_iter(
                listed.map(|it| (*port, it.id.clone())).filter(|it| !records.backends.contains_key(it)),
            );
            match records.ownership.get(port) {
                Some(Ownership::Adopted) => {}
                _ if unrecorded.is_empty() => _ = records.ownership.insert(*port, Ownership::Exclusive(now)),
                Some(Ownership::Exclusive(then)) if *then != now => {
                    let is_gone = |id: &String| {
                        entries.first().and_then(|it| it.listed.as_ref()).is_some_and(|it| !it.contains(id))
                    };
                    records
                        .backends
                        .extend(unrecorded.into_iter().filter(|it| is_gone(&it.1)).map(|it| (it, None)));
                }
                _ => _ = records.ownership.remove(port),
            }
        }
    }
}
