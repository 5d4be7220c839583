//! The reconciler's interface to the plugins: listings, intents, health checks and maintenance actions. The
//! simulation has its own implementation.

#[cfg(test)]
pub(crate) mod tabletop;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use model::failpoints::{Protection, is_left_out};
use model::intent::{Intent, Reason, Task};
use model::observed::Items;
use model::plugin::Guarantees;
use model::remediation::Effect;
use model::spec::Template;
use model::state::TemplateRecord;
use model::tags::Tags;
use model::{
    Description, GroupId, GroupSpec, InstanceId, InstanceRef, Opaque, Outcome, Part, PluginName, Problem,
    Revision, Timestamp,
};
pub use spi::volumes::{Volume, VolumeQuery, VolumeReport};
pub use spi::{ChangeMethod, Verdict};

use crate::call_gate::CallGate;
use crate::lease::Lease;

/// How long a member stays whose end an operator asked for, while its flavor refuses to drain it.
const DRAIN_PATIENCE: Duration = Duration::from_secs(60);

/// What a plugin shows when it is looked at.
pub struct Listed {
    pub items: Items,
    pub guarantees: Guarantees,
    /// The zones that could not be listed, each with its error.
    pub unreachable: BTreeMap<PluginName, String>,
    /// The shortest time that the plugin wants between two listings.
    pub min_interval: Duration,
    /// The plugin declares that these instances hold data.
    pub holds_data: bool,
}

/// Why a plugin could not be listed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListingError {
    pub message: String,
    /// Whether the plugin was asked for the listing. If it was not, trying again costs its provider nothing.
    pub reached_plugin: bool,
    /// How long the provider asks callers to wait.
    pub retry_after: Option<Duration>,
    /// The provider's rate limit is the cause.
    pub is_throttled: bool,
}

impl From<&str> for ListingError {
    fn from(message: &str) -> Self {
        Self { message: message.to_owned(), reached_plugin: true, retry_after: None, is_throttled: false }
    }
}

/// Everything a plugin must be told to carry out one intent.
#[derive(Clone)]
pub struct Work {
    pub group: GroupId,
    pub spec: Arc<GroupSpec>,
    /// The revision of it.
    pub revision: Revision,
    pub intent: Intent,
    /// The template the intent is about.
    pub known: Arc<TemplateRecord>,
    /// The name of the intent as the outside sees it.
    pub token: String,
    /// The tags that are ours to set: all of them when an instance is made, or those of a label.
    pub tags: Tags,
    /// The instance as last seen, for its drain.
    pub seen: Option<Arc<Description>>,
    /// For how long the same was refused before, as far as this leader knows.
    pub refused_for: Duration,
    /// An autoscaler removes a healthy member, so no operator has accepted that its workloads may be killed.
    pub must_drain: bool,
    /// The instance leaves its group with volumes that no user has given up.
    pub has_volumes: bool,
    /// No volume of the instance is on record, not even one whose loss a user has accepted.
    pub is_empty: bool,
    /// The whole group is being destroyed.
    pub group_ends: bool,
    /// The instance that is destroyed gets a successor, which may need its disks.
    pub is_replaced: bool,
    /// The last instance of the slot, if the new one must be in the same zone.
    pub previous: Option<InstanceId>,
    /// What becomes known beside the outcome.
    pub notes: Arc<Notes>,
    /// Asked right before every call that changes something.
    pub lease: Lease,
    pub(crate) gate: CallGate,
}

/// What becomes known while an intent is carried out, beside its outcome.
#[derive(Debug, Default)]
pub struct Notes {
    /// Why it was destroyed without its drain, if it was.
    pub not_drained: OnceLock<String>,
    /// The drain did not succeed in this call. Only such calls count towards the time after which a member goes without its drain.
    pub has_failed_drain: AtomicBool,
    /// The flavor refused the drain because the member is still needed. Time that passes like this does not count as a failing drain.
    pub is_needed: AtomicBool,
    /// The flavor names the member's own workloads as the reason, so replacing another member would not help.
    pub is_held_by_workloads: AtomicBool,
    /// The flavor refused to prepare the instance, although its properties are valid.
    pub is_unprepared: AtomicBool,
    /// The tags that the flavor prepared for the new instance.
    pub prepared: OnceLock<Tags>,
    /// How many refusals for lack of capacity or quota the outcome counts as.
    pub capacity_refusals: AtomicU32,
    /// The provider accepted the creation, and the plugin has reported its failure. That also covers earlier attempts.
    pub has_failed_late: AtomicBool,
    /// How long the provider that refused it asks callers to wait.
    pub retry_after: OnceLock<Duration>,
}

