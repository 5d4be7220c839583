//! The properties of a group, as in Docker's InfraKit, and everything that can be wrong with them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::{Allocation, Opaque};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use spi::Error;

use crate::address::{Address, Written as WrittenAddress};
use crate::engine::Role;
use crate::link;

/// The managers or the workers of one Docker Swarm.
#[derive(Debug, Clone, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(extend("required" = ["SwarmJoinIP"]))]
pub(crate) struct Written {
    /// What instances get attached, by logical id, or `*` for all.
    #[serde(rename = "Attachments")]
    attachments: Option<BTreeMap<String, Vec<Attached>>>,
    /// The URL of a template of the boot script, in place of the built-in one. The plugin's option `scripts` says which it may
    /// read.
    #[serde(rename = "InitScriptTemplateURL")]
    script: Option<String>,
    /// The address of the manager that makes the Swarm; the others join it.
    #[serde(rename = "SwarmJoinIP")]
    join_ip: Option<String>,
    /// Labels of the engines, beside those that are there.
    #[serde(rename = "EngineLabels")]
    labels: Option<BTreeMap<String, String>>,
    /// The engine to ask, which has to be a manager, or the one that becomes the first; by default that of the plugin.
    #[serde(rename = "Docker")]
    docker: Option<WrittenAddress>,
}

/// What is attached to an instance.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Attached {
    /// Its id.
    #[serde(rename = "ID")]
    pub(crate) id: String,
    /// Its type.
    #[serde(rename = "Type")]
    pub(crate) kind: String,
}

/// The key of what every instance gets attached.
const EVERYBODY: &str = "*";

/// Properties that are right by themselves.
#[derive(Debug, Clone)]
pub(crate) struct Properties {
    /// As they are written, for templates.
    pub(crate) written: Written,
    attachments: BTreeMap<String, Vec<Attached>>,
    /// The template of the script, unless it is the built-in one.
    pub(crate) script: Option<String>,
    /// The manager that makes the Swarm, and that others join.
    pub(crate) join: IpAddr,
    pub(crate) labels: BTreeMap<String, String>,
    /// Without it, the engine that the plugin was given.
    pub(crate) engine: Option<Address>,
}

impl Properties {
    pub(crate) fn read(properties: &Opaque) -> Result<Self, Error> {
        let written = if properties.is_null() {
            Written::default()
        } else {
            let properties = spi::secrets::decode_except(properties, "InitScriptTemplateURL");
            spi::properties::read_opaque::<Written>("swarm properties", &properties)?
        };
        let mut wrong = Vec::new();
        let join = written.join_ip.as_deref().unwrap_or_default();
        let join_ip = join.parse().map_err(|_| match join {
            "" => {
                "SwarmJoinIP: it is missing; write the address of the manager that makes the Swarm".to_owned()
            }
            _ => format!("SwarmJoinIP: `{join}` is not an IP address; write one, without a port"),
        });
        let labels = written.labels.clone().unwrap_or_default();
        wrong.extend(labels.iter().filter_map(|(key, value)| wrong_label(key, value)));
        let engine =
            written.docker.as_ref().map(|it| Address::read(it).map_err(|why| format!("Docker.{why}")));
        let engine = engine.transpose();
        let attachments = written.attachments.clone().unwrap_or_default();
        wrong.extend(wrong_attachments(&attachments));
        let script = written.script.clone().filter(|url| !url.is_empty());
        match (join_ip, engine) {
            (Ok(join), Ok(engine)) if wrong.is_empty() => {
                Ok(Self { written, attachments, script, join, labels, engine })
            }
            (join, engine) => {
                wrong.splice(0..0, [join.err(), engine.err()].into_iter().flatten());
                Err(refused(&wrong))
            }
        }
    }

    /// Whether a group of this role may be allocated so.
    pub(crate) fn check(&self, role: Role, allocation: &Allocation) -> Result<(), Error> {
        let ids: Vec<&str> = match allocation {
            Allocation::Size(_) => Vec::new(),
            Allocation::LogicalIds(ids) => ids.iter().map(|id| id.as_str()).collect(),
        };
        let mut wrong = match role {
            Role::Manager => self.wrong_managers(&ids),
            Role::Worker if ids.iter().any(|id| self.is_first(id)) => vec![format!(
                "SwarmJoinIP: {} is one of these workers; write the address of a manager",
                self.join
            )],
            Role::Worker => Vec::new(),
        };
        for key in self.attachments.keys().filter(|key| *key != EVERYBODY && !ids.contains(&key.as_str())) {
            wrong.push(format!(
                "Attachments.{key}: it is not among the LogicalIDs; write one of them, or `*` for all"
            ));
        }
        if wrong.is_empty() { Ok(()) } else { Err(refused(&wrong)) }
    }

