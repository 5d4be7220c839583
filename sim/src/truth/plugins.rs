//! The provider as the managers see it: a selector over three zones, a plugin for each zone, a flavor and load balancers.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use manager::{
    BackendState, Balancers, InstanceEvent, Lease, Listed, ListingError, PluginError, Rejection, Upkeep,
    Verdict, Work, World,
};
use model::plugin::{Guarantees, PluginClass};
use model::spec::Template;
use model::state::TemplateRecord;
use model::{
    Description, GroupSpec, Health, InstanceId, InstanceState, Millis, Opaque, Outcome, Part, PluginName,
    RunStatus, Slot, Task, tags,
};
use tokio::time::Instant;

use super::provider::{Behaviour, Instance, Provider, ZONES, version_of, zone_name};
use crate::balancer::{Balancer, Machines, Remote};

#[derive(Clone)]
pub(crate) struct Plugins {
    provider: Arc<Mutex<Provider>>,
    /// A load balancer locks the provider, so none is locked while the provider is.
    pub(super) balancers: Vec<Arc<Mutex<Balancer>>>,
}

async fn sleep_between(least: u64, most: u64) {
    tokio::time::sleep(Duration::from_millis(raft::between(least, most))).await;
}

fn refused(message: &str) -> Outcome {
    Outcome::Refused { message: message.to_owned(), retryable: true }
}

impl Plugins {
    pub(super) fn with_balancers(count: usize) -> Self {
        let provider = Arc::<Mutex<Provider>>::default();
        let balancer = |_| {
            let mut balancer = Balancer::default();
            balancer.machines = Some(Box::new(provider.clone()));
            Arc::new(Mutex::new(balancer))
        };
        Self { balancers: (0..count).map(balancer).collect(), provider }
    }

    pub(super) fn provider(&self) -> MutexGuard<'_, Provider> {
        self.provider.lock().expect("the lock is not poisoned")
    }

    /// Called before a machine stops. Clients must have no request on it that it would have answered.
    fn check_no_requests(&self, id: &InstanceId) {
        let state =
            |it: &Arc<Mutex<Balancer>>| it.lock().expect("the lock is not poisoned").state_of(id.as_str());
        let reached = self
            .balancers
            .iter()
            .filter_map(state)
            .find(|it| matches!(it, BackendState::Serving | BackendState::Draining));
        let mut provider = self.provider();
        let answers = provider.find(id).is_some_and(|it| provider.serves(it, Duration::ZERO));
        if let Some(state) = reached.filter(|_| answers) {
            provider.violate(format!(
                "requests fail, because {id} is stopped while it is {state:?} in a load balancer"
            ));
        }
    }

    fn provision(&self, work: &Work, slot: &Slot) -> Outcome {
        let mut provider = self.provider();
        let zone = zone_for(&provider, work, slot);
        if provider.is_unreachable(zone) && work.intent.attempt > 1 {
            return Outcome::Unsure { message: "the zone is down".into() };
        }
        if let Some(id) = provider.created_for(&work.token) {
            return Outcome::Done(id);
        }
        if provider.is_unreachable(zone) && !provider.is_down(zone) {
            return refused("the API is down");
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
        if provider.find(id).is_some_and(|it| provider.is_unreachable(it.zone)) {
            // After a refusal the managers decide anew whether the member goes.
            provider.instances.iter_mut().filter(|it| it.id == *id).for_each(|it| it.is_doomed = false);
            return refused("the zone is down");
        }
        drop(provider);
        self.check_no_requests(id);
        self.provider().destroy(id, work.is_replaced);
        Outcome::Done(id.clone())
    }
}

/// The zone of a plugin that has only one.
fn only_zone(plugin: &PluginName) -> Option<usize> {
    (0..ZONES).find(|it| zone_name(*it) == plugin.as_str())
}

