//! Access control: roles, tokens, and the certificate authority of the cluster.
//!
//! The authority is rotated in three replicated steps: the new authority is trusted, then it signs, and then
//! the old authority is dropped. Each step waits until every manager has applied the previous one. Until the
//! last step, servers also present the new authority's certificate signed by the old one, for peers that
//! trust only the old one.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::ids::{Generation, GroupId, InstanceId, LogIndex, Slot};
use crate::time::{Millis, Timestamp};

use types::cluster::{Person, Rights, UserRole};
pub use types::secret::{self, Secret, redaction};

/// A role. Each user role includes the ones before it; the last is for managers only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Reads.
    Viewer,
    /// Declares, scales and destroys groups.
    Operator,
    /// Changes members, tokens, the authority and cluster settings.
    Admin,
    /// Joins the cluster as one of its managers.
    Manager,
}

impl Role {
    pub const ALL: [Role; 4] = [Role::Viewer, Role::Operator, Role::Admin, Role::Manager];

    pub fn as_str(self) -> &'static str {
        match self {
            Role::Viewer => "viewer",
            Role::Operator => "operator",
            Role::Admin => "admin",
            Role::Manager => "manager",
        }
    }
}

impl From<&Rights> for Role {
    /// The role of a person's login. The role `operator` can run scripts as root, so an operator from the cluster's file is a viewer
    /// with some further calls instead.
    fn from(rights: &Rights) -> Self {
        if rights.is_admin() { Role::Admin } else { Role::Viewer }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL
            .into_iter()
            .find(|role| role.as_str() == text)
            .ok_or_else(|| format!("`{text}` is not a role: use viewer, operator, admin or manager"))
    }
}

/// Who caused a change: a user, or the manager itself.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Actor(pub String);

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The certificate authority of one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authority {
    /// X.509, in DER.
    pub certificate: Arc<[u8]>,
    /// PKCS #8, in DER.
    pub key: Secret,
}

/// The authority of a cluster, and the progress of a rotation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authorities {
    /// The active authority, which signs certificates.
    pub signing: Authority,
    pub rotation: Rotation,
    /// The log index of the last change of this.
    pub changed: LogIndex,
}

/// The progress of a rotation. Each step is taken after every member has applied the one before, so that
/// every certificate in use is trusted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rotation {
    None,
    /// The next authority is trusted, and does not sign yet. The bridge is its certificate, signed by the
    /// active one, in DER: peers that trust only the active one trust the next one through it.
    Announced {
        next: Authority,
        bridge: Arc<[u8]>,
    },
    /// The previous authority no longer signs, and is still trusted.
    Retiring {
        certificate: Arc<[u8]>,
        bridge: Arc<[u8]>,
    },
}

impl Authorities {
    pub fn new(signing: Authority, changed: LogIndex) -> Self {
        Self { signing, rotation: Rotation::None, changed }
    }

    /// The certificates that are trusted.
    pub fn trusted(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        let other = match &self.rotation {
            Rotation::None => None,
            Rotation::Announced { next, .. } => Some(&next.certificate),
            Rotation::Retiring { certificate, .. } => Some(certificate),
        };
        std::iter::once(&self.signing.certificate).chain(other)
    }

    /// The cross-signed certificate of the active authority, for peers that trust only the previous one.
    pub fn bridge(&self) -> Option<&Arc<[u8]>> {
        match &self.rotation {
            Rotation::Retiring { bridge, .. } => Some(bridge),
            Rotation::None | Rotation::Announced { .. } => None,
        }
    }
}

/// The id of a token: the SHA-256 of its secret, in hexadecimal digits. The secret is not stored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TokenId(Arc<str>);

impl TokenId {
    /// The length of the short form.
    const SHORT: usize = 12;

