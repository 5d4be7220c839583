//! Reads groups and other objects in one form.

use api::{Client, Code, proto as pb};
use cluster_ops::managers::members::is_owned;
use diagnosis::reads;
use model::ObjectKey;
use serde_json::Value;

use super::request::{about, briefly};
use crate::report::Failure;

/// The state of an object, without its spec and its parts.
pub(crate) async fn one(client: &Client, key: &ObjectKey) -> Result<pb::Object, api::Error> {
    match key.as_group() {
        Some(id) => {
            client.call(async |c| c.groups().describe(briefly(id.as_str())).await).await.map(of_group)
        }
        None => reads::object(client, &key.path(), true).await,
    }
}

/// Like [`one`], but a missing object is no error.
pub(crate) async fn find(client: &Client, key: &ObjectKey) -> Result<Option<pb::Object>, api::Error> {
    match one(client, key).await {
        Err(error) if error.code == Code::NotFound => Ok(None),
        other => other.map(Some),
    }
}

pub(super) async fn all_exist(client: &Client, keys: &[ObjectKey]) -> Result<bool, api::Error> {
    for key in keys {
        if find(client, key).await?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The current revision of an object, and its spec in the form of a spec file.
pub(crate) async fn spec(client: &Client, key: &ObjectKey) -> Result<(u64, Value), api::Error> {
    if let Some(id) = key.as_group() {
        let spec = client.call(async |c| c.groups().inspect(about(id.as_str())).await).await?;
        return Ok((spec.revision, api::written_spec(spec)));
    }
    let object = reads::object(client, &key.path(), false).await?;
    Ok((object.revision, api::object_document(&object.spec.unwrap_or_default())))
}

/// Owned groups are left out, because their objects show them.
pub(crate) async fn all(client: &Client, kind: Option<&str>) -> Result<Vec<pb::Object>, Failure> {
    let mut objects = Vec::new();
    if kind.is_none_or(|it| it == "group") {
        let groups = client.call(async |c| c.groups().list(pb::ListRequest::default()).await).await?.groups;
        objects.extend(groups.into_iter().filter(|it| !is_owned(it)).map(of_group));
    }
    if kind != Some("group") {
        objects.extend(reads::objects(client, kind.unwrap_or_default()).await?);
    }
    Ok(objects)
}

fn of_group(group: pb::Group) -> pb::Object {
    let pb::Group {
        id,
        revision,
        state,
        summary,
        apply_set,
        committed_at_ms,
        committed_by,
        protected,
        conditions,
        ..
    } = group;
    pb::Object {
        name: format!("group/{id}"),
        revision,
        state,
        summary,
        apply_set,
        committed_at_ms,
        committed_by,
        protected,
        conditions,
        ..Default::default()
    }
}
