//! The keys in `Access.SSHKey` and `Access.Users`, and the logins that use them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use cluster_expand::user_keys::MAX_KEY_BYTES;
use model::objects::cluster::User;
use spi::ssh_keys::{AuthorizedKey, PublicKey, is_key_text};

use super::file::ClusterFile;
use crate::access::home;
use crate::access::identities::{Identities, read_public_file};
use crate::access::ssh::{Logins, quoted};
use crate::failure::Failure;

impl ClusterFile {
    /// The value for `Resolved`: the keys as lines of `authorized_keys`, without comments and repetitions.
    pub(crate) fn authorized_keys(&self) -> Result<String, Failure> {
        self.read_keys(|_| true)
    }

    /// Fails like [`Self::authorized_keys`], but skips the files that do not exist. A pipeline may validate without the users' keys.
    pub(crate) fn check_available_keys(&self) -> Result<(), Failure> {
        self.read_keys(|entry| is_key_text(entry) || self.local_path(entry).exists()).map(drop)
    }

    fn read_keys(&self, is_selected: impl Fn(&str) -> bool) -> Result<String, Failure> {
        let entries = &self.cluster.access.ssh_keys;
        let mut lines = Vec::new();
        for (at, entry) in entries.iter().enumerate().filter(|(_, entry)| is_selected(entry)) {
            let field =
                if entries.len() > 1 { format!("Access.SSHKey[{at}]") } else { "Access.SSHKey".to_owned() };
            for line in self.read_entry(&field, entry)?.iter().map(ToString::to_string) {
                if !lines.contains(&line) {
                    lines.push(line);
                }
            }
        }
        let text = lines.join("\n");
        if text.len() > MAX_KEY_BYTES {
            let what = format!(
                "Access.SSHKey: the keys have {} bytes, and a machine's user data has room for {MAX_KEY_BYTES}",
                text.len()
            );
            return Err(self.invalid(what).remedy("use fewer keys, or Ed25519 keys; nothing was changed"));
        }
        Ok(text)
    }

    /// Whether the file has the keys in `stored`. Another order is no reason to replace a machine.
    pub fn has_keys(&self, stored: Option<&String>) -> Result<bool, Failure> {
        let own = self.authorized_keys()?;
        Ok(stored.is_some_and(|it| BTreeSet::from_iter(it.lines()) == BTreeSet::from_iter(own.lines())))
    }

    fn read_entry(&self, field: &str, entry: &str) -> Result<Vec<AuthorizedKey>, Failure> {
        if is_key_text(entry) {
            return AuthorizedKey::parse_all(entry).map_err(|it| self.invalid(format!("{field} {it}")));
        }
        let path = self.local_path(entry);
        let keys = read_public_file(&path).map_err(|error| {
            self.invalid(format!("{field}: cannot read {}: {error}", path.display()))
                .remedy("correct the path, or create a key with `ssh-keygen -t ed25519`; nothing was changed")
        })?;
        keys.map_err(|it| self.invalid(format!("{field}: {} {it}", path.display())))
    }

    /// The keys of the file, as far as this machine can read them, and those of the stored cluster.
    fn login_keys(&self) -> Vec<PublicKey> {
        let stored = self.cluster.resolved.get(blueprint::Cluster::SSH_KEY);
        let of_users = self.cluster.access.people.users.values().flat_map(|it| &it.ssh_keys);
        let entries =
            self.cluster.access.ssh_keys.iter().chain(stored).chain(of_users).filter(|it| !it.is_empty());
        let keys = entries.filter_map(|it| self.read_entry("", it).ok()).flatten();
        keys.filter(AuthorizedKey::allows_commands).map(|it| it.key).collect()
    }

    fn find_identities(&self, keys: &[PublicKey]) -> Identities<'_> {
        let paths = self.cluster.access.ssh_keys.iter().filter(|it| !is_key_text(it));
        Identities::find(&self.name, keys, &Vec::from_iter(paths.map(|it| self.local_path(it))))
    }

    /// The admin in `Access.Users` whose private key this machine has.
    pub(crate) fn own_user(&self) -> Option<&str> {
        let mut users = self.cluster.access.people.users.iter().filter(|(_, it)| !it.ssh_keys.is_empty());
        let has_key = |user: &User| {
            let entries = AuthorizedKey::parse_all(&user.ssh_keys.join("\n")).unwrap_or_default();
            Identities::find(&self.name, &Vec::from_iter(entries.into_iter().map(|it| it.key)), &[])
                .check()
                .is_ok()
        };
        users.find(|(_, it)| has_key(it)).map(|(name, _)| name.as_str())
    }

    /// Fails unless `ssh` can log in with one of these lines of `authorized_keys`, or as an admin whose access does not expire.
    pub(crate) fn check_private_key(&self, authorized_keys: &str) -> Result<(), Failure> {
        let lines = [authorized_keys]
            .into_iter()
            .chain(self.cluster.access.people.permanent_keys().map(String::as_str));
        let entries = AuthorizedKey::parse_all(&Vec::from_iter(lines).join("\n"))
            .map_err(|it| self.invalid(format!("Access.SSHKey {it}")))?;
        let keys =
            Vec::from_iter(entries.into_iter().filter(AuthorizedKey::allows_commands).map(|it| it.key));
        if keys.is_empty() {
            return Err(self
                .invalid("Access.SSHKey: every key has the option `command` or `cert-authority`")
                .remedy("add a key of your own without those options; nothing was changed"));
        }
        self.find_identities(&keys).check()?;
        self.identities()
            .iter()
            .chain([&home::directory(&self.name)?])
            .try_for_each(|it| quoted(it).map(drop))
    }

    /// The files of only these lines of `authorized_keys`.
    pub(crate) fn identities_for(&self, authorized_keys: &str) -> Result<Vec<PathBuf>, Failure> {
        let entries = AuthorizedKey::parse_all(authorized_keys)
            .map_err(|it| self.invalid(format!("Access.SSHKey {it}")))?;
        Ok(self.find_identities(&Vec::from_iter(entries.into_iter().map(|it| it.key))).files)
    }

    /// The files that `ssh` should try.
    pub(crate) fn identities(&self) -> Vec<PathBuf> {
        let mut identities = self.find_identities(&self.login_keys());
        let files = &self.cluster.provider.files;
        if let Some(path) = files.get("key-file").filter(|_| self.blueprint.features().hosts) {
            identities.add(&self.local_path(path));
        }
        identities.files
    }

    pub fn logins(&self) -> Logins<'_> {
        self.logins_with(self.identities())
    }

    pub fn logins_with(&self, identities: Vec<PathBuf>) -> Logins<'_> {
        Logins {
            name: &self.name,
            cluster: &self.cluster,
            blueprint: self.blueprint,
            identities,
            has_security_key: self.login_keys().iter().any(PublicKey::is_on_security_key),
            unverified_key: None,
        }
    }
}
