//! The provider as the managers see it: a selector over three zones, and a flavor.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use manager::{InstanceEvent, Lease, Listed, ListingError, Rejection, Upkeep, Verdict, Work, World};
use model::plugin::{Guarantees, PluginClass};
use model::state::TemplateRecord;
use model::{
    Description, GroupSpec, Health, InstanceId, InstanceState, Millis, Opaque, Outcome, Part, PluginName,
    RunStatus, Slot, Task, tags,
};
use tokio::time::Instant;

use super::provider::{Behaviour, Instance, Provider, ZONES, version_of, zone_name};

#[derive(Clone)]
pub(crate) struct Plugins(pub(crate) Arc<Mutex<Provider>>);

async fn sleep_between(least: u64, most: u64) {
    tokio::time::sleep(Duration::from_millis(raft::between(least, most))).await;
}

fn refused(message: &str) -> Outcome {
    Outcome::Refused { message: message.to_owned(), retryable: true }
}

impl Plugins {
    pub(super) fn provider(&self) -> MutexGuard<'_, Provider> {
        self.0.lock().expect("the lock is not poisoned")
    }

    fn provision(&self, work: &Work, slot: &Slot) -> Outcome {
        let mut provider = self.provider();
        let zone = zone_for(&provider, work, slot);
        if provider.is_down(zone) && work.intent.attempt > 1 {
            return Outcome::Unsure { message: "the zone is down".into() };
        }
        if let Some(id) = provider.created_for(&work.token) {
            return Outcome::Done(id);
        }
        if provider.is_down(zone) || provider.full_zone == Some(zone) {
            work.notes.lacks_capacity.store(true, Ordering::Relaxed);
            return refused("the zone has no capacity");
        }
        let mut tags = work.tags.clone();
        if provider.has_disks && slot.logical_id().is_none() {
            tags.insert(tags::EXCLUSIVE.to_owned(), "true".to_owned());
        }
        Outcome::Done(provider.create(&work.token, slot, zone, version_of(&work.known.template), tags))
    }

    fn destroy(&self, work: &Work, id: &InstanceId) -> Outcome {
        let mut provider = self.provider();
        if provider.find(id).is_some_and(|it| provider.is_down(it.zone)) {
            // After a refusal the managers decide anew whether the member goes.
            provider.instances.iter_mut().filter(|it| it.id == *id).for_each(|it| it.is_doomed = false);
            return refused("the zone is down");
        }
        provider.destroy(id, work.is_replaced);
        Outcome::Done(id.clone())
    }
}

/// Follows the managers' placement, as the selector does.
fn zone_for(provider: &Provider, work: &Work, slot: &Slot) -> usize {
    if let Some(previous) = work.previous.as_ref().and_then(|id| provider.find(id)) {
        return previous.zone;
    }
    let placement = work.intent.placement;
    let number = match slot {
        Slot::Ordinal(number) if provider.has_disks => *number,
        Slot::Ordinal(number) => *number + placement.detour,
        Slot::Logical(_) => placement.position.unwrap_or_default(),
    };
    number as usize % ZONES
}

fn describe(instance: &Instance) -> Arc<Description> {
    let has_failed = instance.behaviour == Behaviour::NeverRuns;
    Arc::new(Description {
        id: instance.id.clone(),
        logical_id: instance.slot.logical_id().cloned(),
        tags: instance.tags.clone(),
        properties: Some(Opaque::null()),
        state: Some(InstanceState {
            status: if has_failed { RunStatus::Failed } else { RunStatus::Running },
            ended: has_failed,
            exit_code: has_failed.then_some(1),
            since: None,
            message: String::new(),
        }),
    })
}

impl World for Plugins {
    /// A slow listing shows the instances as they were when it began.
    async fn list(&self, _: &PluginName, _: &Lease) -> Result<Listed, ListingError> {
        let (listed, longest) = {
            let provider = self.provider();
            let reachable = provider.existing().filter(|it| !provider.is_down(it.zone));
            let down = provider.outage.map(|(zone, _)| PluginName::new(zone_name(zone)));
            let listed = Listed {
                items: Description::listed(reachable.map(describe).collect::<Vec<_>>()),
                guarantees: Guarantees {
                    class: PluginClass::A,
                    lists_within: Some(Millis(0)),
                    restarts: false,
                },
                unreachable: down.into_iter().map(|zone| (zone, "the zone is down".to_owned())).collect(),
                min_interval: std::time::Duration::ZERO,
            };
            (listed, provider.listing_time)
        };
        sleep_between(1, longest).await;
        Ok(listed)
    }

    async fn next_event(&self, _: &PluginName) -> Result<InstanceEvent, String> {
        std::future::pending().await
    }

    async fn perform(&self, work: &Work) -> Outcome {
        work.lease.held().await;
        if let Task::Destroy { instance, .. } = &work.intent.task {
            self.provider().check_availability(&instance.id);
        }
        sleep_between(10, 750).await;
        let outcome = match &work.intent.task {
            Task::Provision { slot, .. } => self.provision(work, slot),
            Task::Destroy { instance, .. } => self.destroy(work, &instance.id),
            Task::Label { instance, .. } => Outcome::Done(instance.clone()),
        };
        // A leader that is killed here leaves a call with an unknown outcome.
        sleep_between(10, 750).await;
        outcome
    }

    async fn tend(&self, _: &TemplateRecord, _: &Description, _: Upkeep, _: &Lease) -> Result<(), String> {
        Ok(())
    }

    async fn can_update(&self, _: &Part, _: &Part) -> Result<bool, String> {
        Ok(false)
    }

    async fn health(&self, _: &Part, instance: &Description) -> Verdict {
        sleep_between(1, 20).await;
        let provider = self.provider();
        let health = match provider.find(&instance.id).filter(|it| it.exists(Instant::now())) {
            None => Health::Unknown,
            Some(it) if provider.serves(it, Duration::ZERO) => Health::Healthy,
            Some(it) => match it.behaviour {
                Behaviour::NeverRuns => Health::Healthy,
                Behaviour::FallsSilent => Health::Unknown,
                _ => Health::Unhealthy,
            },
        };
        Verdict::new(health, String::new())
    }

    async fn validate(&self, _: &GroupSpec) -> Vec<Rejection> {
        Vec::new()
    }
}
