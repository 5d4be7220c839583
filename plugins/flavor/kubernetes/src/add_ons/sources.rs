//! Downloads, verifies and parses manifests in the background, because that can take longer than a call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use kit::fetch;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, timeout};
use types::document::manifest::MAX_BYTES;

use super::manifest::{self, Manifest, Object};
use crate::machine::short_hash;
use crate::properties::AddOnSource;
use crate::watch::lock;

const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_INTERVAL: Duration = Duration::from_secs(20);
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a plan waits, and how long a review does.
const PLAN_TIMEOUT: Duration = Duration::from_secs(6);
const REVIEW_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) enum LoadError {
    /// The spec is wrong.
    Invalid(String),
    Unavailable(String),
}

pub(crate) type Loaded = Result<Arc<Vec<Object>>, LoadError>;

struct Load {
    began: Instant,
    used: Instant,
    result: Shared<BoxFuture<'static, Loaded>>,
}

#[derive(Default)]
pub(crate) struct Sources(Mutex<BTreeMap<String, Load>>);

/// No message has the URL, which may contain a password.
async fn download(source: &AddOnSource) -> Result<Vec<u8>, LoadError> {
    let response = fetch::get(&source.url, MAX_BYTES, DOWNLOAD_TIMEOUT).await;
    let response =
        response.map_err(|why| LoadError::Unavailable(format!("cannot download the manifest: {why}")))?;
    if !response.status().is_success() {
        let class =
            if fetch::is_absent(response.status()) { LoadError::Invalid } else { LoadError::Unavailable };
        return Err(class(format!("the URL returns {}", response.status())));
    }
    let found = data_encoding::HEXLOWER.encode(&Sha256::digest(response.body()));
    if !found.eq_ignore_ascii_case(&source.sha256) {
        return Err(LoadError::Invalid(format!(
            "SHA256 does not match the downloaded file, which has {found}"
        )));
    }
    Ok(response.into_body().into())
}

async fn load(name: String, source: AddOnSource, salt: String) -> Loaded {
    let manifest = match source.manifest {
        Some(inline) => Manifest::Inline(inline),
        None => Manifest::Downloaded(download(&source).await?),
    };
    let parsed = tokio::task::spawn_blocking(move || manifest::objects(manifest, &name, &salt)).await;
    parsed.unwrap_or_else(|it| Err(it.to_string())).map(Arc::new).map_err(LoadError::Invalid)
}

impl Sources {
    /// A plan retries a failed download immediately, because its user may just have uploaded the file.
    pub(crate) async fn get(&self, name: &str, source: &AddOnSource, salt: &str, is_plan: bool) -> Loaded {
        let (key, now) = (short_hash(&format!("{name} {salt} {source:?}")), Instant::now());
        let result = {
            let mut all = lock(&self.0);
            all.retain(|_, it| match it.result.peek() {
                Some(Err(_)) => !is_plan && it.began.elapsed() < RETRY_INTERVAL,
                _ => it.used.elapsed() < IDLE_TIMEOUT,
            });
            let entry = all.entry(key).or_insert_with(|| {
                let task = tokio::spawn(load(name.to_owned(), source.clone(), salt.to_owned()));
                let result =
                    task.map(|it| it.unwrap_or_else(|it| Err(LoadError::Unavailable(it.to_string()))));
                Load { began: now, used: now, result: result.boxed().shared() }
            });
            entry.used = now;
            entry.result.clone()
        };
        let loaded = timeout(if is_plan { PLAN_TIMEOUT } else { REVIEW_TIMEOUT }, result).await;
        loaded.unwrap_or_else(|_| Err(LoadError::Unavailable("still loading the manifest".to_owned())))
    }
}
