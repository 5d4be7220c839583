//! The properties of a group, as in Docker's InfraKit, and everything that can be wrong with them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use spi::Error;
use spi::boot::BootService;
use spi::steps::Step;
use types::{Allocation, Opaque};

use crate::address::{Address, Written as WrittenAddress};
use crate::engine::Role;
use crate::hardware::{Capacity, Gpus, MISSING_LABEL, MODEL_LABEL};
use crate::install::Installation;
use crate::{address_pool, daemon_config, link};

/// The settings for a group of Docker Swarm managers (`swarm/manager`) or workers (`swarm/worker`).
#[derive(Debug, Clone, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(extend("if" = {"required": ["BootService"]}, "else" = {"required": ["SwarmJoinIP"]}))]
pub(crate) struct Written {
    /// Resources, such as volumes, for the instance plugin to attach. Each key selects the member that gets
    /// the resources: an ID from `Allocation.LogicalIDs`, or `*` for all members.
    #[serde(rename = "Attachments")]
    attachments: Option<BTreeMap<String, Vec<Attached>>>,
    /// The URL of a boot script template to use instead of the built-in script. The URL must be allowed by
    /// the plugin's `scripts` option.
    #[serde(rename = "InitScriptTemplateURL")]
    script: Option<String>,
    /// The IP address, without a port, of the manager that initializes the Swarm and that other nodes join.
    /// In a manager group, the address must be listed in `Allocation.LogicalIDs`. With `BootService`, only
    /// managers with `LogicalIDs` need it; otherwise it is required.
    #[serde(rename = "SwarmJoinIP")]
    join_ip: Option<String>,
    /// Labels to add to Docker Engine on each machine. Existing labels are kept. With the agent, a change replaces no machine.
    #[serde(rename = "EngineLabels")]
    labels: Option<BTreeMap<String, String>>,
    /// Labels of the Swarm's nodes, for constraints such as `node.labels.tier==db`. A change replaces no machine. Labels that were
    /// set with `docker node update` are kept.
    #[serde(rename = "NodeLabels", skip_serializing_if = "Option::is_none")]
    node_labels: Option<BTreeMap<String, String>>,
    /// The Docker Engine through which the plugin manages the Swarm. It must be a Swarm manager, or the
    /// machine that will become the first manager. Defaults to the plugin's `host` option.
    #[serde(rename = "Docker")]
    docker: Option<WrittenAddress>,
    /// The size of one member, for an autoscaler. It is used until the autoscaler has measured a ready
    /// member.
    #[serde(rename = "Capacity", skip_serializing_if = "Option::is_none")]
    capacity: Option<Capacity>,
    /// The NVIDIA GPUs of each member. The boot script announces them to the Swarm as generic resources of
    /// the kind `GPU`, and a member that loses one becomes unhealthy.
    #[serde(rename = "GPUs", skip_serializing_if = "Option::is_none")]
    gpus: Option<Gpus>,
    /// For managers: the IPv4 range from which the Swarm allocates overlay subnets. It is used only when the
    /// Swarm is created. The default is Docker's 10.0.0.0/8 or, if that contains a manager, a /12 in its other half.
    #[serde(rename = "AddressPool", skip_serializing_if = "Option::is_none")]
    address_pool: Option<String>,
    /// Makes new machines fetch their boot steps from the managers, and report their progress. Set it to `{}` for the defaults.
    #[serde(rename = "BootService", skip_serializing_if = "Option::is_none")]
    pub(crate) boot_service: Option<BootService>,
    /// How the boot service installs and configures Docker Engine. Requires `BootService`.
    #[serde(rename = "Engine", skip_serializing_if = "Option::is_none")]
    pub(crate) installation: Option<Installation>,
}