impl Work {
    /// Whether a member stays when its flavor refuses to drain it. Where an operator asked for its end, by
    /// a smaller size or the end of the group, it does not stay for ever, unless a quorum may depend on it in a group that goes on:
    /// managers run on it, or its flavor says that it `is_needed`.
    pub fn stays_undrained(&self, is_needed: bool) -> bool {
        if is_left_out(Protection::RefusedDrain) {
            return false;
        }
        let may_vote = is_needed || self.known.template.makes_managers();
        match self.intent.task {
            Task::Destroy { reason: Reason::RollingUpdate, .. } => true,
            Task::Destroy { .. } if self.must_drain => true,
            Task::Destroy { .. } if may_vote && self.keeps_needed_member() => true,
            Task::Destroy { .. } => self.refused_for < DRAIN_PATIENCE,
            Task::Provision { .. } | Task::Label { .. } => false,
        }
    }

    /// Whether the member stays for as long as its flavor needs it. A spec that skips drains allows members to go without one.
    pub fn keeps_needed_member(&self) -> bool {
        matches!(self.intent.task, Task::Destroy { slot: Some(_), .. })
            && !self.group_ends
            && !self.spec.updating.skip_drain
    }

    /// An instance of which nothing but its id and our own tags is known.
    pub fn described(&self, instance: &InstanceId) -> Arc<Description> {
        let logical_id = self.intent.task.slot().and_then(|slot| slot.logical_id().cloned());
        let (tags, id) = (self.tags.clone(), instance.clone());
        Arc::new(Description { id, logical_id, tags, properties: None, state: None })
    }
}

/// What one plugin of a spec says against it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    /// It is about the flavor, not the instance.
    pub flavor: bool,
    pub plugin: PluginName,
    /// The plugin could not be asked; otherwise it said no.
    pub absent: bool,
    pub message: String,
    /// What is wrong with its properties, each with its path, if the plugin tells it.
    pub problems: Vec<Problem>,
}

/// What is done to a member that stays: nothing is made and nothing destroyed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Upkeep {
    /// Its plugin starts it after it has stopped.
    Start,
    /// Its plugin restarts it while it runs.
    Restart,
    /// Its flavor moves its work away.
    Drain,
    /// Its flavor gives it work again.
    Activate,
    /// Its flavor brings it to the template that it has got while it runs.
    Update,
}

/// What the leader wants from a member's agent. Each request has the time that identifies it, so repeating it changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgentRequest {
    /// Asks how far an update of the components is, and permits nothing.
    Prepare(Timestamp),
    /// Permits the update, because the member is drained.
    Install(Timestamp),
    /// Permits the reboot, because the member is drained. With `may_have_begun`, an earlier leader may have permitted it.
    Reboot { ordered: Timestamp, may_have_begun: bool },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentReply {
    /// This leader has permitted nothing, and the agent reports nothing that has begun. The text says what is awaited.
    Waiting(String),
    /// The agent awaits the permission to install.
    Prepared,
    /// The machine may be changing.
    Working,
    Done,
    /// The agent has given up, and has rolled the machine back where it could.
    Failed(String),
    /// No agent can reboot the machine.
    Unable,
}

/// What an agent reports about its machine's security updates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Patches {
    /// The latest order that it has carried out.
    pub ordered: Timestamp,
    /// Why that has failed, or nothing.
    pub failure: String,
    pub needs_reboot: bool,
}

/// An event of an instance plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InstanceEvent {
    /// Something changed; the next listing shows what.
    Changed,
    /// The plugin reports that this instance is gone.
    Gone(InstanceId),
    /// The provider is about to take this instance away.
    Interrupted(InstanceId),
}

