//! `infrakit inventory`: the members' addresses in the formats of other tools.

use api::proto::DiscoveryRequest;
use api::proto::discovery_request::Address;
use clap::{Args, ValueEnum};
use diagnosis::inventory::{Format, inventory};

use super::client;
use crate::global::Global;
use crate::output;
use crate::report::{self, Failure};

#[derive(Args)]
pub(crate) struct InventoryArgs {
    /// Groups to include [default: all]
    #[arg(value_name = "GROUP", value_parser = super::changes::group_name)]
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

pub(crate) async fn run(args: InventoryArgs, global: &Global) -> Result<u8, Failure> {
    let format = match args.format {
        _ if args.list => Format::AnsibleScript,
        InventoryFormat::Ansible => Format::Ansible,
        InventoryFormat::Prometheus => Format::Prometheus,
        InventoryFormat::SshConfig => Format::SshConfig,
        InventoryFormat::Hosts => Format::Hosts,
    };
    let address = match args.address {
        AddressKind::First => Address::First,
        AddressKind::Private => Address::Private,
        AddressKind::Public => Address::Public,
    };
    let request = DiscoveryRequest {
        group: args.groups,
        port: args.port.map(u32::from),
        address: address.into(),
        ready: args.ready,
    };
    let found = inventory(&client(global).await?, &request, format).await?;
    found.warnings.iter().for_each(|it| report::warn(it));
    output::block(found.text.trim_end()).map(|()| 0)
}
