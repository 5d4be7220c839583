//! What is written to the log: proposals, each of which changes the replicated state.

mod level;

use std::sync::Arc;

use crate::access::secret::SecretName;
use crate::access::{Authority, LoginRules, Newcomer, Role, Seat, Secret, TokenId};
use crate::group::report::Report;
use crate::group::volumes::{GroupVolumes, VolumeRef};
use crate::ids::{
    ClusterId, GroupId, InstanceId, InstanceRef, IntentId, LogIndex, NodeId, PluginName, RequestId, Revision,
    Slot,
};
use crate::objects::change::{ObjectDeclaration, ObjectReport, PruneRequest};
use crate::objects::takeover::{Import, Renames};
use crate::terraform::{StateName, Step};
use crate::time::{Millis, Timestamp};
use crate::{ObjectKey, Spec};

pub use crate::access::Actor;

/// One entry of the log. The proposer reads the clock, so that no replica has to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// A repeated id gets the first answer.
    pub id: RequestId,
    pub by: Actor,
    pub at: Timestamp,
    pub change: Change,
}

/// What a command changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The first entry of a cluster, proposed by the manager that bootstraps it.
    ///
    /// Without an authority, managers are not authenticated: only in simulations.
    Bootstrap {
        cluster: ClusterId,
        lineage: u32,
        manager: Manager,
        authority: Option<Authority>,
    },
    /// A manager asks to become a member. Its node id is the index of this entry. Without a token, a member
    /// asks for it: the manager itself, which is a member already, or the one on the same machine.
    Join {
        manager: Manager,
        token: Option<TokenId>,
    },
    /// Accept these specs, all or none.
    Declare {
        items: Vec<Declaration>,
    },
    /// Do this to a declared object.
    Object {
        key: ObjectKey,
        verb: Verb,
    },
    /// Change the size of a group without a new revision.
    Resize {
        group: GroupId,
        size: u32,
        /// Refuse when the group is at another revision.
        if_revision: Option<Revision>,
    },
    /// What the reconciler of one object observed, and what it wants to do next.
    Report(Report),
    /// Store a variable, or a cluster setting.
    SetVariable {
        key: String,
        value: String,
    },
    /// Resolve an in-doubt slot: an operator states the outcome of its provision.
    Settle(Settle),
    /// Adopt or destroy instances that hold no slot.
    Strays(Strays),
    /// Do this to a single member of a group, by an operator's word.
    Member(MemberOrder),
    /// Set the role of these managers, of all or none.
    SetMemberRole {
        nodes: Vec<NodeId>,
        role: MemberRole,
    },
    /// This manager leads from now on: for people, for nothing else follows from it.
    Lead {
        node: NodeId,
    },
    /// Two processes were heard as one manager at once: one of them runs on a copy of the other's disk.
    Duplicate {
        node: NodeId,
    },
    CreateToken(NewToken),
    RevokeToken {
        id: TokenId,
    },
    /// A user logs in with a token.
    Login {
        token: TokenId,
        name: String,
        /// The digest of the user's key.
        key: String,
    },
    /// Announce the next certificate authority: it is trusted from now on, and signs after the next step. The
    /// first one of a cluster signs at once.
    Rotate {
        next: Authority,
        /// The certificate of the next authority, signed by the current one.
        bridge: Arc<[u8]>,
    },
    /// Take the next step of the rotation, if its last step was taken by the log entry `after`.
    StepRotation {
        after: LogIndex,
    },
    /// Store what `secret://NAME` stands for in specs.
    SetSecret {
        name: SecretName,
        value: Secret,
    },
    RemoveSecret {
        name: SecretName,
    },
    /// Remove a variable; a cluster setting gets its default again.
    RemoveVariable {
        key: String,
    },
    /// Store and remove variables: all of them, and only while each is as its caller knows it.
    ChangeVariables {
        changes: Vec<VariableChange>,
        /// Only while no other variable has changed either.
        if_version: Option<VariablesVersion>,
    },
    /// Do this to one of Terraform's states.
    Terraform {
        name: StateName,
        step: Step,
    },
    /// Record that the author is about to get secrets, such as the backup key. Since feature level 5.
    Disclose {
        what: String,
    },
    /// Replace the cluster's backup key with one that the author has saved. Since feature level 5.
    RotateBackupKey {
        key: Secret,
    },
    /// Make this the cluster's backup key, unless it has one.
    UseBackupKey {
        key: Secret,
        /// An administrator gets a copy of the cluster's key.
        export: bool,
    },
    /// Accept these objects and groups, all or none.
    DeclareObjects {
        objects: Vec<ObjectDeclaration>,
        groups: Vec<Declaration>,
        /// That of the objects.
        origin: Origin,
        /// It replaces any earlier prune of the origin's apply set.
        prune: Option<PruneRequest>,
        /// They take effect before the specs are compared with the stored ones.
        renames: Renames,
    },
    /// Delete these objects of any kind, all or none.
    DeleteObjects {
        keys: Vec<ObjectKey>,
        /// Forget them, and leave in place what they have created.
        orphan: bool,
    },
    ReportObject(ObjectReport),
    /// Switch the deletion protection of a group or another object on or off.
    SetProtection {
        key: ObjectKey,
        protected: bool,
    },
    /// Promote or abort a rollout, unless the group has another revision.
    DecideRollout {
        group: GroupId,
        promotes: bool,
        revision: Revision,
    },
    /// Carry out the prune that this log entry stored, or cancel it if what it waits for has failed.
    FinishPrune {
        id: LogIndex,
    },
    /// Record that a type holds data. That is never taken back, because another manager may run an older version of the plugin.
    AddDataType {
        plugin: PluginName,
    },
    /// Issue a machine's token for the boot service, or record its use.
    Boot {
        token: TokenId,
        change: crate::boot::BootChange,
    },
    /// Make all of these changes, or none if the group has another version.
    IfVersion {
        group: GroupId,
        version: GroupVersion,
        changes: Vec<Change>,
    },
    /// Record what a group's flavors have reported about the volumes of its instances.
    ReportVolumes(GroupVolumes),
    /// A user gives up these volumes, so that they no longer keep their instances.
    ForgetVolumes(Vec<VolumeRef>),
    /// Make this change, with a user's consent to the loss of exactly these volumes.
    AllowDataLoss {
        volumes: Vec<VolumeRef>,
        change: Box<Change>,
    },
    /// Set these secrets and then make this change, all or nothing.
    WithSecrets {
        secrets: Vec<(SecretName, Secret)>,
        change: Box<Change>,
    },
}

