//! `Access.Users` and `Access.OIDC`: who may use a cluster, and with which rights.

use std::collections::BTreeMap;
use std::fmt;

use crate::field::Field;
use crate::time::Timestamp;

const MAX_USERS: usize = 200;
const MAX_ISSUERS: usize = 5;
const MAX_NAMESPACES: usize = 50;
const MAX_NAME_BYTES: usize = 64;
/// Events give these names to the local users of a manager's machine.
const RESERVED_NAMES: [&str; 2] = ["root", "infrakit"];

/// Each role includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum UserRole {
    Viewer,
    Operator,
    Admin,
}

/// What a person may do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rights {
    /// The role in the whole cluster.
    pub role: Option<UserRole>,
    /// The roles in single Kubernetes namespaces.
    pub namespaces: BTreeMap<String, UserRole>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    pub rights: Rights,
    /// Lines of `authorized_keys`. Only an admin has any.
    pub ssh_keys: Vec<String>,
    pub expires: Option<Timestamp>,
}

/// An OpenID Connect provider whose ID tokens the managers accept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Issuer {
    pub url: String,
    /// The audience of the tokens.
    pub client_id: String,
    pub scopes: Vec<String>,
    pub user_claim: Option<String>,
    pub groups_claim: String,
    pub groups: BTreeMap<String, Rights>,
    pub subjects: BTreeMap<String, Rights>,
}

/// Someone to whom the cluster's file gives rights.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Person {
    /// A key of `Access.Users`.
    User(String),
    Oidc(OidcIdentity),
}

/// What an ID token has proven.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OidcIdentity {
    /// The user name. It begins with `oidc:`, so it differs from every other name.
    pub name: String,
    pub issuer: String,
    pub client_id: String,
    pub subject: String,
    /// Those of the token's groups that had rights at the login.
    pub groups: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct People {
    pub users: BTreeMap<String, User>,
    pub issuers: Vec<Issuer>,
}

/// Whether a person or a token can have this name.
pub fn is_user_name(name: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.@".contains(it);
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_allowed)
}

impl UserRole {
    const ALL: [Self; 3] = [Self::Viewer, Self::Operator, Self::Admin];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.as_str() == name)
    }

    /// A value that cannot be read gives the lowest role.
    fn read(field: Field<'_>) -> Self {
        field.required().choice(&Self::ALL.map(Self::as_str)).and_then(Self::named).unwrap_or(Self::Viewer)
    }
}

impl Rights {
    pub fn of(role: UserRole) -> Self {
        Self { role: Some(role), namespaces: BTreeMap::new() }
    }

    pub fn is_admin(&self) -> bool {
        self.role == Some(UserRole::Admin)
    }

    /// Whether the person may do everything that `other` allows.
    pub fn includes(&self, other: &Self) -> bool {
        let everywhere = self.role.map(|_| UserRole::Viewer);
        let has = |(name, role): (&String, &UserRole)| {
            self.namespaces.get(name).copied().max(everywhere) >= Some(*role)
        };
        self.is_admin() || self.role >= other.role && other.namespaces.iter().all(has)
    }

    fn joined(mut self, other: Self) -> Self {
        self.role = self.role.max(other.role);
        for (name, role) in other.namespaces {
            let own = self.namespaces.entry(name).or_insert(role);
            *own = role.max(*own);
        }
        self
    }

    /// Reads a role, or a map with `Role` and `Namespaces`. `other_keys` are the further keys of that map.
    fn read(entry: Field<'_>, other_keys: &[&str], is_kubernetes: bool) -> Self {
        if entry.value.is_string() {
            return Self::of(UserRole::read(entry));
        }
        let entry = entry.with_only(&[&["Role", "Namespaces"], other_keys].concat());
        let role = UserRole::read(entry.get("Role"));
        let field = entry.get("Namespaces");
        if field.is_absent() {
            return Self::of(role);
        }
        let items = field.items();
        if !is_kubernetes {
            field.wrong("a Swarm has no namespaces", "remove the field");
        } else if role == UserRole::Admin {
            field.wrong(
                "an admin cannot be limited to namespaces",
                "use the role `operator`, or remove the field",
            );
        } else if !(1..=MAX_NAMESPACES).contains(&items.len()) {
            field.wrong(format!("the list needs 1 to {MAX_NAMESPACES} namespaces"), "");
        }
        let names = items.iter().take(MAX_NAMESPACES).filter_map(read_namespace);
        Self { role: None, namespaces: names.map(|name| (name, role.min(UserRole::Operator))).collect() }
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let in_namespaces = UserRole::ALL.into_iter().filter_map(|role| {
            let names = self.namespaces.iter().filter(|(_, it)| **it == role).map(|(name, _)| name.as_str());
            let names = Vec::from_iter(names).join(", ");
            (!names.is_empty()).then(|| format!("{} in {names}", role.as_str()))
        });
        let parts = self.role.map(|it| it.as_str().to_owned()).into_iter().chain(in_namespaces);
        f.write_str(&Vec::from_iter(parts).join("; "))
    }
}

