//! What all types of the plugin share: the client, the namespace, and the handling of eventual consistency.

use std::time::Duration;

use aws_session::Sessions;
use kit::http;
use kit::listing::Freshness;
use kit::memo::Memo;
use serde_json::Value;
use spi::{Call, Error, InstanceSpec, NotMade, Setup};
use tokio::time::Instant;
use types::tags::{self, Tags};

use crate::api::Api;
use crate::errors::Failure;

/// The part of a call's time that is left for a change, after waiting for AWS to find something new.
pub(crate) const CHANGE_TIME: Duration = Duration::from_secs(6);

pub(crate) struct Account {
    pub(crate) api: Api,
    pub(crate) namespace: Tags,
    pub(crate) iam_path: String,
    pub(crate) freshness: Freshness,
    /// When AWS first contradicted itself about a token or an ID. A restart of the plugin only prolongs the doubt.
    doubts: Memo<Instant>,
}

impl Account {
    pub(crate) fn of(setup: &Setup) -> Result<Self, NotMade> {
        let option = |key: &str| setup.options.get(key).cloned();
        let of_profile = || aws_session::ca_bundle(option("profile").as_deref());
        let tls = http::Tls {
            ca_file: option("ca-file").map(std::path::PathBuf::from).or_else(of_profile).map(kit::pem::file),
            ..http::Tls::default()
        };
        let http = http::Client::new(&http::Config::for_api(tls))
            .map_err(|it| NotMade::Options(format!("ca-file: {it}")))?;
        if option("endpoint").is_some_and(|it| !spi::http::is_url(&it) || it.parse::<http::Uri>().is_err()) {
            return Err(NotMade::Options("endpoint: the value is not an http:// or https:// URL".to_owned()));
        }
        // In Docker's InfraKit, `auto` stands for the region of the plugin's machine.
        let sessions =
            Sessions::new(option("region").filter(|it| it != "auto"), option("profile"), http.clone());
        let freshness = Freshness::of(setup, Duration::from_secs(60))?;
        let iam_path = option("iam-path").unwrap_or_else(|| "/infrakit/".to_owned());
        if !iam_path.starts_with('/') || !iam_path.ends_with('/') {
            return Err(NotMade::Options("iam-path: the value must begin and end with a slash".to_owned()));
        }
        Ok(Self {
            api: Api::new(sessions, http, option("endpoint")),
            namespace: kit::tags::namespace(setup)?,
            iam_path,
            freshness,
            doubts: Memo::new(freshness.lag + Duration::from_secs(3600)),
        })
    }

    /// Whether AWS has had its listing lag to show what `key` names, since this was first asked.
    pub(crate) fn has_had_time_for(&self, key: &str) -> bool {
        let since = self.doubts.get(key);
        if since.is_none() {
            self.doubts.insert(key, Instant::now());
        }
        since.is_some_and(|it| it.elapsed() >= self.freshness.lag)
    }

    /// AWS has confirmed a deletion, so it is believed when it does not find the resource.
    pub(crate) fn note_deleted(&self, id: &str) {
        self.doubts.insert(id, Instant::now().checked_sub(self.freshness.lag).unwrap_or_else(Instant::now));
    }

    /// The resource may exist, so an earlier absence no longer counts. A name may be used again after a deletion.
    pub(crate) fn forget_doubt(&self, id: &str) {
        self.doubts.remove(id);
    }

    /// Refuses to change a resource with these tags, unless it is in the plugin's namespace.
    pub(crate) fn check_namespace(&self, id: &str, tags: &Tags) -> Result<(), Error> {
        kit::tags::has_all(tags, &self.namespace).then_some(()).ok_or_else(|| {
            Error::internal(format!(
                "`{id}` lacks the tags of the option `namespace`, so it was not changed; it \
                 may belong to another InfraKit installation"
            ))
        })
    }

    /// Calls an operation on something that may be too new for AWS to find, and repeats it for a few seconds while that is so.
    pub(crate) async fn call_on_new(
        &self,
        operation: &'static str,
        input: &Value,
        until: Instant,
    ) -> Result<Value, Failure> {
        let last_try = (Instant::now() + self.freshness.lag).min(until - CHANGE_TIME);
        loop {
            match self.api.call_until(operation, input, until).await {
                Err(it) if it.is_not_found() && Instant::now() < last_try => {
                    tokio::time::sleep(Duration::from_secs(1)).await
                }
                result => return result,
            }
        }
    }

    /// The result of a deletion. Something that AWS does not find may only be new, so it counts as deleted after the listing lag.
    pub(crate) fn deleted(&self, id: &str, result: Result<(), Failure>) -> Result<(), Error> {
        match result {
            Err(it) if it.is_not_found() && !self.has_had_time_for(id) => Err(not_shown(id)),
            Err(it) if it.is_not_found() || it.code.ends_with(".Malformed") => Ok(()),
            result => Ok(result?),
        }
    }

    /// All tags of something new: `own` from its properties, those of the managers, the namespace, and the idempotency token.
    pub(crate) fn tags_for(&self, own: &Tags, spec: &InstanceSpec, call: &Call) -> Tags {
        let mut all = own.clone();
        all.extend(spec.tags.clone());
        all.extend(self.namespace.clone());
        all.extend(spec.logical_id.iter().map(|id| (tags::LOGICAL_ID.to_owned(), id.to_string())));
        all.insert(tags::INTENT.to_owned(), token(spec, call));
        all
    }
}

pub(crate) fn not_shown(id: &str) -> Error {
    Error::unsure(format!("AWS cannot find {id}; it was deleted, or is too new to be listed"))
}

/// The idempotency token of a call.
pub(crate) fn token(spec: &InstanceSpec, call: &Call) -> String {
    spec.token(call).cloned().unwrap_or_else(|| spec.name(call).to_string())
}

/// The `ClientToken` of a call, which may have 64 ASCII characters.
pub(crate) fn client_token(spec: &InstanceSpec, call: &Call) -> String {
    let fits = |it: &&String| (1..=64).contains(&it.len()) && it.is_ascii();
    spec.token(call).filter(fits).cloned().unwrap_or_else(|| spec.name(call).to_string())
}
