//! Applies and removes single objects of any kind.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Namespace, PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kit::memo::Memo;
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, Preconditions};
use kube::discovery::{Scope, pinned_kind};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use types::failpoints::{Protection, is_left_out};

use super::manifest::{self, LABEL, Object, ObjectId};
use super::readiness::Observation;
use crate::api::explain;

/// On an object that existed before its add-on. A manifest may set only a few fields of CoreDNS, which must outlast that manifest.
const ADOPTED_ANNOTATION: &str = "infrakit.io/adopted";
/// The API groups without data. A custom resource may stand for a database.
const DISPOSABLE_GROUPS: [&str; 13] = [
    "admissionregistration.k8s.io",
    "apiregistration.k8s.io",
    "apps",
    "autoscaling",
    "batch",
    "coordination.k8s.io",
    "flowcontrol.apiserver.k8s.io",
    "networking.k8s.io",
    "node.k8s.io",
    "policy",
    "rbac.authorization.k8s.io",
    "scheduling.k8s.io",
    "storage.k8s.io",
];
const DISPOSABLE_CORE_KINDS: [&str; 8] =
    ["ConfigMap", "Endpoints", "LimitRange", "Pod", "ResourceQuota", "Secret", "Service", "ServiceAccount"];

pub(super) fn is_disposable(id: &ObjectId) -> bool {
    match id.group.as_str() {
        "" => DISPOSABLE_CORE_KINDS.contains(&id.kind.as_str()),
        group => DISPOSABLE_GROUPS.contains(&group),
    }
}

#[derive(PartialEq, Eq)]
pub(super) enum Pruned {
    Done,
    /// It stays until an operator decides.
    Kept,
    /// The same, for a custom resource that cannot be deleted without its controller.
    KeptWithController,
}

pub(super) struct ObjectClient {
    client: Client,
    kinds: Memo<(ApiResource, Scope)>,
}

impl ObjectClient {
    /// For one pass.
    pub(super) fn new(client: Client) -> Self {
        Self { client, kinds: Memo::new(Duration::MAX) }
    }

    /// `None` if the cluster does not have the kind.
    async fn api(&self, id: &ObjectId) -> Result<Option<Api<DynamicObject>>, String> {
        let (gvk, client) = (id.gvk(), self.client.clone());
        let discover = async { pinned_kind(&self.client, &gvk).await.map(|(kind, it)| (kind, it.scope)) };
        match self.kinds.get_or_fetch(&format!("{gvk:?}"), discover).await {
            Ok((kind, Scope::Cluster)) => Ok(Some(Api::all_with(client, &kind))),
            Ok((kind, Scope::Namespaced)) => {
                Ok(Some(Api::namespaced_with(client, id.namespace_or_default(), &kind)))
            }
            Err(kube::Error::Discovery(_)) => Ok(None),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            Err(error) => Err(explain(error)),
        }
    }

    pub(super) async fn observe(&self, id: &ObjectId) -> Result<Option<Observation>, String> {
        let Some(api) = self.api(id).await? else { return Ok(None) };
        Ok(api.get_opt(&id.name).await.map_err(explain)?.map(|it| Observation::of(&json!(it))))
    }

    pub(super) async fn apply(&self, Object { id, json, .. }: &Object) -> Result<Observation, String> {
        let unknown =
            || format!("the cluster has no such kind in {}; is its CRD installed?", id.gvk().api_version());
        let api = self.api(id).await?.ok_or_else(unknown)?;
        let mut object: Value = serde_json::from_str(json).map_err(|it| it.to_string())?;
        let old = api.get_metadata_opt(&id.name).await.map_err(explain)?;
        let is_adopted = old.as_ref().is_some_and(|it| {
            !it.labels().contains_key(LABEL) || it.annotations().contains_key(ADOPTED_ANNOTATION)
        });
        if is_adopted {
            manifest::set(&mut object, &["metadata", "annotations"], ADOPTED_ANNOTATION, "true")?;
        }
        match api.patch(&id.name, &PatchParams::apply("infrakit").force(), &Patch::Apply(object)).await {
            Err(kube::Error::Api(status))
                if id.is("batch", "Job") && status.message.contains("field is immutable") =>
            {
                api.delete(&id.name, &DeleteParams::background()).await.map_err(explain)?;
                Err("the Job is immutable and its manifest has changed, so it was deleted and is being created again".to_owned())
            }
            // Server-side apply does not remove the defaults of the earlier strategy.
            Err(kube::Error::Api(status))
                if id.is("apps", "Deployment") && status.message.contains("rollingUpdate: Forbidden") =>
            {
                let patch = json!({"spec": {"strategy": {"type": "Recreate", "rollingUpdate": null}}});
                _ = api.patch(&id.name, &PatchParams::default(), &Patch::Merge(patch)).await;
                Err(status.message)
            }
            result => Ok(Observation::of(&json!(result.map_err(explain)?))),
        }
    }

    /// `declared` has the UIDs of the objects in the spec, which may name this one by another version or namespace.
    pub(super) async fn prune(&self, id: &ObjectId, declared: &BTreeSet<String>) -> Result<Pruned, String> {
        let Some(api) = self.api(id).await? else { return Ok(Pruned::Done) };
        let Some(object) = api.get_opt(&id.name).await.map_err(explain)? else { return Ok(Pruned::Done) };
        let uid = object.uid().unwrap_or_default();
        if declared.contains(&uid) || !object.labels().contains_key(LABEL) {
            return Ok(Pruned::Done);
        }
        if object.annotations().contains_key(ADOPTED_ANNOTATION) && !is_left_out(Protection::AddOnAdoption) {
            let release =
                json!({"metadata": {"labels": {LABEL: null}, "annotations": {ADOPTED_ANNOTATION: null}}});
            api.patch(&id.name, &PatchParams::default(), &Patch::Merge(release)).await.map_err(explain)?;
            return Ok(Pruned::Done);
        }
        if self.may_have_data(id, &object).await? && !is_left_out(Protection::AddOnData) {
            let has_controller = !id.group.is_empty() && !object.finalizers().is_empty();
            return Ok(if has_controller { Pruned::KeptWithController } else { Pruned::Kept });
        }
        let unchanged = Preconditions { uid: Some(uid), resource_version: object.resource_version() };
        api.delete(&id.name, &DeleteParams::background().preconditions(unchanged)).await.map_err(explain)?;
        tracing::info!(object = %id, "pruned an object that is no longer in its add-on");
        Ok(Pruned::Done)
    }

    async fn may_have_data(&self, id: &ObjectId, object: &DynamicObject) -> Result<bool, String> {
        if !is_disposable(id)
            || object.data["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete"
        {
            return Ok(true);
        }
        // Kubernetes deletes what an object owns, and only an object without a namespace can own another such object.
        let (client, claims) = (self.client.clone(), ApiResource::erase::<PersistentVolumeClaim>(&()));
        let dependents: Vec<Api<DynamicObject>> = match object.namespace() {
            Some(namespace) => vec![Api::namespaced_with(client, &namespace, &claims)],
            None => [
                claims,
                ApiResource::erase::<PersistentVolume>(&()),
                ApiResource::erase::<Namespace>(&()),
                ApiResource::erase::<CustomResourceDefinition>(&()),
            ]
            .map(|it| Api::all_with(client.clone(), &it))
            .into(),
        };
        for api in dependents {
            let all = api.list_metadata(&ListParams::default()).await.map_err(explain)?;
            if all
                .iter()
                .flat_map(|it| it.owner_references())
                .any(|it| object.metadata.uid.as_ref() == Some(&it.uid))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
