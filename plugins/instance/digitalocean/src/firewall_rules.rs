//! The properties of `digitalocean/firewall`, and its document in the API.
//!
//! A firewall cannot have tags of its own: its field `tags` selects Droplets. The tags by which the managers recognize it are therefore
//! further destinations of the outbound rule for ICMP, where they have no effect, because that rule allows every address.

use std::collections::BTreeSet;

use cloud::json::{compact, items, strings, text};
use cloud::{Properties, refused};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use spi::Error;

pub(crate) const EVERYWHERE: [&str; 2] = ["0.0.0.0/0", "::/0"];
/// The API's way to write every port.
pub(crate) const ALL_PORTS: &str = "0";
pub(crate) const PROTOCOLS: [&str; 3] = ["icmp", "tcp", "udp"];
const MAX_TAGS: usize = 5;
const MAX_INBOUND_RULES: usize = 50 - PROTOCOLS.len();

/// A cloud firewall. It allows all outbound traffic.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct FirewallProperties {
    /// The firewall applies to every Droplet with one of these DigitalOcean tags.
    droplet_tags: Vec<String>,
    /// What may reach those Droplets, at their public and their private addresses.
    inbound_rules: Vec<InboundRule>,
}

#[derive(Deserialize, Serialize, JsonSchema)]
struct InboundRule {
    /// `tcp`, `udp` or `icmp`.
    protocol: String,
    /// A port, a range such as `8000-9000`, or `0` for all.
    ports: String,
    sources: Sources,
}

#[derive(Deserialize, Serialize, JsonSchema)]
struct Sources {
    /// IP addresses and ranges.
    #[serde(default)]
    addresses: Vec<String>,
    /// The Droplets with these tags.
    #[serde(default)]
    tags: Vec<String>,
}

impl Properties for FirewallProperties {
    const KIND: &'static str = "digitalocean/firewall";

    fn check(&self) -> Result<(), Error> {
        if self.droplet_tags.len() > MAX_TAGS {
            return Err(refused(
                "droplet_tags",
                format!("there are more than {MAX_TAGS} tags"),
                "remove some",
            ));
        }
        if self.inbound_rules.len() > MAX_INBOUND_RULES {
            let what = format!("there are more than {MAX_INBOUND_RULES} rules");
            return Err(refused("inbound_rules", what, "move some to a second firewall"));
        }
        match self.inbound_rules.iter().position(|it| !PROTOCOLS.contains(&it.protocol.as_str())) {
            Some(at) => Err(refused(
                &format!("inbound_rules[{at}].protocol"),
                "unknown protocol",
                "write tcp, udp or icmp",
            )),
            None => Ok(()),
        }
    }
}

impl FirewallProperties {
    /// The body of a creation or an update.
    pub(crate) fn document(&self, name: &str, own_tags: &[String]) -> Value {
        let outbound = PROTOCOLS.map(|protocol| {
            let destinations =
                json!({"addresses": EVERYWHERE, "tags": (protocol == "icmp").then_some(own_tags)});
            json!({"protocol": protocol, "ports": ALL_PORTS, "destinations": destinations})
        });
        compact(
            json!({"name": name, "tags": self.droplet_tags, "inbound_rules": self.inbound_rules, "outbound_rules": outbound}),
        )
    }
}

/// The encoded tags of the firewall itself.
pub(crate) fn own_tags(document: &Value) -> Vec<String> {
    let rules = items(&document["outbound_rules"]).iter().filter(|it| it["protocol"] == "icmp");
    rules.flat_map(|it| strings(&it["destinations"]["tags"])).collect()
}

/// Every tag that a document refers to.
pub(crate) fn named_tags(document: &Value) -> BTreeSet<String> {
    let sources = items(&document["inbound_rules"]).iter().flat_map(|it| strings(&it["sources"]["tags"]));
    sources.chain(strings(&document["tags"])).chain(own_tags(document)).collect()
}

/// What a firewall does, such as `the rule for tcp 22 from 203.0.113.7`, regardless of order and grouping.
pub(crate) fn effects(document: &Value) -> BTreeSet<String> {
    let targets = strings(&document["tags"]);
    let mut all = BTreeSet::from_iter(targets.iter().map(|it| format!("the Droplet tag `{it}`")));
    for (list, side, word) in [("inbound_rules", "sources", "from"), ("outbound_rules", "destinations", "to")]
    {
        for rule in items(&document[list]) {
            let denial = if rule["action"] == "deny" { "denying " } else { "" };
            let traffic = format!("{denial}{} {}", text(&rule["protocol"]), text(&rule["ports"]));
            for peer in rule[side].as_object().into_iter().flat_map(|it| it.values()).flat_map(strings) {
                let single = if peer.contains(':') { "/128" } else { "/32" };
                all.insert(format!("the rule for {traffic} {word} {}", peer.trim_end_matches(single)));
            }
        }
    }
    all
}
