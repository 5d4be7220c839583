//! The world of the reconciler, through the plugins in a directory. Every text of a plugin is redacted before it leaves this module.

mod agent_backups;
mod agent_requests;
pub(crate) mod agent_steps;
mod autoscaling;
mod boot_log;
mod boot_service;
mod boot_status;
mod call;
mod cluster_provider;
mod creation;
mod deferred;
mod events;
mod hosts;
mod inspect;
mod joining;
mod listing;
mod no_flavor;
mod objects;
mod owned;
mod pace;
mod preflight;
mod prometheus;
mod reconfigure;
mod redact;
mod redacted_listing;
mod resolve;
mod review;
mod scope_members;
mod scope_types;
mod scopes;
mod tend;
mod validate;
mod webhook;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::Stream;
use imbl::OrdMap;
use model::GroupId;
use model::intent::Task;
use model::observed::Items;
use model::plugin::Guarantees;
use model::redaction::Redactor;
use model::remediation::Effect;
use model::secret::SecretName;
use model::state::StoredSecret;
use model::state::TemplateRecord;
use model::{ClusterId, Description, GroupSpec, Health, InstanceId, Outcome, Part, PluginName, Template};
use parking_lot::Mutex;
use raft::Published;
use spi::{Call, Class, Client, Directory, Flavors, Hello, Instances, interface};
use tokio::sync::{Semaphore, watch};

use crate::lease::Lease;
use crate::observability::metrics::{self, Metrics};
use crate::observability::telemetry;
use crate::world::{
    AgentReply, AgentRequest, InstanceEvent, Listed, ListingError, Patches, Rejection, Upkeep, Work, World,
};
use listing::Lister;
use pace::Pace;
use redacted_listing::RedactedListing;
use scope_types::{KnownScopes, Purpose};

/// Thousands of creations may wait for their provider. A plugin's large specs share this much memory, and the others are prepared again
/// when there is room.
const MAX_PREPARED_BYTES: usize = 32 << 20;
/// Each concurrent poll needs a connection, and a group can have a thousand pending creations.
const MAX_POLLS: usize = 32;
/// Each redaction of a log occupies a thread.
const MAX_CONCURRENT_REDACTIONS: usize = 2;

/// Plugins found in a directory.
pub(crate) struct Plugins {
    directory: Directory,
    known: Mutex<BTreeMap<String, PluginSession>>,
    streams: Mutex<BTreeMap<PluginName, Events>>,
    /// The latest listings.
    listers: Mutex<BTreeMap<PluginName, Lister>>,
    secrets: watch::Receiver<Published>,
    /// The secrets of the latest state, and their redactor.
    redaction: Mutex<(OrdMap<SecretName, StoredSecret>, Arc<Redactor>)>,
    scopes: KnownScopes,
    boot_logs: boot_log::BootLogs,
    pub(crate) boot_reports: crate::boot::progress::Reports,
    pub(crate) agents: crate::agents::reports::AgentReports,
    steps: crate::agents::step_cache::StepCache,
    /// Held while the secret of the mesh is created.
    mesh_secret: tokio::sync::Mutex<()>,
    redacting: Arc<Semaphore>,
    metrics: Metrics,
}

type Events = Arc<tokio::sync::Mutex<Option<Pin<Box<dyn Stream<Item = spi::Event> + Send>>>>>;

/// A plugin process as of its last handshake.
#[derive(Clone)]
struct PluginSession {
    found: spi::Found,
    client: Client,
    hello: Arc<Hello>,
    pace: Arc<Pace>,
    /// Health checks have their own: they neither wait behind a group that grows, nor hold it up.
    checks: Arc<Pace>,
    prepared_bytes: Arc<Semaphore>,
    /// Limits the concurrent polls of pending creations.
    polls: Arc<Semaphore>,
}

impl Plugins {
    /// `secrets` has the values of the references in properties.
    pub(crate) fn new(directory: Directory, secrets: watch::Receiver<Published>, metrics: Metrics) -> Self {
        Self {
            directory,
            known: Mutex::default(),
            streams: Mutex::default(),
            listers: Mutex::default(),
            secrets,
            redaction: Mutex::default(),
            scopes: KnownScopes::default(),
            boot_logs: Default::default(),
            boot_reports: Default::default(),
            agents: Default::default(),
            steps: Default::default(),
            mesh_secret: Default::default(),
            redacting: Arc::new(Semaphore::new(MAX_CONCURRENT_REDACTIONS)),
            metrics,
        }
    }

