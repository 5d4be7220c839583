//! What is answered when a command is applied.

use std::fmt;

use crate::access::secret::SecretName;
use crate::access::{BadToken, TokenId};
use crate::group::rollout::NoSteer;
use crate::group::spec::SizeLimits;
use crate::ids::{GroupId, InstanceId, IntentId, LogIndex, NodeId, Revision};
use crate::terraform::StateName;

/// What is answered when a command is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// Nothing to say: it is done.
    Done,
    Joined(NodeId),
    Committed(Vec<Committed>),
    /// One for each claim of a round, in order.
    Admitted(Vec<Admission>),
    Refused(Refusal),
}

/// The outcome of one committed spec.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub group: GroupId,
    pub revision: Revision,
    /// The revision it replaced; none when the group is new.
    pub replaced: Option<Revision>,
    /// It was already so.
    pub unchanged: bool,
}

/// The answer to one claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    Granted(IntentId),
    Denied(Denial),
}

/// Why a claim was not admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    /// The leader changed after the action was planned.
    OtherTerm,
    /// The group was committed again after the action was planned.
    OtherRevision,
    /// The group does not exist, has not been validated, or is being destroyed.
    GroupNotManaged,
    /// The slot already has an instance, or one is being created for it.
    SlotTaken,
    /// The group already has its desired number of members.
    EnoughMembers,
    /// Too many plugin calls are in progress.
    TooManyOpen,
    /// The instance is no longer in its slot, or is already being destroyed.
    NotThere,
    /// The cluster has reached the limit `infrakit/max-instances`.
    Ceiling,
    /// The group created too many instances in a short time.
    TooFast,
    /// A manager runs on the instance, so it cannot be destroyed.
    HostsManager,
    /// The group is paused.
    Paused,
    /// The member's replacement is not ready yet.
    NotReady,
    /// The instance is protected.
    Protected,
    /// Healing is suspended, because too many members are unhealthy or the slot's member was replaced too
    /// often.
    NoRemedy,
    /// No member with the new template has become healthy yet, and no more may be created until one does.
    TrialFull,
}

