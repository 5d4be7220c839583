//! The guarantees that are checked against the ground truth, at every call to the provider.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::{InstanceRef, Slot, tags};
use tokio::time::Instant;

use crate::balancer::Machines;
use crate::provider::{GRACE, Instance, Limits, Provider, Site};

/// How long the managers may take to notice that a new member serves.
const READINESS_GRACE: Duration = Duration::from_secs(10);

impl Provider {
    /// Called when the managers first try to destroy an instance. That must not take the serving members below
    /// `size − MaxUnavailable`.
    pub(crate) fn check_availability(&mut self, id: &InstanceRef) {
        let is_victim = |it: &Instance| it.at == *id && it.zone.is_some() && !it.is_doomed;
        let Some(at) = self.instances.iter().position(is_victim) else { return };
        self.instances[at].is_doomed = true;
        // The load balancers check the floor of a whole stack.
        if self.site.is_some() {
            return;
        }
        let victim = &self.instances[at];
        let others = self.instances.iter().filter(|it| !it.is_doomed && self.serves(it, GRACE));
        let serving: BTreeSet<&Slot> = others.map(|it| &it.slot).collect();
        let (left, floor) = (serving.len(), self.limits.floor());
        let is_loss = self.serves(victim, Duration::ZERO) && victim.booted_at.elapsed() > READINESS_GRACE;
        if is_loss && !serving.contains(&victim.slot) && left < floor {
            self.violate(format!("destroying {id} leaves {left} serving members where {floor} must serve"));
        }
    }

    /// Called after an instance was created. An unproven version has no more members than the canary count plus the surge.
    pub(crate) fn check_unproven(&mut self, version: usize) {
        let Limits { updating, trusted, .. } = &self.limits;
        let bake = Duration::from_millis(updating.canary.map_or(0, |it| it.bake.0));
        let has_baked = |it: &Instance| {
            it.version == version && it.service(Instant::now()).is_some_and(|(from, to)| to - from >= bake)
        };
        let is_automatic = updating.canary.is_none_or(|it| !it.manual);
        if trusted.contains(&version) || is_automatic && self.instances.iter().any(has_baked) {
            return;
        }
        let canaries = updating.canary.map_or(0, |it| it.count as usize);
        let most = (canaries + updating.disruption(self.limits.allocation()).surge).max(1);
        // The guarantee excludes failed members. They are replaced before the next one is tried, unless an outage is in the way.
        let counts = |it: &&Instance| !(it.is_doomed || it.failed_rollout && it.was_cut_off);
        let count = self.machines().filter(|it| it.version == version).filter(counts).count();
        if count > most {
            self.violate(format!(
                "the unproven version {version} has {count} members where {most} are allowed"
            ));
        }
    }

    /// Called after a disk was deleted. The operator must have removed its slot.
    pub(crate) fn check_disk_removal(&mut self, slot: &Slot) {
        let limits = &mut self.limits;
        match slot {
            Slot::Logical(_) if limits.removed.contains(slot) => {}
            Slot::Ordinal(_) if limits.removals_left > 0 => limits.removals_left -= 1,
            _ => self.violate(format!("the disk of slot {slot} was deleted while the slot exists")),
        }
    }
}

impl Machines for Arc<Mutex<Provider>> {
    fn answers(&self, id: &str, port: u32) -> Option<String> {
        let provider = self.lock().expect("the lock is not poisoned");
        let it = provider.find(id).filter(|it| provider.serves(it, Duration::ZERO))?;
        // An instance from the warm pool has another slot than the one that it was created in.
        let slot = if it.was_stopped { id.to_owned() } else { it.slot.to_string() };
        (provider.site.as_ref()?.ports[it.version] == port).then(|| format!("{}/{slot}", it.group()))
    }

    fn serves(&self, id: &str) -> bool {
        let provider = self.lock().expect("the lock is not poisoned");
        provider.find(id).is_some_and(|it| provider.serves(it, Duration::ZERO))
    }

    fn is_due(&self, id: &str) -> bool {
        let provider = self.lock().expect("the lock is not poisoned");
        let interrupted = provider.find(id).filter(|it| it.tags.contains_key(tags::INTERRUPTED));
        interrupted.and_then(|it| it.gone_at).is_some_and(|it| it <= Instant::now() + Duration::from_secs(60))
    }

    fn floor(&self) -> usize {
        let provider = self.lock().expect("the lock is not poisoned");
        let floor = provider.site.as_ref().map_or(0, Site::floor);
        // The managers trust a check that fails for only a few members, but never empty the load balancer for it.
        if provider.failing_check.is_empty() { floor } else { floor.min(1) }
    }
}