fn read_namespace(field: &Field<'_>) -> Option<String> {
    let name = field.text().unwrap_or_default();
    let is_label = (1..=63).contains(&name.len())
        && name.trim_matches('-') == name
        && name.chars().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '-');
    if !is_label {
        field.wrong("this is not the name of a namespace", "use lower-case letters, digits and `-`");
    } else if name.starts_with("kube-") {
        field.wrong("the pods of a system namespace have an admin's rights", "choose another namespace");
    } else {
        return Some(name);
    }
    None
}

/// A date stands for its end in UTC.
fn read_expiry(field: &Field<'_>) -> Option<Timestamp> {
    let text = field.text()?;
    let time = match text.len() == "2027-01-31".len() {
        true => format!("{text}T23:59:59Z").parse::<jiff::Timestamp>(),
        false => text.parse(),
    };
    if time.is_err() {
        field.wrong("this is neither a date nor a time with a zone", "write 2027-01-31 or 2027-01-31T18:00Z");
    }
    // A value that cannot be read has expired.
    Some(Timestamp(time.map_or(0, |it| it.as_millisecond().max(0).unsigned_abs())))
}

impl User {
    fn read(entry: Field<'_>, is_kubernetes: bool) -> Self {
        let keys = entry.get("SSHKey");
        let expires = read_expiry(&entry.get("Expires"));
        let rights = Rights::read(entry, &["SSHKey", "Expires"], is_kubernetes);
        let mut ssh_keys = if keys.value.is_array() { keys.texts() } else { Vec::from_iter(keys.text()) };
        if !ssh_keys.is_empty() && !rights.is_admin() {
            keys.wrong(
                "SSH gives root on every machine, so only an admin can have a key",
                "remove the field",
            );
            ssh_keys.clear();
        }
        Self { rights, ssh_keys, expires }
    }

    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.expires.is_some_and(|end| now >= end)
    }

    /// Whether `other` has no further right, key or time.
    pub fn includes(&self, other: &Self) -> bool {
        self.rights.includes(&other.rights)
            && other.ssh_keys.iter().all(|key| self.ssh_keys.contains(key))
            && self.expires.is_none_or(|end| other.has_expired(end))
    }
}

/// Without TLS, anyone on the path could replace the issuer's keys.
pub fn is_secure_url(url: &str) -> bool {
    let is_port = |rest: &str| rest.split('/').next().is_some_and(|it| it.parse::<u16>().is_ok());
    url.starts_with("https://") || url.strip_prefix("http://127.0.0.1:").is_some_and(is_port)
}

impl Issuer {
    fn read(entry: Field<'_>, is_kubernetes: bool) -> Self {
        let keys = ["Issuer", "ClientID", "Scopes", "UserClaim", "GroupsClaim", "Groups", "Subjects"];
        let entry = entry.with_only(&keys);
        let url = entry.get("Issuer").required().text();
        if url.as_ref().is_some_and(|it| !is_secure_url(it) || it.contains(['?', '#', '@', ' '])) {
            entry
                .get("Issuer")
                .wrong("this is not the https URL of an issuer", "write the tokens' claim `iss`");
        }
        let rights = |name: &str| {
            let entries = entry.get(name).entries().into_iter();
            BTreeMap::from_iter(
                entries.map(|(key, it)| (key.to_owned(), Rights::read(it, &[], is_kubernetes))),
            )
        };
        let groups = rights("Groups");
        let subjects = rights("Subjects");
        if !(1..=MAX_USERS).contains(&(groups.len() + subjects.len())) {
            entry.wrong(format!("an issuer needs 1 to {MAX_USERS} entries in Groups and Subjects"), "");
        }
        let scopes = entry.get("Scopes");
        Self {
            url: url.unwrap_or_default(),
            client_id: entry.get("ClientID").required().text().unwrap_or_default(),
            scopes: if scopes.is_absent() { vec!["email".to_owned()] } else { scopes.texts() },
            user_claim: entry.get("UserClaim").text(),
            groups_claim: entry.get("GroupsClaim").text().unwrap_or_else(|| "groups".to_owned()),
            groups,
            subjects,
        }
    }

