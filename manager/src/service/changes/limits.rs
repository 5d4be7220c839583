//! What a caller who is no admin may change in a cluster, so that no role can raise itself.
//!
//! An operator from the cluster's file may change only [`OPERATOR_FIELDS`]. Every other field can put a script or a key on the machines.
//! A token with the role `operator` may change those too, but may give nobody access.

use api::{Code, Error, proto as pb};
use cluster_expand::manifests;
use model::objects::ObjectSpec;
use model::objects::cluster::{Cluster, is_cluster};
use model::state::ObjectState;
use model::{Role, State};
use serde_json::{Map, Value};

use super::literal_secrets::{LiteralSecrets, parsed};
use super::set::ChangeSet;
use super::{masks, spelling};
use crate::auth::Principal;
use crate::service::Service;

/// Paths in the cluster's properties, in which `*` is any pool of workers.
const OPERATOR_FIELDS: [&str; 17] = [
    "Kubernetes.Version",
    "Swarm.Version",
    "Maintenance",
    "MaxAge",
    "ControlPlane.Size",
    "ControlPlane.Type",
    "ControlPlane.Labels",
    "ControlPlane.Taints",
    "ControlPlane.MaxAge",
    "Workers.*.Size",
    "Workers.*.Min",
    "Workers.*.Max",
    "Workers.*.Type",
    "Workers.*.Labels",
    "Workers.*.Taints",
    "Workers.*.MaxAge",
    "Workers.*.Architecture",
];

fn needs_admin(what: impl std::fmt::Display) -> Error {
    Error::new(Code::Forbidden, format!("only an admin may {what}"))
        .remedy("ask an admin to apply this; nothing was changed")
}

/// Moves the values at a path into `removed`, and drops the maps that become empty.
fn remove(value: &mut Value, path: &[&str], removed: &mut Vec<Value>) {
    let (Some(fields), [first, rest @ ..]) = (value.as_object_mut(), path) else { return };
    fields.retain(|key, value| {
        if *first != "*" && !key.eq_ignore_ascii_case(first) {
            return true;
        }
        if rest.is_empty() {
            removed.push(value.take());
        }
        remove(value, rest, removed);
        !value.is_null() && value.as_object().is_none_or(|it| !it.is_empty())
    });
}

/// A cluster's properties without the [`OPERATOR_FIELDS`], and the values of those.
fn split(spec: &ObjectSpec) -> (Value, Vec<Value>) {
    let mut properties = parsed(spec.document.as_json())["properties"].take();
    let mut removed = Vec::new();
    for field in OPERATOR_FIELDS {
        remove(&mut properties, &Vec::from_iter(field.split('.')), &mut removed);
    }
    (properties, removed)
}

/// The path of the first field that differs.
fn first_difference(old: &Value, new: &Value) -> Option<String> {
    if old == new {
        return None;
    }
    let empty = Map::new();
    let keys = [old, new].into_iter().flat_map(|it| it.as_object().unwrap_or(&empty).keys());
    let inner =
        keys.filter_map(|key| Some(format!(".{key}{}", first_difference(&old[key], &new[key])?))).next();
    Some(inner.unwrap_or_default())
}

impl Service {
    /// Refuses what the caller may not plan or apply. Returns whether the request may reach the plugins.
    ///
    /// Any viewer may plan, so unless the request `applies`, only a change of the cluster is checked.
    pub(crate) async fn limit_to_caller(
        &self,
        request: &mut pb::ApplyObjectsRequest,
        caller: Option<&Principal>,
        applies: bool,
    ) -> Result<bool, Error> {
        let role = caller.map_or(Role::Viewer, |it| it.role);
        let operates_cluster = caller.is_some_and(|it| it.operates_cluster);
        if role != Role::Operator && !operates_cluster {
            return Ok(role >= Role::Admin);
        }
        let names_cluster =
            |it: &&pb::ObjectSpec| model::objects::key(&it.name).is_ok_and(|key| is_cluster(&key));
        let Some(file) = request.objects.iter().find(names_cluster).cloned() else {
            return if operates_cluster && applies {
                Err(needs_admin("apply anything but the cluster's file"))
            } else {
                Ok(!operates_cluster)
            };
        };
        super::objects::check_size(&request.objects)?;
        let spec = api::object_spec_with(&file, self.about.plugin_schemas)?;
        let state = self.read().await?.state;
        // An admin may remove someone in the meantime, whom this request would bring back.
        let stored = state.objects.get(&spec.key);
        let revision = stored.map_or(0, |it| it.revision.0);
        let expected =
            request.if_revisions.get(&file.name).copied().or(request.if_revision).unwrap_or(revision);
        if expected > revision {
            let what = format!(
                "{} is at revision {revision}, but revision {expected} was expected",
                spec.key.path()
            );
            return Err(Error::new(Code::Conflict, what).remedy("nothing was changed"));
        }
        request.if_revisions.insert(file.name.clone(), expected);
        if !operates_cluster {
            let is_included = state.people().includes(&spec.read(Cluster::read).access.people);
            return if is_included {
                Ok(true)
            } else {
                Err(needs_admin("add to Access.Users or Access.OIDC"))
            };
        }
        let stored = stored.ok_or_else(|| needs_admin("create a cluster"))?;
        self.check_operator_fields(&state, stored, &spec)?;
        check_inputs(&state, stored, request)?;
        self.check_is_expansion(request, file).await.map(|()| true)
    }

