//! Why a group makes no progress. Each wait has a reason code for scripts, and a sentence for people.

mod message;

use crate::group::remediation::Breaker;
use crate::group::rollout::{Cause, Phase};
use crate::ids::{InstanceId, IntentId, PluginName, Slot};
use crate::planner::observed::{InstanceState, Observed, RunStatus, Trouble};
use crate::state::bounds::Turn;
use crate::time::{Millis, Timestamp};

/// Why a group does not move on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wait {
    /// An operator paused the group, so no action of any kind is taken. Run `infrakit group resume` to
    /// continue.
    Paused { since: Timestamp, by: String },
    /// The plugins that the group's spec names have not validated the spec yet (`PluginsHaveNotAccepted`), or
    /// they accepted it earlier and now reject it (`PluginsNoLongerAccept`). Check that the plugins are
    /// running with `infrakit plugin ls`, and fix any error that they report. If the spec refers to a resource
    /// that has no value yet, run `infrakit why` on the resource's object.
    Validation { message: String, was_accepted: bool, resource: Option<crate::ObjectKey> },
    /// A plugin that the group needs is unreachable. Check it with `infrakit plugin ls`; the managers retry
    /// automatically.
    Plugin { plugin: PluginName, since: Timestamp, message: String, is_throttled: bool },
    /// The leading manager has asked the instance plugin which instances exist, and is waiting for an
    /// up-to-date answer. If the wait persists, check that plugin and its zones.
    Listing { plugin: PluginName },
    /// A group of this name existed before, and its instances may still be running. To avoid duplicates, the
    /// managers give the instance plugin time to list those instances before they create new ones.
    Known { plugin: PluginName, until: Timestamp },
    /// Plugin calls for the group are in progress. If the wait persists, check the plugins.
    Calls { open: usize },
    /// A call to a plugin, such as a request to create an instance, timed out or its response was lost. The
    /// leading manager checks which instances exist to find out whether the call took effect.
    Settling { intent: IntentId, until: Timestamp, message: String },
    /// An operation for one member, such as creating, restarting or draining it, has not succeeded yet and
    /// will be retried after a delay. The message identifies the member by its slot (its position in the
    /// group). If the wait persists, fix the cause in the message.
    Backoff { slot: Slot, until: Timestamp, message: String },
    /// A member has not passed its health checks yet, and the group waits for that member before it
    /// continues. If the wait persists, check the member and its health check.
    Health { slot: Slot, instance: InstanceId, message: String },
    /// A member that used to be healthy is failing its health checks. With `Unhealthy`, the member is
    /// restarted or replaced after the time `Healing.UnhealthyFor`. With `UnhealthyNotReplaced`, the member
    /// is not replaced automatically, for example because `Healing.Replace` is `false`. Run `infrakit
    /// instance replace` to replace it.
    Unhealthy {
        slot: Slot,
        instance: InstanceId,
        since: Timestamp,
        /// When it is restarted or replaced, if that lasts; none when it never is.
        until: Option<Timestamp>,
        message: String,
    },
    /// The instance plugin reports that a member is still starting (`Starting`), or is stopped, paused or
    /// failed (`NotRunning`). If the group does not replace members automatically, run `infrakit instance
    /// replace` or set `Healing.Start` or `Healing.Replace`.
    NotRunning {
        slot: Slot,
        instance: InstanceId,
        since: Timestamp,
        /// When it is replaced, if that lasts; none when it never is.
        until: Option<Timestamp>,
        state: InstanceState,
    },
    /// A member stopped and is being started again, because the group sets `Healing.Start`. Failed attempts
    /// are retried automatically.
    Start {
        slot: Slot,
        instance: InstanceId,
        since: Timestamp,
        state: InstanceState,
        /// When that is tried next; none while it is being tried.
        until: Option<Timestamp>,
        message: String,
    },
    /// A new member did not become ready (running and passing its health check) within the time
    /// `Healing.BootDeadline`. If the group does not replace members automatically, run `infrakit instance
    /// replace`.
    Overdue {
        slot: Slot,
        instance: InstanceId,
        since: Timestamp,
        deadline: Millis,
        /// Whether another takes its slot.
        replaced: bool,
        message: String,
    },
    /// Healing is suspended, because so many members are unhealthy that they probably share a cause. Fix that
    /// cause, or replace individual members with `infrakit instance replace`.
    Breaker { breaker: Breaker },
    /// The member in one slot (position in the group, such as `web/2`) was replaced too often for being
    /// unhealthy, so its next replacement is delayed. Find out why the replacements keep failing.
    Remedies { slot: Slot, until: Timestamp },
    /// The group already has as many extra instances as `Updating.MaxSurge` allows. The next replacement
    /// starts when one of them is gone.
    Surge { above: usize },
    /// An instance is due to be destroyed or replaced, but an operator protected it with `infrakit instance
    /// protect`. Run `infrakit instance unprotect` to allow that.
    Protected { instance: InstanceId },
    /// An operator took a member out of service with `infrakit instance drain`. Run `infrakit instance
    /// activate` to return it to service.
    Drained { slot: Slot, instance: InstanceId },
    /// The leading manager has asked the plugin in the spec's `Flavor` section whether it can apply a change
    /// to running members without replacing them. If the wait persists, check that plugin.
    Compare { flavor: PluginName, message: String },
    /// A member is being updated with a drain. The message says what the update waits for.
    Updating { slot: Slot, instance: InstanceId, message: String },
    /// An update has to drain a member, and waits for another pool of the cluster. The wait does not count toward
    /// `Updating.ProgressDeadline`. If that pool's rollout has stopped, run `infrakit why` on it.
    Turn { turn: Turn },
    /// A member is due to be restarted, drained or destroyed, but taking it out of service now would leave
    /// too few members available. Wait for the other members, or return drained members to service with
    /// `infrakit instance activate`.
    OthersAway { slot: Slot },
    /// The rollout is paused or has failed, so no more members are replaced. Apply a corrected spec, or run
    /// `infrakit rollout resume`, `abort` or `undo`.
    Rollout { phase: Phase, cause: Option<Cause>, detail: String },
    /// Each member has a resource that only one instance can use at a time, such as a disk. A member must
    /// therefore be destroyed before its replacement is created, which `Updating.MaxUnavailable: 0` forbids.
    /// Set `Updating.MaxUnavailable` to at least 1.
    ExclusiveAttachment,
    /// A member was removed from `Allocation.LogicalIDs`, but destroying it now would leave more members out
    /// of service than `Updating.MaxUnavailable` allows. The member is destroyed when enough other members
    /// are ready.
    Removal { slot: Slot },
    /// The current time is outside the group's maintenance windows (`Updating.Windows`). The rollout
    /// continues when the next window opens.
    Window { until: Timestamp },
    /// The flavor plugin does not let the rollout replace members yet. For example, Kubernetes workers wait for
    /// the upgrade of their control plane. The rollout continues by itself, and the wait does not count toward
    /// `Updating.ProgressDeadline`.
    Held { message: String },
    /// A member is about to be destroyed, but a load balancer still has it. The managers continue when the
    /// ingress has deregistered and drained the member. If that takes long, run `infrakit why` on the ingress.
    Draining { instance: InstanceId, by: crate::ObjectKey },
    /// The provider is about to take an instance away. The instance serves until its successor does, or until
    /// the provider's deadline requires its drain.
    Successor { instance: InstanceId, until: Timestamp },
    /// A manager was recently unhealthy or unreachable. To protect the quorum, no other manager's machine is
    /// replaced until the managers have been stable for a while.
    Unsettled { until: Timestamp },
    /// The rollout tried three times to replace the same member, and each new instance failed. The rollout
    /// does not try that member again. Apply a corrected spec, or abort the rollout with `infrakit rollout
    /// abort`.
    Tried { slot: Slot, failures: usize },
    /// The rollout has updated its first few members (the canaries). With `CanariesWatched`, the rollout is
    /// monitoring them for the time `Updating.Canary.Bake`. With `PromotionAwaited`, the rollout is waiting
    /// for your approval: run `infrakit rollout promote` to update the remaining members.
    Canary { canaries: usize, until: Option<Timestamp> },
    /// All members have been updated. The rollout monitors them for the time `Updating.Monitor` before it
    /// reports success.
    Monitor { until: Timestamp },
    /// The managers are tagging an existing instance to make it a member of the group (adoption). The tagging
    /// failed or has not taken effect yet, and is retried automatically.
    Label { instance: InstanceId, until: Timestamp, message: String },
    /// Destroying an instance that the group does not need failed and will be retried after a delay. If it
    /// keeps failing, fix the error in the message.
    Stray { instance: InstanceId, until: Timestamp, message: String },
    /// A request to create an instance has an unknown outcome, and a retry could create a duplicate. Check at
    /// the infrastructure provider whether the instance exists, then record the result with `infrakit group
    /// resolve`.
    Operator { intent: IntentId, slot: Slot, message: String },
    /// Other groups have so many plugin calls in progress that this group cannot start another. It continues
    /// when some of them finish.
    Others,
    /// No instance can be created, because all groups together have as many instances as the cluster setting
    /// `infrakit/max-instances` allows. Raise the limit with `infrakit var set`, or scale a group down.
    Ceiling,
    /// The group created too many instances in a short time, so creation is rate-limited. Check whether
    /// something is destroying its instances. Applying a changed spec resets the limit.
    Rate { until: Timestamp },
    /// An instance is due to be destroyed, but a manager runs on it. Remove that manager first with `infrakit
    /// node rm`.
    Manager { instance: InstanceId, manager: String },
    /// An instance that runs a manager is due to be destroyed. The manager first leaves the cluster
    /// automatically, as soon as that is safe for the quorum.
    Retires { instance: InstanceId, manager: String },
    /// The instance plugin's latest list of existing instances lacks some members. Those members count as
    /// lost only if later lists also lack them.
    Missing { plugin: PluginName, members: usize },
    /// The provider no longer lists an instance that holds data, and the managers do not replace it by an empty
    /// one. Look for it at the provider. If it is gone for good, run `infrakit instance confirm-loss`.
    DataMissing { slot: Slot, instance: InstanceId },
    /// A resource with data that the group uses is missing, so no member is created or replaced. Run `infrakit
    /// why` on the resource's object.
    ResourceMissing { resource: crate::objects::Target },
    /// An instance is due to be destroyed, but it holds data. Revert the change to its object, or save the data
    /// and apply the spec again with `--allow-data-loss`.
    HoldsData { instance: InstanceId },
    /// An instance is not destroyed, because it holds volumes. With `HoldsVolumes`, a rollout or a smaller size would destroy
    /// it. With `UnhealthyWithVolumes`, it is unhealthy and still in its slot. With `PreservedWithVolumes`, a successor has
    /// taken its slot. Repair the machine, or save the data and run `infrakit instance destroy` with `--allow-data-loss`.
    Volumes { instance: InstanceId, volumes: String, hold: VolumeHold },
    /// A member is due to be destroyed, and its flavor has not reported yet whether it holds volumes. If the wait persists,
    /// fix the error in the message.
    VolumeReport { instance: InstanceId, message: String },
    /// A user has drained the member's node with Docker or kubectl, so healing leaves the member alone. After a day, the reason
    /// becomes `MaintenanceOverdue`. Activate or uncordon the node when the work is done.
    Maintenance { slot: Slot, instance: InstanceId, is_overdue: bool },
    /// The cluster was restored, and the provider has an instance from a spec that is newer than the backup. No
    /// action is taken. Apply the current spec, or run `infrakit resume` to return to that of the backup.
    NewerThanBackup { instance: InstanceId },
}