/// Follows the managers' placement, as the selector does.
fn zone_for(provider: &Provider, work: &Work, slot: &Slot) -> usize {
    if let Some(zone) = only_zone(&work.known.template.instance.plugin) {
        return zone;
    }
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
    let number = instance.id.as_str().rsplit('-').next().unwrap_or_default();
    Arc::new(Description {
        id: instance.id.clone(),
        logical_id: instance.slot.logical_id().cloned(),
        tags: instance.tags.clone(),
        properties: Some(Opaque::from_json(format!(r#"{{"Addresses":["fd00::{number}"]}}"#))),
        state: Some(InstanceState {
            status: match () {
                () if has_failed => RunStatus::Failed,
                () if instance.is_stopped => RunStatus::Stopped,
                () => RunStatus::Running,
            },
            ended: has_failed,
            exit_code: has_failed.then_some(1),
            since: None,
            message: String::new(),
        }),
    })
}

impl World for Plugins {
    /// A slow listing shows the instances as they were when it began.
    async fn list(&self, plugin: &PluginName, _: &Lease) -> Result<Listed, ListingError> {
        let (listed, longest) = {
            let (provider, only) = (self.provider(), only_zone(plugin));
            if (0..ZONES)
                .filter(|it| only.is_none_or(|only| only == *it))
                .all(|it| provider.is_unreachable(it))
            {
                return Err("the API does not answer".into());
            }
            let reachable = provider
                .existing()
                .filter(|it| !provider.is_down(it.zone) && only.is_none_or(|only| only == it.zone));
            let down =
                provider.outage.filter(|_| only.is_none()).map(|(zone, _)| PluginName::new(zone_name(zone)));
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
        let site = provider.site.as_ref();
        // Only a listing has the address.
        let is_misjudged =
            site.is_some_and(|it| instance.properties.is_none() || it.misjudged.contains(&instance.id));
        let health = match provider.find(&instance.id).filter(|it| it.exists(Instant::now())) {
            _ if site.is_some_and(|it| !it.has_probe) => Health::Healthy,
            _ if is_misjudged => Health::Unhealthy,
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

    async fn validate(&self, spec: &GroupSpec) -> Vec<Rejection> {
        let pending = self.provider().site.as_ref().and_then(|it| it.pending_version);
        let rejection = |_| Rejection {
            flavor: false,
            plugin: spec.template.instance.plugin.clone(),
            absent: true,
            message: "waiting for a resource".to_owned(),
            problems: Vec::new(),
        };
        pending.filter(|it| *it == version_of(&spec.template)).into_iter().map(rejection).collect()
    }

    async fn balancer(&self, name: &PluginName) -> Result<Arc<dyn Balancers>, PluginError> {
        let at: usize = name.as_str().trim_start_matches("lb-").parse().expect("the name ends with a number");
        Ok(Arc::new(Remote(self.balancers[at].clone())))
    }

    async fn query(&self, _: &Opaque) -> Result<Result<f64, String>, String> {
        sleep_between(1, 500).await;
        let provider = self.provider();
        let site = provider.site.as_ref().filter(|it| !it.is_signal_silent);
        site.map(|it| Ok(it.demand() as f64)).ok_or_else(|| "no data".to_owned())
    }

    async fn set_suspended(
        &self,
        _: &Template,
        instance: &Description,
        suspended: bool,
        lease: &Lease,
    ) -> Result<Result<(), String>, String> {
        lease.held().await;
        sleep_between(10, 750).await;
        let can_be_reached = |provider: &Provider| {
            provider.existing().any(|it| it.id == instance.id && !provider.is_unreachable(it.zone))
        };
        if !can_be_reached(&self.provider()) {
            return Ok(Err("the machine cannot be reached".to_owned()));
        }
        if suspended {
            self.check_no_requests(&instance.id);
        }
        let mut provider = self.provider();
        for it in provider.instances.iter_mut().filter(|it| it.id == instance.id) {
            (it.is_stopped, it.was_stopped) = (suspended, true);
        }
        provider.note(format!("{} is {}", instance.id, if suspended { "stopped" } else { "started" }));
        Ok(Ok(()))
    }
}

impl Machines for Arc<Mutex<Provider>> {
    fn answers(&self, id: &str, port: u32) -> Option<String> {
        let provider = self.lock().expect("the lock is not poisoned");
        let it = provider.find(&id.into()).filter(|it| provider.serves(it, Duration::ZERO))?;
        // An instance from the warm pool has another slot than the one that it was created in.
        let slot = if it.was_stopped { id.to_owned() } else { it.slot.to_string() };
        (provider.site.as_ref()?.ports[it.version] == port)
            .then(|| format!("{}/{slot}", it.tags[tags::GROUP]))
    }

    fn is_due(&self, id: &str) -> bool {
        let provider = self.lock().expect("the lock is not poisoned");
        let deadline = provider
            .find(&id.into())
            .filter(|it| it.tags.contains_key(tags::INTERRUPTED))
            .and_then(|it| it.gone_at);
        deadline.is_some_and(|it| it <= Instant::now() + Duration::from_secs(60))
    }

    fn floor(&self) -> usize {
        self.lock().expect("the lock is not poisoned").site.as_ref().map_or(0, |it| it.floor())
    }
}
