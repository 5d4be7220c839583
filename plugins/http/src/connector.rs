//! Opens connections: direct, through a proxy, or to a Unix socket.

use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper::header::HeaderValue;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;
use tower_service::Service;

use crate::tls::{Tls, TlsError};

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type Connecting<T> = Pin<Box<dyn Future<Output = Result<T, BoxError>> + Send>>;

/// Which proxy serves which URL. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Proxies(Option<Arc<Matcher>>);

impl Proxies {
    /// From `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`, in either case.
    pub fn from_env() -> Self {
        // The matcher applies the wildcard only to names, but curl and Go apply it to addresses too.
        let exceptions = std::env::var("NO_PROXY").or_else(|_| std::env::var("no_proxy")).unwrap_or_default();
        Self((exceptions.trim() != "*").then(|| Arc::new(Matcher::from_env())))
    }

    /// One proxy for all URLs.
    pub fn all(url: &str) -> Self {
        Self(Some(Arc::new(Matcher::builder().all(url).build_lossy())))
    }

    fn for_url(&self, url: &Uri) -> Option<Intercept> {
        self.0.as_ref().filter(|_| !is_local(url))?.intercept(url)
    }

    /// What an error of a connection says about the proxy, if one is configured for the URL.
    pub(crate) fn note(&self, url: &Uri) -> Option<String> {
        let proxy = self.0.as_ref()?.intercept(url)?;
        Some(match is_local(url) {
            true => "a local address is never reached through the proxy".to_owned(),
            false => format!("through the proxy {}", proxy.uri().authority()?),
        })
    }

    /// A plain HTTP request carries the proxy's credentials itself. For HTTPS, only the tunnel does.
    pub(crate) fn credentials_in_request(&self, url: &Uri) -> Option<HeaderValue> {
        self.for_url(url).filter(|_| !is_https(url))?.basic_auth().cloned()
    }
}

/// A proxy would reach its own loopback interface and metadata service, so those addresses are always direct.
fn is_local(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    match host.parse().map(|it: IpAddr| it.to_canonical()) {
        Ok(IpAddr::V4(it)) => it.is_loopback() || it.is_unspecified() || it.is_link_local(),
        Ok(IpAddr::V6(it)) => {
            it.is_loopback() || it.is_unspecified() || it.segments()[..2] == [0xfd00, 0xec2]
        }
        Err(_) => host.rsplit('.').next().is_some_and(|it| it.eq_ignore_ascii_case("localhost")),
    }
}

fn is_https(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// Opens a client's connections.
#[derive(Debug, Clone)]
pub struct Connector {
    https: HttpsConnector<Dialer>,
    timeout: Option<Duration>,
}

impl Connector {
    pub(crate) fn new(tls: &Tls, dialer: Dialer, timeout: Option<Duration>) -> Result<Self, TlsError> {
        let https = HttpsConnectorBuilder::new().with_tls_config(tls.config()?).https_or_http();
        Ok(Self { https: https.enable_http1().wrap_connector(dialer), timeout })
    }
}

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<Stream>;
    type Error = BoxError;
    type Future = Connecting<Self::Response>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let connecting = self.https.call(url);
        let Some(timeout) = self.timeout else { return connecting };
        Box::pin(async move {
            let late = |_| Err(format!("no connection within {timeout:?}").into());
            tokio::time::timeout(timeout, connecting).await.unwrap_or_else(late)
        })
    }
}

/// Opens the stream below TLS.
#[derive(Debug, Clone)]
pub(crate) struct Dialer {
    pub(crate) unix_socket: Option<PathBuf>,
    pub(crate) proxies: Proxies,
}

impl Service<Uri> for Dialer {
    type Response = Stream;
    type Error = BoxError;
    type Future = Connecting<Stream>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(self.clone().dial(url))
    }
}

impl Dialer {
    async fn dial(self, url: Uri) -> Result<Stream, BoxError> {
        if let Some(path) = &self.unix_socket {
            return Ok(Stream {
                io: Box::new(TokioIo::new(UnixStream::connect(path).await?)),
                to_proxy: false,
            });
        }
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let Some(proxy) = self.proxies.for_url(&url) else {
            return Ok(Stream { io: Box::new(tcp.call(url).await?), to_proxy: false });
        };
        if proxy.uri().scheme_str() != Some("http") {
            return Err(
                "only http:// proxies are supported; change HTTPS_PROXY, HTTP_PROXY or ALL_PROXY".into()
            );
        }
        if !is_https(&url) {
            return Ok(Stream { io: Box::new(tcp.call(proxy.uri().clone()).await?), to_proxy: true });
        }
        let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Ok(Stream { io: Box::new(tunnel.call(url).await?), to_proxy: false })
    }
}

trait Io: Read + Write + Send + Unpin {}

impl<T: Read + Write + Send + Unpin> Io for T {}

/// An open connection.
pub struct Stream {
    io: Box<dyn Io>,
    /// Requests on it must name their whole URL.
    to_proxy: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.to_proxy)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_read(cx, buf)
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_shutdown(cx)
    }
}
