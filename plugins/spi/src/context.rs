//! `Scopes/0.1.0`, an extension for flavors whose groups form one system, such as a Kubernetes cluster.
//!
//! A flavor names the *scopes* that its properties belong to. Each call then carries a [`Context`] with the secrets of those scopes
//! and the other groups in them. The flavor keeps no state of its own, so any manager's copy of the plugin can take over.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::Allocation;
use types::tags::Tags;

use crate::bounds::shorten;
use crate::finding::Finding;

/// Values of secrets, by their full names.
pub type SecretValues = BTreeMap<String, String>;

/// Something that several groups share.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct Scope {
    /// It begins with the name of the plugin and a dot. The scope owns the secrets whose names begin with this name and a dot.
    pub name: String,
    /// What the other groups in the scope need to know about these properties. The managers do not read it.
    pub summary: Value,
    /// Asks for [`Peer::members`] of the groups with these properties.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub wants_members: bool,
}

impl Scope {
    /// A scope with its summary.
    pub fn new(name: impl Into<String>, summary: Value) -> Self {
        Self { name: name.into(), summary, wants_members: false }
    }

    /// Whether the secret belongs to this scope.
    pub fn owns(&self, secret: &str) -> bool {
        secret.strip_prefix(&self.name).is_some_and(|rest| rest.starts_with('.'))
    }
}

/// A group that shares a scope with the group of a call, or that group itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[non_exhaustive]
pub struct Peer {
    /// The name of the group.
    pub group: String,
    /// Its size or logical IDs.
    #[serde(with = "crate::allocation")]
    pub allocation: Allocation,
    /// The scopes of its latest spec. During a plan or a commit, that is the submitted spec.
    pub target: Vec<Scope>,
    /// The scopes of the stored spec that a submitted one would replace. Empty if there is none, or if its flavor does not answer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previous: Vec<Scope>,
    /// The scopes of the templates of its members that are ready or have been.
    pub running: Vec<Scope>,
    /// The latest spec is being planned or committed. Otherwise it is stored, and rejecting it would stop its group's healing.
    pub submitted: bool,
    /// Its rollout has not completed.
    pub rolling: bool,
    /// It is being destroyed.
    pub destroying: bool,
    /// All its members, each directly before its successor. `None` unless a scope in `target` [wants them](Scope::wants_members), and
    /// the group is stored and has at most 64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<PeerMember>>,
}

/// A member of a [`Peer`], from the decision to create it until it is known to be gone.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct PeerMember {
    /// Its slot, which it shares with its successor.
    pub slot: String,
    /// The ID of its instance. `None` while that is being created.
    pub instance: Option<String>,
    /// Empty if the latest listing lacks the instance. During the creation, only `infrakit.intent` and `infrakit.slot`.
    pub tags: Tags,
    /// Its addresses in the latest listing, the preferred one first.
    pub addresses: Vec<String>,
    /// It has finished booting, and the managers have not found it unhealthy.
    pub ready: bool,
}

impl Peer {
    /// A submitted group without members.
    pub fn new(group: impl Into<String>, allocation: Allocation, target: Vec<Scope>) -> Self {
        Self {
            group: group.into(),
            allocation,
            target,
            previous: Vec::new(),
            running: Vec::new(),
            submitted: true,
            rolling: false,
            destroying: false,
            members: None,
        }
    }
}

/// What the managers know about the scopes of one call, and what the flavor asks them to store.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Context {
    /// The group that the call is about.
    pub group: String,
    /// The secrets of the scopes.
    pub secrets: SecretValues,
    /// The groups in the scopes.
    pub peers: Vec<Peer>,
    /// The flavor of some group did not answer, so `peers` may lack that group.
    pub incomplete: bool,
    /// The flavor must change nothing, and nothing will be stored.
    pub read_only: bool,
    #[serde(skip)]
    to_store: Mutex<SecretValues>,
}

