//! The plugins through which one manager reaches the provider and the load balancers.

mod calls;

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use manager::{
    Balancers, ChangeMethod, InstanceEvent, Lease, Listed, ListingError, PluginError, Rejection, Upkeep,
    Verdict, VolumeQuery, VolumeReport, Work, World,
};
use model::intent::Reason;
use model::objects::owned::NO_FLAVOR;
use model::spec::Template;
use model::state::TemplateRecord;
use model::tags::{self, Tags};
use model::{Description, GroupId, GroupSpec, InstanceRef, Opaque, Outcome, Part, PluginName, Task};
use raft::Published;
use spi::workloads::Snapshot;
use tokio::sync::{Semaphore, watch};

use crate::balancer::Remote;
use crate::outside::Outside;
use crate::provider::{Provider, change_method};

const MAX_CONCURRENT_CALLS: usize = 8;

#[derive(Clone)]
pub(crate) struct Plugins {
    outside: Outside,
    node: usize,
    turns: Arc<Semaphore>,
    published: watch::Receiver<Published>,
}

async fn sleep_between(least: u64, most: u64) {
    tokio::time::sleep(Duration::from_millis(raft::between(least, most))).await;
}

impl Plugins {
    pub(crate) fn new(outside: Outside, node: usize, published: watch::Receiver<Published>) -> Self {
        Self { outside, node, turns: Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS)), published }
    }

    fn provider(&self) -> MutexGuard<'_, Provider> {
        self.outside.provider()
    }

    /// A frozen manager continues where it was when it wakes.
    async fn awake(&self) {
        while self.provider().frozen.contains(&self.node) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

impl World for Plugins {
    /// A slow listing shows the instances as they were when it began.
    async fn list(&self, plugin: &PluginName, _: &Lease) -> Result<Listed, ListingError> {
        self.awake().await;
        sleep_between(1, 50).await;
        self.awake().await;
        let listed = self.provider().list(plugin)?;
        let longest = self.provider().listing_time;
        if longest > 0 {
            sleep_between(1, longest).await;
        }
        Ok(listed)
    }

    async fn next_event(&self, _: &PluginName) -> Result<InstanceEvent, String> {
        std::future::pending().await
    }

    async fn perform(&self, work: &Work) -> Outcome {
        let instance = match &work.intent.task {
            Task::Provision { .. } => return self.create(work).await,
            Task::Label { .. } => return self.call(work).await,
            Task::Destroy { instance, reason: Reason::SetAside, .. } => {
                return Outcome::Done(instance.id.clone());
            }
            Task::Destroy { instance, .. } => instance,
        };
        self.provider()
            .destroy_claims
            .entry(instance.clone())
            .or_default()
            .entry(work.intent.id)
            .or_default();
        let outcome = self.call(work).await;
        if matches!(outcome, Outcome::Refused { .. }) {
            // After a refusal the managers decide anew whether the member goes.
            self.provider().get_mut(instance).into_iter().for_each(|it| it.is_doomed = false);
            tokio::spawn(self.clone().record_refusal(work.clone(), instance.clone()));
        }
        outcome
    }

    async fn tend(
        &self,
        known: &TemplateRecord,
        instance: &Description,
        what: Upkeep,
        lease: &Lease,
    ) -> Result<(), String> {
        self.awake().await;
        lease.held().await;
        let at = InstanceRef::new(&known.template.instance.plugin, &instance.id);
        self.provider().exited.take_if(|it| what == Upkeep::Start && *it == at);
        self.provider()
            .local_data
            .iter_mut()
            .filter(|_| what == Upkeep::Restart)
            .for_each(|it| it.restart(&at));
        Ok(())
    }

    fn may_serve(&self, _: &Part, extension: &str) -> bool {
        match extension {
            spi::interface::VOLUMES => self.provider().local_data.is_some(),
            spi::interface::SCOPES => self.provider().orchestrator.is_some(),
            _ => false,
        }
    }

    async fn workloads(
        &self,
        _: &GroupId,
        _: &Part,
        members: &[Description],
    ) -> Result<Option<Snapshot>, String> {
        Ok(self.provider().orchestrator.as_ref().map(|it| it.snapshot(members)))
    }

    async fn volumes(
        &self,
        _: &GroupId,
        _: &Part,
        queries: &[VolumeQuery],
    ) -> Result<Option<Vec<VolumeReport>>, String> {
        self.awake().await;
        sleep_between(1, 200).await;
        let reports = self.provider().local_data.as_ref().map(|it| it.report(queries)).transpose();
        sleep_between(1, 200).await;
        reports
    }

    async fn can_update(
        &self,
        _: &model::GroupId,
        _: &Part,
        _: &Part,
    ) -> Result<model::remediation::Effect, String> {
        self.awake().await;
        Ok(model::remediation::Effect::Replace)
    }

    async fn health(&self, flavor: &Part, instance: &Description) -> Verdict {
        self.awake().await;
        sleep_between(1, 20).await;
        if flavor.plugin.as_str() == NO_FLAVOR {
            return Verdict::healthy();
        }
        // Outside a `cluster`, the flavor's properties name the instances' plugin.
        let plugin = self.provider().orchestrator.as_ref().map(|it| it.plugin.clone());
        let plugin = plugin.unwrap_or_else(|| flavor.properties.as_json().trim_matches('"').into());
        let at = InstanceRef::new(&plugin, &instance.id);
        Verdict::new(self.provider().health(&at, instance), String::new())
    }

    async fn validate(&self, spec: &GroupSpec) -> Vec<Rejection> {
        let is_pending =
            self.provider().site.as_ref().is_some_and(|it| it.pending.as_ref() == Some(&spec.template));
        let rejection = || Rejection {
            flavor: false,
            plugin: spec.template.instance.plugin.clone(),
            absent: true,
            message: "waiting for a resource".to_owned(),
            problems: Vec::new(),
        };
        Vec::from_iter(is_pending.then(rejection))
    }

    async fn balancer(&self, name: &PluginName) -> Result<Arc<dyn Balancers>, PluginError> {
        let at: usize = name.as_str().trim_start_matches("lb-").parse().expect("the name ends with a number");
        Ok(Arc::new(Remote(self.outside.balancers[at].clone())))
    }

    async fn query(&self, _: &Opaque) -> Result<Result<f64, String>, String> {
        sleep_between(1, 500).await;
        let provider = self.provider();
        let site = provider.site.as_ref().filter(|it| !it.is_signal_silent);
        site.map(|it| Ok(it.demand() as f64)).ok_or_else(|| "no data".to_owned())
    }

    async fn set_suspended(
        &self,
        template: &Template,
        instance: &Description,
        suspended: bool,
        lease: &Lease,
    ) -> Result<Result<(), String>, String> {
        lease.held().await;
        sleep_between(10, 750).await;
        let at = InstanceRef::new(&template.instance.plugin, &instance.id);
        let cut = self.outside.requests_cut_by_stop(&at).filter(|_| suspended);
        let mut provider = self.provider();
        let is_reachable = provider.machines().any(|it| it.at == at && !provider.is_unreachable(it.zone));
        let Some(machine) = provider.get_mut(&at).filter(|_| is_reachable) else {
            return Ok(Err("the machine cannot be reached".to_owned()));
        };
        (machine.is_stopped, machine.was_stopped) = (suspended, true);
        provider.note(format!("{at} is {}", if suspended { "stopped" } else { "started" }));
        cut.into_iter().for_each(|it| provider.violate(it));
        Ok(Ok(()))
    }

    async fn retag(&self, at: &InstanceRef, tags: &Tags, lease: &Lease) -> Result<(), PluginError> {
        lease.held().await;
        sleep_between(10, 750).await;
        if raft::between(0, 19) == 0 {
            return Err(PluginError::unsure("simulated: no answer"));
        }
        self.provider().touch(at).into_iter().for_each(|it| it.tags.extend(tags.clone()));
        Ok(())
    }

    async fn plan_change(&self, from: &Template, to: &Template) -> Result<ChangeMethod, PluginError> {
        sleep_between(10, 750).await;
        Ok(change_method(from, to))
    }

    async fn reconfigure(
        &self,
        at: &InstanceRef,
        _: &Template,
        to: &Template,
        lease: &Lease,
    ) -> Result<(), PluginError> {
        lease.held().await;
        self.provider()
            .touch(at)
            .into_iter()
            .for_each(|it| it.properties = to.instance.properties.as_json().to_owned());
        self.retag(at, &[(tags::CONFIG_HASH.to_owned(), to.fingerprint())].into(), lease).await
    }

    async fn remove(&self, node: &InstanceRef, lease: &Lease) -> Result<(), String> {
        lease.held().await;
        sleep_between(10, 750).await;
        self.provider().remove_node(&node.id);
        Ok(())
    }
}