    fn wrong_managers(&self, ids: &[&str]) -> Vec<String> {
        let mut wrong = Vec::new();
        if ids.is_empty() {
            let why = "LogicalIDs: there are none, and each manager needs a lasting address; write the IP addresses of 1, 3 or 5 managers";
            return vec![why.to_owned()];
        }
        let mut seen = BTreeSet::new();
        for id in ids {
            match id.parse::<IpAddr>() {
                Err(_) => wrong.push(format!(
                    "LogicalIDs: `{id}` is not an IP address, and the other managers need one; write it without a port"
                )),
                Ok(address) if !seen.insert(address) => {
                    wrong.push(format!("LogicalIDs: {id} is there twice; every manager needs its own address"));
                }
                Ok(_) => {}
            }
        }
        if ids.len().is_multiple_of(2) {
            let (one, less, more) = (ids.len(), ids.len() - 1, ids.len() + 1);
            wrong.push(format!(
                "LogicalIDs: {one} managers tolerate the loss of no more than {less} do, and split more easily; write {less} or {more}"
            ));
        }
        if !ids.iter().any(|id| self.is_first(id)) {
            wrong.push(format!(
                "SwarmJoinIP: {} is none of the LogicalIDs, so that nobody would make the Swarm; write one of them",
                self.join
            ));
        }
        wrong
    }

    /// Whether this is the manager that makes the Swarm.
    pub(crate) fn is_first(&self, logical_id: &str) -> bool {
        logical_id.parse::<IpAddr>().is_ok_and(|address| address == self.join)
    }

    /// Whether instances of both are alike, once they have joined.
    pub(crate) fn makes_the_same(&self, other: &Self) -> bool {
        let of = |it: &Self| (it.attachments.clone(), it.labels.clone(), it.script.clone());
        of(self) == of(other)
    }

    /// What an instance gets attached.
    pub(crate) fn attached(&self, logical_id: Option<&str>) -> impl Iterator<Item = &Attached> {
        let own = logical_id.and_then(|id| self.attachments.get(id));
        own.into_iter().chain(self.attachments.get(EVERYBODY)).flatten()
    }
}

fn refused(wrong: &[String]) -> Error {
    Error::invalid(format!("swarm: {}", wrong.join("; ")))
}

/// The beginnings of labels that an engine keeps for itself.
const RESERVED: [&str; 3] = ["com.docker.", "io.docker.", "org.dockerproject."];

fn wrong_label(key: &str, value: &str) -> Option<String> {
    let is_odd = |c: char| c.is_whitespace() || c.is_control() || c == '=';
    let why = if key.is_empty() {
        "its name is empty".to_owned()
    } else if key.contains(is_odd) {
        "its name has a blank or `=` in it".to_owned()
    } else if value.contains(char::is_control) {
        "its value has more than one line, or a control character".to_owned()
    } else if key.starts_with(link::KEY) {
        format!("labels that begin with `{}` say which machine a node is", link::KEY)
    } else {
        let reserved = RESERVED.iter().find(|reserved| key.starts_with(*reserved))?;
        format!("engines refuse names that begin with `{reserved}`")
    };
    Some(format!("EngineLabels.{}: {why}; choose another", key.escape_debug()))
}

fn wrong_attachments(attachments: &BTreeMap<String, Vec<Attached>>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut wrong = Vec::new();
    for (key, attached) in attachments.iter().flat_map(|(key, all)| all.iter().map(move |it| (key, it))) {
        if attached.id.is_empty() || attached.kind.is_empty() {
            wrong.push(format!("Attachments.{key}: an attachment needs an ID and a Type"));
        } else if !seen.insert(&attached.id) {
            wrong.push(format!(
                "Attachments.{key}: `{}` is attached twice; give each its own ID",
                attached.id
            ));
        }
    }
    wrong
}

#[cfg(test)]
mod tests;