/// Why a command changed nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refusal {
    /// The group does not exist. `infrakit get groups` lists the groups.
    NotFound { group: GroupId },
    /// The group is not at the revision that the request expected. Review it with `infrakit group inspect`
    /// and try again.
    Conflict { group: GroupId, stored: Revision, expected: Revision },
    /// The group is being destroyed. Wait until it is gone before you commit it again.
    BeingDestroyed { group: GroupId },
    /// A group with members cannot change between `Size` and `LogicalIDs`. Scale it to 0 first, or use
    /// another group name.
    OtherAllocation { group: GroupId },
    /// The requested size is outside `Allocation.Min` and `Allocation.Max`. Choose another size, or commit
    /// other limits.
    SizeOutOfRange { group: GroupId, size: u32, limits: SizeLimits },
    /// Another manager already has this name. Choose another `--name`.
    NameTaken { name: String },
    /// Another manager already has this address. Use another address, or remove that manager with `infrakit
    /// node rm`.
    AddressTaken { address: String, name: String },
    /// The cluster is already bootstrapped. Use `--join` to add a manager.
    AlreadyBootstrapped,
    /// No manager has this ID. `infrakit manager ls` lists the managers.
    NoManager { node: NodeId },
    /// The change would leave the cluster without voters. Add another manager first.
    LastVoter,
    /// The data directory belongs to a manager that was removed from the cluster. Join again with an empty
    /// `--data-dir`.
    Removed { node: NodeId },
    /// The token is unknown, expired, already used, or meant for another role or instance. Ask an admin for a
    /// new token.
    Token(BadToken),
    /// No token has this ID. `infrakit token ls` lists the tokens.
    NoToken { id: TokenId },
    /// The cluster has the maximum number of tokens. Revoke tokens that are no longer needed.
    TooManyTokens { most: usize },
    /// A certificate authority rotation is already in progress. `infrakit ca show` shows its progress.
    IsRotating,
    /// The manager's version does not support the cluster's feature level. Upgrade it to the version of the
    /// other managers.
    TooOld { level: u32 },
    /// The secret does not exist. Create it with `infrakit secret set`.
    NoSecret { name: SecretName },
    /// The variable is not set. `infrakit var ls` lists the variables.
    NoVariable { key: String },
    /// The variable changed after the caller read it. Read it again and retry.
    VariableChanged {
        key: String,
        /// The entry of the log that wrote it last; 0 when it is not set.
        index: LogIndex,
    },
    /// The secret cannot be removed, because a group refers to it. Commit the group without the secret first.
    SecretInUse { name: SecretName, group: GroupId },
    /// The cluster has the maximum number of secrets. Remove secrets that are no longer needed.
    TooManySecrets { most: usize },
    /// Another Terraform run holds the lock on the state. Wait for that run, or release a stale lock with
    /// `infrakit tfstate unlock`.
    TerraformLocked {
        name: StateName,
        /// The id of that lock.
        id: String,
    },
    /// The caller no longer holds the lock on the Terraform state. Check whether another run changed the
    /// state before you retry.
    TerraformUnlocked { name: StateName, id: String },
    /// The cluster has the maximum number of Terraform states. Remove unused states with `infrakit tfstate
    /// rm`.
    TooManyTerraformStates { most: usize },
    /// The plugin call is already resolved or is being retried. Check the group again with `infrakit group
    /// describe`.
    NotInDoubt { group: GroupId, intent: IntentId },
    /// The group is paused, or is being validated, released or destroyed. `infrakit describe` shows its
    /// state.
    NotActedOn { group: GroupId },
    /// The instance cannot be adopted or destroyed as a stray: it is a member, is being destroyed or runs a
    /// manager, or its slot or template is not available. `infrakit describe` lists the strays.
    NotAStray { group: GroupId, instance: InstanceId },
    /// The instance is not a member of the group, or is already being removed. `infrakit describe`
    /// lists the members.
    NotAMember { group: GroupId, instance: InstanceId },
    /// The instance is protected or preserved, or a manager runs on it. Unprotect it, destroy the preserved
    /// instance explicitly, or remove the manager first.
    Stays { group: GroupId, instance: InstanceId },
    /// Too many members are already unavailable to take this one out of service. Wait for them, or raise
    /// `Updating.MaxUnavailable`.
    NotSpared { group: GroupId, instance: InstanceId },
    /// The command does not apply to the rollout in its current phase. `infrakit rollout status` shows the
    /// phase.
    Rollout { group: GroupId, why: NoSteer },
    /// The name is not a known cluster setting, or the value is not valid for the setting. The message lists
    /// what is accepted.
    BadSetting { key: String, message: String },
    /// The change conflicts with an object other than a group, or with the relations between objects. The
    /// message names the objects.
    Object { why: ObjectRefusal, message: String },
    /// The command would have to destroy the machines of all voting managers. Add a manager on another machine
    /// first, or release the group with `infrakit group free` and delete its machines at the provider.
    LastManagers { group: GroupId },
}

/// The reasons of [`Refusal::Object`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObjectRefusal {
    NotFound,
    /// The object has changed, or is being deleted.
    Conflict,
    /// A reference or a claim is wrong.
    Invalid,
    InUse,
    /// The group belongs to an object.
    Owned,
    /// The change destroys data, and no operator has confirmed that. Since feature level 4.
    DataLoss,
    /// The object has deletion protection. Since feature level 4.
    Protected,
}

