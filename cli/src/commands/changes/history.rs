//! The revisions of every kind, and `rollout undo` for the kinds other than group.

use api::{Client, proto as pb};

use super::apply::finish;
use super::names::is_object;
use super::request::{Wait, apply};
use crate::commands::{client, request_id};
use crate::global::Global;
use crate::report::{self, Failure};

async fn of_object(client: &Client, name: &str) -> Result<Vec<pb::ObjectRevision>, api::Error> {
    let request = pb::GetObjectRequest { name: name.to_owned(), brief: false };
    Ok(client.call(async |c| c.objects().history(request.clone()).await).await?.revisions)
}

/// Oldest first, and without the specs.
pub(crate) async fn revisions(client: &Client, name: &str) -> Result<Vec<pb::Accepted>, api::Error> {
    if !is_object(name) {
        let request = pb::HistoryRequest { group: name.to_owned(), revision: None };
        return Ok(client.call(async |c| c.rollouts().history(request.clone()).await).await?.revisions);
    }
    let mut previous = None;
    let row = |pb::ObjectRevision { revision, at_ms, by, note, spec }| {
        let spec = api::object_document(&spec.unwrap_or_default());
        let changes =
            previous.as_ref().map(|it| diagnosis::why::changes::describe(it, &spec)).unwrap_or_default();
        previous = Some(spec);
        pb::Accepted { revision, at_ms, by, note, changes, ..Default::default() }
    };
    Ok(of_object(client, name).await?.into_iter().map(row).collect())
}

/// The current revision of an object, and the spec of this revision or else of the previous one.
pub(crate) async fn object_spec(
    client: &Client,
    name: &str,
    revision: Option<u64>,
) -> Result<(u64, pb::ObjectSpec), Failure> {
    let all = of_object(client, name).await?;
    let current = all.last().map_or(0, |it| it.revision);
    let found =
        all.into_iter().rfind(|it| revision.map_or(it.revision < current, |wanted| it.revision == wanted));
    found.and_then(|it| Some((current, it.spec?))).ok_or_else(|| {
        let which = revision.map_or("earlier revision".to_owned(), |it| format!("revision {it}"));
        Failure::new(format!("the history of {name} has no {which}"))
            .remedy(format!("`infrakit rollout history {name}` lists the revisions; nothing was changed"))
            .exit(report::NOT_FOUND)
    })
}

/// Applies an earlier spec again, with all the guards of `apply`.
pub(crate) async fn undo(
    name: &str,
    revision: Option<u64>,
    allow_data_loss: bool,
    wait: &Wait,
    global: &Global,
) -> Result<u8, Failure> {
    let client = client(global).await?;
    let (current, spec) = object_spec(&client, name, revision).await?;
    let request = pb::ApplyObjectsRequest {
        objects: vec![spec],
        if_revision: Some(current),
        allow_data_loss,
        note: format!("undo of revision {current}"),
        ..pb::CommitRequest { request_id: request_id(), ..Default::default() }.into()
    };
    finish(&client, &apply(&client, &request).await?, wait, global).await
}
