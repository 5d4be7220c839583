//! The API of Incus: JSON over HTTP, on a unix socket. What takes long is an operation, which goes on whoever waits for it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use kit::http::header::{CONTENT_TYPE, ETAG, IF_MATCH};
use kit::http::{self, Bytes, Method, Request, Response};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::Value;
use spi::{Class, Error};
use tokio::time::{Instant, timeout_at};

/// How long an answer may take that waits for nothing.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);
/// How long the server is asked to wait for an operation at once.
const WAITS_FOR: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A listing has about 10 KB per instance.
const MAX_RESPONSE: usize = 256 << 20;

pub(crate) struct Incus {
    /// Where its socket may be: at least one path.
    pub(crate) sockets: Vec<PathBuf>,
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
    /// Looked up for every connection, because Incus may start after the plugin.
    pub(crate) fn socket(&self) -> &Path {
        self.sockets.iter().find(|it| it.exists()).or(self.sockets.last()).expect("there is at least one")
    }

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

    /// Gets something that is not JSON, such as a log.
    pub(crate) async fn get_raw(&self, path: &str) -> Result<Bytes, Error> {
        let response = self.send(Method::GET, &self.at(path), None, None).await?;
        if !response.status().is_success() {
            decode(&response, false)?;
        }
        Ok(response.into_body())
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        version: Option<&str>,
    ) -> Result<Answer, Error> {
        let changes = method != Method::GET;
        decode(&self.send(method, path, body, version).await?, changes)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        version: Option<&str>,
    ) -> Result<Response<Bytes>, Error> {
        let (changes, socket) = (method != Method::GET, self.socket());
        // No TLS is used, so the system's authorities need not be loaded.
        let tls = http::Tls { insecure: true, ..http::Tls::default() };
        let config = http::Config { tls, unix_socket: Some(socket.to_owned()), ..http::Config::default() };
        let client = http::Client::new(&config).map_err(Error::internal)?;
        let mut request = Request::builder().method(method).uri(format!("http://incus{path}"));
        if let Some(version) = version {
            request = request.header(IF_MATCH, version);
        }
        let body = body.map(Value::to_string).unwrap_or_default();
        let request =
            request.header(CONTENT_TYPE, "application/json").body(body.into()).map_err(Error::internal)?;
        client.send(request, MAX_RESPONSE, Instant::now() + ANSWERS_WITHIN).await.map_err(|error| match error
        {
            http::Error::NotSent(why) => {
                Error::new(Class::Unavailable, format!("incus: {}: {why}", socket.display()))
            }
            http::Error::Unanswered(why) => lost(changes, why),
        })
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
                // Some servers report the end of `WAITS_FOR` like this. The operation is still running.
                Err(error) if error.message.eq_ignore_ascii_case("incus: context deadline exceeded") => {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    continue;
                }
                Err(error) => return failure(&error).map(Err),
            };
            match operation.status_code {
                SUCCEEDED => return Some(Ok(())),
                code if code > ENDED => return Some(Err(operation.err)),
                _ => {}
            }
        }
    }
}

/// Why an operation has failed, if an error of `/wait` says so. Incus up to 6.0.4 and LXD return the operation's own error.
fn failure(error: &Error) -> Option<String> {
    let why = error.message.strip_prefix("incus: ").unwrap_or(&error.message);
    // These are about the wait: an operation is forgotten some seconds after its end, or with the server.
    let is_about_the_wait =
        ["Operation not found", "context canceled"].iter().any(|it| why.eq_ignore_ascii_case(it));
    (error.class != Class::Unavailable && !is_about_the_wait).then(|| why.to_owned())
}

/// The JSON body of a response, or the error that it reports.
fn decode(response: &Response<Bytes>, changes: bool) -> Result<Answer, Error> {
    let written: Written =
        serde_json::from_slice(response.body()).map_err(|error| lost(changes, error.to_string()))?;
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
    let etag = response.headers().get(ETAG).and_then(|it| it.to_str().ok()).map(str::to_owned);
    Ok(Answer { said: written.metadata, operation: written.operation, etag })
}

/// A request was sent, so it may have taken effect if it `changes` something.
fn lost(changes: bool, why: String) -> Error {
    Error::new(if changes { Class::Unsure } else { Class::Unavailable }, format!("incus: {why}"))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn an_error_of_wait_is_the_failure_of_the_operation_unless_it_is_about_the_wait() {
        let dir = tempfile::tempdir().expect("a directory");
        let sockets = vec![dir.path().join("missing"), dir.path().join("socket"), dir.path().join("last")];
        let listener = UnixListener::bind(&sockets[1]).expect("a socket");
        let incus = Incus { sockets, project: "default".into() };
        for (code, error, is_failure) in [
            (500, "Failed creating instance: no space", true),
            (404, "Image not found", true),
            (404, "Operation not found", false),
            (503, "Shutting down", false),
        ] {
            let serve = async {
                let (mut stream, _) = listener.accept().await.expect("a connection");
                assert_ne!(stream.read(&mut [0; 1024]).await.expect("a request"), 0);
                let body = serde_json::json!({"type": "error", "error": error, "error_code": code});
                stream
                    .write_all(format!("HTTP/1.1 {code} x\r\n\r\n{body}").as_bytes())
                    .await
                    .expect("a reply");
            };
            let asked = Answer { said: Value::Null, operation: "/1.0/operations/1".into(), etag: None };
            let (done, ()) = tokio::join!(incus.done(asked, Instant::now() + ANSWERS_WITHIN), serve);
            assert_eq!(done, is_failure.then(|| Err(error.to_owned())), "{error}");
        }
    }

    #[tokio::test]
    async fn an_operation_is_followed_beyond_one_wait() {
        use std::io::{BufRead, BufReader, Write};

        let dir = tempfile::tempdir().unwrap();
        let incus = Incus { sockets: vec![dir.path().join("socket")], project: "default".into() };
        let listener = std::os::unix::net::UnixListener::bind(incus.socket()).unwrap();
        std::thread::spawn(move || {
            for (status, body) in [
                (500, r#"{"error_code": 500, "error": "context deadline exceeded"}"#),
                (200, r#"{"metadata": {"status_code": 200}}"#),
            ] {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty).unwrap();
                write!(stream, "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{body}", body.len())
                    .unwrap();
            }
        });
        let asked = Answer { said: Value::Null, operation: "/1.0/operations/a".into(), etag: None };
        assert_eq!(incus.done(asked, Instant::now() + Duration::from_secs(60)).await, Some(Ok(())));
    }
}