    fn check_operator_fields(
        &self,
        state: &State,
        stored: &ObjectState,
        spec: &ObjectSpec,
    ) -> Result<(), Error> {
        let values = Value::from(split(spec).1).to_string();
        if api::literals::masks_in(&values).next().is_some() || values.contains("secret://") {
            return Err(needs_admin("copy a secret to another field"));
        }
        // The stored document has been through these steps.
        let mut set = ChangeSet { objects: vec![spec.clone().into()], ..ChangeSet::default() };
        masks::restore(state, &mut set)?;
        LiteralSecrets::of(state).refer_in(&mut set)?;
        spelling::conform(state, &mut set, self.about.plugin_schemas)?;
        let new = &set.objects[0].spec;
        let mut old = split(&stored.spec).0;
        // A removed pool takes all its fields along.
        let pools = new.read(Cluster::read).workers;
        for pool in stored.spec.read(Cluster::read).workers {
            if pools.iter().all(|it| it.name != pool.name) {
                remove(&mut old, &["Workers", &pool.name], &mut Vec::new());
            }
        }
        match first_difference(&old, &split(new).0) {
            Some(path) => {
                Err(needs_admin(format!("change {}", model::problem::excerpt(path.trim_start_matches('.')))))
            }
            None => Ok(()),
        }
    }

    /// The command line applies the specs that its plan has returned, so the leader expands the file again, and compares.
    async fn check_is_expansion(
        &self,
        request: &pb::ApplyObjectsRequest,
        file: pb::ObjectSpec,
    ) -> Result<(), Error> {
        let has_groups = request.commit.as_ref().is_some_and(|it| !it.items.is_empty());
        if request.objects.len() == 1 && !has_groups {
            return Ok(());
        }
        let mut own = pb::ApplyObjectsRequest {
            objects: vec![pb::ObjectSpec { options: String::new(), ..file }],
            apply_set: request.apply_set.clone(),
            ..Default::default()
        };
        Box::pin(self.expand_cluster(&mut own, true)).await?;
        let specs = |request: pb::ApplyObjectsRequest| {
            let set = ChangeSet::for_plan(request)?;
            let groups = Vec::from_iter(set.groups.into_iter().map(|it| it.spec));
            Ok::<_, Error>((groups, Vec::from_iter(set.objects.into_iter().map(|it| it.spec))))
        };
        if specs(own)? != specs(request.clone())? {
            return Err(needs_admin("apply other specs than those that the cluster's file expands to"));
        }
        Ok(())
    }
}

/// What the client has looked up could name an image or a checksum of its own, so the leader looks it up itself.
fn check_inputs(
    state: &State,
    stored: &ObjectState,
    request: &mut pb::ApplyObjectsRequest,
) -> Result<(), Error> {
    if !request.takeovers.is_empty() || !request.secrets.is_empty() {
        return Err(needs_admin("rename, import or store a secret"));
    }
    let Some(inputs) = &mut request.cluster_inputs else { return Ok(()) };
    if inputs.key_stage.is_some() {
        return Err(needs_admin("rotate the keys"));
    }
    inputs.resolved.clear();
    let cluster = stored.spec.read(Cluster::read);
    let control_plane = cluster.groups.first().and_then(|id| state.group(id));
    let packed =
        control_plane.map(|it| manifests::unchanged(&cluster, &cluster, &it.spec.template.flavor.properties));
    for (name, json) in std::mem::take(&mut inputs.manifests) {
        if packed.as_ref().and_then(|it| it.get(&name)) != Some(&parsed(&json)) {
            return Err(needs_admin(format!("change the add-on `{}`", model::problem::excerpt(&name))));
        }
    }
    Ok(())
}
