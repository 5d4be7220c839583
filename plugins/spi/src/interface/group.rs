//! `Group/0.1.1`: groups of instances, as the tools of Docker's InfraKit ask for them. The contract,
//! its messages, and both ends of the wire.

use std::sync::Arc;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use types::{Description, GroupId, InstanceId, Opaque};

use super::instance::{self, Shown};
use super::metadata;
use crate::bounds;
use crate::call::Call;
use crate::client::{Client, Remote};
use crate::error::Error;
use crate::json::{Any, any, opaque};
use crate::object::{Interface, Method, Object};
use crate::rpc::{self, Fault, Request};

/// Its name and version.
pub const ID: &str = "Group/0.1.1";

pub(crate) static INTERFACE: Interface = Interface {
    id: ID,
    older: &["Group/0.1.0"],
    methods: &[
        Method::plain("CommitGroup"),
        Method::plain("FreeGroup"),
        Method::plain("DescribeGroup"),
        Method::plain("DestroyGroup"),
        Method::plain("InspectGroups"),
        Method::plain("DestroyInstances"),
        Method::plain("Size"),
        Method::plain("SetSize"),
    ],
};

/// The object that stands for all groups.
pub(super) const ALL: &str = "groups";

/// The instances of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Members {
    /// All that the group has.
    pub instances: Vec<Arc<Description>>,
    /// Everything is as declared, and nothing is under way.
    pub converged: bool,
}

impl Members {
    /// As the protocol has them: `{"Instances": [...], "Converged": true}`.
    pub fn to_json(&self) -> Result<Box<RawValue>, Error> {
        let shown: Vec<Shown<'_>> = self.instances.iter().map(|it| Shown::of(it)).collect();
        let shape = Shape { instances: (!shown.is_empty()).then_some(shown), converged: self.converged };
        serde_json::value::to_raw_value(&shape).map_err(Error::internal)
    }

    /// The reverse of [`Members::to_json`].
    pub fn from_json(json: &RawValue) -> Result<Self, Error> {
        crate::json::read::<ReadShape>(json.get()).map(Self::from).map_err(Error::internal)
    }
}

/// The groups of a cluster. The properties of one are those that InfraKit writes: `Allocation`, `Instance`, `Flavor`,
/// `Updating`.
#[async_trait]
pub trait Groups: Send + Sync + 'static {
    /// The groups there are, as far as is known here: this must not wait for anybody.
    fn ids(&self) -> Vec<GroupId>;

    /// Declares a group; returns what that does, in a few words. `pretend`: only says it.
    async fn commit(&self, id: &GroupId, properties: &Opaque, pretend: bool) -> Result<String, Error>;

    /// Manages the group no longer; its instances stay.
    async fn free(&self, id: &GroupId) -> Result<(), Error>;

    /// The members of a group.
    async fn describe(&self, id: &GroupId) -> Result<Members, Error>;

    /// The same as it is sent. Whoever has that at hand spares reading and writing thousands of members again.
    async fn describe_as_json(&self, id: &GroupId) -> Result<Box<RawValue>, Error> {
        self.describe(id).await?.to_json()
    }

    /// Destroys all members, and then the group.
    async fn destroy(&self, id: &GroupId) -> Result<(), Error>;

    /// Applies or deletes an object of another kind, given as a whole spec. Returns what that does. `pretend`: only says it.
    async fn change_object(
        &self,
        spec: &Value,
        _destroy: bool,
        _pretend: bool,
    ) -> Result<Vec<String>, Error> {
        Err(Error::invalid(format!(
            "this plugin has no controller for the kind `{}`",
            spec["kind"].as_str().unwrap_or_default()
        )))
    }

    /// The object `KIND/NAME` of another kind, as a whole spec with its `state`.
    async fn describe_object(&self, _name: &str) -> Result<Option<Value>, Error> {
        Ok(None)
    }

    /// Forgets the object `KIND/NAME`, and leaves in place what it has created.
    async fn free_object(&self, name: &str) -> Result<(), Error> {
        Err(Error::not_found(format!("{name} not found")))
    }

    /// The properties of all groups.
    async fn inspect(&self) -> Result<Vec<(GroupId, Opaque)>, Error>;

    /// Destroys these members; the group is smaller by as many afterwards.
    async fn destroy_instances(&self, id: &GroupId, instances: &[InstanceId]) -> Result<(), Error>;

    /// How many members a group is to have.
    async fn size(&self, id: &GroupId) -> Result<u32, Error>;

    /// Changes how many members a group is to have.
    async fn set_size(&self, id: &GroupId, size: u32) -> Result<(), Error>;
}