/// What the volumes of an instance hold up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeHold {
    /// The instance is due to be destroyed.
    Due,
    /// The member is unhealthy, and a restart is impossible or has not helped.
    Unhealthy,
    /// The instance has left its slot, and is taken back when it recovers.
    SetAside,
    /// The instance has left its slot and its quorum.
    Evicted,
}

impl Wait {
    pub(super) fn for_validation(observed: &Observed, was_accepted: bool) -> Self {
        let (message, resource) = (observed.unaccepted.clone(), observed.awaited_resource.clone());
        Wait::Validation { message, was_accepted, resource }
    }

    pub(super) fn for_plugin(plugin: &PluginName, trouble: &Trouble) -> Self {
        let Trouble { since, message, is_throttled } = trouble.clone();
        Wait::Plugin { plugin: plugin.clone(), since, message, is_throttled }
    }

    /// The code of the reason, for scripts: it stays the same whatever the sentence says.
    pub fn reason(&self) -> &'static str {
        match self {
            Wait::Paused { .. } => "Paused",
            Wait::Validation { was_accepted: true, .. } => "PluginsNoLongerAccept",
            Wait::Validation { .. } => "PluginsHaveNotAccepted",
            Wait::Plugin { .. } => "PluginUnreachable",
            Wait::Listing { .. } => "ListingAwaited",
            Wait::Known { .. } => "MembersOfBeforeAwaited",
            Wait::Calls { .. } => "CallsUnderWay",
            Wait::Settling { .. } => "OutcomeUnknown",
            Wait::Backoff { .. } => "SlotBackoff",
            Wait::Health { .. } => "NotHealthyYet",
            Wait::Unhealthy { until: None, .. } => "UnhealthyNotReplaced",
            Wait::Unhealthy { .. } => "Unhealthy",
            Wait::Breaker { breaker } => breaker.code(),
            Wait::Remedies { .. } => "ReplacedTooOften",
            Wait::Surge { .. } => "SurgeInUse",
            Wait::Protected { .. } => "Protected",
            Wait::Drained { .. } => "Drained",
            Wait::Compare { .. } => "ComparisonAwaited",
            Wait::Updating { .. } => "UpdatingWithDrain",
            Wait::Turn { .. } => "OtherPoolFirst",
            Wait::OthersAway { .. } => "OthersAway",
            Wait::NotRunning { state, .. } if state.status == RunStatus::Starting => "Starting",
            Wait::NotRunning { .. } => "NotRunning",
            Wait::Start { .. } => "StartingAgain",
            Wait::Overdue { .. } => "BootDeadlineExceeded",
            Wait::Rollout { cause: Some(cause), .. } => cause.code(),
            Wait::Rollout { cause: None, .. } => "RolloutPaused",
            Wait::ExclusiveAttachment => "ExclusiveAttachment",
            Wait::Removal { .. } => "RemovalAwaitsOthers",
            Wait::Window { .. } => "OutsideUpdateWindows",
            Wait::Held { .. } => "HeldByFlavor",
            Wait::Draining { .. } => "DrainingFromLoadBalancer",
            Wait::Successor { .. } => "SuccessorAwaited",
            Wait::Unsettled { .. } => "ManagersUnsettled",
            Wait::Tried { .. } => "FailedTooOften",
            Wait::Canary { until: None, .. } => "PromotionAwaited",
            Wait::Canary { .. } => "CanariesWatched",
            Wait::Monitor { .. } => "MembersWatched",
            Wait::Label { .. } => "LabelBackoff",
            Wait::Stray { .. } => "DestroyBackoff",
            Wait::Operator { .. } => "OperatorNeeded",
            Wait::Others => "TooManyOpenIntents",
            Wait::Ceiling => "MaxInstances",
            Wait::Rate { .. } => "RateLimited",
            Wait::Manager { .. } => "HostsManager",
            Wait::Retires { .. } => "ManagerLeaves",
            Wait::Missing { .. } => "MembersMissing",
            Wait::DataMissing { .. } => "DataMissing",
            Wait::ResourceMissing { .. } => "ResourceMissing",
            Wait::HoldsData { .. } => "HoldsData",
            Wait::Volumes { hold: VolumeHold::Due, .. } => "HoldsVolumes",
            Wait::Volumes { hold: VolumeHold::Unhealthy, .. } => "UnhealthyWithVolumes",
            Wait::Volumes { .. } => "PreservedWithVolumes",
            Wait::VolumeReport { .. } => "VolumeReportAwaited",
            Wait::Maintenance { is_overdue: true, .. } => "MaintenanceOverdue",
            Wait::Maintenance { .. } => "InMaintenance",
            Wait::NewerThanBackup { .. } => "NewerThanBackup",
        }
    }

    /// When it ends by itself, as far as is known.
    pub fn until(&self) -> Option<Timestamp> {
        match self {
            Wait::Settling { until, .. }
            | Wait::Backoff { until, .. }
            | Wait::Label { until, .. }
            | Wait::Stray { until, .. }
            | Wait::Known { until, .. }
            | Wait::Monitor { until }
            | Wait::Remedies { until, .. }
            | Wait::Window { until }
            | Wait::Successor { until, .. }
            | Wait::Unsettled { until }
            | Wait::Rate { until } => Some(*until),
            Wait::Start { until, .. }
            | Wait::Unhealthy { until, .. }
            | Wait::NotRunning { until, .. }
            | Wait::Canary { until, .. } => *until,
            Wait::Paused { .. }
            | Wait::Validation { .. }
            | Wait::Plugin { .. }
            | Wait::Listing { .. }
            | Wait::Calls { .. }
            | Wait::Rollout { .. }
            | Wait::ExclusiveAttachment
            | Wait::Removal { .. }
            | Wait::Tried { .. }
            | Wait::Health { .. }
            | Wait::Overdue { .. }
            | Wait::Breaker { .. }
            | Wait::Surge { .. }
            | Wait::Protected { .. }
            | Wait::Drained { .. }
            | Wait::Compare { .. }
            | Wait::Updating { .. }
            | Wait::Turn { .. }
            | Wait::Held { .. }
            | Wait::Draining { .. }
            | Wait::OthersAway { .. }
            | Wait::Operator { .. }
            | Wait::Others
            | Wait::Ceiling
            | Wait::Manager { .. }
            | Wait::Retires { .. }
            | Wait::DataMissing { .. }
            | Wait::ResourceMissing { .. }
            | Wait::NewerThanBackup { .. }
            | Wait::HoldsData { .. }
            | Wait::Volumes { .. }
            | Wait::VolumeReport { .. }
            | Wait::Maintenance { .. }
            | Wait::Missing { .. } => None,
        }
    }

    /// The slot, instance, intent or plugin that it is about; empty when it is about the whole group.
    pub fn subject(&self) -> String {
        match self {
            Wait::Plugin { plugin, .. }
            | Wait::Listing { plugin }
            | Wait::Known { plugin, .. }
            | Wait::Missing { plugin, .. }
            | Wait::Compare { flavor: plugin, .. } => plugin.to_string(),
            Wait::Settling { intent, .. } => intent.to_string(),
            Wait::Backoff { slot, .. }
            | Wait::Tried { slot, .. }
            | Wait::Updating { slot, .. }
            | Wait::Operator { slot, .. }
            | Wait::Health { slot, .. }
            | Wait::Unhealthy { slot, .. }
            | Wait::NotRunning { slot, .. }
            | Wait::Start { slot, .. }
            | Wait::Remedies { slot, .. }
            | Wait::Drained { slot, .. }
            | Wait::Maintenance { slot, .. }
            | Wait::OthersAway { slot }
            | Wait::DataMissing { slot, .. }
            | Wait::Removal { slot }
            | Wait::Overdue { slot, .. } => slot.to_string(),
            Wait::Label { instance, .. }
            | Wait::Stray { instance, .. }
            | Wait::Draining { instance, .. }
            | Wait::Successor { instance, .. }
            | Wait::HoldsData { instance }
            | Wait::Volumes { instance, .. }
            | Wait::VolumeReport { instance, .. }
            | Wait::Protected { instance }
            | Wait::Manager { instance, .. }
            | Wait::Retires { instance, .. } => instance.to_string(),
            Wait::Paused { .. }
            | Wait::Validation { .. }
            | Wait::Calls { .. }
            | Wait::Rollout { .. }
            | Wait::ExclusiveAttachment
            | Wait::Window { .. }
            | Wait::Held { .. }
            | Wait::Turn { .. }
            | Wait::Unsettled { .. }
            | Wait::Canary { .. }
            | Wait::Monitor { .. }
            | Wait::Breaker { .. }
            | Wait::Surge { .. }
            | Wait::Others
            | Wait::Ceiling
            | Wait::ResourceMissing { .. }
            | Wait::NewerThanBackup { .. }
            | Wait::Rate { .. } => String::new(),
        }
    }

    /// Whether the wait does not end by itself, or the managers can only try again.
    pub(crate) fn needs_operator(&self) -> bool {
        match self {
            Wait::Operator { .. }
            | Wait::Ceiling
            | Wait::Manager { .. }
            | Wait::Plugin { is_throttled: false, .. }
            | Wait::Validation { .. } => true,
            Wait::Overdue { replaced: true, .. } | Wait::Held { .. } | Wait::Turn { .. } => false,
            Wait::Maintenance { is_overdue, .. } => *is_overdue,
            wait => wait.is_at_rest() && wait.until().is_none(),
        }
    }

    /// How likely the wait is the cause of others; the lowest first. That is a wait for an operator that stops the whole group.
    pub(crate) fn rank(&self) -> u8 {
        let stops_all = matches!(self, Wait::Plugin { .. }) || self.subject().is_empty();
        if self.needs_operator() { u8::from(!stops_all) } else { 2 }
    }

    /// Nothing moves because of it, and nothing has to be looked at more often.
    pub fn is_at_rest(&self) -> bool {
        match self {
            Wait::Paused { .. }
            | Wait::Validation { was_accepted: true, .. }
            | Wait::Unhealthy { .. }
            | Wait::Overdue { .. }
            | Wait::Breaker { .. }
            | Wait::Remedies { .. }
            | Wait::Protected { .. }
            | Wait::Drained { .. }
            | Wait::OthersAway { .. }
            | Wait::Rollout { .. }
            | Wait::ExclusiveAttachment
            | Wait::Window { .. }
            | Wait::Held { .. }
            | Wait::Turn { .. }
            | Wait::Unsettled { .. }
            | Wait::Tried { .. }
            | Wait::DataMissing { .. }
            | Wait::ResourceMissing { .. }
            | Wait::NewerThanBackup { .. }
            | Wait::HoldsData { .. }
            | Wait::Volumes { .. }
            | Wait::Maintenance { .. }
            | Wait::Canary { until: None, .. } => true,
            // Whoever starts will be ready or fail, and that is to be seen soon.
            Wait::NotRunning { state, .. } => state.status != RunStatus::Starting,
            _ => false,
        }
    }
}
