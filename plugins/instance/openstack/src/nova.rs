//! Calls Nova, and classifies its errors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit::http::{self, Method, Request};
use kit::rate_limit::RateLimiter;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use spi::{Class, Error, Shortage};
use tokio::time::Instant;

use crate::errors::{failure, no_answer};
use crate::keystone::{self, Session};

/// Of the Stein release (2019). Earlier ones silently leave the servers of an unreachable cell out of a listing.
pub(crate) const MICROVERSION: &str = "2.69";
/// The last one in which Nova answers for the image and network services.
pub(crate) const PROXY_MICROVERSION: &str = "2.35";
/// A page of 1,000 servers with their user data has up to 70 MB.
const MAX_RESPONSE: usize = 128 << 20;
/// The part of a call's time that is left for the request after waiting for the rate limit.
const REQUEST_TIME: Duration = Duration::from_secs(4);
/// How often a throttled request is sent.
const MAX_ATTEMPTS: u32 = 3;
/// The pause after a failed sign-in. Keystone may lock an account after a few failures.
const SIGN_IN_PAUSE: Duration = Duration::from_secs(5);

/// When a sign-in ended, and its result.
type SignIn = (Instant, Result<Arc<Session>, Error>);

pub(crate) struct Nova {
    options: BTreeMap<String, String>,
    session: tokio::sync::Mutex<Option<SignIn>>,
    /// Nova has no rate limit of its own, but a gateway in front of it may.
    reads: RateLimiter,
    changes: RateLimiter,
}

/// An ID as one segment of a path.
pub(crate) fn segment(id: &str) -> impl std::fmt::Display {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');
    utf8_percent_encode(id, ESCAPED)
}

impl Nova {
    pub(crate) fn new(options: BTreeMap<String, String>) -> Self {
        Self {
            options,
            session: Default::default(),
            reads: RateLimiter::new(10.0),
            changes: RateLimiter::new(5.0),
        }
    }

    /// The current session, or a new one if that is `rejected`.
    pub(crate) async fn session(
        &self,
        rejected: Option<&Arc<Session>>,
        until: Instant,
    ) -> Result<Arc<Session>, Error> {
        let mut latest = self.session.lock().await;
        match &*latest {
            Some((_, Ok(it)))
                if Instant::now() < it.renew_at && rejected.is_none_or(|old| !Arc::ptr_eq(old, it)) =>
            {
                Ok(it.clone())
            }
            Some((at, Err(error))) if at.elapsed() < SIGN_IN_PAUSE => Err(error.clone()),
            _ => {
                let result = keystone::sign_in(&self.options, until).await.map(Arc::new);
                latest.insert((Instant::now(), result)).1.clone()
            }
        }
    }

    pub(crate) async fn get(&self, path: &str, until: Instant) -> Result<Value, Error> {
        self.call(Method::GET, path, MICROVERSION, None, until).await
    }

    /// The items of all pages. Only the marker is taken from Nova's link, so the token is never sent to another host.
    pub(crate) async fn all_pages(
        &self,
        path: &str,
        field: &str,
        until: Instant,
    ) -> Result<Vec<Value>, Error> {
        let page = |marker: Option<String>| async move {
            let query = marker.map(|it| format!("?marker={}", segment(&it))).unwrap_or_default();
            let mut response = self.get(&format!("{path}{query}"), until).await?;
            let next = response[format!("{field}_links")].as_array().and_then(|links| {
                let (_, query) =
                    links.iter().find(|it| it["rel"] == "next")?["href"].as_str()?.split_once('?')?;
                form_urlencoded::parse(query.as_bytes())
                    .find(|(key, _)| key == "marker")
                    .map(|(_, it)| it.into_owned())
            });
            match response.get_mut(field).map(Value::take) {
                Some(Value::Array(items)) => Ok((items, next)),
                _ => Err(Error::internal(format!("the response to GET {path} has no list `{field}`"))),
            }
        };
        kit::listing::all_pages(page).await
    }

    pub(crate) async fn post(&self, path: &str, body: &Value, until: Instant) -> Result<Value, Error> {
        self.call(Method::POST, path, MICROVERSION, Some(body), until).await
    }

    /// A request is sent again only if it was throttled or its token was rejected, in which case it has had no effect.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        version: &str,
        body: Option<&Value>,
        until: Instant,
    ) -> Result<Value, Error> {
        let what = format!("{method} {}", path.split('?').next().unwrap_or(path));
        let changes = method != Method::GET;
        let (mut rejected, mut throttled) = (None, 0);
        loop {
            let session = self.session(rejected.as_ref(), until).await?;
            let permit = if changes { &self.changes } else { &self.reads }
                .acquire(&what, until - REQUEST_TIME)
                .await?;
            let request = Request::builder()
                .method(method.clone())
                .uri(format!("{}{path}", session.compute_url))
                .header("x-auth-token", &session.token)
                .header("accept", "application/json")
                .header("content-type", "application/json")
                .header("openstack-api-version", format!("compute {version}"))
                .body(body.map(Value::to_string).unwrap_or_default().into())
                .map_err(|it| {
                    Error::internal(format!("the URL of Nova, {}, is not valid: {it}", session.compute_url))
                })?;
            let response =
                session.http.send(request, MAX_RESPONSE, until).await.map_err(|error| match error {
                    http::Error::NotSent(why) => Error::new(
                        Class::Unavailable,
                        format!("cannot connect to {}: {why}", session.compute_url),
                    ),
                    http::Error::Unanswered(why) => no_answer(changes, format!("{what} failed: {why}")),
                })?;
            if response.status() == 401 && rejected.replace(session).is_none() {
                continue;
            }
            if !response.status().is_success() {
                let error = failure(&what, changes, &response);
                if error.shortage() == Some(Shortage::Throttled) {
                    permit.throttled(error.retry_after());
                    throttled += 1;
                    if throttled < MAX_ATTEMPTS {
                        continue;
                    }
                }
                return Err(error);
            }
            permit.accepted();
            if response.body().is_empty() {
                return Ok(Value::Null);
            }
            return serde_json::from_slice(response.body())
                .map_err(|_| no_answer(changes, format!("{what} failed: the response is not JSON")));
        }
    }
}
