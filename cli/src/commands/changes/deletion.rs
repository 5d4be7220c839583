//! Starts the deletion of objects of any kind, and waits for its end.

use std::time::Duration;

use api::{Client, proto as pb};
use model::ObjectKey;

use super::wait_group::wait_until_destroyed;
use super::wait_object;
use crate::commands::request_id;
use crate::report::Failure;

pub(crate) async fn start(client: &Client, keys: &[ObjectKey], orphan: bool) -> Result<(), api::Error> {
    let request = pb::DeleteObjectsRequest {
        request_id: request_id(),
        names: keys.iter().map(ObjectKey::path).collect(),
        orphan,
    };
    client.call(async |c| c.objects().delete(request.clone()).await).await.map(drop)
}

pub(crate) async fn until_gone(
    client: &Client,
    keys: &[ObjectKey],
    timeout: Duration,
) -> Result<(), Failure> {
    // Groups come first: while one waits for its warm pool, the deletion of the other objects has not begun.
    let (groups, objects): (Vec<_>, Vec<_>) = keys.iter().partition(|it| it.as_group().is_some());
    for key in groups.into_iter().chain(objects) {
        match key.as_group() {
            Some(id) => wait_until_destroyed(client, id.as_str(), timeout).await?,
            None => wait_object::until_deleted(client, &key.path(), timeout).await?,
        }
    }
    Ok(())
}