/// What a change that is computed from a group depends on. Unlike the revision, it also changes with a resize or a pause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupVersion {
    pub revision: Revision,
    pub size: u32,
    /// An operator has paused the group or its rollout.
    pub is_paused: bool,
}

/// Another one after every change of any variable: what is written has a higher index than all before it, and what is removed
/// leaves fewer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VariablesVersion {
    /// The highest index of a variable.
    pub last: LogIndex,
    /// How many are set.
    pub count: u64,
}

impl VariablesVersion {
    /// That of the variables with these indexes.
    pub fn of(indexes: impl Iterator<Item = LogIndex>) -> Self {
        let none = Self { last: LogIndex(0), count: 0 };
        indexes.fold(none, |it, index| Self { last: it.last.max(index), count: it.count + 1 })
    }
}

impl std::fmt::Display for VariablesVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.last, self.count)
    }
}

/// What becomes of one variable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VariableChange {
    pub key: String,
    /// None removes it.
    pub value: Option<String>,
    /// The entry of the log that wrote it last, or 0 while it is not set. None when that does not matter.
    pub if_index: Option<LogIndex>,
}

/// What is done to a declared object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    /// The group's plugins validated a spec that had been stored while those plugins were unavailable.
    Accept(Revision),
    /// The group is no longer managed. Its instances keep running.
    Release,
    /// The group's instances are being drained and destroyed. The group is removed afterwards.
    Destroy,
    /// An operator paused the group. No action of any kind is taken until it is resumed.
    Pause,
    /// An operator resumed a paused group.
    Resume,
    /// An operator paused, resumed, promoted or aborted the group's rollout, or started a rolling restart.
    Rollout(Steer),
}

