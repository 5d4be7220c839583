//! Why a group does not move on, and what should not be: values with a reason code; sentences only by `Display`.

use std::fmt;

use crate::ids::{InstanceId, IntentId, LogicalId, PluginName, Slot};
use crate::observed::{InstanceState, RunStatus, Trouble};
use crate::remediation::Breaker;
use crate::rollout::{Cause, Phase};
use crate::spec::time_of_week;
use crate::time::{Millis, Timestamp};

/// Why a group does not move on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wait {
    /// An operator paused it: no action of any kind is taken.
    Paused { since: Timestamp, by: String },
    /// Its plugins have not accepted its spec yet; or they did, and since they were replaced they do not.
    Validation { message: String, was_accepted: bool },
    /// The plugin cannot be reached.
    Plugin { plugin: PluginName, since: Timestamp, message: String },
    /// The plugin has still to list its instances.
    Listing { plugin: PluginName },
    /// The group was declared again: its plugin may still show members of before.
    Known { plugin: PluginName, until: Timestamp },
    /// Calls are under way.
    Calls { open: usize },
    /// The outcome of an attempt is not known yet.
    Settling { intent: IntentId, until: Timestamp, message: String },
    /// The slot failed a moment ago.
    Backoff { slot: Slot, until: Timestamp, message: String },
    /// A member is not healthy, and the next step needs it to be.
    Health { slot: Slot, instance: InstanceId, message: String },
    /// A member was ready and is not any more.
    Unhealthy {
        slot: Slot,
        instance: InstanceId,
        since: Timestamp,
        /// When it is restarted or replaced, if that lasts; none when it never is.
        until: Option<Timestamp>,
        message: String,
    },
    /// Its plugin lists a member as not running.
    NotRunning {
        slot: Slot,
        instance: InstanceId,
        since: Timestamp,
        /// When it is replaced, if that lasts; none when it never is.
        until: Option<Timestamp>,
        state: InstanceState,
    },
    /// Its plugin lists a member as not running, and its group asks for it to be started.
    Start {
        slot: Slot,
        instance: InstanceId,
        since: Timestamp,
        state: InstanceState,
        /// When that is tried next; none while it is being tried.
        until: Option<Timestamp>,
        message: String,
    },
    /// A member did not become ready by the deadline of its group.
    Overdue {
        slot: Slot,
        instance: InstanceId,
        since: Timestamp,
        deadline: Millis,
        /// Whether another takes its slot.
        replaced: bool,
        message: String,
    },
    /// Nobody is restarted or replaced for its health: it would do more harm than good.
    Breaker { breaker: Breaker },
    /// The member of this slot was replaced for its health too often.
    Remedies { slot: Slot, until: Timestamp },
    /// As many instances above its size are there as the group may have: another has to go before one is made.
    Surge { above: usize },
    /// An operator protects the instance that is to go.
    Protected { instance: InstanceId },
    /// A member has no work, by an operator's word.
    Drained { slot: Slot, instance: InstanceId },
    /// The flavor is to say whether the change takes effect in members that run.
    Compare { flavor: PluginName, message: String },
    /// The work of a member is to move away, and as many are away as may be.
    OthersAway { slot: Slot },
    /// Its rollout is paused or has failed: no further member is replaced.
    Rollout { phase: Phase, cause: Option<Cause>, detail: String },
    /// Members have exclusive attachments, so they must be replaced stop-first, and `MaxUnavailable` is 0.
    ExclusiveAttachment,
    /// The slot's logical ID was removed, and destroying its member now would exceed `MaxUnavailable`.
    Removal { slot: Slot },
    /// No member is replaced outside of the update windows of the group.
    Window { until: Timestamp },
    /// A manager fell ill, or became well again, a moment ago: no further one is replaced yet.
    Unsettled { until: Timestamp },
    /// The new members of a slot failed so often that it is not tried again.
    Tried { slot: Slot, failures: usize },
    /// The canaries are watched; until an operator promotes them when there is no time.
    Canary { canaries: usize, until: Option<Timestamp> },
    /// Everybody has the new template, and is watched for a while.
    Monitor { until: Timestamp },
    /// A label failed a moment ago.
    Label { instance: InstanceId, until: Timestamp, message: String },
    /// The end of an instance that is too much failed a moment ago.
    Stray { instance: InstanceId, until: Timestamp, message: String },
    /// Its plugin cannot show whether it was made: only a person can find out.
    Operator { intent: IntentId, slot: Slot, message: String },
    /// So many intents of other groups are open that none may be added.
    Others,
    /// The cluster has as many instances as it may have.
    Ceiling,
    /// The group has made too many instances in a short time.
    Rate { until: Timestamp },
    /// A manager runs on the instance that is to go.
    Manager { instance: InstanceId, manager: String },
    /// A manager runs on the instance that is to go, and leaves the cluster before.
    Retires { instance: InstanceId, manager: String },
    /// Members that the latest listing did not show: another must agree before they are taken for gone.
    Missing { plugin: PluginName, members: usize },
}

