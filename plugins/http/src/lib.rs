//! The HTTP client of all plugins, which use it as `kit::http`. It is a crate of its own because `spi` needs it too.
//!
//! [`Client`] never follows a redirect and never repeats a request that may have been sent. Its errors contain no URL, header or body,
//! so they cannot leak credentials.

#![warn(missing_docs)]

mod connector;
pub mod fetch;
mod tls;

use std::path::PathBuf;
use std::time::Duration;

use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::header::{HeaderValue, PROXY_AUTHORIZATION, RETRY_AFTER, USER_AGENT};
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::time::{Instant, timeout_at};

pub use bytes::Bytes;
pub use connector::{Connector, Proxies};
pub use hyper::{HeaderMap, Method, Request, Response, StatusCode, Uri, header};
pub use tls::{PemFile, Tls, TlsError, TlsFile, crypto_provider};

/// Load balancers commonly close a connection that is idle for 60 s. A request that races with that has an unknown outcome.
const IDLE_TIMEOUT: Duration = Duration::from_secs(25);

/// How a client connects. The default is a new, direct connection for each request.
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// Which servers are trusted, and the client's certificate.
    pub tls: Tls,
    /// Connect to this socket, whatever host the URL names.
    pub unix_socket: Option<PathBuf>,
    /// The proxies to connect through.
    pub proxies: Proxies,
    /// Keep connections open for later requests.
    pub pools: bool,
    /// The limit for connecting, including the TLS handshake. A request that fails within it is known not to have been sent.
    pub connect_timeout: Option<Duration>,
}

impl Config {
    /// For a provider's API: pooled connections, through the proxies of the environment.
    pub fn for_api(tls: Tls) -> Self {
        let connect_timeout = Some(Duration::from_secs(3));
        Self { tls, unix_socket: None, proxies: Proxies::from_env(), pools: true, connect_timeout }
    }

    /// A hyper client for libraries that stream their own bodies.
    pub fn streaming<B>(&self) -> Result<legacy::Client<Connector, B>, TlsError>
    where
        B: hyper::body::Body<Data: Send> + Send,
    {
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        if !self.pools {
            builder.pool_max_idle_per_host(0);
        }
        let dialer =
            connector::Dialer { unix_socket: self.unix_socket.clone(), proxies: self.proxies.clone() };
        Ok(builder.build(Connector::new(&self.tls, dialer, self.connect_timeout)?))
    }
}

/// Why a request has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The server did not receive the request.
    #[error("{0}")]
    NotSent(String),
    /// The request may have taken effect.
    #[error("{0}")]
    Unanswered(String),
}

/// A client. Clones share their connections.
#[derive(Debug, Clone)]
pub struct Client {
    inner: legacy::Client<Connector, Full<Bytes>>,
    proxies: Proxies,
}

impl Client {
    /// Reads the TLS files, but does not connect yet.
    pub fn new(config: &Config) -> Result<Self, TlsError> {
        let proxies = if config.unix_socket.is_some() { Proxies::default() } else { config.proxies.clone() };
        Ok(Self { inner: config.streaming()?, proxies })
    }

    /// Sends a request and reads its response. A body of more than `max_body` bytes is an error; with 0, the body is not read.
    pub async fn send(
        &self,
        mut request: Request<Bytes>,
        max_body: usize,
        until: Instant,
    ) -> Result<Response<Bytes>, Error> {
        let agent = HeaderValue::from_static(concat!("infrakit/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().entry(USER_AGENT).or_insert(agent);
        if let Some(credentials) = self.proxies.credentials_in_request(request.uri()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials);
        }
        let timeout = until.saturating_duration_since(Instant::now());
        let late = |_| Err(Error::Unanswered(format!("no response within {timeout:.1?}")));
        timeout_at(until, self.exchange(request, max_body)).await.unwrap_or_else(late)
    }

    async fn exchange(&self, request: Request<Bytes>, max_body: usize) -> Result<Response<Bytes>, Error> {
        let url = request.uri().clone();
        let response = self.inner.request(request.map(Full::new)).await.map_err(|error| {
            if error.is_connect() {
                let note = self.proxies.note(&url).map(|it| format!(" ({it})")).unwrap_or_default();
                Error::NotSent(root_cause(&error) + &note)
            } else {
                Error::Unanswered(root_cause(&error))
            }
        })?;
        let (head, body) = response.into_parts();
        if max_body == 0 {
            return Ok(Response::from_parts(head, Bytes::new()));
        }
        let body = Limited::new(body, max_body).collect().await.map_err(|error| {
            let why = match error.is::<LengthLimitError>() {
                true => format!("it is larger than the limit of {max_body} bytes"),
                false => root_cause(&*error),
            };
            Error::Unanswered(format!("cannot read the response body: {why}"))
        })?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

/// The delay in a `Retry-After` header. The form with a date is ignored, because it depends on the two clocks.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    headers.get(RETRY_AFTER)?.to_str().ok()?.trim().parse().ok().map(Duration::from_secs)
}

/// hyper's own message says only what it was about to do.
fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}

#[cfg(test)]
mod tests;