/// What an operator does to a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Steer {
    /// No further member is replaced.
    Pause,
    /// It goes on; what failed before is not counted any more.
    Resume,
    /// The canaries have proven the template.
    Promote,
    /// The template of before is declared again.
    Abort,
    /// Every member is replaced by one of the same template.
    Restart,
}

impl Verb {
    /// The name of the event that it emits.
    pub fn event(self) -> &'static str {
        match self {
            Verb::Accept(_) => "GroupValidated",
            Verb::Release => "GroupFreed",
            Verb::Destroy => "GroupDestroying",
            Verb::Pause => "GroupPaused",
            Verb::Resume => "GroupResumed",
            Verb::Rollout(Steer::Pause) => "RolloutPaused",
            Verb::Rollout(Steer::Resume) => "RolloutResumed",
            Verb::Rollout(Steer::Promote) => "RolloutPromoted",
            Verb::Rollout(Steer::Abort) => "RolloutRollingBack",
            Verb::Rollout(Steer::Restart) => "RolloutStarted",
        }
    }
}

/// The newest feature level that this program knows.
pub const LEVEL: u32 = 5;

/// The lowest feature level that can store what the planner reports. Below it, the controllers wait.
pub const MIN_CONTROLLER_LEVEL: u32 = 3;

impl Change {
    /// This change with the consent to the loss of these volumes, if there are any.
    #[must_use]
    pub fn losing(self, volumes: Vec<VolumeRef>) -> Self {
        if volumes.is_empty() { self } else { Change::AllowDataLoss { volumes, change: Box::new(self) } }
    }

    /// This change with these secrets, if there are any.
    #[must_use]
    pub fn with_secrets(self, secrets: Vec<(SecretName, Secret)>) -> Self {
        if secrets.is_empty() { self } else { Change::WithSecrets { secrets, change: Box::new(self) } }
    }
}

/// A token to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewToken {
    pub id: TokenId,
    pub role: Role,
    /// How long it is valid from now on; without an end when none.
    pub lasts: Option<Millis>,
    /// It is valid for a single use.
    pub once: bool,
    /// The only instance whose manager may join with it; none when any may.
    pub instance: Option<InstanceId>,
    /// The only member of a group whose manager may join with it; none when any may.
    pub seat: Option<Seat>,
    /// The token that is revoked when this one is created.
    pub replaces: Option<TokenId>,
    pub login_rules: LoginRules,
}

/// The role of a manager in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberRole {
    /// It receives the log and votes.
    Voter,
    /// It receives the log and does not vote.
    Learner,
    /// It is not a member, and its messages are rejected: its data directory can never join again.
    Removed,
}

/// The outcome of a provision, as an operator found it at the provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settle {
    pub group: GroupId,
    pub intent: IntentId,
    /// The attempt that the operator means: refused when there was a later one.
    pub attempt: u32,
    /// The instance that was created; none when nothing was.
    pub made: Option<InstanceId>,
}

/// What is to become of instances that carry a group's tag and hold no slot, by an operator's word: all or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Strays {
    pub group: GroupId,
    pub fate: StrayFate,
    pub items: Vec<Stray>,
}