impl Wait {
    pub(super) fn for_plugin(plugin: &PluginName, trouble: &Trouble) -> Self {
        Wait::Plugin { plugin: plugin.clone(), since: trouble.since, message: trouble.message.clone() }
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
            | Wait::OthersAway { .. }
            | Wait::Operator { .. }
            | Wait::Others
            | Wait::Ceiling
            | Wait::Manager { .. }
            | Wait::Retires { .. }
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
            | Wait::Operator { slot, .. }
            | Wait::Health { slot, .. }
            | Wait::Unhealthy { slot, .. }
            | Wait::NotRunning { slot, .. }
            | Wait::Start { slot, .. }
            | Wait::Remedies { slot, .. }
            | Wait::Drained { slot, .. }
            | Wait::OthersAway { slot }
            | Wait::Removal { slot }
            | Wait::Overdue { slot, .. } => slot.to_string(),
            Wait::Label { instance, .. }
            | Wait::Stray { instance, .. }
            | Wait::Protected { instance }
            | Wait::Manager { instance, .. }
            | Wait::Retires { instance, .. } => instance.to_string(),
            Wait::Paused { .. }
            | Wait::Validation { .. }
            | Wait::Calls { .. }
            | Wait::Rollout { .. }
            | Wait::ExclusiveAttachment
            | Wait::Window { .. }
            | Wait::Unsettled { .. }
            | Wait::Canary { .. }
            | Wait::Monitor { .. }
            | Wait::Breaker { .. }
            | Wait::Surge { .. }
            | Wait::Others
            | Wait::Ceiling
            | Wait::Rate { .. } => String::new(),
        }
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
            | Wait::Unsettled { .. }
            | Wait::Tried { .. }
            | Wait::Canary { until: None, .. } => true,
            // Whoever starts will be ready or fail, and that is to be seen soon.
            Wait::NotRunning { state, .. } => state.status != RunStatus::Starting,
            _ => false,
        }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let because = |message: &str| {
            if message.is_empty() { String::new() } else { format!(": {message}") }
        };
        match self {
            Wait::Paused { by, .. } => {
                write!(f, "paused by {by}: no action is taken until `infrakit group resume`")
            }
            Wait::Validation { message, was_accepted: true } => write!(
                f,
                "its plugins no longer accept its spec, so no member is replaced{}",
                because(message)
            ),
            Wait::Validation { message, was_accepted: false } => {
                write!(f, "its plugins have not accepted its spec yet{}", because(message))
            }
            Wait::Plugin { plugin, message, .. } => {
                write!(f, "plugin `{plugin}` is unreachable{}", because(message))
            }
            Wait::Listing { plugin } => write!(f, "plugin `{plugin}` is to list its instances"),
            Wait::Known { plugin, .. } => {
                write!(f, "declared again: plugin `{plugin}` may still show members that it had before")
            }
            Wait::Calls { open: 1 } => f.write_str("1 call is under way"),
            Wait::Calls { open } => write!(f, "{open} calls are under way"),
            Wait::Settling { intent, message, .. } => {
                write!(f, "the outcome of intent {intent} is not known{}", because(message))
            }
            Wait::Backoff { slot, message, .. } => {
                write!(f, "slot {slot} failed, and is tried again{}", because(message))
            }
            Wait::Health { slot, instance, message } => {
                write!(f, "{instance} in slot {slot} is not healthy yet{}", because(message))
            }
            Wait::NotRunning { slot, instance, state, .. } if state.status == RunStatus::Starting => {
                write!(f, "{instance} in slot {slot} is starting{}", because(&state.message))
            }
            Wait::NotRunning { slot, instance, state, until: Some(_), .. } => {
                write!(f, "{instance} in slot {slot} {state}; another takes its slot if that lasts")
            }
            Wait::NotRunning { slot, instance, state, .. } => {
                let start = if state.can_be_started() { "`Start: true` or " } else { "" };
                write!(
                    f,
                    "{instance} in slot {slot} {state}, and stays: {start}`Replace: true` in the `Healing` of its group, \
                     or `infrakit instance replace`, sees to it"
                )
            }
            Wait::Start { slot, instance, state, message, .. } => {
                write!(f, "{instance} in slot {slot} {state}; it is started again{}", because(message))
            }
            Wait::Overdue { slot, instance, deadline, replaced, message, .. } => {
                let then = if *replaced {
                    "another takes its slot"
                } else {
                    "`infrakit instance replace` lets another take its slot"
                };
                write!(
                    f,
                    "{instance} in slot {slot} has not become ready within its boot deadline of {deadline}{}; {then}",
                    because(message)
                )
            }
            Wait::Unhealthy { slot, instance, until: Some(_), message, .. } => write!(
                f,
                "{instance} in slot {slot} is unhealthy{}; it is restarted or replaced if that lasts",
                because(message)
            ),
            Wait::Unhealthy { slot, instance, message, .. } => write!(
                f,
                "{instance} in slot {slot} is unhealthy{}, and stays as it is: `infrakit instance replace` lets another take \
                 its slot",
                because(message)
            ),
            Wait::Breaker { breaker } => write!(
                f,
                "nobody is restarted or replaced for its health: {breaker}; look at what they have in common, or name \
                 members with `infrakit instance replace`"
            ),
            Wait::Remedies { slot, .. } => write!(
                f,
                "the member of slot {slot} was replaced for its health again and again, and the next one has to wait"
            ),
            Wait::Protected { instance } => {
                write!(f, "{instance} is protected, and stays until `infrakit instance unprotect`")
            }
            Wait::Drained { instance, .. } => {
                write!(f, "{instance} is drained, and has no work until `infrakit instance activate`")
            }
            Wait::Compare { flavor, message } => write!(
                f,
                "flavor `{flavor}` is to say whether the change takes effect in members that run{}",
                because(message)
            ),
            Wait::OthersAway { slot } => write!(
                f,
                "the member in slot {slot} is taken out of service as soon as enough others serve: `infrakit instance \
                 activate` gives others their work again, and `infrakit instance destroy PLUGIN ID` waits for nobody"
            ),
            Wait::Rollout { phase, cause, detail } => {
                let cause = cause.as_ref().map(Cause::to_string).unwrap_or_default();
                let (cause, detail) = (because(&cause), because(detail));
                match phase {
                    Phase::Failed { .. } => write!(
                        f,
                        "its rollout has failed{cause}{detail}; commit a fix, or run `infrakit rollout resume` or `abort`"
                    ),
                    _ => write!(f, "its rollout is paused{cause}{detail}; run `infrakit rollout resume`, `abort` or `undo`"),
                }
            }
            Wait::ExclusiveAttachment => f.write_str(
                "its members have exclusive attachments, such as @dedicated disks, so MaxSurge cannot be used and \
                 MaxUnavailable is 0; set Updating.MaxUnavailable to at least 1",
            ),
            Wait::Removal { slot } => {
                write!(f, "{slot} is no longer in LogicalIDs, and is destroyed when enough other members are ready")
            }
            Wait::Window { until } => write!(
                f,
                "no member is replaced outside of its update windows; the next one opens on {} UTC",
                time_of_week(*until)
            ),
            Wait::Unsettled { .. } => f.write_str(
                "a manager was ill, cut off or out of sight a moment ago; no other one is replaced until that is over for a while",
            ),
            Wait::Tried { slot, failures } => write!(
                f,
                "slot {slot} is not tried again in this rollout: {failures} new members failed in it"
            ),
            Wait::Canary { canaries, until: None } => write!(
                f,
                "{canaries} of its members have the new template; `infrakit rollout promote` replaces the others"
            ),
            Wait::Canary { canaries, .. } => {
                write!(f, "{canaries} of its members have the new template, and are watched")
            }
            Wait::Monitor { .. } => f.write_str("all members have the new template, and are watched"),
            Wait::Label { instance, message, .. } => {
                write!(f, "{instance} is labelled again, to be adopted{}", because(message))
            }
            Wait::Stray { instance, message, .. } => {
                write!(f, "{instance}, which is one too many, is destroyed again{}", because(message))
            }
            Wait::Operator { slot, message, .. } => write!(
                f,
                "an operator is needed: whether slot {slot} was filled cannot be seen{}; look at the provider, and \
                 say so with `infrakit group resolve`",
                because(message)
            ),
            Wait::Surge { above } => write!(
                f,
                "{above} more than its size {} there: another is made when that many have gone",
                if *above == 1 { "is" } else { "are" }
            ),
            Wait::Others => f.write_str("too many calls of other groups are under way"),
            Wait::Ceiling => {
                f.write_str("the cluster has as many instances as infrakit/max-instances allows")
            }
            Wait::Rate { .. } => f.write_str(
                "it made so many instances in a short time that something may be destroying them; a commit of a \
                 changed spec begins a new count",
            ),
            Wait::Manager { instance, manager } => {
                write!(f, "manager `{manager}` runs on {instance}, which is not destroyed under it")
            }
            Wait::Retires { instance, manager } => {
                write!(f, "manager `{manager}` leaves the cluster, as soon as that is safe, before {instance} is destroyed")
            }
            Wait::Missing { plugin, members: 1 } => {
                write!(f, "plugin `{plugin}` no longer lists a member; another listing is to confirm it")
            }
            Wait::Missing { plugin, members } => {
                write!(f, "plugin `{plugin}` no longer lists {members} members; other listings are to confirm it")
            }
        }
    }
}

