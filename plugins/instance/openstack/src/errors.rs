//! Classifies the errors of OpenStack's services.

use std::time::Duration;

use kit::http::{self, Bytes, Response};
use serde_json::Value;
use spi::{Class, Error, Shortage};

/// A project's limits rarely change within seconds.
const QUOTA_DELAY: Duration = Duration::from_secs(15);

/// The error for a request that got no usable response.
pub(crate) fn no_answer(changes: bool, message: String) -> Error {
    Error::new(if changes { Class::Unsure } else { Class::Unavailable }, message)
}

/// The error for a response that is not a success.
pub(crate) fn failure(what: &str, changes: bool, response: &Response<Bytes>) -> Error {
    let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    let message = body.as_object().and_then(|it| it.values().find_map(|it| it["message"].as_str()));
    let (status, retry_after) = (response.status(), http::retry_after(response.headers()));
    let text =
        format!("{what} failed: {}", message.map_or_else(|| format!("HTTP status {status}"), str::to_owned));
    match status.as_u16() {
        403 | 413 if text.to_lowercase().contains("quota") || text.contains("Maximum number of") => {
            Error::exhausted(Shortage::Quota, retry_after.or(Some(QUOTA_DELAY)), text)
        }
        429 => Error::exhausted(Shortage::Throttled, retry_after, text),
        413 if retry_after.is_some() => Error::exhausted(Shortage::Throttled, retry_after, text),
        // Only Nova's own answer proves that a server does not exist, and not that of a gateway.
        404 if message.is_some() => Error::not_found(text),
        409 => Error::new(Class::Conflict, text),
        ..500 => Error::internal(text),
        _ => no_answer(changes, text),
    }
}