/// What an operator wants to be done to a single member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberOrder {
    pub group: GroupId,
    pub instance: InstanceRef,
    pub order: Order,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// Another takes its slot, within what disruptions may cost.
    Replace,
    /// By its plugin, which can.
    Restart,
    /// It goes now, whatever that costs, and its slot is filled again.
    Destroy,
    /// It goes now, and the group is smaller by one.
    Shrink,
    /// Neither a rollout, nor scaling in, nor its health ends it.
    Protect,
    Unprotect,
    /// Nothing is done about its health.
    Ignore,
    Heed,
    /// It leaves its slot and stays as it is, to be inspected; another takes the slot.
    Preserve,
    /// Its work moves away, as soon as its group can spare it, and it stays in its slot without any.
    Drain,
    /// It serves again after a drain.
    Activate,
    /// Its provider is about to take it away, so it is drained and replaced regardless of limits. Since feature level 3.
    Interrupt,
    /// The member holds data and is missing. Its slot is filled again, and nothing is destroyed. Since feature level 4.
    ConfirmLoss,
    /// A restart for a cluster's maintenance. It is refused unless the cluster can spare the member now. Since feature level 5.
    Reboot,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StrayFate {
    /// They become members.
    Adopted,
    /// They are drained and destroyed.
    Destroyed,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stray {
    pub instance: InstanceRef,
    /// The template it was made from; 0 when it is none that is known.
    pub template: Revision,
    /// The slot that it gets, if it is adopted.
    pub slot: Option<Slot>,
}

/// A spec to accept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration {
    pub spec: Spec,
    /// Refuse when the stored revision is another; 0 means "does not exist yet".
    pub if_revision: Option<Revision>,
    /// Its plugins could not validate it: nothing is provisioned from it before they have accepted it.
    pub unvalidated: bool,
    /// Its rollout does not wait for an update window. Since feature level 4.
    pub ignores_windows: bool,
    /// The operator confirms that members with data may be destroyed for this spec. Since feature level 4.
    pub allow_data_loss: bool,
    /// Since feature level 4.
    pub imports: Vec<Import>,
    pub origin: Origin,
}

impl Declaration {
    /// A declaration without a condition or an origin, of a spec that its plugins have validated.
    pub fn of(spec: impl Into<Spec>) -> Self {
        Self {
            spec: spec.into(),
            if_revision: None,
            unvalidated: false,
            ignores_windows: false,
            allow_data_loss: false,
            imports: Vec::new(),
            origin: Origin::default(),
        }
    }
}

/// What the user says about a commit, apart from the spec. Since feature level 3.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Origin {
    /// Why the change was made. It is stored with the new revision.
    pub note: String,
    /// The apply set that the group belongs to from now on. If empty, the group stays in its current set.
    pub apply_set: String,
}

/// A manager, as it describes itself when it joins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manager {
    pub name: String,
    /// Where its peers and clients reach it: `host:port`.
    pub address: String,
    /// The identity of its data directory: with an empty one it is another manager.
    pub storage: String,
    /// The instance it runs on, if it may be a member of a group: it is not destroyed under the manager.
    pub instance: Option<Machine>,
    pub program: Program,
}

impl Manager {
    /// Itself as a token admits it.
    pub fn newcomer(&self) -> Newcomer<'_> {
        Newcomer::Manager { storage: &self.storage, instance: self.instance.as_ref().map(|it| &it.id) }
    }
}

/// The instance that a manager runs on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    pub id: InstanceId,
    /// The plugin that lists it, with or without its type. When none is given, and until feature level 2, it is an
    /// instance of any plugin with that id.
    pub plugin: Option<PluginName>,
    /// A group has it, or had it, as a member: when no group has it any more, it is gone.
    pub by_group: bool,
}

impl Machine {
    /// The machine of a manager that says so itself.
    pub fn new(id: InstanceId, plugin: Option<PluginName>) -> Self {
        Machine { id, plugin, by_group: false }
    }

    /// Whether it may be this instance.
    pub fn may_be(&self, instance: &InstanceRef) -> bool {
        let fits = |it: &PluginName| it.covers(&instance.plugin) || instance.plugin.covers(it);
        self.id == instance.id && self.plugin.as_ref().is_none_or(fits)
    }

    /// Whether both may be one instance.
    pub fn may_equal(&self, other: &Machine) -> bool {
        self.id == other.id
            && match (&self.plugin, &other.plugin) {
                (Some(one), Some(two)) => one.covers(two) || two.covers(one),
                (None, _) | (_, None) => true,
            }
    }
}

impl From<&str> for Machine {
    fn from(id: &str) -> Self {
        Machine::new(id.into(), None)
    }
}

/// The program that a manager runs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Program {
    /// The version that people read.
    pub version: String,
    /// The highest feature level that it supports; 0 for programs that do not report one.
    pub level: u32,
}