/// What the reconciler needs from the outside.
pub trait World: Send + Sync + 'static {
    /// Everything the plugin has. An error is never a shorter list. The plugin hears who leads.
    fn list(
        &self,
        plugin: &PluginName,
        lease: &Lease,
    ) -> impl Future<Output = Result<Listed, ListingError>> + Send;

    /// Waits for the plugin's next event, which means "look again". Ends with an error when there is
    /// no stream of events.
    fn next_event(&self, plugin: &PluginName) -> impl Future<Output = Result<InstanceEvent, String>> + Send;

    /// No group uses the plugin any more: what is kept of its listings and events may go.
    fn forget(&self, _plugin: &PluginName) {}

    /// Carries out an intent under its token.
    fn perform(&self, work: &Work) -> impl Future<Output = Outcome> + Send;

    /// Does something to an instance of this template that stays.
    fn tend(
        &self,
        known: &TemplateRecord,
        instance: &Description,
        what: Upkeep,
        lease: &Lease,
    ) -> impl Future<Output = Result<(), String>> + Send;

    /// Like [`Upkeep::Drain`], but succeeds if the flavor turns out to be unable to drain.
    fn drain_if_able(
        &self,
        known: &TemplateRecord,
        instance: &Description,
        lease: &Lease,
    ) -> impl Future<Output = Result<(), String>> + Send {
        self.tend(known, instance, Upkeep::Drain, lease)
    }

    /// Asks the flavor how an instance that was made with `from` gets what `to` says. An error says that the flavor could not be asked.
    /// If it takes either for invalid, the instance is replaced.
    fn can_update(
        &self,
        group: &model::GroupId,
        from: &Part,
        to: &Part,
    ) -> impl Future<Output = Result<Effect, String>> + Send;

    /// Waits a few seconds for the agent of a member of this template, unless it has a result.
    fn ask_agent(
        &self,
        _known: &TemplateRecord,
        _member: &InstanceRef,
        _request: AgentRequest,
    ) -> impl Future<Output = AgentReply> + Send {
        async { AgentReply::Unable }
    }

    /// `None` unless an agent that can install security updates has called recently.
    fn patches(&self, _member: &InstanceRef) -> Option<Patches> {
        None
    }

    /// Tells the member's agent to download security updates, without installing them.
    fn order_download(&self, _member: &InstanceRef, _at: Timestamp) {}

    /// Tells the member's agent to install security updates.
    fn order_patches(&self, _member: &InstanceRef, _at: Timestamp) {}

    /// Fails while a workload that ran on the instance before its latest drain does not run again.
    fn check_workloads(
        &self,
        _flavor: &Part,
        _instance: &Description,
    ) -> impl Future<Output = Result<(), String>> + Send {
        async { Ok(()) }
    }

    /// Whether the latest update of the member has failed in a step of its agent, so that waiting for it is pointless.
    fn has_failed_steps(&self, _member: &InstanceRef) -> bool {
        false
    }

    /// Asks the flavor how an instance is.
    fn health(&self, flavor: &Part, instance: &Description) -> impl Future<Output = Verdict> + Send;

    /// The verdict on a member that uses the boot service and has not finished its steps.
    fn unfinished_boot(&self, _group: &model::GroupState, _member: &InstanceRef) -> Option<Verdict> {
        None
    }

    /// The lines of a booting member's log that best explain why it is not ready.
    fn boot_log(&self, _member: &InstanceRef) -> impl Future<Output = Option<String>> + Send {
        async { None }
    }

    /// A plugin's text without the secrets in it. Text that a caller chose must not pass through this, because the result would show
    /// whether it matches a secret.
    fn redacted(&self, text: &str) -> String {
        text.to_owned()
    }

    /// Whether the flavor has this extension, or might have it. This makes no call.
    fn may_serve(&self, _flavor: &Part, _extension: &str) -> bool {
        false
    }

    /// Asks the flavor about the whole group. `None` if the group has no scope.
    fn review(
        &self,
        _spec: &GroupSpec,
        _lease: &Lease,
    ) -> impl Future<Output = Result<Option<spi::Review>, String>> + Send {
        async { Ok(None) }
    }

    /// Tells the flavor that an instance has disappeared.
    fn lost(
        &self,
        _flavor: &Part,
        _instance: &Description,
        _lease: &Lease,
    ) -> impl Future<Output = Result<(), String>> + Send {
        async { Ok(()) }
    }

    /// The plugin that serves this load balancer. Its errors are not redacted.
    fn balancer(
        &self,
        name: &PluginName,
    ) -> impl Future<Output = Result<Arc<dyn spi::Balancers>, spi::Error>> + Send {
        async move { Err(spi::Error::new(spi::Class::Unavailable, format!("there is no load balancer `{name}`"))) }
    }

    /// The routes that a plugin supplies to an ingress.
    fn routes(&self, source: &Part) -> impl Future<Output = Result<Vec<spi::Route>, String>> + Send {
        async move { Err(format!("there is no route source `{}`", source.plugin)) }
    }

    /// The nodes and workloads of the orchestrator that a group's members belong to. `None` if the flavor reports none.
    fn workloads(
        &self,
        _group: &GroupId,
        _flavor: &Part,
        _members: &[Description],
    ) -> impl Future<Output = Result<Option<spi::workloads::Snapshot>, String>> + Send {
        async { Ok(None) }
    }

    /// The fullest file system of a member, as its agent has recently reported it.
    fn disk(&self, _member: &InstanceRef) -> Option<api::proto::Disk> {
        None
    }

    /// What these instances hold on their own disks. `None` if the flavor reports no volumes.
    fn volumes(
        &self,
        _group: &GroupId,
        _flavor: &Part,
        _instances: &[VolumeQuery],
    ) -> impl Future<Output = Result<Option<Vec<VolumeReport>>, String>> + Send {
        async { Ok(None) }
    }

    /// The value of a Prometheus query. The inner error says that the server rejects the query itself.
    fn query(&self, _source: &Opaque) -> impl Future<Output = Result<Result<f64, String>, String>> + Send {
        async { Err("there is no Prometheus server".to_owned()) }
    }

    /// Posts a JSON document to a webhook, whose URL may refer to a secret.
    fn notify(&self, _url: &str, _body: String) -> impl Future<Output = Result<(), String>> + Send {
        async { Err("there is no receiver".to_owned()) }
    }

    /// Lets the instance plugin replace references in its properties. They stay if the plugin cannot be reached.
    fn resolved(&self, spec: GroupSpec) -> impl Future<Output = Result<GroupSpec, String>> + Send {
        async { Ok(spec) }
    }

    /// Takes a backup of the `cluster`.
    fn back_up(&self) -> impl Future<Output = Result<(), String>> + Send {
        async { Err("no agent can take it".to_owned()) }
    }

    /// Checks that instances of this plugin can be stopped and started again.
    fn can_suspend(&self, plugin: &PluginName) -> impl Future<Output = Result<(), spi::Error>> + Send {
        async move { Err(spi::Error::new(spi::Class::InvalidSpec, format!("`{plugin}` cannot stop instances"))) }
    }

    /// Drains an instance and stops it, or starts it and lets it have work again. Idempotent. The outer error is the flavor's, and the
    /// inner one is the instance plugin's.
    fn set_suspended(
        &self,
        _template: &Template,
        instance: &Description,
        _suspended: bool,
        _lease: &Lease,
    ) -> impl Future<Output = Result<Result<(), String>, String>> + Send {
        async move { Err(format!("`{}` cannot be stopped or started", instance.id)) }
    }

    /// Sets tags on an instance.
    fn retag(
        &self,
        instance: &InstanceRef,
        _tags: &Tags,
        _lease: &Lease,
    ) -> impl Future<Output = Result<(), spi::Error>> + Send {
        async move { Err(spi::Error::invalid(format!("plugin `{}` cannot change tags", instance.plugin))) }
    }

    /// How a resource gets from one template to the other. An error of the class `InvalidSpec` rejects the change.
    fn plan_change(
        &self,
        _from: &Template,
        _to: &Template,
    ) -> impl Future<Output = Result<ChangeMethod, spi::Error>> + Send {
        async { Ok(ChangeMethod::DestroyFirst) }
    }

    /// Makes a resource match `to` in place.
    fn reconfigure(
        &self,
        instance: &InstanceRef,
        _from: &Template,
        _to: &Template,
        _lease: &Lease,
    ) -> impl Future<Output = Result<(), spi::Error>> + Send {
        async move {
            Err(spi::Error::invalid(format!("plugin `{}` cannot update instances in place", instance.plugin)))
        }
    }

    /// Where a resource differs from its template, as far as its plugin can tell.
    fn drift(
        &self,
        _instance: &InstanceRef,
        _template: &Template,
    ) -> impl Future<Output = Result<Vec<String>, spi::Error>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Destroys an instance that belongs to no group, such as the node of a lost machine.
    fn remove(
        &self,
        instance: &InstanceRef,
        _lease: &Lease,
    ) -> impl Future<Output = Result<(), String>> + Send {
        async move { Err(format!("plugin `{}` cannot remove instances", instance.plugin)) }
    }

    /// Asks both plugins of a spec whether they accept it, and gives whatever speaks against it.
    fn validate(&self, spec: &GroupSpec) -> impl Future<Output = Vec<Rejection>> + Send;
}
