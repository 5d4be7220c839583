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
    ($($name:ident,)*) => {
        /// The kinds of events; scripts rely on their names.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Kind {
            $($name,)*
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
    ClusterBootstrapped,
    ManagerJoined,
    ManagerPromoted,
    ManagerDemoted,
    ManagerRemoved,
    ManagerMoved,
    ManagerDuplicated,
    LevelRaised,
    PersonLoggedIn,
    TokenCreated,
    TokenRevoked,
    AuthorityAnnounced,
    AuthorityRotated,
    AuthorityRetired,
    SecretSet,
    SecretRemoved,
    GroupCommitted,
    GroupResized,
    GroupDestroyed,
    RolloutStarted,
    RolloutSucceeded,
    RolloutPaused,
    RolloutResumed,
    RolloutPromoted,
    RolloutBaking,
    RolloutRollingBack,
    RolloutRolledBack,
    RolloutFailed,
    RolloutMemberFailed,
    InstanceProvisioned,
    InstanceAdopted,
    InstanceLost,
    InstanceReady,
    InstanceUnhealthy,
    InstanceFailed,
    InstanceDestroyed,
    ProvisionRefused,
    DestroyRefused,
    InstanceNotDrained,
    InstanceStarted,
    InstanceRestarted,
    InstanceDrained,
    InstanceActivated,
    InstanceUpdated,
    BreakerOpened,
    BreakerClosed,
    MemberOrdered,
    StraysGivenUp,
    InstanceLabelled,
    LabelRefused,
    IntentSettled,
    LeaderElected,
    ClusterRecovered,
    VariableSet,
    VariableRemoved,
    TerraformStateRemoved,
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
