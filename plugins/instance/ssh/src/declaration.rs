//! Reads and checks the file that declares the hosts.

use std::collections::BTreeSet;
use std::num::NonZeroU16;

use schemars::JsonSchema;
use serde::Deserialize;
use spi::ssh_keys::{KeyError, PublicKey};
use spi::{Error, Location, NotMade};
use types::Opaque;
use types::problem::excerpt;

/// Every host stores a copy of every record, and each session needs four file descriptors.
const MAX_HOSTS: usize = 100;

#[derive(Clone, Deserialize, JsonSchema)]
pub(crate) struct DeclaredHost {
    pub(crate) name: String,
    pub(crate) address: String,
    port: Option<NonZeroU16>,
    user: Option<String>,
    host_key: String,
    pub(crate) jump: Option<Login>,
    pub(crate) private_address: Option<String>,
    #[serde(default)]
    pub(crate) zone: String,
    #[serde(default)]
    pub(crate) pool: String,
}

/// An account on an SSH server.
#[derive(Clone, Deserialize, JsonSchema)]
pub(crate) struct Login {
    pub(crate) address: String,
    port: Option<NonZeroU16>,
    user: Option<String>,
    host_key: String,
}

impl Login {
    pub(crate) fn port(&self) -> u16 {
        self.port.map_or(22, NonZeroU16::get)
    }

    pub(crate) fn user(&self) -> &str {
        self.user.as_deref().unwrap_or("root")
    }

    pub(crate) fn host_key(&self) -> Result<PublicKey, KeyError> {
        PublicKey::of_host(&self.host_key)
    }

    fn problem(&self) -> Option<String> {
        if !is_address(&self.address) {
            return Some(
                "address is not valid; write an IP address or a DNS name, without a user or a port"
                    .to_owned(),
            );
        }
        if !self.user().split('@').all(is_name) {
            return Some("user is not valid; use letters, digits and `-_.@`".to_owned());
        }
        match self.host_key() {
            // Earlier releases stored such keys. They fail the login to their own host, and must not stop the plugin.
            Ok(_) | Err(KeyError::Damaged | KeyError::SeveralHosts | KeyError::InLine(..)) => None,
            Err(KeyError::NotPublic) => Some(
                "host_key is not a public key; copy the line in the host's /etc/ssh/ssh_host_ed25519_key.pub, or from `ssh-keyscan`"
                    .to_owned(),
            ),
            Err(error) => Some(format!("host_key {error}")),
        }
    }
}

impl DeclaredHost {
    pub(crate) fn login(&self) -> Login {
        let Self { address, port, user, host_key, .. } = self.clone();
        Login { address, port, user, host_key }
    }

    pub(crate) fn is_called(&self, logical_id: &str) -> bool {
        self.name == logical_id
            || self.address == logical_id
            || self.private_address.as_deref() == Some(logical_id)
    }

    fn problem(&self) -> Option<String> {
        if !is_name(&self.name) {
            return Some("name is not valid; use at most 63 letters, digits and `-_.`".to_owned());
        }
        if self.private_address.as_deref().is_some_and(|it| !is_address(it)) {
            return Some("private_address is not valid; write an IP address or a DNS name".to_owned());
        }
        let of_jump = self.jump.as_ref().and_then(Login::problem).map(|it| format!("jump.{it}"));
        self.login().problem().or(of_jump)
    }
}

/// Whether the text is safe as a file name and as an argument of `ssh`.
fn is_name(text: &str) -> bool {
    (1..64).contains(&text.len())
        && !text.starts_with(['-', '.'])
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it))
}

fn is_address(text: &str) -> bool {
    !Location::new([text], "").addresses.is_empty()
}

/// The hosts, and the file's content.
pub(crate) fn read(file: &str) -> Result<(Vec<DeclaredHost>, Vec<u8>), NotMade> {
    let invalid = |why: String| NotMade::Options(format!("hosts: {why}"));
    let bytes = std::fs::read(file).map_err(|it| invalid(format!("cannot read {file}: {it}")))?;
    let schema = spi::json_schema::<Vec<DeclaredHost>>();
    let hosts = spi::properties::read_file(file, &bytes, &schema, &equivalent);
    let hosts =
        checked(file, hosts.map_err(|it| invalid(it.to_string()))?).map_err(|it| invalid(it.message))?;
    Ok((hosts, bytes))
}

/// What to write instead of a field from the host lists of k0sctl, RKE and KubeOne.
fn equivalent(_path: &str, field: &str) -> Option<String> {
    let advice = match field.to_ascii_lowercase().as_str() {
        "role" | "roles" => "use `pool`, which in a cluster is `control-plane` or a name in Workers",
        "bastion" => "use `jump`",
        "keypath" | "ssh_key_path" | "sshprivatekeyfile" => "all hosts use the plugin's option `key-file`",
        "ssh" => "write `address`, `port` and `user` as fields of the host itself",
        _ => return None,
    };
    Some(advice.to_owned())
}

/// `source` is the file or the field that has the list.
pub(crate) fn parse(source: &str, json: &Opaque) -> Result<Vec<DeclaredHost>, Error> {
    let value =
        serde_json::from_str(json.as_json()).map_err(|it| Error::invalid(format!("{source}: {it}")))?;
    let hosts = spi::properties::read(value, &equivalent).map_err(|it| Error::in_properties(source, it))?;
    checked(source, hosts)
}

fn checked(source: &str, hosts: Vec<DeclaredHost>) -> Result<Vec<DeclaredHost>, Error> {
    if !(1..=MAX_HOSTS).contains(&hosts.len()) {
        return Err(Error::invalid(format!(
            "{source} has {} hosts; declare from 1 to {MAX_HOSTS}",
            hosts.len()
        )));
    }
    let (mut names, mut servers) = (BTreeSet::new(), BTreeSet::new());
    for host in &hosts {
        let server = (&host.address, host.login().port(), host.jump.as_ref().map(|it| &it.address));
        let is_repeated = !names.insert(&host.name) || !servers.insert(server);
        let repeated =
            || "another host has the same name, or address and port; declare each host once".to_owned();
        if let Some(why) = host.problem().or(is_repeated.then(repeated)) {
            return Err(Error::invalid(format!("{source}: `{}`: {why}", excerpt(&host.name))));
        }
    }
    Ok(hosts)
}