    fn known(&self) -> parking_lot::MutexGuard<'_, BTreeMap<String, PluginSession>> {
        self.known.lock()
    }

    fn listers(&self) -> parking_lot::MutexGuard<'_, BTreeMap<PluginName, Lister>> {
        self.listers.lock()
    }

    /// Frees the memory of the latest listings.
    pub(crate) fn forget_listings(&self) {
        self.listers().clear();
    }

    /// The plugin after a new handshake. Its connections are reused while its address is the same.
    async fn greet(&self, name: &PluginName, call: &Call) -> Result<PluginSession, spi::Error> {
        let found = self.directory.find(name)?;
        let before = self.known().get(name.lookup()).filter(|known| known.found == found).cloned();
        let (client, pace, checks, polls) = match before {
            Some(known) => (known.client, known.pace, known.checks, known.polls),
            None => (found.client(), Arc::default(), Arc::default(), Arc::new(Semaphore::new(MAX_POLLS))),
        };
        let hello = Arc::new(client.hello_as(call).await.map_err(|it| self.redact_error(it))?);
        let prepared_bytes = Arc::new(Semaphore::new(MAX_PREPARED_BYTES));
        let known = PluginSession { found, client, hello, pace, checks, polls, prepared_bytes };
        self.known().insert(name.lookup().to_owned(), known.clone());
        Ok(known)
    }

    /// The plugin as of its last handshake, or of a first one.
    async fn plugin(&self, name: &PluginName, interface: &str) -> Result<PluginSession, spi::Error> {
        let before = self.known().get(name.lookup()).cloned();
        let known = match before {
            Some(known) if known.hello.serves(interface, name.subtype()) => known,
            Some(_) | None => self.greet(name, &Call::default()).await?,
        };
        if known.hello.serves(interface, name.subtype()) {
            Ok(known)
        } else {
            Err(spi::Error::new(Class::Unavailable, known.hello.lacks(interface, name.subtype())))
        }
    }

    /// Fails unless the plugin has the major version that a spec requires, if it does. It may have been replaced since its last
    /// handshake.
    async fn has_major(&self, plugin: &PluginName, major: Option<u32>) -> Result<(), spi::Error> {
        let Some(major) = major else { return Ok(()) };
        self.directory.find(plugin)?.client().has_major(major).await
    }

    /// Starts a stopped instance, whoever leads.
    pub(crate) async fn start_now(
        &self,
        plugin: &PluginName,
        instance: &InstanceId,
    ) -> Result<(), spi::Error> {
        let known = self.able(plugin, interface::INSTANCE, interface::START).await?;
        known.client.instances(plugin.subtype()).start(instance).await.map_err(|it| self.redact_error(it))
    }

    /// The instances with the tag of a group, as their plugin lists them now.
    pub(crate) async fn instances_of(
        &self,
        group: &GroupId,
        plugin: &PluginName,
    ) -> Result<Items, spi::Error> {
        let instances = self.plugin(plugin, interface::INSTANCE).await?.client.instances(plugin.subtype());
        let tags = model::tags::Tags::from([(model::tags::GROUP.to_owned(), group.to_string())]);
        let listed = instances.describe(&tags, true).await.map_err(|it| self.redact_error(it))?;
        Ok(RedactedListing::default().update(Description::listed(listed), self.redactor()))
    }

    /// Whether this flavor can move the work of a member away and back.
    pub(crate) async fn maintains(&self, flavor: &PluginName) -> Result<(), spi::Error> {
        self.able(flavor, interface::FLAVOR, interface::MAINTENANCE).await.map(drop)
    }

    /// What the scripts of a group are made from, as its flavor says.
    pub(crate) async fn sources(&self, spec: &GroupSpec) -> Result<Vec<spi::Source>, spi::Error> {
        let flavor = &spec.template.flavor;
        if no_flavor::is_none(flavor) {
            return Ok(Vec::new());
        }
        let known = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
        let plugin = known.client.flavors(flavor.plugin.subtype());
        let sources = plugin.sources(&self.encoded_properties(flavor)?, &spec.allocation).await;
        let sources = sources.map_err(|it| self.redact_error(it))?.into_iter();
        Ok(sources.map(|it| spi::Source { url: self.redact(&it.url), ..it }).collect())
    }

    /// The plugin, if it has this extension of an interface.
    async fn able(
        &self,
        plugin: &PluginName,
        of: &str,
        extension: &str,
    ) -> Result<PluginSession, spi::Error> {
        let known = self.plugin(plugin, of).await?;
        if known.hello.serves(extension, plugin.subtype()) {
            return Ok(known);
        }
        Err(spi::Error::new(Class::InvalidSpec, known.hello.lacks(extension, plugin.subtype())))
    }

    /// Lists a plugin without counting the call in the metrics, whose labels would grow with every name that a plan asks for.
    pub(crate) async fn list_now(&self, plugin: &PluginName, lease: &Lease) -> Result<Listed, ListingError> {
        let leads = Call { epoch: Some(lease.epoch()), ..Call::default() };
        let not_reached =
            |message| ListingError { message, reached_plugin: false, retry_after: None, is_throttled: false };
        let known = self.greet(plugin, &leads).await.map_err(|error| not_reached(error.message))?;
        if !known.hello.serves(interface::INSTANCE, plugin.subtype()) {
            return Err(not_reached(known.hello.lacks(interface::INSTANCE, plugin.subtype())));
        }
        self.check_hosts(plugin, &known.hello).map_err(|error| not_reached(error.message))?;
        let mut lister = self.listers().get(plugin).cloned().unwrap_or_default();
        let listed = lister.list(&known.client, &known.hello, plugin.subtype()).await;
        let listed = listed.map(|(items, zones)| (lister.redacted.update(items, self.redactor()), zones));
        self.listers().insert(plugin.clone(), lister);
        let (items, mut unreachable) = listed.map_err(|error| ListingError {
            message: self.redact(&error.message),
            reached_plugin: true,
            retry_after: error.retry_after(),
            is_throttled: error.shortage() == Some(spi::Shortage::Throttled),
        })?;
        unreachable.values_mut().for_each(|why| *why = self.redact(why));
        let guarantees = Guarantees {
            class: known.hello.class_of(plugin.subtype()),
            lists_within: known.hello.lists_within(),
            restarts: known.hello.serves(interface::RESTART, plugin.subtype()),
            resumes: known.hello.serves(interface::CREATION, plugin.subtype()),
        };
        let min_interval = Duration::from_millis(known.hello.listing_interval().0);
        Ok(Listed {
            items,
            guarantees,
            unreachable,
            min_interval,
            holds_data: known.hello.serves(interface::DATA, plugin.subtype()),
        })
    }
}

