//! `infrakit inventory`: the members' addresses in the formats of other tools.

mod formats;

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::proto as pb;
use clap::{Args, ValueEnum};

use super::client;
use super::group::{about, in_order};
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};
use formats::Host;

#[derive(Args)]
pub(crate) struct InventoryArgs {
    /// Groups to include [default: all]
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,
    /// The format to print
    #[arg(long, value_enum, default_value_t = InventoryFormat::Ansible)]
    format: InventoryFormat,
    /// Which of a member's addresses to use
    #[arg(long, value_enum, default_value_t = AddressKind::First)]
    address: AddressKind,
    /// The port to scrape, or the SSH port [default: 9100 for prometheus, otherwise none]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Include only members that are ready
    #[arg(long)]
    ready: bool,
    /// Act as an Ansible dynamic inventory script, which Ansible calls with --list
    #[arg(long, conflicts_with = "format")]
    list: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum InventoryFormat {
    /// An Ansible inventory file in JSON
    Ansible,
    /// Targets for Prometheus's file_sd_configs
    Prometheus,
    /// Host blocks to include in ~/.ssh/config
    #[value(aliases = ["ssh", "ssh_config"])]
    SshConfig,
    /// Lines for /etc/hosts
    Hosts,
}

#[derive(Clone, Copy, ValueEnum)]
enum AddressKind {
    /// The address that the plugin lists first
    First,
    /// The first address in a private range
    Private,
    /// The first address outside the private ranges
    Public,
}

impl AddressKind {
    fn accepts(self, address: &str) -> bool {
        let is_private = address.parse().is_ok_and(|it| match it {
            // 100.64.0.0/10 is for carrier-grade NAT.
            IpAddr::V4(it) => it.is_private() || it.is_loopback() || it.to_bits() >> 22 == 0x191,
            IpAddr::V6(it) => it.is_unique_local() || it.is_loopback(),
        });
        match self {
            Self::First => true,
            Self::Private => is_private,
            Self::Public => !is_private,
        }
    }
}

pub(crate) async fn run(args: InventoryArgs, global: &Global) -> Result<u8, Failure> {
    let client = client(global).await?;
    let mut names = BTreeSet::from_iter(args.groups.iter().cloned());
    if names.is_empty() {
        let all = client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await?;
        names.extend(all.groups.into_iter().map(|it| it.id));
    }
    let mut groups = Vec::new();
    for name in &names {
        match observed(&client, name).await {
            Err(failure) if failure.exit == report::NOT_FOUND && args.groups.is_empty() => {}
            group => groups.push(group?),
        }
    }
    let hosts = hosts(&groups, &args);
    let text = match args.format {
        _ if args.list => formats::ansible_script(&hosts, args.port),
        InventoryFormat::Ansible => formats::ansible(&hosts, args.port),
        InventoryFormat::Prometheus => formats::prometheus(&hosts, args.port.unwrap_or(9100)),
        InventoryFormat::SshConfig => formats::ssh_config(&hosts, args.port),
        InventoryFormat::Hosts => formats::hosts_file(&hosts),
    };
    output::block(text.trim_end()).map(|()| 0)
}

/// A group with the addresses of its members. A new leader knows none until its first listing, and an inventory that is silently
/// empty would remove all targets.
async fn observed(client: &api::Client, name: &str) -> Result<pb::Group, Failure> {
    for _ in 0..50 {
        let group = client.call(async |c| c.groups().describe(about(name)).await).await?;
        if group.observed_at_ms.is_some() || group.running == 0 {
            return Ok(group);
        }
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    }
    Err(Failure::new(format!(
        "the addresses of group `{name}` are not known, because the leader has not yet received an instance list from the group's instance plugin"
    ))
    .remedy(format!("run `infrakit why {name}` to see the cause, or pass only the names of the other groups")))
}

fn hosts<'a>(groups: &'a [pb::Group], args: &InventoryArgs) -> Vec<Host<'a>> {
    let (mut hosts, mut names) = (Vec::new(), BTreeSet::new());
    for group in groups {
        let is_wanted = |it: &&pb::Slot| match it.state.as_str() {
            "Ready" => true,
            "Deleting" | "Gone" => false,
            _ => !args.ready && !it.instance.is_empty(),
        };
        let mut without_address = Vec::new();
        for slot in in_order(&group.slots).into_iter().filter(is_wanted) {
            let is_usable = |it: &&String| {
                args.address.accepts(it)
                    && (!matches!(args.format, InventoryFormat::Hosts) || it.parse::<IpAddr>().is_ok())
            };
            let Some(address) = slot.addresses.iter().find(is_usable) else {
                without_address.push(slot.slot.as_str());
                continue;
            };
            // A slot has two instances during a replacement.
            let plain = host_name(&format!("{}-{}", group.id, slot.slot));
            let name = match names.insert(plain.clone()) {
                true => plain,
                false => host_name(&format!("{plain}-{}", slot.instance)),
            };
            hosts.push(Host { name, group: &group.id, address, slot });
        }
        if let Some(first) = without_address.first() {
            let count = without_address.len();
            report::warn(&format!(
                "{}: members are left out because they have no address that matches --address: {count} in total, such as slot {first}",
                group.id
            ));
        }
    }
    hosts
}

/// Logical IDs and instance IDs can be any text.
fn host_name(text: &str) -> String {
    text.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).collect()
}
