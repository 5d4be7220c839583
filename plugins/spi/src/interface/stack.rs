//! `Stack/0.1.1`, whose methods begin with `Manager.`: who leads, and all specs at once. The contract,
//! its messages, and both ends of the wire. Docker's InfraKit answers three of the six with "not implemented"; these work.

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::Opaque;

use super::controller::{self, Spec};
use crate::call::Call;
use crate::client::{Client, Remote};
use crate::error::{Class, Error};
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Request};

/// Its name and version.
pub const ID: &str = "Stack/0.1.1";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &[],
    methods: &[
        Method::plain("IsLeader"),
        Method::plain("LeaderLocation"),
        Method::plain("Specs"),
        Method::plain("Inspect"),
        Method::plain("Enforce"),
        Method::plain("Terminate"),
    ],
};

/// The managers of a cluster, as one of them sees them.
#[async_trait]
pub trait Leadership: Send + Sync + 'static {
    /// Whether changes can be made here: any manager passes them on to the leader.
    async fn accepts_changes(&self) -> bool;

    /// Where the leader is reached, as `HOST:PORT`.
    async fn leader(&self) -> Option<String>;
}

/// A cluster, as it is served.
pub(crate) struct Served {
    pub(crate) leadership: Arc<dyn Leadership>,
    pub(crate) groups: controller::Served,
}

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned()]
    }

    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        match method {
            "IsLeader" => rpc::done(&IsLeader { leader: self.leadership.accepts_changes().await }),
            "LeaderLocation" => {
                let none = || Error::new(Class::Unavailable, "cannot locate leader");
                let host = self.leadership.leader().await.ok_or_else(none)?;
                rpc::done(&Leader {
                    location: Location { scheme: "https".into(), host, ..Location::default() },
                })
            }
            "Specs" => {
                let specs = self.groups.all(false).await?;
                rpc::done(&Specs { specs: (!specs.is_empty()).then_some(specs) })
            }
            "Inspect" => rpc::done(&Objects { objects: Some(self.groups.all(true).await?) }),
            "Enforce" => self.each(request.params()?, 0).await,
            "Terminate" => self.each(request.params()?, 1).await,
            _ => Err(request.no_method()),
        }
    }
}

impl Served {
    /// Changes one after another, until one is refused: what was said before that holds.
    async fn each(&self, asked: Specs, operation: i64) -> rpc::Result {
        for spec in asked.specs.into_iter().flatten() {
            self.groups.change(controller::Change::of(operation, spec), false).await?;
        }
        rpc::done(&serde_json::Map::new())
    }
}

/// The managers of a cluster, called from elsewhere. Specs are as Docker's InfraKit writes them.
pub struct Stack(Remote);

impl Client {
    /// The cluster that the plugin belongs to.
    pub fn stack(&self) -> Stack {
        Stack(Remote { client: self.clone(), subtype: String::new() })
    }
}

impl Stack {
    /// Whether this manager accepts changes.
    pub async fn is_leader(&self) -> Result<bool, Error> {
        let reply: Value = self.0.ask("Manager.IsLeader", &serde_json::Map::new()).await?;
        Ok(reply["Leader"] == true)
    }

    /// The leader, as `HOST:PORT`; none if that is not known.
    pub async fn leader_location(&self) -> Result<Option<String>, Error> {
        let reply: Value = self.0.ask("Manager.LeaderLocation", &serde_json::Map::new()).await?;
        let part = |name: &str| reply["Location"][name].as_str().filter(|it| !it.is_empty());
        // Go takes the host of `localhost:24864` for a scheme.
        Ok(part("Host")
            .map(str::to_owned)
            .or_else(|| Some(format!("{}:{}", part("Scheme")?, part("Opaque")?))))
    }

    /// What is declared.
    pub async fn specs(&self) -> Result<Vec<Value>, Error> {
        let reply: Specs = self.0.ask("Manager.Specs", &serde_json::Map::new()).await?;
        reply.specs.iter().flatten().map(controller::shown).collect()
    }

    /// What is declared, each with its state.
    pub async fn inspect(&self) -> Result<Vec<Value>, Error> {
        let reply: Objects = self.0.ask("Manager.Inspect", &serde_json::Map::new()).await?;
        reply.objects.iter().flatten().map(controller::shown).collect()
    }

    /// Enforces specs, one after another, until one is refused.
    pub async fn enforce(&self, specs: &[Opaque]) -> Result<(), Error> {
        self.each("Manager.Enforce", specs).await
    }

    /// Destroys what specs declare, in the same way.
    pub async fn terminate(&self, specs: &[Opaque]) -> Result<(), Error> {
        self.each("Manager.Terminate", specs).await
    }

    async fn each(&self, method: &str, specs: &[Opaque]) -> Result<(), Error> {
        let specs = specs.iter().map(controller::read_spec).collect::<Result<_, _>>()?;
        self.0.ask(method, &Specs { specs: Some(specs) }).await.map(|_: serde_json::Map<String, Value>| ())
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct IsLeader {
    leader: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Leader {
    location: Location,
}

/// A URL as Go writes one.
#[derive(Serialize, Default)]
#[serde(rename_all = "PascalCase")]
struct Location {
    scheme: String,
    opaque: String,
    user: Option<()>,
    host: String,
    path: String,
    raw_path: String,
    omit_host: bool,
    force_query: bool,
    raw_query: String,
    fragment: String,
    raw_fragment: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Specs {
    specs: Option<Vec<Spec>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Objects {
    objects: Option<Vec<Spec>>,
}
