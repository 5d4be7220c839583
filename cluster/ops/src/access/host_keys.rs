//! Which SSH host keys a cloud machine may present. No key is trusted because it is the first one seen.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};

use model::{Description, tags};
use spi::ssh_keys::Fingerprint;

use super::connection::cannot_start;
use super::home;
use crate::failure::Failure;
use crate::managers::contexts::write_privately;

/// Has one line for each machine, with its name and the fingerprint that a user or a boot token has confirmed.
const CONFIRMED: &str = "host_keys";
/// Release 0.5.0 stored keys here, in ssh's format.
const KNOWN_HOSTS: &str = "known_hosts";
/// What ssh prints if it does not accept a host key.
pub(crate) const REFUSAL: &str = "Host key verification failed";
/// In the message about a refused key, this precedes `NAME=FINGERPRINT`.
const TRUST_COMMAND: &str = "infrakit cluster trust FILE";

/// An instance ID as a word that is safe in `ssh_config` and in a shell. Providers reuse addresses, so a key belongs to an instance.
pub(super) fn name_of(instance: &str) -> String {
    instance.to_ascii_lowercase().replace(|it: char| !it.is_ascii_alphanumeric(), "-")
}

/// Stores a fingerprint in a cluster's directory, in place of the machine's earlier one.
pub fn confirm(directory: &Path, instance: &str, key: Fingerprint) -> Result<(), Failure> {
    home::create_directory(directory)?;
    let path = directory.join(CONFIRMED);
    let start = format!("{} ", name_of(instance));
    let old = home::read(&path)?;
    let others = old.lines().filter(|it| !it.starts_with(&start)).flat_map(|it| [it, "\n"]);
    write_privately(&path, format!("{}{start}{key}\n", String::from_iter(others)))
}

/// Runs `clear`, which removes a cluster's directory, and puts the confirmed keys back.
pub(crate) fn keep_through(
    directory: &Path,
    clear: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let path = directory.join(CONFIRMED);
    let confirmed = home::read(&path)?;
    clear()?;
    write_privately(&path, confirmed)
}

/// The key that ssh has refused, if its messages are about that.
pub(super) fn refused_in(messages: &str) -> Option<Fingerprint> {
    let (_, rest) = messages.rsplit_once(TRUST_COMMAND)?;
    Fingerprint::parse(rest.split_whitespace().next()?.split_once('=')?.1)
}

/// The keys that are accepted from one machine.
pub(super) struct HostKeys {
    name: String,
    has_tag: bool,
    pub(super) accepted: BTreeSet<Fingerprint>,
}

impl HostKeys {
    /// Accepts no key.
    pub(super) fn none(machine: &Description) -> Self {
        Self { name: name_of(machine.id.as_str()), has_tag: false, accepted: BTreeSet::new() }
    }

    /// The key in the machine's tag, and those that the cluster's directory has for the machine.
    pub(super) fn of(directory: &Path, machine: &Description) -> Result<Self, Failure> {
        let name = name_of(machine.id.as_str());
        let tagged = machine.tags.get(tags::HOST_KEY).and_then(|it| Fingerprint::from_tag(it));
        let mut accepted = BTreeSet::from_iter(tagged);
        let confirmed = home::read(&directory.join(CONFIRMED))?;
        let own = confirmed.lines().filter_map(|it| it.strip_prefix(&name)?.strip_prefix(' '));
        accepted.extend(own.filter_map(Fingerprint::parse));
        let known_hosts = directory.join(KNOWN_HOSTS);
        if known_hosts.exists() {
            // The names in that file may be hashed.
            let mut search = Command::new("ssh-keygen");
            search.args(["-lF", &format!("instance-{name}"), "-f"]).arg(known_hosts).stdin(Stdio::null());
            let found = search.output().map_err(cannot_start)?.stdout;
            accepted
                .extend(String::from_utf8_lossy(&found).split_whitespace().filter_map(Fingerprint::parse));
        }
        Ok(Self { name, has_tag: tagged.is_some(), accepted })
    }

