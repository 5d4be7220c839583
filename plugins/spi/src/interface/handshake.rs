//! `Handshake.Hello`: which interfaces a plugin serves, and with which objects. Plugins and clients of v0.5 of Docker's
//! InfraKit use `Handshake.Types` and `Handshake.Implements` instead, and the same messages otherwise.

use std::collections::BTreeMap;

use hyper::StatusCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use types::Millis;
use types::plugin::PluginClass;

use super::{event, flavor, instance};
use crate::call::Call;
use crate::client::Client;
use crate::error::{Class, Error};
use crate::powers::{self, FENCE};
use crate::reply::{self, Fault};
use crate::rpc;
use crate::transport::Failure;

/// The cause that a failed handshake names when the plugin behaves like those from before v0.5.
const TOO_OLD: &str =
    "plugins built for Docker's InfraKit before v0.5 are not supported; upgrade or replace such a plugin";

/// The version of the protocol that a plugin speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Generation {
    /// Docker's InfraKit from v0.5 until November 2017: `Handshake.Types`, and no extensions.
    V0_5,
    /// Docker's InfraKit from 27 November 2017, and this project: `Handshake.Hello`.
    #[default]
    Hello,
}

impl Generation {
    /// Its name in the `PROTOCOL` column of `infrakit plugin ls`.
    pub fn as_str(self) -> &'static str {
        match self {
            Generation::V0_5 => "v0.5",
            Generation::Hello => "current",
        }
    }
}

/// The handshake of a plugin: its interfaces and objects.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Hello {
    /// Object names by interface, such as `Instance/0.6.1` to `compute`, `disk`. The instance and flavor interfaces of a v0.5
    /// plugin are listed under their current versions.
    pub interfaces: BTreeMap<String, Vec<String>>,
    /// The generation of the protocol that the plugin speaks.
    pub generation: Generation,
}

impl Hello {
    /// Whether the object `subtype` (empty for the base object) serves this interface.
    pub fn serves(&self, interface: &str, subtype: &str) -> bool {
        let wanted = if subtype.is_empty() { "." } else { subtype };
        self.interfaces.get(interface).is_some_and(|objects| objects.iter().any(|name| name == wanted))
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

    /// Whether the plugin declares that it has read another list of hosts than this file.
    pub fn has_other_hosts(&self, file: &[u8]) -> bool {
        let mut objects = self.interfaces.get(powers::LISTING).into_iter().flatten();
        objects.any(|it| it.starts_with(powers::HOSTS) && *it != powers::hosts_object(file))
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

/// The reply to `Handshake.Types`.
pub(crate) fn answer_types(objects: BTreeMap<String, Vec<String>>) -> rpc::Result {
    let types = objects.into_iter().map(|(id, names)| (id, Some(names))).collect();
    rpc::done(&TypesReply { types })
}

/// The reply to `Handshake.Implements`.
pub(crate) fn answer_implements(objects: &BTreeMap<String, Vec<String>>) -> rpc::Result {
    let api = |id: &String| {
        let (name, version) = id.split_once('/').unwrap_or((id, ""));
        Api { name: name.to_owned(), version: version.to_owned() }
    };
    rpc::done(&ImplementsReply { apis: objects.keys().map(api).collect() })
}

impl Client {
    /// The handshake. Objects come and go, so it should not be cached for long.
    pub async fn hello(&self) -> Result<Hello, Error> {
        self.hello_as(&Call::default()).await
    }

    /// The handshake with fence headers: the plugin rejects earlier leaders from then on.
    ///
    /// A plugin that lacks `Handshake.Hello` gets the handshake of v0.5. Both calls share one timeout.
    pub async fn hello_as(&self, call: &Call) -> Result<Hello, Error> {
        let late = |_| Err(Error::unsure(format!("no reply within {:?}", self.deadline)));
        tokio::time::timeout(self.deadline, self.negotiate(call)).await.unwrap_or_else(late)
    }

    async fn negotiate(&self, call: &Call) -> Result<Hello, Error> {
        if let Some(reply) = self.handshake::<HelloReply>("Handshake.Hello", call).await? {
            return Ok(reply.into());
        }
        let Some(reply) = self.handshake::<TypesReply>("Handshake.Types", call).await? else {
            let message =
                format!("the plugin has neither `Handshake.Hello` nor `Handshake.Types`: {TOO_OLD}");
            return Err(Error::new(Class::Unavailable, message));
        };
        // Current plugins answer `Handshake.Types` too, but without the extensions that the managers must know about.
        if [instance::ID, flavor::ID].iter().any(|id| reply.types.contains_key(*id)) {
            return Err(Error::new(Class::Unavailable, "the plugin was replaced during the handshake"));
        }
        Ok(reply.into())
    }

    /// Calls one handshake method. Returns `None` if the plugin reports that it lacks the method.
    async fn handshake<R: DeserializeOwned>(&self, method: &str, call: &Call) -> Result<Option<R>, Error> {
        let into_error = |failure: Failure| Fault::from(failure).into_error(Class::Internal);
        let request = self.request(method, &serde_json::Map::new(), call).map_err(into_error)?;
        let (status, body) = match self.exchange(request).await {
            Ok(response) => response,
            Err(Failure::Unanswered(why)) => {
                return Err(Error::unsure(format!(
                    "the plugin did not answer `{method}` ({why}), so it has crashed or is too old: {TOO_OLD}"
                )));
            }
            Err(failure) => return Err(into_error(failure)),
        };
        match reply::read(&body) {
            Ok(reply) => Ok(Some(reply)),
            Err(fault) if fault.is_unknown_method() => Ok(None),
            Err(_) if is_from_before_json_rpc_2(status, &body) => Err(Error::unsure(format!(
                "the plugin answered `{method}` with HTTP {status} instead of JSON-RPC 2.0, so it is faulty or too old: {TOO_OLD}"
            ))),
            Err(fault) => Err(fault.into_error(Class::Internal)),
        }
    }
}

/// Whether a failed reply looks like that of an early plugin, which has no JSON-RPC 2.0 error object. The statuses of a proxy,
/// such as 502 and 503, do not count.
fn is_from_before_json_rpc_2(status: StatusCode, body: &[u8]) -> bool {
    let reply: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    matches!(status.as_u16(), 400 | 404 | 500) && !reply["error"].is_object()
}

impl From<TypesReply> for Hello {
    fn from(reply: TypesReply) -> Self {
        let interfaces = reply
            .types
            .into_iter()
            .map(|(id, names)| (current_version(id), names.unwrap_or_default()))
            .collect();
        Hello { interfaces, generation: Generation::V0_5 }
    }
}

/// The current version of an instance or flavor interface of v0.5. Any other ID is returned unchanged.
fn current_version(id: String) -> String {
    let translated = [&instance::INTERFACE, &flavor::INTERFACE];
    let current = translated.into_iter().find(|interface| interface.older.contains(&id.as_str()));
    current.map_or(id, |interface| interface.id.to_owned())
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

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TypesReply {
    types: BTreeMap<String, Option<Vec<String>>>,
}

#[derive(Serialize)]
struct ImplementsReply {
    #[serde(rename = "APIs")]
    apis: Vec<Api>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Api {
    name: String,
    version: String,
}
