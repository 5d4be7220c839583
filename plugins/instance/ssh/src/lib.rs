//! Existing hosts, reached through the system's `ssh`. Creating an instance claims a free host, and destroying it resets the host.
//!
//! The plugin stores nothing locally. Each host has its own record, which changes only by compare-and-swap, and copies of the other
//! hosts' records. A claim is copied before it is made, so a new process knows what an unreachable host may hold.

mod claiming;
mod cluster;
mod declaration;
mod failure;
mod fleet;
mod host;
mod instances;
mod key_file;
mod listing;
mod probe;
mod record;
mod session;

use std::sync::Arc;
use std::time::Duration;

use spi::{Kind, KindOption, NotMade, Plugin, Schema, Setup};

use crate::claiming::SshProperties;
pub use crate::cluster::ClusterBlueprint;

/// Longer than the reboot of most servers.
const ABANDON_AFTER: Duration = Duration::from_secs(300);

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "ssh",
    summary: "claims existing hosts over SSH, and resets them when they are released",
    options: &[
        KindOption {
            key: "hosts",
            summary: "YAML or JSON file that declares the hosts; required",
            variable: None,
        },
        KindOption {
            key: "key-file",
            summary: "private key without a passphrase [default: the SSH agent and ssh's default keys]",
            variable: None,
        },
        KindOption {
            key: "abandon-after",
            summary: "how long a host must be unreachable before its member can be destroyed without first resetting the host, or `never` [default: 5m]",
            variable: None,
        },
    ],
    schema: Schema::of::<Option<SshProperties>>("1.0.0")
        .with_check(|it, _| SshProperties::read(it).map(|_| Vec::new())),
    make: |setup| Box::pin(async move { make(&setup) }),
};

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let file = setup.options.get("hosts").ok_or_else(|| {
        NotMade::Options("hosts: no hosts are declared; pass their file with --set hosts=FILE".to_owned())
    })?;
    let (hosts, content) = declaration::read(file)?;
    let instances = Arc::new(instances::SshInstances::new(
        hosts,
        session::Connector::new(setup.options.get("key-file"))?,
        setup.period("abandon-after", ABANDON_AFTER)?,
    ));
    Ok(Plugin::default()
        .with_instances("", instances.clone())
        .with_preflight(instances)
        .knowing_tokens()
        .restarting()
        .listing_within(types::Millis(0))
        .listing_hosts_of(&content)
        .with_logs())
}