impl ObjectRefusal {
    pub fn because(self, message: String) -> Refusal {
        Refusal::Object { why: self, message }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refusal::NotFound { group } => write!(f, "group `{group}` not found"),
            Refusal::Conflict { group, stored: Revision(0), expected } => {
                write!(f, "group `{group}` does not exist, but revision {expected} was expected")
            }
            Refusal::Conflict { group, stored, expected: Revision(0) } => {
                write!(f, "group `{group}` already exists, at revision {stored}")
            }
            Refusal::Conflict { group, stored, expected } => {
                write!(f, "group `{group}` is at revision {stored}, but revision {expected} was expected")
            }
            Refusal::BeingDestroyed { group } => write!(f, "group `{group}` is being destroyed"),
            Refusal::OtherAllocation { group } => {
                write!(f, "group `{group}` cannot change between Size and LogicalIDs while it has members")
            }
            Refusal::SizeOutOfRange { group, size, limits } => {
                write!(f, "group `{group}`: {}", limits.violation(*size))
            }
            Refusal::NameTaken { name } => write!(f, "the name `{name}` belongs to another manager"),
            Refusal::AddressTaken { address, name } => {
                write!(f, "the address {address} belongs to manager `{name}`")
            }
            Refusal::NoManager { node } => write!(f, "manager {node} not found"),
            Refusal::LastVoter => f.write_str("the change would leave the cluster with no voting managers"),
            Refusal::Removed { node } => {
                write!(
                    f,
                    "this data directory belonged to manager {node}, which was removed from the cluster"
                )
            }
            Refusal::Token(why) => why.fmt(f),
            Refusal::NoToken { id } => write!(f, "token `{}` not found", id.short()),
            Refusal::TooManyTokens { most } => write!(f, "the limit of {most} tokens has been reached"),
            Refusal::IsRotating => f.write_str("a certificate authority rotation is already in progress"),
            Refusal::TooOld { level } => {
                write!(
                    f,
                    "the cluster is at feature level {level}, which this version of infrakit does not \
                     support"
                )
            }
            Refusal::NoSecret { name } => write!(f, "secret `{name}` not found"),
            Refusal::NoVariable { key } => write!(f, "variable `{key}` is not set"),
            Refusal::VariableChanged { key, index: LogIndex(0) } => {
                write!(f, "variable `{key}` is not set, but a value was expected")
            }
            Refusal::VariableChanged { key, index } => {
                write!(f, "variable `{key}` was changed concurrently: it is now at index {index}")
            }
            Refusal::SecretInUse { name, group } => {
                write!(f, "group `{group}` refers to the secret `{name}`")
            }
            Refusal::TooManySecrets { most } => write!(f, "the limit of {most} secrets has been reached"),
            Refusal::TerraformLocked { name, id } => {
                write!(f, "the Terraform state `{name}` is locked by {id}")
            }
            Refusal::TerraformUnlocked { name, id } => {
                write!(f, "the Terraform state `{name}` is no longer locked by {id}")
            }
            Refusal::TooManyTerraformStates { most } => {
                write!(f, "the limit of {most} Terraform states has been reached")
            }
            Refusal::AlreadyBootstrapped => f.write_str("the cluster is already bootstrapped"),
            Refusal::NotInDoubt { group, intent } => {
                write!(f, "plugin call {intent} of group `{group}` is already resolved or is being retried")
            }
            Refusal::NotActedOn { group } => {
                write!(
                    f,
                    "group `{group}` is paused, or is being validated, released or destroyed, so its \
                     instances cannot be changed now"
                )
            }
            Refusal::NotAStray { group, instance } => write!(
                f,
                "cannot adopt or destroy `{instance}` as a stray of group `{group}`: the instance is already \
                 a member, is being destroyed or runs a manager, or another member has taken its slot"
            ),
            Refusal::NotAMember { group, instance } => {
                write!(f, "`{instance}` is not a member of group `{group}`, or is already being removed")
            }
            Refusal::Stays { group, instance } => {
                write!(
                    f,
                    "`{instance}` of group `{group}` is protected or preserved, or a manager runs on it"
                )
            }
            Refusal::NotSpared { group, instance } => {
                write!(
                    f,
                    "cannot take `{instance}` out of service: too many members of group `{group}` are \
                     already unavailable"
                )
            }
            Refusal::Rollout { group, why } => write!(f, "group `{group}`: {why}"),
            Refusal::BadSetting { key, message } => write!(f, "`{key}`: {message}"),
            Refusal::Object { message, .. } => f.write_str(message),
            Refusal::LastManagers { group } => {
                write!(
                    f,
                    "group `{group}` runs the last managers, and they cannot destroy their own machines"
                )
            }
        }
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Denial::OtherTerm => "the leader has changed",
            Denial::OtherRevision => "the group has a newer revision",
            Denial::GroupNotManaged => "the group is not managed",
            Denial::SlotTaken => "the slot is taken",
            Denial::EnoughMembers => "the group has enough members",
            Denial::TooManyOpen => "too many plugin calls are in progress",
            Denial::NotThere => "the instance is no longer in its slot, or is already being destroyed",
            Denial::Ceiling => "the cluster has reached infrakit/max-instances",
            Denial::TooFast => "the group created too many instances in a short time",
            Denial::HostsManager => "a manager runs on the instance",
            Denial::Paused => "the group is paused",
            Denial::NotReady => "the replacement is not ready",
            Denial::Protected => "the instance is protected",
            Denial::NoRemedy => "too many members are unhealthy, or the slot's member was replaced too often",
            Denial::TrialFull => "no member with the new template has become healthy yet",
        })
    }
}