fn group_of(instance: &Description) -> &str {
    instance.tags.get(model::tags::GROUP).map_or("", String::as_str)
}

impl World for Plugins {
    async fn list(&self, plugin: &PluginName, lease: &Lease) -> Result<Listed, ListingError> {
        let listed = self.list_now(plugin, lease).await;
        self.metrics.called(plugin, "DescribeInstances", if listed.is_ok() { "done" } else { "failed" });
        listed
    }

    fn forget(&self, plugin: &PluginName) {
        self.listers().remove(plugin);
        self.streams.lock().remove(plugin);
    }

    async fn next_event(&self, plugin: &PluginName) -> Result<InstanceEvent, String> {
        self.await_event(plugin).await
    }

    async fn perform(&self, work: &Work) -> Outcome {
        let began = Instant::now();
        let cluster = self.secrets.borrow().state.cluster.clone().unwrap_or_else(|| ClusterId::new(""));
        let attempt = telemetry::attempted(&cluster, work);
        let (method, outcome) = match &work.intent.task {
            Task::Provision { slot, .. } => ("Provision", self.provision(work, slot, &attempt).await),
            Task::Destroy { instance, reason, .. } => {
                ("Destroy", self.destroy(work, &instance.id, *reason, &attempt).await)
            }
            Task::Label { instance, .. } => ("Label", self.label(work, instance, &attempt).await),
        };
        let outcome = self.redact_outcome(outcome);
        telemetry::settled(&attempt, &outcome);
        let plugin = &work.known.template.instance.plugin;
        self.metrics.called(plugin, method, metrics::result(&outcome));
        if let Task::Provision { .. } = work.intent.task {
            self.metrics.provisioned(plugin, &outcome, began.elapsed());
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
        let Template { instance: by_plugin, flavor: by_flavor } = &known.template;
        let (method, part, done) = match what {
            Upkeep::Start => ("Start", by_plugin, self.start(by_plugin, instance, lease).await),
            Upkeep::Restart => ("Restart", by_plugin, self.restart(by_plugin, instance, lease).await),
            Upkeep::Drain => {
                ("EnterMaintenance", by_flavor, self.maintain(by_flavor, instance, true, lease).await)
            }
            Upkeep::Activate => (
                "LeaveMaintenance",
                by_flavor,
                self.maintain_if_able(by_flavor, instance, false, lease).await,
            ),
            Upkeep::Update => ("Update", by_flavor, self.update(known, instance, lease).await),
        };
        self.metrics.called(&part.plugin, method, if done.is_ok() { "done" } else { "failed" });
        done.map_err(|error| self.redact_error(error).message_from(&part.plugin))
    }

    async fn drain_if_able(
        &self,
        known: &TemplateRecord,
        instance: &Description,
        lease: &Lease,
    ) -> Result<(), String> {
        let flavor = &known.template.flavor;
        let done = self.maintain_if_able(flavor, instance, true, lease).await;
        self.metrics.called(&flavor.plugin, "EnterMaintenance", if done.is_ok() { "done" } else { "failed" });
        done.map_err(|error| self.redact_error(error).message_from(&flavor.plugin))
    }

    async fn can_update(&self, group: &GroupId, from: &Part, to: &Part) -> Result<Effect, String> {
        if no_flavor::is_none(to) {
            return Ok(Effect::Replace);
        }
        match self.changes_in_place(group, from, to).await {
            // What it accepted before it was upgraded, it may not know any more.
            Err(error) if error.class == Class::InvalidSpec => Ok(Effect::Replace),
            can => can.map_err(|error| self.redact_error(error).message_from(&to.plugin)),
        }
    }

    async fn ask_agent(
        &self,
        known: &TemplateRecord,
        member: &model::InstanceRef,
        request: AgentRequest,
    ) -> AgentReply {
        self.request_of_agent(&known.template.flavor, member, request).await
    }

    fn patches(&self, member: &model::InstanceRef) -> Option<Patches> {
        let system = self.agents.get(member)?.system?;
        let ordered = model::Timestamp(system.patched);
        Some(Patches { ordered, failure: system.patch_failure, needs_reboot: system.needs_reboot })
    }

    fn order_download(&self, member: &model::InstanceRef, at: model::Timestamp) {
        self.agents.permit(member, |it| it.download = at.0);
    }

    fn order_patches(&self, member: &model::InstanceRef, at: model::Timestamp) {
        self.agents.permit(member, |it| it.patch = at.0);
    }

    async fn check_workloads(&self, flavor: &Part, instance: &Description) -> Result<(), String> {
        let check = async {
            let known = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
            let _turn = known.checks.turn().await;
            let plugin = self.flavor(&known, flavor, Purpose::reading(group_of(instance), &[])).await;
            plugin.check_workloads(&self.properties(flavor)?, instance).await
        };
        check.await.map_err(|error| self.redact_error(error).message_from(&flavor.plugin))
    }

    fn has_failed_steps(&self, member: &model::InstanceRef) -> bool {
        self.agents.has_failed_update(member)
    }

    async fn health(&self, flavor: &Part, instance: &Description) -> spi::Verdict {
        if no_flavor::is_none(flavor) {
            return spi::Verdict::healthy();
        }
        let ask = async {
            let known = self.plugin(&flavor.plugin, interface::FLAVOR).await?;
            let _turn = known.checks.turn().await;
            let plugin = self.flavor(&known, flavor, Purpose::reading(group_of(instance), &[])).await;
            plugin.healthy(&self.properties(flavor)?, instance).await
        };
        // Unknown is not unhealthy.
        let unknown =
            |error: spi::Error| spi::Verdict::new(Health::Unknown, error.message_from(&flavor.plugin));
        let verdict = ask.await.unwrap_or_else(unknown);
        spi::Verdict { message: self.redact(&verdict.message), ..verdict }
    }

    fn unfinished_boot(
        &self,
        group: &model::GroupState,
        member: &model::InstanceRef,
    ) -> Option<spi::Verdict> {
        self.boot_verdict(group, member)
    }

    async fn boot_log(&self, member: &model::InstanceRef) -> Option<String> {
        let read = async { Some(self.redact_log(member, self.logs(member, "").await.ok()?.text).await) };
        self.boot_logs.excerpt(member, read).await
    }

    fn redacted(&self, text: &str) -> String {
        self.redact(text)
    }

    fn may_serve(&self, flavor: &Part, extension: &str) -> bool {
        let known = self.known();
        !no_flavor::is_none(flavor)
            && known
                .get(flavor.plugin.lookup())
                .is_none_or(|it| it.hello.serves(extension, flavor.plugin.subtype()))
    }

    async fn review(&self, spec: &GroupSpec, lease: &Lease) -> Result<Option<spi::Review>, String> {
        let review = self.review_group(spec, Some(lease)).await;
        review.map_err(|error| error.message_from(&spec.template.flavor.plugin))
    }

    async fn lost(&self, flavor: &Part, instance: &Description, lease: &Lease) -> Result<(), String> {
        self.report_lost(flavor, group_of(instance), instance, lease).await.map_err(|error| error.message)
    }

    async fn balancer(&self, name: &PluginName) -> Result<Arc<dyn spi::Balancers>, spi::Error> {
        self.find_balancer(name).await
    }

    async fn routes(&self, source: &Part) -> Result<Vec<spi::Route>, String> {
        self.source_routes(source).await.map_err(|error| self.redact(&error.message))
    }

    fn disk(&self, member: &model::InstanceRef) -> Option<api::proto::Disk> {
        self.agents.get(member)?.disk
    }

    async fn workloads(
        &self,
        group: &GroupId,
        flavor: &Part,
        members: &[Description],
    ) -> Result<Option<spi::workloads::Snapshot>, String> {
        let snapshot = self.read_workloads(group, flavor, members).await;
        snapshot.map_err(|error| self.redact_error(error).message_from(&flavor.plugin))
    }

    async fn volumes(
        &self,
        group: &GroupId,
        flavor: &Part,
        instances: &[spi::volumes::VolumeQuery],
    ) -> Result<Option<Vec<spi::volumes::VolumeReport>>, String> {
        let reports = self.read_volumes(group, flavor, instances).await;
        reports.map_err(|error| self.redact_error(error).message_from(&flavor.plugin))
    }

    async fn query(&self, source: &model::Opaque) -> Result<Result<f64, String>, String> {
        let value = self.query_prometheus(source).await;
        let shown = |why: String| model::problem::excerpt(&self.redact(&why));
        value.map(|it| it.map_err(shown)).map_err(shown)
    }

    async fn notify(&self, url: &str, body: String) -> Result<(), String> {
        self.call_webhook(url, body).await.map_err(|why| self.redact(&why))
    }

    async fn resolved(&self, mut spec: GroupSpec) -> Result<GroupSpec, String> {
        self.resolve_references(&mut spec).await.map_or(Ok(spec), |it| Err(it.message))
    }

    async fn back_up(&self) -> Result<(), String> {
        self.back_up_by_agent().await
    }

    async fn can_suspend(&self, plugin: &PluginName) -> Result<(), spi::Error> {
        self.able(plugin, interface::INSTANCE, interface::STOP).await?;
        self.able(plugin, interface::INSTANCE, interface::START).await.map(drop)
    }

    async fn set_suspended(
        &self,
        template: &Template,
        instance: &Description,
        suspended: bool,
        lease: &Lease,
    ) -> Result<Result<(), String>, String> {
        let redact = |error: spi::Error| self.redact(&error.message);
        if suspended {
            self.clear_for_stop(&template.flavor, instance, lease).await.map_err(redact)?;
            return Ok(self.stop(&template.instance.plugin, instance, lease).await.map_err(redact));
        }
        match self.start(&template.instance, instance, lease).await {
            Ok(()) => {
                self.activate_after_start(&template.flavor, instance, lease).await.map(Ok).map_err(redact)
            }
            Err(error) => Ok(Err(redact(error))),
        }
    }

    async fn retag(
        &self,
        instance: &model::InstanceRef,
        tags: &model::tags::Tags,
        lease: &Lease,
    ) -> Result<(), spi::Error> {
        self.set_tags(instance, tags, lease).await.map_err(|it| self.redact_error(it))
    }

    async fn plan_change(&self, from: &Template, to: &Template) -> Result<spi::ChangeMethod, spi::Error> {
        self.change_method(from, to).await.map_err(|it| self.redact_error(it))
    }

    async fn reconfigure(
        &self,
        instance: &model::InstanceRef,
        from: &model::Template,
        to: &model::Template,
        lease: &Lease,
    ) -> Result<(), spi::Error> {
        self.change_in_place(instance, from, to, lease).await.map_err(|it| self.redact_error(it))
    }

    async fn drift(
        &self,
        instance: &model::InstanceRef,
        template: &model::Template,
    ) -> Result<Vec<String>, spi::Error> {
        self.find_drift(instance, template).await.map_err(|it| self.redact_error(it))
    }

    async fn remove(&self, instance: &model::InstanceRef, lease: &Lease) -> Result<(), String> {
        self.remove_instance(instance, lease).await.map_err(|error| self.redact(&error.message))
    }

    async fn validate(&self, spec: &GroupSpec) -> Vec<Rejection> {
        // A spec that waited for its plugins has not been checked against the other groups yet.
        let is_new = self.state().group(&spec.id).is_none_or(|it| it.awaits_validation());
        self.validate_among(spec, if is_new { std::slice::from_ref(spec) } else { &[] }).await
    }
}

#[cfg(test)]
mod tests;