/// A resource to attach to an instance.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub(crate) struct Attached {
    /// The ID of the resource, such as a volume name. The instance plugin interprets it.
    #[serde(rename = "ID")]
    pub(crate) id: String,
    /// The type of the resource, such as `volume`. The instance plugin defines the valid types.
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
    pub(crate) join: Option<IpAddr>,
    /// `EngineLabels`, and the label with the model of the GPUs.
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) node_labels: BTreeMap<String, String>,
    pub(crate) address_pool: Option<ipnet::Ipv4Net>,
    pub(crate) capacity: Capacity,
    pub(crate) gpus: Option<Gpus>,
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
        let script = written.script.clone().filter(|url| !url.is_empty());
        let join_ip = match written.join_ip.as_deref().unwrap_or_default() {
            "" if written.boot_service.is_some() => Ok(None),
            "" => Err("SwarmJoinIP: this field is required; write the IP address of the manager that \
                 initializes the Swarm, or set BootService"
                .to_owned()),
            join => join.parse().map(Some).map_err(|_| {
                format!("SwarmJoinIP: `{join}` is not an IP address; write an IP address without a port")
            }),
        };
        wrong.extend(written.installation.iter().flat_map(Installation::problems));
        if written.installation.is_some() && (written.boot_service.is_none() || script.is_some()) {
            wrong.push("Engine: this field works only with the built-in boot script; set BootService on this flavor, and do not set InitScriptTemplateURL".to_owned());
        }
        let mut labels = written.labels.clone().unwrap_or_default();
        wrong.extend(labels.iter().filter_map(|(key, value)| wrong_label("EngineLabels", key, value)));
        let node_labels = written.node_labels.clone().unwrap_or_default();
        // A cluster has the same labels in both fields, and a mistake in them is reported once.
        let own_labels = node_labels.iter().filter(|(key, value)| labels.get(*key) != Some(*value));
        wrong.extend(own_labels.filter_map(|(key, value)| wrong_label("NodeLabels", key, value)));
        let (capacity, gpus) = (written.capacity.clone().unwrap_or_default(), written.gpus.clone());
        wrong.extend(capacity.problems().into_iter().chain(gpus.iter().flat_map(Gpus::problems)));
        let model = gpus.as_ref().and_then(|it| it.model.clone());
        if model.is_some_and(|model| labels.insert(MODEL_LABEL.to_owned(), model).is_some()) {
            wrong.push(format!("EngineLabels.{MODEL_LABEL}: GPUs.Model sets this label; remove one of them"));
        }
        let engine =
            written.docker.as_ref().map(|it| Address::read(it).map_err(|why| format!("Docker.{why}")));
        let engine = engine.transpose();
        let attachments = written.attachments.clone().unwrap_or_default();
        wrong.extend(wrong_attachments(&attachments));
        let address_pool = written
            .address_pool
            .as_deref()
            .and_then(|it| address_pool::parse(it).map_err(|why| wrong.push(why)).ok());
        match (join_ip, engine) {
            (Ok(join), Ok(engine)) if wrong.is_empty() => Ok(Self {
                written,
                attachments,
                script,
                join,
                labels,
                node_labels,
                address_pool,
                capacity,
                gpus,
                engine,
            }),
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
        let mut wrong = match (role, self.join) {
            (Role::Manager, Some(join)) => self.wrong_managers(join, &ids),
            (Role::Manager, None) if !ids.is_empty() => {
                vec!["SwarmJoinIP: managers with LogicalIDs need it; write one of the LogicalIDs, or use Allocation.Size".to_owned()]
            }
            (Role::Manager, None) if allocation.count().is_multiple_of(2) => {
                vec![format!(
                    "Allocation.Size: the number of managers must be odd, but is {}; write 1, 3 or 5",
                    allocation.count()
                )]
            }
            (Role::Worker, Some(join)) if ids.iter().any(|id| self.is_first(id)) => {
                vec![format!("SwarmJoinIP: {join} is a worker in this group; write the address of a manager")]
            }
            (Role::Manager | Role::Worker, _) => Vec::new(),
        };
        for key in self.attachments.keys().filter(|key| *key != EVERYBODY && !ids.contains(&key.as_str())) {
            wrong.push(format!(
                "Attachments.{key}: the key is not in LogicalIDs; write a logical ID of the group, or \
                 `*` for all members"
            ));
        }
        if wrong.is_empty() { Ok(()) } else { Err(refused(&wrong)) }
    }

    fn wrong_managers(&self, join: IpAddr, ids: &[&str]) -> Vec<String> {
        let mut wrong = Vec::new();
        if ids.is_empty() {
            let why = "LogicalIDs: required, because each manager needs a fixed address; write the IP \
                 addresses of 1, 3 or 5 managers, or replace SwarmJoinIP with BootService";
            return vec![why.to_owned()];
        }
        let mut seen = BTreeSet::new();
        for id in ids {
            match id.parse::<IpAddr>() {
                Err(_) => wrong.push(format!(
                    "LogicalIDs: `{id}` is not an IP address; write the manager's IP address without a \
                     port"
                )),
                Ok(address) if !seen.insert(address) => {
                    wrong.push(format!(
                        "LogicalIDs: {id} is listed twice; every manager needs its own address"
                    ));
                }
                Ok(address) if self.address_pool.is_some_and(|it| address_pool::contains(it, address)) => {
                    wrong.push(format!("AddressPool: the range contains the manager {id}; choose a range outside the machines' network"));
                }
                Ok(_) => {}
            }
        }
        if ids.len().is_multiple_of(2) {
            let (one, less, more) = (ids.len(), ids.len() - 1, ids.len() + 1);
            wrong.push(format!(
                "LogicalIDs: the number of managers must be odd, because {one} managers tolerate no more \
                 failures than {less}; write {less} or {more} addresses"
            ));
        }
        if !ids.iter().any(|id| self.is_first(id)) {
            wrong.push(format!(
                "SwarmJoinIP: {join} is not in LogicalIDs, so no manager would initialize the Swarm; write \
                 one of the LogicalIDs"
            ));
        }
        wrong
    }

    /// Whether this is the manager that makes the Swarm.
    pub(crate) fn is_first(&self, logical_id: &str) -> bool {
        logical_id.parse::<IpAddr>().is_ok_and(|address| Some(address) == self.join)
    }

    /// Whether the agent can maintain the engine. A user's own script may set it up in another way.
    fn has_steps(&self) -> bool {
        self.written.boot_service.is_some() && self.script.is_none()
    }

    pub(crate) fn steps(&self) -> Vec<Step> {
        if !self.has_steps() {
            return Vec::new();
        }
        let installation = self.installation();
        vec![
            daemon_config::step(&self.labels, installation.mirrors().unwrap_or_default()),
            installation.component(),
        ]
    }

    fn installation(&self) -> Installation {
        self.written.installation.clone().unwrap_or_default()
    }

    /// Whether an instance becomes like a new one of `other`, once it has been given the steps and node labels of `other`.
    pub(crate) fn makes_the_same(&self, other: &Self) -> bool {
        self.attachments == other.attachments
            && self.script == other.script
            && self.gpus == other.gpus
            && self.written.boot_service == other.written.boot_service
            && self.installation().can_become(&other.installation())
            && (self.has_steps() || self.labels == other.labels)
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

fn wrong_label(field: &str, key: &str, value: &str) -> Option<String> {
    let is_odd = |c: char| c.is_whitespace() || c.is_control() || c == '=';
    let why = if key.is_empty() {
        "the label name is empty".to_owned()
    } else if key.contains(is_odd) {
        "the label name contains whitespace or `=`".to_owned()
    } else if value.contains(char::is_control) {
        "the label value contains a line break or control character".to_owned()
    } else if key.starts_with(link::KEY) {
        format!("labels that begin with `{}` are reserved for linking nodes to instances", link::KEY)
    } else if key == MISSING_LABEL {
        "this label is reserved for reporting failed GPUs".to_owned()
    } else {
        let reserved = RESERVED.iter().find(|reserved| key.starts_with(*reserved))?;
        format!("Docker Engine reserves labels that begin with `{reserved}`")
    };
    Some(format!("{field}.{}: {why}; change or remove the label", key.escape_debug()))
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