    pub fn new(digits: impl AsRef<str>) -> Self {
        Self(Arc::from(digits.as_ref()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The short form, for humans.
    pub fn short(&self) -> &str {
        self.0.get(..Self::SHORT).unwrap_or(&self.0)
    }
}

/// A token for joining or logging in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    pub role: Role,
    pub created: Timestamp,
    /// Who created it.
    pub by: String,
    /// When it expires, if it does.
    pub expires: Option<Timestamp>,
    /// It is valid for a single use.
    pub once: bool,
    /// Who used it, if it is valid for a single use: the digest of a user's key, or the identity of a
    /// manager's disk.
    pub used: Option<String>,
    /// Only for the manager on this instance.
    pub instance: Option<InstanceId>,
    /// Only for the manager on the instance that has this seat. Since feature level 2.
    pub seat: Option<Seat>,
    /// Since feature level 3.
    pub login_rules: LoginRules,
    /// The latest logins, oldest first. Since feature level 3.
    pub logins: Vec<Login>,
}

/// What the creator of a token has decided about the logins with it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LoginRules {
    /// The user name of every login, whatever name the user asks for.
    pub name: Option<String>,
    /// How long a login is valid, if that is less than [`LONGEST_LOGIN`].
    pub lifetime: Option<Millis>,
    /// The logins may call only the service for Kubernetes' cluster-autoscaler. Users know this as the role `resizer`.
    pub only_resizes: bool,
    /// Set if the token is a session of the dashboard.
    pub session: Option<Session>,
    /// Since feature level 5.
    pub owner: Option<Owner>,
}

/// The person from the cluster's file with whose access a token ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    pub person: Person,
    /// The person's current rights, if this is their own login. `None` for a token that the person has created.
    pub rights: Option<Rights>,
    /// The user's `Expires`, or the end of an OIDC login.
    pub until: Option<Timestamp>,
    /// The name of the person who created this invitation. Until it is used, it ends with that person's access too.
    pub inviter: Option<String>,
}

impl Owner {
    /// The owner of a person's own login. The state machine fills in the rest.
    pub fn of_login(person: Person) -> Self {
        Self { person, rights: Some(Rights::default()), until: None, inviter: None }
    }

    /// The owner of a token that is created with this one.
    pub fn inherited(&self) -> Self {
        Self { rights: None, inviter: None, ..self.clone() }
    }
}

/// A session of the dashboard. It is a single-use token, whose secret is the link that opens the session.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Session {
    /// The token of the user who created the session. Revoking that token ends the session. None for a user of the local socket.
    pub parent: Option<TokenId>,
}

/// One login with a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    pub name: String,
    /// The digest of the user's key.
    pub key: String,
    pub at: Timestamp,
}

/// An instance of a group as it is known before it has an id: there is never another one with this generation in its slot.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Seat {
    pub group: GroupId,
    pub slot: Slot,
    pub generation: Generation,
}

/// Why a token is not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BadToken {
    /// The token does not exist or was revoked.
    Unknown,
    /// The token has expired.
    Expired,
    /// The token is single-use and has already been used.
    Used,
    /// The token is for another role: join tokens cannot log in users, and user tokens cannot join managers.
    OtherRole(Role),
    /// The token was issued for a manager on another instance.
    OtherInstance,
    /// The token was issued for an instance that is still being created. It becomes valid when the instance
    /// is recorded.
    Early,
    /// The token was issued for an instance that is no longer a member of its group.
    Gone,
}

impl BadToken {
    /// Whether the same token may be accepted later. A leader that died while it made an instance has not recorded it:
    /// the next one will.
    pub fn may_pass_later(&self) -> bool {
        matches!(self, BadToken::Early)
    }
}

impl fmt::Display for BadToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BadToken::Unknown => f.write_str("the token is unknown or was revoked"),
            BadToken::Expired => f.write_str("the token has expired"),
            BadToken::Used => f.write_str("the single-use token has already been used"),
            BadToken::OtherRole(Role::Manager) => {
                f.write_str("the token is for joining managers, not for user logins")
            }
            BadToken::OtherRole(role) => {
                write!(f, "the token is for the role {role} and cannot be used to join a manager")
            }
            BadToken::OtherInstance => f.write_str("the token was issued for a manager on another instance"),
            BadToken::Early => {
                f.write_str("the token was issued for an instance that is still being created")
            }
            BadToken::Gone => {
                f.write_str("the token was issued for an instance that is no longer a member of its group")
            }
        }
    }
}

impl Token {
    /// Whether it is valid for this newcomer now.
    pub fn admits(&self, whom: &Newcomer<'_>, now: Timestamp) -> Result<(), BadToken> {
        let is_manager = matches!(whom, Newcomer::Manager { .. });
        if is_manager != (self.role == Role::Manager) {
            return Err(BadToken::OtherRole(self.role));
        }
        let who = whom.who();
        // A repeated request after a lost reply is accepted again.
        if self.used.as_deref().is_some_and(|used| used != who) {
            return Err(BadToken::Used);
        }
        let login_has_ended = self.single_login().is_some_and(|it| now >= it.at + self.login_lifetime());
        if self.expires.is_some_and(|end| now >= end) && self.used.is_none()
            || login_has_ended
            || self.has_owner_expired(now)
        {
            return Err(BadToken::Expired);
        }
        if let (Newcomer::Manager { instance, .. }, Some(bound)) = (whom, &self.instance)
            && *instance != Some(bound)
        {
            return Err(BadToken::OtherInstance);
        }
        Ok(())
    }

