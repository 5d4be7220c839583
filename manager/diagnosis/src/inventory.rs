//! The addresses of members in the formats of other tools.

mod formats;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use api::proto::discovery_request::Address;
use api::{Client, Code, Error, proto as pb};

use crate::order::in_order;
use crate::reads;
use formats::Host;

/// The port of Prometheus's node exporter.
const SCRAPE_PORT: u16 = 9100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Ansible,
    AnsibleScript,
    Prometheus,
    SshConfig,
    Hosts,
}

pub struct Inventory {
    pub text: String,
    /// About members that were left out.
    pub warnings: Vec<String>,
}

pub async fn inventory(
    client: &Client,
    request: &pb::DiscoveryRequest,
    format: Format,
) -> Result<Inventory, Error> {
    let valid_port = |port: u32| {
        let invalid = || Error::new(Code::Invalid, format!("port {port} is not between 1 and 65535"));
        u16::try_from(port).ok().filter(|it| *it > 0).ok_or_else(invalid)
    };
    let port = request.port.map(valid_port).transpose()?;
    let mut names = BTreeSet::from_iter(request.group.iter().cloned());
    if names.is_empty() {
        names.extend(reads::groups(client).await?.into_iter().map(|it| it.id));
    }
    let mut groups = Vec::new();
    for name in &names {
        match observed(client, name).await {
            Err(error) if error.code == Code::NotFound && request.group.is_empty() => {}
            group => groups.push(group?),
        }
    }
    let (hosts, warnings) = hosts(&groups, request, format);
    let text = match format {
        Format::AnsibleScript => formats::ansible_script(&hosts, port),
        Format::Ansible => formats::ansible(&hosts, port),
        Format::Prometheus => formats::prometheus(&hosts, port.unwrap_or(SCRAPE_PORT)),
        Format::SshConfig => formats::ssh_config(&hosts, port),
        Format::Hosts => formats::hosts_file(&hosts),
    };
    Ok(Inventory { text, warnings })
}

/// A group with the addresses of its members. A new leader knows none until its first listing, and an inventory that is silently
/// empty would remove all targets.
async fn observed(client: &Client, name: &str) -> Result<pb::Group, Error> {
    for _ in 0..50 {
        let group = reads::group(client, name).await?;
        if group.observed_at_ms.is_some() || group.running == 0 {
            return Ok(group);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(Error::new(Code::Busy, format!(
        "the addresses of group `{name}` are not known, because the leader has not yet received an instance list from the group's instance plugin"
    ))
    .remedy(format!("run `infrakit why {name}` to see the cause, or pass only the names of the other groups")))
}

fn is_of_kind(address: &str, kind: Address) -> bool {
    let is_private = address.parse().is_ok_and(|it| match it {
        // 100.64.0.0/10 is for carrier-grade NAT.
        IpAddr::V4(it) => it.is_private() || it.is_loopback() || it.to_bits() >> 22 == 0x191,
        IpAddr::V6(it) => it.is_unique_local() || it.is_loopback(),
    });
    match kind {
        Address::First => true,
        Address::Private => is_private,
        Address::Public => !is_private,
    }
}

fn hosts<'a>(
    groups: &'a [pb::Group],
    request: &pb::DiscoveryRequest,
    format: Format,
) -> (Vec<Host<'a>>, Vec<String>) {
    let (mut hosts, mut names, mut warnings) = (Vec::new(), BTreeSet::new(), Vec::new());
    for group in groups {
        let is_wanted = |it: &&pb::Slot| match it.state.as_str() {
            "Ready" => true,
            "Deleting" | "Gone" => false,
            _ => !request.ready && !it.instance.is_empty(),
        };
        let mut without_address = Vec::new();
        for slot in in_order(&group.slots).into_iter().filter(is_wanted) {
            let is_usable = |it: &&String| {
                is_of_kind(it, request.address()) && (format != Format::Hosts || it.parse::<IpAddr>().is_ok())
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
            warnings.push(format!(
                "{}: members are left out because they have no address that matches --address: {count} in total, such as slot {first}",
                group.id
            ));
        }
    }
    (hosts, warnings)
}

/// Logical IDs and instance IDs can be any text.
fn host_name(text: &str) -> String {
    text.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).collect()
}
