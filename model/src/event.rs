//! Events, emitted by applying the log: every replica emits the same.

use crate::command::Verb;
use crate::ids::{GroupId, InstanceId, LogIndex, Revision, Slot};
use crate::time::Timestamp;

/// An event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The log entry that caused it.
    pub index: LogIndex,
    pub at: Timestamp,
    /// Empty for the cluster as a whole.
    pub group: Option<GroupId>,
    /// Who caused it.
    pub by: String,
    pub kind: Kind,
    pub message: String,
    pub about: Subject,
}

/// The part of a group that an event is about; empty when it is the whole group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Subject {
    pub slot: Option<Slot>,
    pub instance: Option<InstanceId>,
}

/// What an event says, and what it is about.
pub(crate) struct Sentence {
    pub(crate) text: String,
    pub(crate) about: Subject,
}

impl Sentence {
    pub(crate) fn about(text: String, slot: Option<&Slot>, instance: Option<&InstanceId>) -> Self {
        Self { text, about: Subject { slot: slot.cloned(), instance: instance.cloned() } }
    }

    #[must_use]
    pub(crate) fn because(self, message: &str) -> Self {
        Self { text: format!("{}: {message}", self.text), ..self }
    }
}

impl<T: Into<String>> From<T> for Sentence {
    fn from(text: T) -> Self {
        Self { text: text.into(), about: Subject::default() }
    }
}

/// The names of events, each written once.
macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// The kinds of events; scripts rely on their names.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Kind {
            $($(#[$doc])* $name,)*
            /// A command on a whole group. [`Verb::event`] gives the name of the event.
            Object(Verb),
        }

        /// All kinds but those of verbs.
        const KINDS: &[Kind] = &[$(Kind::$name,)*];

        impl Kind {
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Kind::$name => stringify!($name),)*
                    Kind::Object(verb) => verb.event(),
                }
            }
        }
    };
}

