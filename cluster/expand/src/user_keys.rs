//! The SSH keys in `Access.Users`. They are in no template, so no rollout can delay or undo their removal.

use model::objects::cluster::Cluster;
use model::{Millis, Timestamp};
use spi::ssh_keys::{AuthorizedKey, is_key_text};

use crate::error::Error;
use crate::resolved::SSH_KEY;

/// All keys are part of the user data, of which EC2 takes 16 KiB.
pub const MAX_KEY_BYTES: usize = 8 << 10;

/// The agents remove an expired key on time. Without managers, sshd refuses it by itself, but reads that time in the machine's zone.
const MAX_ZONE_OFFSET: Millis = Millis::seconds(14 * 3600);

/// The lines of `authorized_keys` of the users whose access has not expired.
pub fn lines(cluster: &Cluster, now: Timestamp) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, user) in cluster.access.people.users.iter().filter(|(_, it)| !it.has_expired(now)) {
        let end = user.expires.map(|it| it + MAX_ZONE_OFFSET);
        let end = end.and_then(|it| jiff::Timestamp::from_millisecond(it.0.try_into().ok()?).ok());
        let expiry = end.map(|it| it.strftime("%Y%m%d%H%M%S").to_string());
        let keys = user.ssh_keys.iter().filter_map(|it| AuthorizedKey::parse_all(it).ok()).flatten();
        lines.extend(keys.map(|key| key.of_user(name, expiry.as_deref()).to_string()));
    }
    lines
}

/// A key with two entries would still work after one of them is removed.
pub(crate) fn check(cluster: &Cluster) -> Result<(), Error> {
    let shared = cluster.resolved.get(SSH_KEY).map_or("", String::as_str);
    let shared_keys = AuthorizedKey::parse_all(shared).unwrap_or_default();
    let mut known = Vec::from_iter(shared_keys.into_iter().map(|it| (it.key, "Access.SSHKey".to_owned())));
    for (name, user) in &cluster.access.people.users {
        let field = format!("Access.Users.{name}.SSHKey");
        let invalid = |why: String| Error::InvalidKey { field: field.clone(), why };
        for text in &user.ssh_keys {
            if !is_key_text(text) {
                return Err(invalid("is not a public key; paste the content of the .pub file".to_owned()));
            }
            for entry in AuthorizedKey::parse_all(text).map_err(|it| invalid(it.to_string()))? {
                if !entry.allows_commands() {
                    return Err(invalid(
                        "has the option `command` or `cert-authority`; remove it".to_owned(),
                    ));
                }
                if let Some((_, other)) =
                    known.iter().find(|(key, other)| *key == entry.key && *other != field)
                {
                    return Err(invalid(format!("is also in {other}; remove it from one of them")));
                }
                known.push((entry.key, field.clone()));
            }
        }
    }
    let bytes = shared.len() + lines(cluster, Timestamp(0)).iter().map(String::len).sum::<usize>();
    if bytes > MAX_KEY_BYTES {
        let why = format!(
            "has SSH keys of {bytes} bytes, and a machine's user data has room for {MAX_KEY_BYTES}; use Ed25519 keys"
        );
        return Err(Error::InvalidKey { field: "Access".to_owned(), why });
    }
    Ok(())
}