/// The error of Docker's InfraKit for a group that is not there.
pub(super) fn not_watched(id: &GroupId) -> Error {
    Error::not_found(format!("Group '{id}' is not being watched"))
}

/// The names of the objects: that of all groups, and one for each group.
pub(super) fn names(groups: &dyn Groups) -> Vec<String> {
    std::iter::once(ALL.to_owned()).chain(groups.ids().iter().map(ToString::to_string)).collect()
}

/// Which of these objects the whole reference of a request means: the first of its parts that is one.
/// The plugin alone means all groups.
pub(super) fn meant<'a>(names: &'a [String], reference: &str) -> Result<&'a str, Fault> {
    match metadata::meant(names, reference) {
        Err(_) if reference.split_once('/').is_none_or(|(_, sub)| sub.is_empty()) => Ok(ALL),
        found => found,
    }
}

/// Groups, as they are served under `Group/0.1.1`.
pub(crate) struct Served(pub(crate) Arc<dyn Groups>);

#[async_trait]
impl Object for Served {
    fn names(&self) -> Vec<String> {
        names(&*self.0)
    }

    async fn answer(&self, method: &'static str, request: &Request, _: &Call) -> rpc::Result {
        let asked: About = request.params()?;
        let groups = &*self.0;
        // A group that was committed a moment ago may not be known here yet.
        let is_itself =
            !asked.id.is_empty() && asked.name.split_once('/').is_some_and(|(_, it)| it == asked.id);
        if !is_itself {
            meant(&names(groups), &asked.name)?;
        }
        let id = GroupId::new(&asked.id);
        match method {
            "CommitGroup" => {
                let it: CommitGroup = request.params()?;
                let id = GroupId::check(&it.spec.id).map_err(|_| Fault::new("Group ID must not be blank"))?;
                let details = groups.commit(&id, &opaque(it.spec.properties), it.pretend).await?;
                return rpc::done(&Committed { name: asked.name, id: it.spec.id, details });
            }
            "DescribeGroup" => {
                let description = groups.describe_as_json(&id).await?;
                return rpc::done(&Described { name: &asked.name, id: &asked.id, description });
            }
            "InspectGroups" => {
                let all = groups.inspect().await?;
                let all: Vec<Spec> =
                    all.iter().map(|(id, it)| Spec { id: id.to_string(), properties: any(it) }).collect();
                let groups = (!all.is_empty()).then_some(all);
                return rpc::done(&Inspected { name: asked.name, id: asked.id, groups });
            }
            "Size" => {
                let size = groups.size(&id).await?;
                return rpc::done(&Sized { name: asked.name, id: asked.id, size: i64::from(size) });
            }
            "SetSize" => {
                let it: Sized = request.params()?;
                let size = u32::try_from(it.size).map_err(|_| Fault::new("size cannot be negative"))?;
                groups.set_size(&id, size).await?;
            }
            "DestroyInstances" => {
                let it: DestroyInstances = request.params()?;
                let instances: Vec<InstanceId> =
                    it.instances.into_iter().flatten().map(InstanceId::new).collect();
                groups.destroy_instances(&id, &instances).await?;
            }
            "FreeGroup" => groups.free(&id).await?,
            "DestroyGroup" => groups.destroy(&id).await?,
            _ => return Err(request.no_method()),
        }
        rpc::done(&asked)
    }
}

impl Client {
    /// The groups behind the object at `subtype`: those of a cluster, or of a controller of Docker's InfraKit.
    pub fn groups(&self, subtype: &str) -> impl Groups + use<> {
        Remote { client: self.clone(), subtype: subtype.to_owned() }
    }
}

#[async_trait]
impl Groups for Remote {
    /// Only the handshake says which there are.
    fn ids(&self) -> Vec<GroupId> {
        Vec::new()
    }

    async fn commit(&self, id: &GroupId, properties: &Opaque, pretend: bool) -> Result<String, Error> {
        let spec = Spec { id: id.to_string(), properties: any(properties) };
        let params = CommitGroup { name: self.reference(), spec, pretend };
        let reply: Committed = self.ask("Group.CommitGroup", &params).await?;
        Ok(bounds::shorten(reply.details))
    }

