//! Reads a snapshot of etcd for a backup.

use std::net::Ipv4Addr;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use sha2::{Digest, Sha256};

use crate::connect::client_config;
use crate::etcd::Etcd;
use crate::keys::KeyKind;

const DIGEST_BYTES: usize = 32;
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

type Chunks = BoxStream<'static, Result<Vec<u8>, String>>;

/// The snapshot of the member on this machine. `authority` has the certificate and the key of etcd's CA.
pub async fn etcd_snapshot(authority: &str) -> Result<Chunks, String> {
    let tls = client_config(&KeyKind::Etcd.parse(authority)?).map_err(|it| it.to_string())?;
    let replies = Etcd::new(tls).snapshot(Ipv4Addr::LOCALHOST.into()).await?;
    Ok(checked(replies.map_ok(|it| it.blob).map_err(|it| it.message().to_owned()).boxed()))
}

/// Ends with an error unless the last bytes are the SHA-256 of the others. etcd would notice that only in a restore.
fn checked(chunks: Chunks) -> Chunks {
    let next = |(mut chunks, mut digest, mut tail): (Chunks, Sha256, Vec<u8>)| async move {
        let chunk = tokio::time::timeout(SILENCE_TIMEOUT, chunks.try_next()).await;
        let Some(chunk) = chunk.map_err(|_| "etcd has stopped sending its snapshot".to_owned())?? else {
            let is_whole = digest.finalize()[..] == tail[..];
            return if is_whole {
                Ok(None)
            } else {
                Err("etcd's snapshot does not match its checksum".to_owned())
            };
        };
        tail.extend_from_slice(&chunk);
        let last = tail.split_off(tail.len().saturating_sub(DIGEST_BYTES));
        digest.update(&tail);
        Ok(Some((chunk, (chunks, digest, last))))
    };
    stream::try_unfold((chunks, Sha256::new(), Vec::new()), next).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_whole_snapshot_ends_without_an_error() {
        let whole = [&[7; 100][..], &Sha256::digest([7; 100])[..]].concat();
        for length in 0..=whole.len() {
            let chunks = Vec::from_iter(whole[..length].chunks(9).map(|it| Ok(it.to_vec())));
            let read = checked(stream::iter(chunks).boxed()).try_concat().await;
            assert_eq!(read.ok(), (length == whole.len()).then(|| whole.clone()));
        }
    }
}
