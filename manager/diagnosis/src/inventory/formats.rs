//! The formats of an inventory.

use std::collections::BTreeMap;

use api::proto as pb;
use serde_json::{Map, Value, json};

/// A member. Its name and address contain nothing that any of the formats would interpret.
pub(super) struct Host<'a> {
    pub(super) name: String,
    pub(super) group: &'a str,
    pub(super) address: &'a str,
    pub(super) slot: &'a pb::Slot,
}

impl Host<'_> {
    fn facts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("group", self.group),
            ("slot", &self.slot.slot),
            ("instance", &self.slot.instance),
            ("zone", &self.slot.zone),
        ];
        all.into_iter().filter(|(_, value)| !value.is_empty())
    }

    /// Ansible evaluates variables as Jinja templates, so a value with a brace is left out.
    fn ansible_variables(&self, port: Option<u16>) -> Value {
        let facts = self
            .facts()
            .chain([("state", self.slot.state.as_str())])
            .filter(|(_, value)| !value.contains('{'));
        let mut variables: Map<String, Value> =
            facts.map(|(key, value)| (format!("infrakit_{key}"), value.into())).collect();
        variables.insert("ansible_host".to_owned(), self.address.into());
        variables.extend(port.map(|it| ("ansible_port".to_owned(), it.into())));
        variables.into()
    }
}

/// The hosts by the name of their group, as Ansible accepts it.
fn ansible_groups<'a, 'b>(hosts: &'a [Host<'b>]) -> BTreeMap<String, Vec<&'a Host<'b>>> {
    let mut groups: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for host in hosts {
        let name = host.group.replace(['-', '.'], "_");
        let is_reserved =
            matches!(name.as_str(), "all" | "ungrouped") || name.starts_with(|c: char| c.is_ascii_digit());
        groups.entry(if is_reserved { format!("group_{name}") } else { name }).or_default().push(host);
    }
    groups
}

pub(super) fn ansible(hosts: &[Host<'_>], port: Option<u16>) -> String {
    let group = |(name, hosts): (String, Vec<&Host<'_>>)| {
        let hosts: Map<_, _> = hosts.iter().map(|it| (it.name.clone(), it.ansible_variables(port))).collect();
        (name, json!({ "hosts": hosts }))
    };
    let children: Map<_, _> = ansible_groups(hosts).into_iter().map(group).collect();
    format!("{:#}", json!({"all": {"children": children}}))
}

pub(super) fn ansible_script(hosts: &[Host<'_>], port: Option<u16>) -> String {
    let group = |(name, hosts): (String, Vec<&Host<'_>>)| {
        (name, json!({"hosts": hosts.iter().map(|it| &it.name).collect::<Vec<_>>()}))
    };
    let mut all: Map<_, _> = ansible_groups(hosts).into_iter().map(group).collect();
    let variables: Map<_, _> = hosts.iter().map(|it| (it.name.clone(), it.ansible_variables(port))).collect();
    all.insert("_meta".to_owned(), json!({ "hostvars": variables }));
    format!("{:#}", Value::from(all))
}

/// The state is not a label: a change of it would start new time series.
pub(super) fn prometheus(hosts: &[Host<'_>], port: u16) -> String {
    let target = |host: &Host<'_>| {
        let address =
            if host.address.contains(':') { format!("[{}]", host.address) } else { host.address.to_owned() };
        let labels: Map<_, _> =
            host.facts().map(|(key, value)| (format!("infrakit_{key}"), value.into())).collect();
        json!({"targets": [format!("{address}:{port}")], "labels": labels})
    };
    format!("{:#}", hosts.iter().map(target).collect::<Value>())
}

pub(super) fn ssh_config(hosts: &[Host<'_>], port: Option<u16>) -> String {
    let port = port.map(|it| format!("  Port {it}\n")).unwrap_or_default();
    hosts.iter().map(|it| format!("Host {}\n  HostName {}\n{port}\n", it.name, it.address)).collect()
}

pub(super) fn hosts_file(hosts: &[Host<'_>]) -> String {
    hosts.iter().map(|it| format!("{} {}\n", it.address, it.name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_from_a_provider_is_not_evaluated_and_ipv6_gets_brackets() {
        let slot =
            pb::Slot { slot: "0".into(), zone: "{{ lookup('pipe', 'id') }}".into(), ..Default::default() };
        let hosts = [Host { name: "all-0".into(), group: "all", address: "2001:db8::1", slot: &slot }];
        for text in [ansible(&hosts, None), ansible_script(&hosts, None)] {
            assert!(text.contains("\"group_all\"") && !text.contains("lookup"), "{text}");
        }
        assert!(prometheus(&hosts, 9100).contains("\"[2001:db8::1]:9100\""));
    }
}