    async fn free(&self, id: &GroupId) -> Result<(), Error> {
        self.ask("Group.FreeGroup", &self.about_group(id)).await.map(|_: About| ())
    }

    async fn describe(&self, id: &GroupId) -> Result<Members, Error> {
        let reply: ReadDescribed = self.ask("Group.DescribeGroup", &self.about_group(id)).await?;
        Ok(reply.description.into())
    }

    async fn destroy(&self, id: &GroupId) -> Result<(), Error> {
        self.ask("Group.DestroyGroup", &self.about_group(id)).await.map(|_: About| ())
    }

    async fn inspect(&self) -> Result<Vec<(GroupId, Opaque)>, Error> {
        let reply: Inspected = self.ask("Group.InspectGroups", &self.about_group(&GroupId::new(""))).await?;
        let groups = reply.groups.into_iter().flatten();
        Ok(groups.map(|it| (it.id.into(), opaque(it.properties))).collect())
    }

    async fn destroy_instances(&self, id: &GroupId, instances: &[InstanceId]) -> Result<(), Error> {
        let instances = Some(instances.iter().map(ToString::to_string).collect());
        let params = DestroyInstances { name: self.reference(), id: id.to_string(), instances };
        self.ask("Group.DestroyInstances", &params).await.map(|_: About| ())
    }

    async fn size(&self, id: &GroupId) -> Result<u32, Error> {
        let reply: Sized = self.ask("Group.Size", &self.about_group(id)).await?;
        u32::try_from(reply.size)
            .map_err(|_| Error::unsure(format!("the plugin returned an invalid group size: {}", reply.size)))
    }

    async fn set_size(&self, id: &GroupId, size: u32) -> Result<(), Error> {
        let params = Sized { name: self.reference(), id: id.to_string(), size: i64::from(size) };
        self.ask("Group.SetSize", &params).await.map(|_: About| ())
    }
}

impl Remote {
    fn about_group(&self, id: &GroupId) -> About {
        About { name: self.reference(), id: id.to_string() }
    }
}

/// The object and the group that a request names, and the reply that says no more.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct About {
    name: String,
    #[serde(rename = "ID")]
    id: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Spec {
    #[serde(rename = "ID")]
    id: String,
    properties: Any,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct CommitGroup {
    name: String,
    spec: Spec,
    pretend: bool,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct DestroyInstances {
    name: String,
    #[serde(rename = "ID")]
    id: String,
    instances: Option<Vec<String>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Committed {
    name: String,
    #[serde(rename = "ID")]
    id: String,
    details: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Inspected {
    name: String,
    #[serde(rename = "ID")]
    id: String,
    groups: Option<Vec<Spec>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Sized {
    name: String,
    #[serde(rename = "ID")]
    id: String,
    size: i64,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Described<'a> {
    name: &'a str,
    #[serde(rename = "ID")]
    id: &'a str,
    description: Box<RawValue>,
}

/// A [`Described`] as it is read.
#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ReadDescribed {
    description: ReadShape,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ReadShape {
    instances: Option<Vec<instance::Described>>,
    converged: bool,
}

/// [`Members`] as they are written.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Shape<'a> {
    instances: Option<Vec<Shown<'a>>>,
    converged: bool,
}

impl From<ReadShape> for Members {
    fn from(ReadShape { instances, converged }: ReadShape) -> Self {
        Self { instances: instances.into_iter().flatten().map(|it| Arc::new(it.into())).collect(), converged }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_means_the_object_that_it_names_and_the_plugin_alone_all_groups() {
        let names = ["groups", "web", "db"].map(str::to_owned);
        for (reference, object) in [
            ("group", Some("groups")),
            ("group/groups", Some("groups")),
            ("group/web", Some("web")),
            ("group/db/members", Some("db")),
            ("any/web", Some("web")),
            ("web/x", Some("web")),
            ("", Some("groups")),
            ("group/zzz", None),
            ("../web2", None),
        ] {
            let found = meant(&names, reference);
            assert_eq!(found.as_ref().ok().copied(), object, "{reference}");
            if let Err(fault) = found {
                let key = reference.split_once('/').expect("two parts").1;
                assert_eq!(fault.message, format!("not found: {reference} (key={key})"));
            }
        }
    }
}