/// Something at the provider that this cluster cannot have done. Nothing is destroyed because of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Anomaly {
    /// It carries this cluster's id, and a token that was never given out; empty when it has none.
    UnknownIntent { instance: InstanceId, token: String },
    /// Two instances carry one token, which was used once.
    SharedToken { intent: IntentId, instances: [InstanceId; 2] },
    /// A second instance of one logical id: it was lost and came back, or was made by an earlier lineage in what was
    /// lost of its log.
    SecondOfName { instance: InstanceId, name: String },
    /// Members are listed without the tag of their group.
    TagsLost { plugin: PluginName, members: usize },
    /// Instances are listed under other logical ids than those that they were made for; this is the first of them.
    OtherName { plugin: PluginName, members: usize, instance: InstanceId, listed: LogicalId },
}

impl Anomaly {
    /// The code of the reason, for scripts.
    pub fn reason(&self) -> &'static str {
        match self {
            Anomaly::UnknownIntent { .. } => "UnknownIntent",
            Anomaly::SharedToken { .. } => "SharedToken",
            Anomaly::SecondOfName { .. } => "SecondOfName",
            Anomaly::TagsLost { .. } => "TagsLost",
            Anomaly::OtherName { .. } => "OtherName",
        }
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Anomaly::UnknownIntent { instance, token } => {
                let token =
                    if token.is_empty() { "no token".to_owned() } else { format!("the token {token}") };
                write!(
                    f,
                    "{instance} carries this cluster's id and {token}, which this cluster never gave out: a copy of \
                     it may be at work, or one that was restored from an older disk, or somebody set the tag by \
                     hand. Nothing is destroyed because of it; stop the other managers, or correct the tags \
                     infrakit.owner and infrakit.intent"
                )
            }
            Anomaly::SharedToken { intent, instances: [one, other] } => write!(
                f,
                "{one} and {other} both carry the token of intent {intent}, which was used once: two clusters \
                 may act under one id. Nothing is destroyed because of it; stop the other managers, and destroy \
                 the instance that is not a member"
            ),
            Anomaly::TagsLost { plugin, members } => write!(
                f,
                "plugin `{plugin}` lists {members} members without the tag of their group: they are there, and nothing \
                 is destroyed or made because of it; new instances wait until the tags are back"
            ),
            Anomaly::OtherName { plugin, members, instance, listed } => {
                let more = match members {
                    0 | 1 => String::new(),
                    _ => format!(", and {} others under other names, too", members - 1),
                };
                write!(
                    f,
                    "plugin `{plugin}` lists {instance} under the logical id {listed}{more}: by their tags they were \
                     made for others, and the tags count. Nothing is destroyed or made because of it; correct what \
                     the plugin or the flavor says"
                )
            }
            Anomaly::SecondOfName { instance, name } => write!(
                f,
                "{instance} has the name {name} as its member has: it was lost and came back, or was made by what was \
                 lost when the cluster was recovered, and which of the two is in use is unknown. Nothing is destroyed \
                 because of it; look at both, and destroy one with `infrakit instance destroy`"
            ),
        }
    }
}
