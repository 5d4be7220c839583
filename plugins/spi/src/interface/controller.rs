//! `Controller/0.1.1`: the groups of a cluster by whole specs, as the tools of Docker's InfraKit ask for them.
//! Its messages, and the server, whose contract is that of [`Groups`]; and a client for controllers of
//! any kind.

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::{GroupId, Opaque};

use super::group::{self, ALL, Groups, Members, meant, names};
use crate::call::Call;
use crate::client::{Client, Remote};
use crate::error::{Class, Error};
use crate::json::{self, Any, any, opaque};
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Fault, Request};

/// Its name and version.
pub const ID: &str = "Controller/0.1.1";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &[],
    methods: &[
        Method::plain("Plan"),
        Method::plain("Commit"),
        Method::plain("Describe"),
        Method::plain("Free"),
    ],
};

/// The kind of every object here.
const KIND: &str = "group";

/// Groups, as they are served under `Controller/0.1.1`.
pub(crate) struct Served(pub(crate) Arc<dyn Groups>);

impl Served {
    /// The groups that a request means: one by its object or its metadata, or all.
    async fn wanted(
        &self,
        reference: &str,
        metadata: Option<&Metadata>,
    ) -> Result<Vec<(GroupId, Opaque)>, Fault> {
        let names = names(&*self.0);
        let object = meant(&names, reference)?;
        let named = metadata.map(|it| it.name.as_str()).filter(|name| !name.is_empty());
        let named = named.map(|name| name.rsplit('/').next().unwrap_or(name));
        let is_wanted =
            |id: &GroupId| named.map_or(object == ALL || id.as_str() == object, |name| id.as_str() == name);
        let all = self.0.inspect().await?;
        Ok(all.into_iter().filter(|(id, _)| is_wanted(id)).collect())
    }

    /// The specs of all groups, with their states if that is asked for.
    pub(super) async fn all(&self, with_state: bool) -> Result<Vec<Spec>, Fault> {
        let all = self.0.inspect().await?;
        if with_state {
            return self.objects(group::ALL, &all).await;
        }
        let spec = |(id, properties): &(GroupId, Opaque)| Spec {
            kind: KIND.into(),
            metadata: Metadata { name: id.to_string(), ..Metadata::default() },
            properties: any(properties),
            ..Spec::default()
        };
        Ok(all.iter().map(spec).collect())
    }

    /// Commits a spec, or destroys its group; `pretend`: only says what that would do.
    pub(super) async fn change(&self, it: Change, pretend: bool) -> rpc::Result {
        let Change { name, operation, spec } = it;
        if !matches!(spec.kind.as_str(), KIND | "") {
            if !matches!(operation, 0 | 1) {
                return Err(unknown_operation(operation));
            }
            let plan = self.0.change_object(&shown(&spec)?, operation == 1, pretend).await?;
            return rpc::done(&Changed {
                name,
                object: spec,
                plan: Steps { message: pretend.then_some(plan) },
            });
        }
        let id = spec.metadata.name.rsplit('/').next().unwrap_or_default();
        let id = GroupId::check(id).map_err(|why| Fault::new(why.to_string()))?;
        // As it was before: that is what the answer shows.
        let mut before = self.0.inspect().await?;
        before.retain(|(known, _)| *known == id);
        let there = self.objects(&name, &before).await?.pop();
        let message = match operation {
            0 => self.0.commit(&id, &opaque(spec.properties.clone()), pretend).await?,
            1 if there.is_none() => return Err(group::not_watched(&id).into()),
            1 if pretend => "Destroying the group and its instances".to_owned(),
            1 => self.0.destroy(&id).await.map(|()| String::new())?,
            other => return Err(unknown_operation(other)),
        };
        let object = match there {
            Some(there) => there,
            None => Spec { state: Some(Members::default().to_json()?), ..spec },
        };
        rpc::done(&Changed { name, object, plan: Steps { message: pretend.then(|| vec![message]) } })
    }

    async fn objects(&self, reference: &str, wanted: &[(GroupId, Opaque)]) -> Result<Vec<Spec>, Fault> {
        let mut objects = Vec::new();
        for (id, properties) in wanted {
            let state = match self.0.describe_as_json(id).await {
                Ok(members) => Some(members),
                // It went in between.
                Err(error) if error.class == Class::NotFound => continue,
                // Whoever repairs a group whose plugin is gone has to get through.
                Err(_) => Some(Members::default().to_json()?),
            };
            let lookup = reference.split('/').next().unwrap_or_default();
            objects.push(Spec {
                kind: KIND.into(),
                version: group::ID.into(),
                metadata: Metadata { id: Some(id.to_string()), name: format!("{lookup}/{id}"), tags: None },
                properties: any(properties),
                state,
                ..Spec::default()
            });
        }
        Ok(objects)
    }
}

