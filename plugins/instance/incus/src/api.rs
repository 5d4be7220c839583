//! The API of Incus: JSON over HTTP, on a unix socket. What takes long is an operation, which goes on whoever waits for it.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::handshake;
use hyper::header::{CONTENT_TYPE, ETAG, HOST, IF_MATCH};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use spi::{Class, Error};
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout, timeout_at};

/// How long an answer may take that waits for nothing.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);
/// How long the server is asked to wait for an operation at once.
const WAITS_FOR: Duration = Duration::from_secs(3);

pub(crate) struct Incus {
    pub(crate) socket: PathBuf,
    pub(crate) project: String,
}

/// An answer that is no error.
pub(crate) struct Answer {
    pub(crate) said: Value,
    /// Where the work goes on that was asked for.
    operation: String,
    /// The version of what was read.
    pub(crate) etag: Option<String>,
}

#[derive(Deserialize)]
struct Written {
    #[serde(default)]
    metadata: Value,
    #[serde(default)]
    operation: String,
    #[serde(default)]
    error: String,
    #[serde(default)]
    error_code: u16,
}

/// How an operation went, once it has ended.
#[derive(Deserialize)]
struct Operation {
    status_code: u16,
    #[serde(default)]
    err: String,
}

/// Status codes of operations: below is what still goes on.
const ENDED: u16 = 200;
const SUCCEEDED: u16 = 200;

impl Incus {
    pub(crate) fn at(&self, path: &str) -> String {
        let join = if path.contains('?') { '&' } else { '?' };
        format!("/1.0/{path}{join}project={}", utf8_percent_encode(&self.project, NON_ALPHANUMERIC))
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Answer, Error> {
        self.call(Method::GET, &self.at(path), None, None).await
    }

    /// Asks for a change. With `version`, only if nothing was changed since.
    pub(crate) async fn change(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        version: Option<&str>,
    ) -> Result<Answer, Error> {
        self.call(method, &self.at(path), body, version).await
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        version: Option<&str>,
    ) -> Result<Answer, Error> {
        let changes = method != Method::GET;
        let away = |error: &dyn std::fmt::Display| {
            Error::new(Class::Unavailable, format!("incus: {}: {error}", self.socket.display()))
        };
        let stream = UnixStream::connect(&self.socket).await.map_err(|error| away(&error))?;
        let (mut sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|error| away(&error))?;
        let connection = tokio::spawn(connection);
        let mut request = Request::builder().method(method).uri(path).header(HOST, "incus");
        if let Some(version) = version {
            request = request.header(IF_MATCH, version);
        }
        let body = body.map(Value::to_string).unwrap_or_default();
        let request = request.header(CONTENT_TYPE, "application/json").body(Full::new(Bytes::from(body)));
        let request = request.map_err(Error::internal)?;
        let answered = timeout(ANSWERS_WITHIN, async {
            let answer = sender.send_request(request).await.map_err(|error| error.to_string())?;
            let (head, body) = answer.into_parts();
            let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
            Ok((head, body))
        });
        let answered = answered.await.unwrap_or_else(|_| Err("it does not answer".to_owned()));
        connection.abort();
        // From here on, it may have done what it was asked for.
        let lost = |why: String| {
            let class = if changes { Class::Unsure } else { Class::Unavailable };
            Error::new(class, format!("incus: {why}"))
        };
        let (head, body) = answered.map_err(lost)?;
        let written: Written = serde_json::from_slice(&body).map_err(|error| lost(error.to_string()))?;
        if written.error_code != 0 || !written.error.is_empty() {
            let class = match written.error_code {
                400 => Class::InvalidSpec,
                404 => Class::NotFound,
                409 | 412 => Class::Conflict,
                503 => Class::Unavailable,
                _ if changes => Class::Unsure,
                _ => Class::Internal,
            };
            return Err(Error::new(class, format!("incus: {}", written.error)));
        }
        let etag = head.headers.get(ETAG).and_then(|it| it.to_str().ok()).map(str::to_owned);
        Ok(Answer { said: written.metadata, operation: written.operation, etag })
    }

    /// Whether something is going on with an instance, which may not be there yet.
    pub(crate) async fn is_busy(&self, instance: &str) -> Result<bool, Error> {
        let all = self.get("operations?recursion=1").await?.said;
        let running = ["running", "pending"].iter().filter_map(|it| all[*it].as_array()).flatten();
        let mut resources = running.filter_map(|it| it["resources"]["instances"].as_array()).flatten();
        let name = |it: &Value| it.as_str()?.split('?').next()?.rsplit('/').next().map(str::to_owned);
        Ok(resources.any(|it| name(it).as_deref() == Some(instance)))
    }

    /// Waits until the work has ended that was asked for. None when that takes longer; an inner error is that of the work.
    pub(crate) async fn done(&self, asked: Answer, until: Instant) -> Option<Result<(), String>> {
        if asked.operation.is_empty() {
            return Some(Ok(()));
        }
        // In a cluster, it has the project behind it.
        let (operation, more) = asked.operation.split_once('?').unwrap_or((&asked.operation, ""));
        let path = format!("{operation}/wait?timeout={}&{more}", WAITS_FOR.as_secs());
        loop {
            let told = timeout_at(until, self.call(Method::GET, &path, None, None)).await.ok()?;
            let operation = match told {
                Ok(told) => serde_json::from_value::<Operation>(told.said).ok()?,
                // It is forgotten some seconds after its end, or with the server.
                Err(_) => return None,
            };
            match operation.status_code {
                SUCCEEDED => return Some(Ok(())),
                code if code > ENDED => return Some(Err(operation.err)),
                _ => {}
            }
        }
    }
}
