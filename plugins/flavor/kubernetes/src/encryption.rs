//! The key with which the API servers encrypt Secrets, and the rewriting of the Secrets from before that.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use data_encoding::BASE64;
use futures_util::{StreamExt, stream};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;

use crate::api::{ApiServer, LIST_TIMEOUT, ignore_missing, within};

/// The last part of the name of the key's secret.
pub(crate) const SECRET: &str = "encryption-key";
const KEY_BYTES: usize = 32;
const PAGE_SIZE: u32 = 200;
const CONCURRENT_WRITES: usize = 4;
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) fn generate_key() -> String {
    BASE64.encode(&rand::random::<[u8; KEY_BYTES]>())
}

/// Reads the value of the secret. The error never quotes the value.
pub(crate) fn parse_key(secret: &str) -> Result<&str, String> {
    let is_key = |text: &&str| BASE64.decode(text.as_bytes()).is_ok_and(|it| it.len() == KEY_BYTES);
    Some(secret.trim()).filter(is_key).ok_or_else(|| format!("it is not {KEY_BYTES} bytes in base64"))
}

/// An empty patch makes the API server store a Secret again if that is not encrypted, and otherwise writes nothing.
async fn rewrite_secrets(api: &ApiServer) -> Result<(), String> {
    // The listing comes first, because its token expires after some minutes.
    let mut secrets = Vec::new();
    let mut params = ListParams::default().limit(PAGE_SIZE);
    loop {
        let page = within(LIST_TIMEOUT, api.all::<Secret>().list_metadata(&params)).await?;
        secrets.extend(page.items.iter().map(|it| (it.namespace().unwrap_or_default(), it.name_any())));
        params.continue_token = page.metadata.continue_.filter(|it| !it.is_empty());
        if params.continue_token.is_none() {
            break;
        }
    }
    let rewrite = |(namespace, name): (String, String)| {
        let secrets = Api::<Secret>::namespaced(api.client.clone(), &namespace);
        async move {
            let patch = async {
                ignore_missing(
                    secrets.patch_metadata(&name, &PatchParams::default(), &Patch::Merge(json!({}))).await,
                )
            };
            within(LIST_TIMEOUT, patch)
                .await
                .map_err(|why| format!("cannot rewrite {namespace}/{name}: {why}"))
        }
    };
    // One Secret that a webhook protects must not leave the later ones in plain text.
    let results: Vec<_> =
        stream::iter(secrets).map(rewrite).buffer_unordered(CONCURRENT_WRITES).collect().await;
    results.into_iter().collect()
}

/// When a rewrite has ended, and its result.
type Outcome = Arc<OnceLock<(Instant, Result<(), String>)>>;

/// A large cluster takes longer than a review may, so each rewrite runs in the background. A new leader starts again.
#[derive(Default)]
pub(crate) struct Rewrites(Mutex<BTreeMap<String, Outcome>>);

impl Rewrites {
    /// Succeeds when all Secrets of the cluster have been rewritten. Starts that, unless `is_read_only`.
    pub(crate) fn follow(&self, cluster: &str, api: &ApiServer, is_read_only: bool) -> Result<(), String> {
        let mut all = self.0.lock();
        let ended = all.get(cluster).and_then(|it| it.get()).cloned();
        let is_retry_due =
            ended.as_ref().is_some_and(|(at, result)| result.is_err() && at.elapsed() > RETRY_INTERVAL);
        if !is_read_only && (is_retry_due || !all.contains_key(cluster)) {
            let outcome = Outcome::default();
            all.insert(cluster.to_owned(), outcome.clone());
            let api = api.clone();
            tokio::spawn(async move {
                let result = rewrite_secrets(&api).await;
                outcome.get_or_init(|| (Instant::now(), result));
            });
        }
        ended.map_or_else(|| Err("the existing Secrets are being rewritten".to_owned()), |(_, result)| result)
    }
}
