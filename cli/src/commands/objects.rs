//! `infrakit get`, `describe` and `delete`, which work for every kind, and the parts of `plan`, `apply` and `why` for the kinds
//! other than group.

pub(crate) mod changes;
pub(crate) mod delete;
pub(crate) mod deletion;
pub(crate) mod show;
pub(crate) mod wait;

use api::{Client, proto as pb};
use model::ObjectKey;

use crate::report::Failure;

/// Reads `KIND/NAME`. A name alone is that of a group.
fn key(text: &str) -> Result<ObjectKey, Failure> {
    let whole = if text.contains('/') { text.to_owned() } else { format!("group/{text}") };
    model::objects::key(&whole).map_err(Failure::usage)
}

pub(crate) async fn get(client: &Client, name: &str, brief: bool) -> Result<pb::Object, api::Error> {
    client.call(async |c| c.objects().get(pb::GetObjectRequest { name: name.to_owned(), brief }).await).await
}

/// The objects of one kind, or of all for an empty one. The managers of earlier releases have none.
pub(crate) async fn list(client: &Client, kind: &str) -> Result<Vec<pb::Object>, api::Error> {
    match client
        .call(async |c| c.objects().list(pb::ListObjectsRequest { kind: kind.to_owned() }).await)
        .await
    {
        // This call has no other conflict than an unsupported request.
        Err(error) if error.code == api::Code::Conflict => Ok(Vec::new()),
        other => other.map(|it| it.objects),
    }
}
