//! `hetzner/firewall`: rules for the public interfaces of servers, which change in place.

use std::collections::BTreeSet;

use cloud::json::{compact, items, non_empty, strings, text};
use cloud::refused;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::properties::read_opaque;
use spi::{ChangeMethod, Error};
use types::Opaque;

use super::definition::{Correction, Definition};
use crate::project::Collection;
use crate::ranges;

pub(super) const DEFINITION: Definition = Definition {
    change_method: |_, _| ChangeMethod::InPlace,
    corrections,
    ..Definition::new::<Firewall>("firewall", Collection("/firewalls"), request, &["rules"])
};

const MAX_RULES: usize = 50;

#[derive(Deserialize, JsonSchema)]
struct Firewall {
    rules: Vec<Rule>,
}

#[derive(Deserialize, JsonSchema)]
struct Rule {
    direction: String,
    protocol: String,
    /// A number or a string.
    #[serde(default)]
    port: Value,
    #[serde(default)]
    source_ips: Vec<String>,
    #[serde(default)]
    destination_ips: Vec<String>,
    description: Option<String>,
}

fn request(properties: &Opaque) -> Result<Value, Error> {
    let Firewall { rules } = read_opaque("hetzner/firewall", properties)?;
    if rules.len() > MAX_RULES {
        let what = format!("a firewall can have at most {MAX_RULES} rules");
        return Err(refused("rules", what, "move some to a second firewall"));
    }
    let rules = rules.iter().enumerate().map(|(at, it)| it.request(at));
    Ok(json!({"rules": rules.collect::<Result<Vec<_>, _>>()?}))
}

impl Rule {
    fn request(&self, at: usize) -> Result<Value, Error> {
        let wrong =
            |field: &str, what: &str, remedy: &str| refused(&format!("rules[{at}].{field}"), what, remedy);
        let (side, peers, others) = match self.direction.as_str() {
            "in" => ("source_ips", &self.source_ips, &self.destination_ips),
            "out" => ("destination_ips", &self.destination_ips, &self.source_ips),
            _ => return Err(wrong("direction", "unknown direction", "write `in` or `out`")),
        };
        if peers.is_empty() || !others.is_empty() {
            let what = "an `in` rule needs `source_ips`, an `out` rule needs `destination_ips`, and no rule can have both";
            return Err(wrong(side, what, "write a list such as [203.0.113.7/32]"));
        }
        for peer in peers {
            ranges::parse(&format!("rules[{at}].{side}"), peer)?;
        }
        let port = text(&self.port);
        match self.protocol.as_str() {
            "tcp" | "udp" if port_range(&port).is_none() => {
                Err(wrong("port", "tcp and udp need a valid port", "write it like 443 or 8000-8100"))
            }
            "icmp" | "esp" | "gre" if !self.port.is_null() => {
                Err(wrong("port", "this protocol has no ports", "remove the field"))
            }
            "tcp" | "udp" | "icmp" | "esp" | "gre" => Ok(compact(json!({
                "direction": self.direction,
                "protocol": self.protocol,
                "port": non_empty(&port),
                side: peers,
                "description": self.description,
            }))),
            _ => Err(wrong("protocol", "unknown protocol", "write tcp, udp, icmp, esp or gre")),
        }
    }
}

fn port_range(text: &str) -> Option<(u16, u16)> {
    let (first, last) =
        if text == "any" { ("1", "65535") } else { text.split_once('-').unwrap_or((text, text)) };
    Some((first.parse().ok()?, last.parse().ok()?)).filter(|(first, last)| (1..=*last).contains(first))
}

/// What a firewall allows, such as `tcp 22 from 203.0.113.7/32`, regardless of order, grouping and spelling.
fn permissions(firewall: &Value) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for rule in items(&firewall["rules"]) {
        let ports = match port_range(&text(&rule["port"])) {
            Some((first, last)) if first == last => format!(" {first}"),
            Some((first, last)) => format!(" {first}-{last}"),
            None => String::new(),
        };
        let (word, side) =
            if rule["direction"] == "in" { ("from", "source_ips") } else { ("to", "destination_ips") };
        for peer in strings(&rule[side]) {
            let peer = peer.parse::<IpNet>().map_or(peer, |it| it.to_string());
            all.insert(format!("{}{ports} {word} {peer}", text(&rule["protocol"])));
        }
    }
    all
}

/// The rules are sent even without a difference, because the API also shows rules that it has failed to apply to a server.
fn corrections(_: &Value, to: &Value, actual: &Value) -> Vec<Correction> {
    let (wanted, actual) = (permissions(to), permissions(actual));
    let missing = wanted.difference(&actual).map(|it| format!("the rule for {it} is missing"));
    let extra = actual.difference(&wanted).map(|it| format!("it has an extra rule for {it}"));
    vec![Correction { differences: missing.chain(extra).collect(), command: "set_rules", body: to.clone() }]
}