impl Context {
    /// A context in which nothing has been stored yet.
    pub fn new(group: impl Into<String>, secrets: SecretValues, peers: Vec<Peer>, read_only: bool) -> Self {
        Self { group: group.into(), secrets, peers, incomplete: false, read_only, to_store: Mutex::default() }
    }

    /// Asks the managers to store a secret when `Prepare` or `Review` succeeds.
    ///
    /// They store it before they use the result, and only if [`secrets`](Self::secrets) is still current. Otherwise they discard the
    /// result and call again. Several secrets are stored one by one, in the order of their names.
    pub fn store(&self, name: impl Into<String>, value: impl Into<String>) {
        self.lock().insert(name.into(), value.into());
    }

    /// What the flavor has asked to store.
    pub fn to_store(&self) -> SecretValues {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, SecretValues> {
        self.to_store.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Without the values of the secrets.
impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("group", &self.group)
            .field("peers", &self.peers)
            .finish_non_exhaustive()
    }
}

/// A flavor's view of a whole group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct Review {
    /// Why a rollout must not begin to replace another member now. Empty if it may.
    pub hold: String,
    /// The tags of a member that is due for replacement. Empty if there is none.
    pub replace: Tags,
    /// Any text that changes whenever a call that the flavor has refused may succeed. The managers then end their back-off early.
    pub stage: String,
    /// Results for `infrakit doctor`.
    pub findings: Vec<Finding>,
    /// What the flavor installs in the group's system. A read-only review may leave this empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub add_ons: Vec<AddOnStatus>,
}

/// The state of an add-on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct AddOnStatus {
    /// Its name in the spec.
    pub name: String,
    /// It matches the spec, and works.
    pub ready: bool,
    /// What it waits for, or what is wrong.
    pub message: String,
    /// What to do. Empty unless it needs an operator.
    pub remedy: String,
}

impl AddOnStatus {
    /// A status with all its fields.
    pub fn new(name: &str, ready: bool, message: &str, remedy: &str) -> Self {
        let [name, message, remedy] = [name, message, remedy].map(|it| shorten(it.to_owned()));
        Self { name, ready, message, remedy }
    }

    /// Cuts a plugin's list to the limits.
    pub(crate) fn bounded(all: &[Self]) -> Vec<Self> {
        const MAX_ADD_ONS: usize = 100;
        all.iter()
            .take(MAX_ADD_ONS)
            .map(|it| Self::new(&it.name, it.ready, &it.message, &it.remedy))
            .collect()
    }
}

/// A request for a user's credentials for the system that a group runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
#[non_exhaustive]
pub struct CredentialsRequest {
    /// The kind of file, such as `kubeconfig`.
    pub format: String,
    /// The authenticated user.
    pub user: String,
    /// How long the credentials are to be valid.
    pub lifetime_seconds: u64,
    /// The key in [`Grants::logins`] that decides what the credentials may do. Empty for an admin's, which cannot be revoked.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub login: String,
    /// The names or addresses at which the user reaches the system, the preferred one first. Empty for those of its own network.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<String>,
}

/// Everybody who may use the system that a group runs. Whoever is missing has no access.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Grants {
    /// By the ID of the login.
    pub logins: BTreeMap<String, Grant>,
    /// Every namespace in which someone has a role, whether or not they have logged in.
    pub namespaces: Vec<String>,
}

/// What one login may do. It may read the list of nodes in any case.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Grant {
    /// The permission in the whole system.
    pub cluster: Option<Permission>,
    /// The permissions in single namespaces.
    pub namespaces: BTreeMap<String, Permission>,
}

/// A level of access.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Permission {
    /// Reads everything but secrets.
    View,
    /// Also changes workloads and secrets.
    Edit,
    /// Has no limits.
    Admin,
}

impl CredentialsRequest {
    /// A request for an admin's credentials.
    pub fn new(format: impl Into<String>, user: impl Into<String>, lifetime_seconds: u64) -> Self {
        Self { format: format.into(), user: user.into(), lifetime_seconds, ..Self::default() }
    }
}