    /// When the access of the token's owner ends.
    pub fn owner_until(&self) -> Option<Timestamp> {
        self.login_rules.owner.as_ref()?.until
    }

    pub fn has_owner_expired(&self, now: Timestamp) -> bool {
        self.owner_until().is_some_and(|end| now >= end)
    }

    /// The rights of the person whose own login this is.
    pub fn personal_rights(&self) -> Option<&Rights> {
        self.login_rules.owner.as_ref()?.rights.as_ref()
    }

    /// Whether it is the login of someone whom the cluster's file makes an operator of the whole cluster.
    pub fn is_of_cluster_operator(&self) -> bool {
        self.personal_rights().is_some_and(|it| it.role == Some(UserRole::Operator))
    }

    /// What the token's holder may do in the cluster's Kubernetes.
    pub fn kubernetes_rights(&self) -> Option<Rights> {
        let is_admin = self.role == Role::Admin && self.login_rules.session.is_none();
        self.personal_rights().cloned().or_else(|| is_admin.then(|| Rights::of(UserRole::Admin)))
    }

    /// How long a login with this token is valid.
    pub fn login_lifetime(&self) -> Millis {
        self.login_rules.lifetime.unwrap_or(LONGEST_LOGIN)
    }

    /// When the session ends, if the token is a session of the dashboard.
    pub fn session_end(&self) -> Option<Timestamp> {
        self.login_rules.session.as_ref().map(|_| self.created + self.login_lifetime())
    }

    /// The login that a single-use token was used for. Repeating that login does not extend it.
    pub fn single_login(&self) -> Option<&Login> {
        self.logins.first().filter(|_| self.once)
    }

    /// Whether no credentials issued with it can be valid any longer.
    pub(crate) fn is_forgotten(&self, now: Timestamp) -> bool {
        if self.has_owner_expired(now) {
            return true;
        }
        if let Some(end) = self.session_end() {
            return now >= end || self.used.is_none() && self.expires.is_some_and(|link_end| now >= link_end);
        }
        // Certificates of users expire with it or this much later.
        self.expires.is_some_and(|end| now >= end + LONGEST_LOGIN)
    }
}

/// The validity of the certificate of a login.
pub const LONGEST_LOGIN: Millis = Millis::seconds(90 * 24 * 3600);

/// Who presents a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Newcomer<'a> {
    Manager {
        storage: &'a str,
        instance: Option<&'a InstanceId>,
    },
    /// A user, identified by the digest of the key: names are not unique.
    Person {
        key: &'a str,
    },
}

impl Newcomer<'_> {
    pub(crate) fn who(&self) -> &str {
        match self {
            Newcomer::Manager { storage, .. } => storage,
            Newcomer::Person { key } => key,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(role: Role) -> Token {
        Token {
            role,
            created: Timestamp(0),
            by: "x".into(),
            expires: Some(Timestamp(100)),
            once: true,
            used: None,
            instance: None,
            seat: None,
            login_rules: LoginRules::default(),
            logins: Vec::new(),
        }
    }

    #[test]
    fn a_token_lets_in_whom_it_is_for_and_nobody_else() {
        let machine = InstanceId::from("i1");
        let manager = Newcomer::Manager { storage: "disk", instance: Some(&machine) };
        let person = Newcomer::Person { key: "ann" };
        let now = Timestamp(99);
        assert_eq!(token(Role::Manager).admits(&manager, now), Ok(()));
        assert_eq!(token(Role::Manager).admits(&person, now), Err(BadToken::OtherRole(Role::Manager)));
        for role in [Role::Viewer, Role::Operator, Role::Admin] {
            assert_eq!(token(role).admits(&person, now), Ok(()));
            assert_eq!(token(role).admits(&manager, now), Err(BadToken::OtherRole(role)));
            assert_eq!(token(role).admits(&person, Timestamp(100)), Err(BadToken::Expired));
        }
        let used = Token { used: Some("bob".into()), ..token(Role::Admin) };
        assert_eq!(used.admits(&person, now), Err(BadToken::Used));
        assert_eq!(used.admits(&Newcomer::Person { key: "bob" }, Timestamp(500)), Ok(()), "asked again");
        let bound = Token { instance: Some("i2".into()), ..token(Role::Manager) };
        assert_eq!(bound.admits(&manager, now), Err(BadToken::OtherInstance));
    }

    #[test]
    fn a_secret_shows_nothing() {
        let authority = Authority { certificate: Arc::from([1]), key: Secret::new(b"hidden".as_slice()) };
        assert!(!format!("{authority:?}").contains("hidden"));
        assert!(!format!("{authority:?}").contains("104"));
    }
}