fn unknown_operation(operation: i64) -> Fault {
    Fault::new(format!("unknown operation {operation}; use 0 (enforce) or 1 (destroy)"))
}

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        names(&*self.0)
    }

    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        if let ("Describe" | "Free", Ok(Asked { name, metadata: Some(metadata) })) =
            (method, request.params())
            && let Some(object) = self.0.describe_object(&metadata.name).await?
        {
            if method == "Free" {
                self.0.free_object(&metadata.name).await?;
            }
            let objects = Some(vec![read_spec(&Opaque::from_json(object.to_string()))?]);
            return rpc::done(&Objects { name, objects });
        }
        match method {
            "Plan" | "Commit" => self.change(request.params()?, method == "Plan").await,
            "Describe" => {
                let it: Asked = request.params()?;
                let wanted = self.wanted(&it.name, it.metadata.as_ref()).await?;
                let objects = Some(self.objects(&it.name, &wanted).await?);
                rpc::done(&Objects { name: it.name, objects })
            }
            "Free" => {
                let it: Asked = request.params()?;
                let wanted = self.wanted(&it.name, it.metadata.as_ref()).await?;
                let names_one = it.metadata.as_ref().is_some_and(|it| !it.name.is_empty());
                if !names_one && super::metadata::meant(&names(&*self.0), &it.name).is_err() {
                    return Err(Fault::new(format!(
                        "`{}` refers to all groups; name one group to free (stop managing), or use \
                         group/{ALL} to free them all",
                        it.name
                    )));
                }
                let objects = Some(self.objects(&it.name, &wanted).await?);
                for (id, _) in &wanted {
                    self.0.free(id).await?;
                }
                rpc::done(&Objects { name: it.name, objects })
            }
            _ => Err(request.no_method()),
        }
    }
}

/// A controller in another process. Its objects are as Docker's InfraKit writes them: `kind`, `metadata`, `properties`, `state`.
pub struct Controller(Remote);

/// What a controller answers to a spec.
#[derive(Debug, Clone, PartialEq)]
pub struct Enforced {
    /// The object; of one that was there, as it was before.
    pub object: Value,
    /// What has to be done for it, if that was asked.
    pub plan: Vec<String>,
}

impl Client {
    /// The controller at `subtype`.
    pub fn controller(&self, subtype: &str) -> Controller {
        Controller(Remote { client: self.clone(), subtype: subtype.to_owned() })
    }
}

impl Controller {
    /// Enforces a spec, or destroys what it declares. `pretend`: only says what that would do.
    pub async fn change(&self, spec: &Opaque, destroy: bool, pretend: bool) -> Result<Enforced, Error> {
        let spec = read_spec(spec)?;
        let params = Change { name: self.0.reference(), operation: i64::from(destroy), spec };
        let method = if pretend { "Controller.Plan" } else { "Controller.Commit" };
        let reply: Changed = self.0.ask(method, &params).await?;
        Ok(Enforced { object: shown(&reply.object)?, plan: reply.plan.message.unwrap_or_default() })
    }

    /// The object of this name, or all.
    pub async fn describe(&self, name: Option<&str>) -> Result<Vec<Value>, Error> {
        self.about("Controller.Describe", name).await
    }

    /// Manages the object of this name, or all of them, no longer; returns what that was.
    pub async fn free(&self, name: Option<&str>) -> Result<Vec<Value>, Error> {
        self.about("Controller.Free", name).await
    }

    async fn about(&self, method: &str, name: Option<&str>) -> Result<Vec<Value>, Error> {
        let metadata = name.map(|name| Metadata { name: name.to_owned(), ..Metadata::default() });
        let reply: Objects = self.0.ask(method, &Asked { name: self.0.reference(), metadata }).await?;
        reply.objects.iter().flatten().map(shown).collect()
    }
}

pub(super) fn read_spec(spec: &Opaque) -> Result<Spec, Error> {
    json::read(spec.as_json()).map_err(|error| Error::invalid(format!("not a valid spec: {error}")))
}

/// An object with the fields that it has to have, whatever their case was.
pub(super) fn shown(spec: &Spec) -> Result<Value, Error> {
    serde_json::to_value(spec).map_err(Error::unsure)
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Change {
    name: String,
    operation: i64,
    spec: Spec,
}

impl Change {
    pub(super) fn of(operation: i64, spec: Spec) -> Self {
        Self { name: ALL.to_owned(), operation, spec }
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Asked {
    name: String,
    metadata: Option<Metadata>,
}

/// A spec, and with its state an object. What is of no meaning for groups is given back as it came.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(super) struct Spec {
    kind: String,
    version: String,
    metadata: Metadata,
    #[serde(skip_serializing_if = "Option::is_none")]
    template: Any,
    properties: Any,
    #[serde(skip_serializing_if = "Option::is_none")]
    options: Any,
    #[serde(skip_serializing_if = "Option::is_none")]
    depends: Any,
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
struct Metadata {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    name: String,
    tags: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Changed {
    name: String,
    object: Spec,
    plan: Steps,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Steps {
    message: Option<Vec<String>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Objects {
    name: String,
    objects: Option<Vec<Spec>>,
}
