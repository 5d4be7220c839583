//! `Handshake.Hello`: which interfaces a plugin serves, and with which objects.

mod older;

use std::collections::BTreeMap;

use model::Millis;
use model::plugin::PluginClass;
use serde::{Deserialize, Serialize};

use super::event;
use crate::call::Call;
use crate::client::Client;
use crate::error::{Class, Error};
use crate::generation::Generation;
use crate::powers::{self, FENCE};
use crate::reply::Fault;
use crate::rpc;

pub(crate) use older::{answer_implements, answer_types};

/// The handshake of a plugin: its interfaces and objects.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Hello {
    /// Object names by interface, such as `Instance/0.6.1` to `compute`, `disk`. The interfaces of instances and flavors have
    /// these names whatever their version is: the client translates.
    pub interfaces: BTreeMap<String, Vec<String>>,
    /// The generation of the protocol that the plugin speaks.
    pub generation: Generation,
}

impl Hello {
    /// Whether the object `subtype` (empty for the base object) serves this interface. Plugins of a generation that cannot
    /// list their types count as having any, and refuse calls to those that they lack.
    pub fn serves(&self, interface: &str, subtype: &str) -> bool {
        let wanted = if subtype.is_empty() { "." } else { subtype };
        let is_wanted = |name: &String| name == wanted || self.generation.hides_types();
        self.interfaces.get(interface).is_some_and(|objects| objects.iter().any(is_wanted))
    }

    /// Whether it obeys the fence headers.
    pub fn has_fence(&self) -> bool {
        self.interfaces.contains_key(FENCE)
    }

    /// The class that the plugin reports: what can be done after a lost reply.
    pub fn class(&self) -> PluginClass {
        powers::class(self.interfaces.get(FENCE))
    }

    /// The class of one type of the plugin, which may be weaker than that of its other types.
    pub fn class_of(&self, subtype: &str) -> PluginClass {
        let names_it = |it: &String| it.strip_prefix(powers::WITHOUT_TOKENS) == Some(subtype);
        let is_excepted = self.interfaces.get(FENCE).is_some_and(|it| it.iter().any(names_it));
        if is_excepted && self.class().dedupes() { PluginClass::C } else { self.class() }
    }

    /// The listing lag that the plugin reports; none if it reports nothing, or that it never lists everything. With a
    /// fence, the default is no lag.
    pub fn lists_within(&self) -> Option<Millis> {
        match self.interfaces.get(FENCE) {
            Some(fence) => {
                powers::lists_within(fence).map(|lag| lag.max(self.declared(powers::LAG).unwrap_or_default()))
            }
            None => self.declared(powers::LAG),
        }
    }

    /// The shortest time that the plugin wants between two listings; zero if it declares none.
    pub fn listing_interval(&self) -> Millis {
        self.declared(powers::INTERVAL).unwrap_or_default()
    }

    fn declared(&self, key: &str) -> Option<Millis> {
        self.interfaces
            .get(powers::LISTING)?
            .iter()
            .find_map(|it| Millis::parse_go(it.strip_prefix(key)?).ok())
    }

    /// Whether it publishes events.
    pub fn has_events(&self) -> bool {
        self.interfaces.contains_key(event::ID)
    }

    /// Why `subtype` cannot be used as `interface`, with the messages of Docker's InfraKit.
    pub fn lacks(&self, interface: &str, subtype: &str) -> String {
        let (name, version) = interface.split_once('/').unwrap_or((interface, ""));
        if let Some(objects) = self.interfaces.get(interface) {
            return format!("no-plugin:{subtype}; it serves {}", objects.join(", "));
        }
        let other = self.interfaces.keys().find_map(|key| key.strip_prefix(name)?.strip_prefix('/'));
        match other {
            Some(other) => {
                format!("Plugin supports {name} interface version {other}, client requires {version}")
            }
            None => format!("Plugin does not support interface {interface}"),
        }
    }
}

/// The part of its methods before the dot.
pub(crate) const SERVICE: &str = "Handshake";

/// The reply of a plugin that serves these objects.
pub(crate) fn answer(objects: BTreeMap<String, Vec<String>>) -> rpc::Result {
    let named = |names: Vec<String>| {
        Some(names.into_iter().map(|name| Object { name, proxy_for: String::new() }).collect())
    };
    rpc::done(&HelloReply { objects: objects.into_iter().map(|(key, names)| (key, named(names))).collect() })
}

impl Client {
    /// The handshake. Objects come and go, so it should not be cached for long.
    pub async fn hello(&self) -> Result<Hello, Error> {
        self.hello_as(&Call::default()).await
    }

    /// The handshake with fence headers: the plugin rejects earlier leaders from then on.
    ///
    /// A plugin that does not know it is asked in the words of older generations. It takes the time of one call at most, and
    /// changes nothing; a plugin that does not reply is slow, and no older one.
    pub async fn hello_as(&self, call: &Call) -> Result<Hello, Error> {
        let late = |_| Err(Fault::Broken(format!("no reply within {:?}", self.deadline)));
        let said = tokio::time::timeout(self.deadline, self.greet(call)).await.unwrap_or_else(late);
        said.map_err(|fault| fault.into_error(Class::Internal))
    }
}

impl From<HelloReply> for Hello {
    fn from(reply: HelloReply) -> Self {
        let names = |objects: Option<Vec<Object>>| {
            objects.unwrap_or_default().into_iter().map(|object| object.name).collect()
        };
        let interfaces = reply.objects.into_iter().map(|(key, objects)| (key, names(objects))).collect();
        Hello { interfaces, generation: Generation::Hello }
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct HelloReply {
    objects: BTreeMap<String, Option<Vec<Object>>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Object {
    name: String,
    proxy_for: String,
}