    /// The value of `KnownHostsCommand`. ssh passes the presented key, and gets it back as a known one if it has an accepted fingerprint.
    /// The command itself explains a refusal, because Docker and `infrakit ssh` show nothing but ssh's messages.
    pub(super) fn command(&self) -> String {
        let name = &self.name;
        let accept = self.accepted.iter().map(|it| format!("{it}) echo instance-{name} $1 $2;; "));
        let problem = match self.has_tag {
            true => {
                "does not present the SSH host key from its tag, which a new machine installs in its first boot step"
            }
            false => "presents an unknown SSH host key",
        };
        let message = format!(
            "instance {name} {problem}; if you have verified this key, run: {TRUST_COMMAND} {name}=$0"
        );
        // ssh first calls the command without a key.
        format!(
            r#"/bin/sh -c 'case $0 in NONE) ;; {}*) echo "{message}" >&2;; esac' %f %t %K"#,
            String::from_iter(accept)
        )
    }

    /// Lines of `ssh_config`.
    pub(super) fn options(&self) -> String {
        let algorithms = if self.has_tag { "HostKeyAlgorithms ^ssh-ed25519\n" } else { "" };
        format!("{algorithms}FingerprintHash sha256\nKnownHostsCommand {}\n", self.command())
    }
}

#[cfg(test)]
mod tests {
    use model::tags::Tags;
    use spi::ssh_keys::generate_host_key;

    use super::*;

    fn new_fingerprint() -> Fingerprint {
        Fingerprint::of_private_key(&generate_host_key()).unwrap()
    }

    fn machine(id: &str, key: Option<Fingerprint>) -> Description {
        let tags = Tags::from_iter(key.map(|it| (tags::HOST_KEY.to_owned(), it.to_tag())));
        Description { id: id.into(), logical_id: None, tags, properties: None, state: None }
    }

    /// Runs the command as ssh does. A refusal must name the presented key.
    fn accepts(directory: &Path, machine: &Description, presented: Fingerprint) -> bool {
        let command =
            HostKeys::of(directory, machine).unwrap().command().replace("%f", &presented.to_string());
        let output = Command::new("sh").args(["-c", &command]).output().unwrap();
        let is_accepted = !output.stdout.is_empty();
        assert!(output.status.success());
        assert_eq!(refused_in(&String::from_utf8_lossy(&output.stderr)), (!is_accepted).then_some(presented));
        is_accepted
    }

    #[test]
    fn a_machine_may_present_only_its_tagged_key_or_the_latest_confirmed_one() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let [tagged, replaced, latest] = [(); 3].map(|()| new_fingerprint());
        let new = machine("Zone/1'$x", Some(tagged));
        let old = machine("zone/1", None);
        assert!(accepts(directory, &new, tagged));
        assert!(!accepts(directory, &new, replaced) && !accepts(directory, &old, replaced));
        confirm(directory, new.id.as_str(), replaced).unwrap();
        assert!(accepts(directory, &new, replaced) && !accepts(directory, &old, replaced));
        confirm(directory, old.id.as_str(), replaced).unwrap();
        confirm(directory, new.id.as_str(), latest).unwrap();
        assert!(accepts(directory, &new, latest) && !accepts(directory, &new, replaced));
        assert!(accepts(directory, &old, replaced));
    }

    #[test]
    fn a_key_that_an_earlier_release_has_stored_is_accepted_also_under_a_hashed_name() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let key = generate_host_key();
        write_privately(&directory.join("key"), &key).unwrap();
        let stored = Fingerprint::of_private_key(&key).unwrap();
        for script in ["echo instance-i-7 $(ssh-keygen -yf key) >known_hosts", "ssh-keygen -qHf known_hosts"]
        {
            assert!(
                Command::new("sh")
                    .args(["-c", script])
                    .current_dir(directory)
                    .output()
                    .unwrap()
                    .status
                    .success()
            );
            assert!(accepts(directory, &machine("i-7", None), stored));
            assert!(!accepts(directory, &machine("i-7", None), new_fingerprint()));
            assert!(!accepts(directory, &machine("i-8", None), stored));
        }
    }
}
