//! Fetches the managers' part of a backup.

use api::{Code, proto as pb};
use futures_util::StreamExt;
use raft::Key;

/// The cluster's backup key. With `exported`, the managers record that an operator has a copy.
pub async fn fetch_key(client: &api::Client, exported: bool) -> Result<Key, api::Error> {
    let reply =
        client.call(async |it| it.cluster().backup_key(pb::BackupKeyRequest { exported }).await).await?;
    let bytes = reply
        .key
        .try_into()
        .map_err(|_| api::Error::new(Code::Internal, "the managers sent a backup key of the wrong length"))?;
    Ok(Key::new(bytes))
}

/// The managers' state, as [`raft::Backup::encode`] writes it.
pub async fn fetch_state(client: &api::Client) -> Result<Vec<u8>, api::Error> {
    let mut chunks = client.call(async |it| it.cluster().backup(pb::BackupRequest {}).await).await?;
    let mut bytes = Vec::new();
    while let Some(chunk) = chunks.next().await {
        bytes.extend(chunk.map_err(api::Error::from)?.data);
    }
    Ok(bytes)
}
