//! The secrets with which the flavor continues a cluster that someone has set up with kubeadm.

use std::net::IpAddr;

use k8s_openapi::jiff::Timestamp;
use spi::Error;
use types::Opaque;

use crate::keys::KeyKind;
use crate::properties::Properties;
use crate::record::{self, Hardening, Record};
use crate::topology::scope_name;

/// The names and values of the secrets. `properties` are the control plane's, `voters` are the addresses of etcd's members, and
/// `read` returns a file below `/etc/kubernetes/pki`.
pub fn adopted_secrets(
    properties: &Opaque,
    voters: Vec<IpAddr>,
    read: &dyn Fn(&str) -> String,
) -> Result<Vec<(String, String)>, Error> {
    let Properties { cluster, network, .. } = Properties::read(properties)?;
    let name = |last: &str| format!("{}.{last}", scope_name(&cluster));
    let mut secrets = Vec::new();
    for kind in KeyKind::ALL {
        let [public, private] = kind.files();
        let is_authority = kind != KeyKind::ServiceAccount;
        let value =
            if is_authority { format!("{}\n{}\n", read(public), read(private)) } else { read(private) };
        let checked = kind
            .parse(&value)
            .and_then(|it| if is_authority { it.check_authority(Timestamp::now()) } else { Ok(()) });
        checked.map_err(|why| {
            Error::invalid(format!("/etc/kubernetes/pki/{private} and {public} are unusable: {why}"))
        })?;
        secrets.push((name(kind.secret()), value));
    }
    let record = Record { network, established: true, turn: None, voters, hardening: Hardening::default() };
    secrets.push((name(record::SECRET), record.encode()));
    Ok(secrets)
}