kinds! {
    /// The first manager created the cluster.
    ClusterBootstrapped,
    /// A manager joined the cluster.
    ManagerJoined,
    /// A manager was promoted from learner (non-voting) to voter. The manager now votes in elections and
    /// counts toward the quorum.
    ManagerPromoted,
    /// A manager was demoted from voter to learner. A learner receives the cluster's data, but does not vote
    /// or count toward the quorum.
    ManagerDemoted,
    /// A manager was removed from the cluster, by an operator or automatically.
    ManagerRemoved,
    /// A manager's address changed.
    ManagerMoved,
    /// Two processes are running as the same manager. Stop the one that uses a copy of the data directory.
    ManagerDuplicated,
    /// The cluster switched to a newer data format (feature level), because all managers now support it.
    /// Managers whose release does not support this format can no longer join.
    LevelRaised,
    /// A user logged in with a token.
    PersonLoggedIn,
    /// A login token or join token was created.
    TokenCreated,
    /// A token was revoked. User certificates that were issued with it are no longer accepted.
    TokenRevoked,
    /// A certificate authority rotation started. The new authority is trusted but does not sign certificates
    /// yet.
    AuthorityAnnounced,
    /// The new certificate authority started signing certificates. The previous one is still trusted.
    AuthorityRotated,
    /// A certificate authority rotation finished, and the previous authority is no longer trusted. Users with
    /// certificates from it must log in again.
    AuthorityRetired,
    /// A secret was created or updated.
    SecretSet,
    /// A secret was removed.
    SecretRemoved,
    /// A new revision of an object other than a group was stored. The message of every event about such an
    /// object starts with `KIND/NAME`.
    ObjectCommitted,
    /// The controller of an object did or noticed something, such as registering a backend or losing an
    /// instance.
    ObjectChanged,
    /// The deletion of an object started.
    ObjectDeleting,
    /// An object was removed.
    ObjectDeleted,
    /// An operator paused an object other than a group.
    ObjectPaused,
    /// An operator resumed such an object.
    ObjectResumed,
    /// The deletion protection of a group or another object was switched on or off.
    ObjectProtectionChanged,
    /// A group, another object or a resource got a new name, and kept its instances.
    ObjectRenamed,
    /// An existing instance was imported into a group or as a resource.
    InstanceImported,
    /// An apply left groups or objects to be deleted once the applied specs serve.
    PruneScheduled,
    /// A scheduled prune was dropped, in whole or for one name. The message has the reason.
    PruneCancelled,
    /// A new version (revision) of a group's spec was stored, for example by `infrakit apply`.
    GroupCommitted,
    /// A group's desired size changed.
    GroupResized,
    /// All instances of a group were destroyed, and the group was removed.
    GroupDestroyed,
    /// A rollout (rolling update) started, because the spec's `Instance` or `Flavor` section changed or an
    /// operator requested a rolling restart.
    RolloutStarted,
    /// A rollout finished: all members are ready and use the new version of the spec's `Instance` and
    /// `Flavor` sections.
    RolloutSucceeded,
    /// A rollout was paused, by an operator or automatically. The message gives the cause; continue with
    /// `infrakit rollout resume`, `abort` or `undo`.
    RolloutPaused,
    /// A paused or failed rollout was resumed.
    RolloutResumed,
    /// The first few members that a rollout updated (the canaries) were approved, automatically or by an
    /// operator. The rollout continues with the remaining members.
    RolloutPromoted,
    /// The first few members that a rollout updated (the canaries) are healthy. The rollout monitors them for
    /// the time `Updating.Canary.Bake` before it may update the other members.
    RolloutBaking,
    /// A rollback started. The members are returning to an earlier version of the spec's `Instance` and
    /// `Flavor` sections.
    RolloutRollingBack,
    /// A rollback finished: all members are ready and use the earlier version of the spec's `Instance` and
    /// `Flavor` sections.
    RolloutRolledBack,
    /// A rollout or rollback made no progress within `Updating.ProgressDeadline` and stopped. Apply a
    /// corrected spec, or run `infrakit rollout resume` or `abort`.
    RolloutFailed,
    /// A new member failed during a rollout. When the failures reach `Updating.MaxFailureRatio`, the rollout
    /// pauses, rolls back or continues, as set in `Updating.OnFailure`.
    RolloutMemberFailed,
    /// The instance plugin created a new machine or container for the group.
    InstanceProvisioned,
    /// An instance that already existed became a member of the group, and is now managed like the other
    /// members.
    InstanceAdopted,
    /// A member disappeared: the instance plugin no longer reports it, although InfraKit did not destroy it.
    /// A replacement is created automatically.
    InstanceLost,
    /// A member passed its health checks and became ready.
    InstanceReady,
    /// A member that was ready failed its health checks or stopped running.
    InstanceUnhealthy,
    /// The plugin lists a member as failed. The message includes the exit code or cause, if the plugin
    /// reports one.
    InstanceFailed,
    /// The plugin destroyed an instance.
    InstanceDestroyed,
    /// An attempt to create an instance failed. It is retried automatically; if it keeps failing, fix the
    /// error in the message.
    ProvisionRefused,
    /// An attempt to destroy an instance failed. It is retried automatically; if it keeps failing, fix the
    /// error in the message.
    DestroyRefused,
    /// Draining an instance kept failing, so the instance is destroyed without being drained.
    InstanceNotDrained,
    /// A stopped member was started again, because the group sets `Healing.Start`.
    InstanceStarted,
    /// A member was restarted, because it was unhealthy or because an operator requested the restart.
    InstanceRestarted,
    /// A member was drained at an operator's request. It stays out of service until `infrakit instance
    /// activate`.
    InstanceDrained,
    /// A drained member was returned to service.
    InstanceActivated,
    /// Healing took an unhealthy member out of its slot, and preserved the instance because it holds volumes.
    InstancePreserved,
    /// An instance that healing had preserved has recovered, and is a member again.
    InstanceReturned,
    /// A member will be drained, because a change to the spec restarts its components.
    InstanceUpdating,
    /// A change to the spec was applied to a running member, without replacing the member.
    InstanceUpdated,
    /// An update with a drain has failed or was withdrawn, and the member serves again with its earlier template. The message gives
    /// the cause.
    InstanceUpdateUndone,
    /// The automatic restart and replacement of unhealthy members was suspended, because too many members are
    /// unhealthy. Look for a common cause, such as the image, the network or the health check.
    BreakerOpened,
    /// The automatic restart and replacement of unhealthy members resumed, because enough members are healthy
    /// again.
    BreakerClosed,
    /// An operator requested an action on one member, such as replace, restart, protect or drain. The event
    /// also reports a requested replacement that was abandoned.
    MemberOrdered,
    /// The provider announced that it is about to take a member away, as with a spot instance. The member is
    /// drained and replaced immediately.
    InstanceInterrupted,
    /// An operator requested the destruction of stray instances, which have the group's tag but are not
    /// members.
    StraysGivenUp,
    /// An existing instance was tagged to make it a member of the group (adoption). The instance becomes a
    /// member when the instance plugin reports the new tags.
    InstanceLabelled,
    /// An attempt to tag an existing instance, to make it a member of the group, failed. The message gives
    /// the cause.
    LabelRefused,
    /// A request to create an instance had an unknown outcome. An operator used `infrakit group resolve` to
    /// record whether the instance exists.
    IntentSettled,
    /// A manager became the leader.
    LeaderElected,
    /// The cluster was recovered from a surviving manager or restored from a backup, and has a single
    /// manager. Join more managers to restore fault tolerance.
    ClusterRecovered,
    /// A variable or cluster setting was created or changed.
    VariableSet,
    /// A variable or cluster setting was removed.
    VariableRemoved,
    /// A stored Terraform state was removed.
    TerraformStateRemoved,
    /// An administrator fetched a copy of the key that encrypts the cluster's backups.
    BackupKeyExported,
    /// An administrator fetched the backup key, or the managers' whole state, over the network.
    SecretsDisclosed,
    /// An entry of a cluster's `Access.Users` was added, changed or removed, or `Access.OIDC` was changed.
    AccessChanged,
    /// An administrator replaced the key that encrypts the cluster's backups. Earlier backups need the earlier key.
    BackupKeyRotated,
}

