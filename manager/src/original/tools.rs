//! Serves the socket `group` in the plugin directory, through which the tools of Docker's InfraKit control
//! the cluster.
//!
//! Requests become calls to this manager's own API, which forwards them to the leader. The handshake is
//! answered from the local state, because those clients send it several times per call.

mod events;
mod variables;

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{Code, Services, proto as pb};
use hyper_util::rt::TokioIo;
use model::draft::{self, Yaml};
use model::{GroupId, GroupState, InstanceId, Opaque, Revision};
use raft::{Replica, Role};
use serde_json::Value;
use serde_json::value::RawValue;
use spi::{Class, Directory, Error, Members, Plugin};
use tonic::async_trait;
use tonic::transport::Endpoint;

/// Its name: where the tools look for a manager.
const NAME: &str = "group";
/// How often it is tried again: another manager may use the same directory, or one of Docker's InfraKit.
const AGAIN: Duration = Duration::from_secs(1);

/// How long a call may take: longer than an election.
const WITHIN: Duration = Duration::from_secs(20);
/// The pause before it is sent again.
const PAUSE: Duration = Duration::from_millis(100);

/// A cluster, by the socket of its manager on this machine.
struct Cluster {
    replica: Replica,
    manager: Services,
}

/// Makes a call, until somebody leads who answers it. It takes effect once: what changes something has a request id.
macro_rules! ask {
    ($cluster:ident.$service:ident.$call:ident($request:expr)) => {{
        let (request, until) = ($request, Instant::now() + WITHIN);
        loop {
            let error = match $cluster.manager.$service().$call(request.clone()).await {
                Ok(answer) => break Ok(answer.into_inner()),
                Err(status) => api::Error::from(status),
            };
            if error.code != Code::Unavailable || Instant::now() > until {
                break Err(error);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }};
}

/// Serves the socket as long as this runs.
pub(crate) async fn keep(replica: Replica, manager: PathBuf, plugins: Directory) {
    let place = plugins.path().to_owned();
    let events = events::of(&replica);
    let cluster = Arc::new(Cluster { replica: replica.clone(), manager: services_of(manager) });
    let mut was_told = false;
    let _serving = loop {
        let (place, plugin) =
            (place.clone(), Plugin::default().with_cluster(cluster.clone()).with_events(events.clone()));
        // Another one that has the name may be frozen.
        let served = tokio::task::spawn_blocking(move || served(&place, plugin)).await;
        match served.unwrap_or_else(|error| Err(std::io::Error::other(error))) {
            Ok(serving) => break serving,
            Err(error) => {
                if !was_told {
                    tracing::info!(
                        %error,
                        "cannot serve the socket `{NAME}` in the plugin directory yet; retrying"
                    );
                    was_told = true;
                }
            }
        }
        tokio::time::sleep(AGAIN).await;
    };
    events::publish(&replica, &events).await;
    std::future::pending::<()>().await;
}

/// Whoever connects may do what the user of this manager may: nobody else can.
fn served(place: &Path, plugin: Plugin) -> std::io::Result<spi::Running> {
    let serving = spi::serve(place, NAME, plugin)?;
    std::fs::set_permissions(serving.socket(), Permissions::from_mode(0o600))?;
    Ok(serving)
}

/// The API of the manager with this socket.
fn services_of(socket: PathBuf) -> Services {
    // Without a slash it would be taken for HOST:PORT.
    let socket = std::path::absolute(&socket).unwrap_or(socket).display().to_string();
    let connect = tower::service_fn(move |_| {
        let socket = socket.clone();
        async move { api::reach(&socket, None).await.map(TokioIo::new) }
    });
    Services::over(Endpoint::from_static("http://local").connect_with_connector_lazy(connect))
}

/// The error for the tools, which show a text and nothing else.
pub(crate) fn told(error: api::Error) -> Error {
    let class = match error.code {
        Code::NotFound => Class::NotFound,
        Code::Invalid | Code::PluginRefused => Class::InvalidSpec,
        Code::Conflict | Code::Forbidden => Class::Conflict,
        Code::Unavailable | Code::Busy | Code::PluginUnavailable => Class::Unavailable,
        _ => Class::Internal,
    };
    let parts = [&error.what, &error.cause, &error.remedy];
    let parts: Vec<&str> = parts.into_iter().map(String::as_str).filter(|it| !it.is_empty()).collect();
    Error::new(class, parts.join("; "))
}

/// The same, in the words of Docker's InfraKit for a group that is not there.
fn about(id: &GroupId) -> impl Fn(api::Error) -> Error {
    move |error| match error.code {
        Code::NotFound => Error::not_found(format!("Group '{id}' is not being watched")),
        _ => told(error),
    }
}

fn request(id: &GroupId) -> pb::GroupRequest {
    pb::GroupRequest { request_id: request_id(), group: id.to_string(), ..Default::default() }
}

fn request_id() -> Vec<u8> {
    raft::unique().to_be_bytes().to_vec()
}

/// The properties of a group, with all the fields that Docker's InfraKit writes.
fn properties_of(spec: pb::Spec) -> Value {
    // Its tools read the size from here, so it is written even if the spec has only limits.
    let spec = pb::Spec { keep_size: false, ..spec };
    let mut properties = api::written_spec(spec)["properties"].take();
    let usual = serde_json::json!({
        "Allocation": {"Size": 0, "LogicalIDs": null},
        "Updating": {"Duration": "0s", "Count": 0, "SkipBeforeInstanceDestroy": null},
    });
    for (part, fields) in usual.as_object().into_iter().flatten() {
        for (field, value) in fields.as_object().into_iter().flatten() {
            if properties[part].get(field).is_none() {
                properties[part][field] = value.clone();
            }
        }
    }
    properties
}

/// The spec of a group as `infrakit apply` would read it.
fn spec_of(id: &GroupId, properties: &Opaque) -> Result<pb::Spec, Error> {
    if properties.is_null() {
        return Err(Error::invalid("Allocation must not be blank"));
    }
    let name = Value::from(id.as_str());
    let text =
        format!(r#"{{"kind":"group","metadata":{{"name":{name}}},"properties":{}}}"#, properties.as_json());
    let read = draft::read("properties", text.as_bytes(), Yaml::Unsaid);
    let draft = read.map_err(|problems| Error::invalid(format!("{}: {problems}", complaint(properties))))?;
    Ok(api::spec(&draft.specs[0], Revision(0)))
}

/// What Docker's InfraKit says of properties that are not valid: scripts look for these words.
fn complaint(properties: &Opaque) -> &'static str {
    let properties = json(properties);
    let has = |path: &str| match properties.pointer(path) {
        Some(Value::Number(number)) => number.as_u64() != Some(0),
        Some(Value::Array(all)) => !all.is_empty(),
        Some(Value::String(span)) => span.contains(|it| ('1'..='9').contains(&it)),
        _ => false,
    };
    match (has("/Allocation/Size"), has("/Allocation/LogicalIDs")) {
        (true, true) => "Only one Allocation method may be used",
        _ if has("/Updating/Count") && has("/Updating/Duration") => "Only one Updating method may be used",
        (false, false) if properties.pointer("/Allocation/Size").is_none() => "Allocation must not be blank",
        _ => "Invalid properties",
    }
}

impl Cluster {
    async fn group(&self, id: &GroupId) -> Result<pb::Group, Error> {
        let asked = request(id);
        ask!(self.groups.describe(asked)).map_err(about(id))
    }

    async fn delete_object(&self, name: &str, orphan: bool) -> Result<(), Error> {
        let asked =
            pb::DeleteObjectsRequest { request_id: request_id(), names: vec![name.to_owned()], orphan };
        ask!(self.objects.delete(asked)).map(drop).map_err(told)
    }

    async fn variables(&self) -> Result<Vec<pb::Variable>, Error> {
        ask!(self.variables.list(pb::ListVariablesRequest {})).map(|it| it.variables).map_err(told)
    }
}

#[async_trait]
impl spi::Groups for Cluster {
    fn ids(&self) -> Vec<GroupId> {
        self.replica.published().state.groups.keys().cloned().collect()
    }

    async fn commit(&self, id: &GroupId, properties: &Opaque, pretend: bool) -> Result<String, Error> {
        let items = vec![pb::CommitItem { spec: Some(spec_of(id, properties)?), if_revision: None }];
        let asked = pb::CommitRequest { request_id: request_id(), items, allow_missing_plugins: false };
        if pretend {
            let reply = ask!(self.groups.plan(asked)).map_err(told)?;
            let planned = reply.planned.into_iter().next().unwrap_or_default();
            return if planned.refused { Err(Error::invalid(planned.summary)) } else { Ok(planned.summary) };
        }
        let reply = ask!(self.groups.commit(asked)).map_err(told)?;
        Ok(reply.committed.into_iter().next().unwrap_or_default().plan)
    }

    async fn change_object(&self, spec: &Value, destroy: bool, pretend: bool) -> Result<Vec<String>, Error> {
        let (kind, name) = (
            spec["kind"].as_str().unwrap_or_default(),
            spec["metadata"]["name"].as_str().unwrap_or_default(),
        );
        if model::objects::kind(kind).is_none() {
            return Err(Error::invalid(format!("this plugin has no controller for the kind `{kind}`")));
        }
        let name = format!("{kind}/{}", name.rsplit('/').next().unwrap_or(name));
        if destroy {
            if !pretend {
                self.delete_object(&name, false).await?;
            }
            return Ok(vec![format!("delete {name}")]);
        }
        let asked = pb::ApplyObjectsRequest {
            commit: Some(pb::CommitRequest { request_id: request_id(), ..Default::default() }),
            objects: vec![pb::ObjectSpec {
                name,
                properties: spec["properties"].to_string(),
                options: spec["options"].to_string(),
            }],
            ..Default::default()
        };
        let changes = match pretend {
            true => ask!(self.objects.plan(asked)).map_err(told)?.objects,
            false => ask!(self.objects.apply(asked)).map_err(told)?.objects,
        };
        Ok(changes.into_iter().flat_map(|it| it.actions).collect())
    }

    async fn describe_object(&self, name: &str) -> Result<Option<Value>, Error> {
        if !model::objects::key(name).is_ok_and(|it| it.as_group().is_none()) {
            return Ok(None);
        }
        let object =
            match ask!(self.objects.get(pb::GetObjectRequest { name: name.to_owned(), brief: false })) {
                Err(error) if error.code == Code::NotFound => return Ok(None),
                other => other.map_err(told)?,
            };
        let mut document = api::object_document(&object.spec.unwrap_or_default());
        let item = |it: pb::ObjectItem| serde_json::json!({"Key": it.name, "State": it.state, "Data": json(&Opaque::from_json(it.instance))});
        document["state"] = object.items.into_iter().map(item).collect();
        Ok(Some(document))
    }

    async fn free_object(&self, name: &str) -> Result<(), Error> {
        self.delete_object(name, true).await
    }

    async fn free(&self, id: &GroupId) -> Result<(), Error> {
        let asked = request(id);
        ask!(self.groups.free(asked)).map(drop).map_err(about(id))
    }

    async fn describe(&self, id: &GroupId) -> Result<Members, Error> {
        Members::from_json(&self.describe_as_json(id).await?)
    }

    async fn describe_as_json(&self, id: &GroupId) -> Result<Box<RawValue>, Error> {
        let mut chunks = ask!(self.groups.instances(request(id))).map_err(about(id))?;
        let mut json = Vec::new();
        while let Some(chunk) = chunks.message().await.map_err(|status| told(status.into()))? {
            json.extend(chunk.json);
        }
        RawValue::from_string(String::from_utf8(json).map_err(Error::internal)?).map_err(Error::internal)
    }

    async fn destroy(&self, id: &GroupId) -> Result<(), Error> {
        let asked = request(id);
        ask!(self.groups.destroy(asked)).map(drop).map_err(about(id))
    }

    async fn inspect(&self) -> Result<Vec<(GroupId, Opaque)>, Error> {
        let all = ask!(self.groups.list(pb::ListRequest::default())).map_err(told)?;
        let mut specs = Vec::new();
        for group in &all.groups {
            let id = GroupId::new(&group.id);
            match ask!(self.groups.inspect(request(&id))) {
                Ok(spec) => specs.push((id, Opaque::from_json(properties_of(spec).to_string()))),
                // It went in between.
                Err(error) if error.code == Code::NotFound => {}
                Err(error) => return Err(told(error)),
            }
        }
        Ok(specs)
    }

    async fn destroy_instances(&self, id: &GroupId, instances: &[InstanceId]) -> Result<(), Error> {
        let group = self.group(id).await?;
        // All or none, as far as that can be known before.
        let is_member = |it: &InstanceId| group.slots.iter().any(|slot| slot.instance == it.as_str());
        if let Some(other) = instances.iter().find(|it| !is_member(it)) {
            return Err(Error::not_found(format!(
                "Group '{id}' has no instance '{other}'; nothing was destroyed"
            )));
        }
        let state = self.replica.published().state;
        let stays = |it: &&InstanceId| {
            state.group(id).is_some_and(|group| group.roster.with_id(it).any(|it| state.keeps(id, it)))
        };
        if let Some(kept) = instances.iter().find(stays) {
            let why =
                format!("instance '{kept}' is protected, or a manager runs on it; nothing was destroyed");
            return Err(Error::new(Class::Conflict, why));
        }
        for instance in instances {
            let asked = pb::MemberRequest {
                request_id: request_id(),
                group: id.to_string(),
                member: instance.to_string(),
                order: pb::member_request::Order::Shrink.into(),
                allow_data_loss: false,
            };
            ask!(self.members.order(asked)).map_err(told)?;
        }
        Ok(())
    }

    async fn size(&self, id: &GroupId) -> Result<u32, Error> {
        Ok(u32::try_from(self.group(id).await?.desired).unwrap_or(u32::MAX))
    }

    async fn set_size(&self, id: &GroupId, size: u32) -> Result<(), Error> {
        let asked =
            pb::ScaleRequest { request_id: request_id(), group: id.to_string(), size, ..Default::default() };
        let has_names = |it: &Arc<GroupState>| it.spec.allocation.logical_ids().is_some();
        match ask!(self.groups.scale(asked)) {
            Ok(_) => Ok(()),
            Err(error)
                if error.code == Code::Conflict
                    && self.replica.published().state.group(id).is_some_and(has_names) =>
            {
                Err(Error::new(Class::Conflict, "cannot set size when logical ids are explicitly set"))
            }
            Err(error) => Err(about(id)(error)),
        }
    }
}

#[async_trait]
impl spi::Leadership for Cluster {
    async fn accepts_changes(&self) -> bool {
        self.leader().await.is_some()
    }

    async fn leader(&self) -> Option<String> {
        let node = match *self.replica.watch_role().borrow() {
            Role::Leader { .. } => self.replica.identity().node,
            Role::Other { leader, .. } => leader?,
        };
        self.replica.address_of(node)
    }
}

/// The trees of the cluster's own state, and of the variables.
const STATUS: &str = "status";
const VARIABLES: &str = "vars";

#[async_trait]
impl spi::Metadata for Cluster {
    fn names(&self) -> Vec<String> {
        spi::Groups::ids(self).into_iter().map(|id| id.to_string()).collect()
    }

    async fn tree(&self, name: &str) -> Result<Value, Error> {
        let id = GroupId::new(name);
        let group = self.group(&id).await?;
        let asked = request(&id);
        let spec = ask!(self.groups.inspect(asked));
        let spec = properties_of(spec.map_err(about(&id))?);
        let members: BTreeMap<&str, Value> = group.slots.iter().map(member).collect();
        Ok(serde_json::json!({
            "spec": spec,
            "members": members,
            "status": {
                "state": group.state,
                "summary": group.summary,
                "converged": group.converged,
                "desired": group.desired,
                "ready": group.ready,
                "updated": group.updated,
                "revision": group.revision,
            },
        }))
    }
}

#[async_trait]
impl spi::Updatable for Cluster {
    fn names(&self) -> Vec<String> {
        [STATUS, VARIABLES].map(str::to_owned).into()
    }

    async fn tree(&self, name: &str) -> Result<(Value, Option<String>), Error> {
        if name == STATUS {
            let leads = spi::Leadership::accepts_changes(self).await;
            let all = spi::Groups::inspect(self).await?;
            let configs: BTreeMap<String, Value> =
                all.into_iter().map(|(id, it)| (id.to_string(), json(&it))).collect();
            return Ok((serde_json::json!({ "leader": leads, "configs": configs }), None));
        }
        let known = self.variables().await?;
        Ok((variables::tree(&known), Some(variables::version(&known).to_string())))
    }

    async fn store(&self, _: &str, proposed: &Value, version: &str) -> Result<bool, Error> {
        let known = self.variables().await?;
        let current = variables::version(&known);
        if current.to_string() != version {
            return Ok(false);
        }
        let changes = variables::changes(&known, proposed);
        if changes.is_empty() {
            return Ok(true);
        }
        let if_version = Some(pb::VariablesVersion { last: current.last.0, count: current.count });
        let asked = pb::ChangeVariablesRequest { request_id: request_id(), changes, if_version };
        match ask!(self.variables.change(asked)) {
            Ok(_) => Ok(true),
            // Somebody was faster.
            Err(error) if error.code == Code::Conflict => Ok(false),
            Err(error) => Err(told(error)),
        }
    }
}

fn json(opaque: &Opaque) -> Value {
    serde_json::from_str(opaque.as_json()).unwrap_or_default()
}

fn member(slot: &pb::Slot) -> (&str, Value) {
    (
        &slot.slot,
        serde_json::json!({ "instance": slot.instance, "state": slot.state, "message": slot.message }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_with_properties_is_told_with_its_place() {
        let error = |json: &str| spec_of(&"web".into(), &Opaque::from_json(json)).expect_err(json).message;
        for (properties, words) in [
            ("null", "Allocation must not be blank"),
            (r#"{"Allocation":{}}"#, "Allocation must not be blank"),
            (r#"{"Allocation":{"Size":1,"LogicalIDs":["a"]}}"#, "Only one Allocation method may be used"),
            (r#"{"Updating":{"Count":1,"Duration":"1s"}}"#, "Only one Updating method may be used"),
            (r#"{"Allocation":{"Size":1},"Updating":{"Count":1,"Duration":"0s"}}"#, "Invalid properties"),
        ] {
            assert!(error(properties).starts_with(words), "{}", error(properties));
        }
        let size = r#"{"Allocation":{"Size":-1},"Instance":{"Plugin":"a"},"Flavor":{"Plugin":"b"}}"#;
        assert!(error(size).contains("properties.Allocation.Size"), "{}", error(size));
    }
}