    fn includes(&self, other: &Self) -> bool {
        let has_all = |own: &BTreeMap<String, Rights>, others: &BTreeMap<String, Rights>| {
            others.iter().all(|(key, rights)| own.get(key).is_some_and(|it| it.includes(rights)))
        };
        self.url == other.url
            && self.client_id == other.client_id
            && self.user_claim == other.user_claim
            && self.groups_claim == other.groups_claim
            && has_all(&self.groups, &other.groups)
            && has_all(&self.subjects, &other.subjects)
    }
}

impl People {
    pub(super) fn read(access: &Field<'_>, is_kubernetes: bool) -> Self {
        let mut users = access.get("Users").entries();
        if users.len() > MAX_USERS {
            access.get("Users").wrong(format!("there are more than {MAX_USERS} users"), "use Access.OIDC");
            users.clear();
        }
        for (name, entry) in &users {
            if !is_user_name(name) || RESERVED_NAMES.contains(name) {
                let remedy = "use at most 64 letters, digits and - _ . @, and neither `root` nor `infrakit`";
                entry.wrong("this name is not valid", remedy);
            }
        }
        let oidc = access.get("OIDC");
        let mut issuers = match oidc.value.is_object() {
            true => vec![access.get("OIDC")],
            false => oidc.items(),
        };
        if issuers.len() > MAX_ISSUERS {
            oidc.wrong(format!("there are more than {MAX_ISSUERS} issuers"), "remove some");
            issuers.clear();
        }
        let user = |(name, entry): (&str, _)| (name.to_owned(), User::read(entry, is_kubernetes));
        let people = Self {
            users: users.into_iter().map(user).collect(),
            issuers: issuers.into_iter().map(|it| Issuer::read(it, is_kubernetes)).collect(),
        };
        if people.issuers.iter().any(|it| people.issuer(&it.url, &it.client_id) != Some(it)) {
            oidc.wrong("two entries have the same Issuer and ClientID", "merge them");
        }
        people
    }

    pub fn is_empty(&self) -> bool {
        self.users.is_empty() && self.issuers.is_empty()
    }

    fn issuer(&self, url: &str, client_id: &str) -> Option<&Issuer> {
        self.issuers.iter().find(|it| it.url == url && it.client_id == client_id)
    }

    /// `None` if the file gives the person no access.
    pub fn rights_of(&self, person: &Person) -> Option<Rights> {
        match person {
            Person::User(name) => self.users.get(name).map(|it| it.rights.clone()),
            Person::Oidc(identity) => {
                let issuer = self.issuer(&identity.issuer, &identity.client_id)?;
                let of_groups = identity.groups.iter().filter_map(|it| issuer.groups.get(it));
                of_groups.chain(issuer.subjects.get(&identity.subject)).cloned().reduce(Rights::joined)
            }
        }
    }

    /// Whether `other` gives nobody more than this does.
    pub fn includes(&self, other: &Self) -> bool {
        other.users.iter().all(|(name, user)| self.users.get(name).is_some_and(|it| it.includes(user)))
            && other.issuers.iter().all(|issuer| self.issuers.iter().any(|it| it.includes(issuer)))
    }

    /// Every namespace in which someone has a role.
    pub fn namespaces(&self) -> impl Iterator<Item = &String> {
        let of_issuers = self.issuers.iter().flat_map(|it| it.groups.values().chain(it.subjects.values()));
        self.users.values().map(|it| &it.rights).chain(of_issuers).flat_map(|it| it.namespaces.keys())
    }

    /// The SSH keys of the admins whose access does not expire.
    pub fn permanent_keys(&self) -> impl Iterator<Item = &String> {
        self.users.values().filter(|it| it.expires.is_none()).flat_map(|it| &it.ssh_keys)
    }
}

impl Person {
    pub fn name(&self) -> &str {
        match self {
            Self::User(name) => name,
            Self::Oidc(identity) => &identity.name,
        }
    }
}

#[cfg(test)]
mod tests;