impl Kind {
    /// One kind for each name.
    pub fn all() -> impl Iterator<Item = Self> {
        let verbs = [Verb::Accept(Revision(0)), Verb::Release, Verb::Destroy, Verb::Pause, Verb::Resume];
        KINDS.iter().copied().chain(verbs.map(Kind::Object))
    }

    /// The kind with this name; none if only a newer program knows it.
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|kind| kind.as_str() == name)
    }
}

/// Ends the message of an event about the token of a session.
pub(crate) const SESSION_SUFFIX: &str = " (a dashboard session)";

impl Event {
    /// Whether it is about a login or a logout, which even a viewer can cause at will.
    pub fn is_login(&self) -> bool {
        self.kind == Kind::PersonLoggedIn
            || matches!(self.kind, Kind::TokenCreated | Kind::TokenRevoked)
                && self.message.ends_with(SESSION_SUFFIX)
    }

    /// Whether the event is about the object with this `KIND/NAME`. Such an event's message starts with that name.
    pub fn is_about_object(&self, name: &str) -> bool {
        self.kind.as_str().starts_with("Object")
            && self.message.strip_prefix(name).is_some_and(|it| it.starts_with(": "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_is_known_by_its_name() {
        for kind in KINDS {
            assert_eq!(Kind::named(kind.as_str()), Some(*kind));
        }
        assert_eq!(Kind::named("GroupPaused"), Some(Kind::Object(Verb::Pause)));
        assert_eq!(Kind::named("Unheard"), None);
    }
}
