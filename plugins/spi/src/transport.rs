//! HTTP to a plugin, over its unix socket or TCP address, with a pool of connections.

use std::future::Future;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Instant;

/// The address of a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Unix(PathBuf),
    /// `http://host:port/path`.
    Http(Uri),
}

/// The largest reply: a listing of 100,000 instances with 2 KiB each.
pub(crate) const LARGEST_ANSWER: usize = 256 << 20;

/// The number of idle connections: as many as a manager has calls and health checks under way.
const IDLE: usize = 128;

/// How often to try to connect while the plugin's listen backlog is full.
const BACKLOG_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// How long a request without a deadline waits for room in the listen backlog.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(5);

/// Why there is no reply.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Nothing listens there; nothing was sent.
    NotConnected(String),
    /// The connection ended without a reply. The call may have taken effect.
    Unanswered(String),
    /// The call may have taken effect.
    Broken(String),
}

#[derive(Clone)]
pub(crate) struct Transport {
    http: Client<Dial, Full<Bytes>>,
    target: Uri,
}

impl Transport {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        let target = match &endpoint {
            // InfraKit's client sends this host; servers ignore it.
            Endpoint::Unix(_) => Uri::from_static("http://h/"),
            Endpoint::Http(uri) => uri.clone(),
        };
        let http = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(IDLE)
            .pool_idle_timeout(Duration::from_secs(10))
            .build(Dial { endpoint });
        Self { http, target }
    }

    pub(crate) fn target(&self) -> &Uri {
        &self.target
    }

    /// One request and its whole reply, with its status: servers put their errors into the body.
    pub(crate) async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
        deadline: Duration,
    ) -> Result<(StatusCode, Bytes), Failure> {
        let mut body = Vec::new();
        let keep = |piece: &[u8]| {
            body.extend_from_slice(piece);
            Ok(())
        };
        Ok((self.stream(request, deadline, keep).await?, body.into()))
    }

    /// The same, with the pieces of the reply as they arrive.
    pub(crate) async fn stream(
        &self,
        request: Request<Full<Bytes>>,
        deadline: Duration,
        mut each: impl FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<StatusCode, Failure> {
        let exchange = async {
            // The other half of the deadline is left for the reply.
            let (head, mut body) = self.send(request, deadline / 2).await?.into_parts();
            let too_long =
                || Failure::Broken(format!("the reply is longer than {} MiB", LARGEST_ANSWER >> 20));
            let mut left = LARGEST_ANSWER;
            while let Some(frame) = body.frame().await {
                let piece = frame.map_err(|error| incomplete(&error))?.into_data().unwrap_or_default();
                left = left.checked_sub(piece.len()).ok_or_else(too_long)?;
                each(&piece).map_err(Failure::Broken)?;
            }
            Ok::<_, Failure>(head.status)
        };
        let late = |_| Err(Failure::Broken(format!("no reply within {deadline:?}")));
        tokio::time::timeout(deadline, exchange).await.unwrap_or_else(late)
    }

    /// One request with a streaming reply.
    pub(crate) async fn open(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, Failure> {
        self.send(request, BACKLOG_TIMEOUT).await
    }

    async fn send(
        &self,
        request: Request<Full<Bytes>>,
        backlog_timeout: Duration,
    ) -> Result<Response<Incoming>, Failure> {
        let until = Instant::now() + backlog_timeout;
        loop {
            let error = match self.http.request(request.clone()).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if !error.is_connect() {
                return Err(Failure::Unanswered(innermost(&error).to_string()));
            }
            if !should_reconnect(&error, until) {
                return Err(Failure::NotConnected(innermost(&error).to_string()));
            }
            tokio::time::sleep(BACKLOG_RETRY_INTERVAL).await;
        }
    }
}

/// Unlike TCP, a Unix socket fails with `EAGAIN` while its listen backlog is full. Nothing was sent, so a retry is safe.
fn should_reconnect(error: &(dyn std::error::Error + 'static), until: Instant) -> bool {
    let kind = innermost(error).downcast_ref::<std::io::Error>().map(std::io::Error::kind);
    kind == Some(ErrorKind::WouldBlock) && Instant::now() < until
}

fn explain_full_backlog(error: std::io::Error) -> std::io::Error {
    if error.kind() != ErrorKind::WouldBlock {
        return error;
    }
    std::io::Error::new(error.kind(), "the plugin's listen backlog is full; it is overloaded or stuck")
}

fn incomplete(error: &(dyn std::error::Error + 'static)) -> Failure {
    Failure::Broken(format!("the reply is incomplete: {error}"))
}

/// The innermost cause, usually from the operating system.
fn innermost<'a>(error: &'a (dyn std::error::Error + 'static)) -> &'a (dyn std::error::Error + 'static) {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause
}

#[derive(Clone)]
struct Dial {
    endpoint: Endpoint,
}

/// A connection over a unix socket or TCP.
enum Stream {
    Unix(UnixStream),
    Tcp(TcpStream),
}

impl tower_service::Service<Uri> for Dial {
    type Response = TokioIo<Stream>;
    type Error = std::io::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let endpoint = self.endpoint.clone();
        Box::pin(async move {
            let stream = match endpoint {
                Endpoint::Unix(path) => {
                    Stream::Unix(UnixStream::connect(path).await.map_err(explain_full_backlog)?)
                }
                Endpoint::Http(_) => {
                    let mut tcp = HttpConnector::new();
                    tcp.set_nodelay(true);
                    let connected = tower_service::Service::call(&mut tcp, uri).await;
                    Stream::Tcp(connected.map_err(std::io::Error::other)?.into_inner())
                }
            };
            Ok(TokioIo::new(stream))
        })
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Stream::Unix(stream) => Pin::new(stream).poll_read(cx, buf),
            Stream::Tcp(stream) => Pin::new(stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
        match self.get_mut() {
            Stream::Unix(stream) => Pin::new(stream).poll_write(cx, buf),
            Stream::Tcp(stream) => Pin::new(stream).poll_write(cx, buf),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Stream::Unix(stream) => Pin::new(stream).poll_flush(cx),
            Stream::Tcp(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        match self.get_mut() {
            Stream::Unix(stream) => Pin::new(stream).poll_shutdown(cx),
            Stream::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn a_call_waits_for_room_in_the_listen_backlog() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("plugin");
        let socket = tokio::net::UnixSocket::new_stream().expect("a socket");
        socket.bind(&path).expect("the path is free");
        let listener = socket.listen(0).expect("a listener");
        let _queued = UnixStream::connect(&path).await.expect("a backlog of 0 holds one connection");
        let transport = Transport::new(Endpoint::Unix(path));
        let request = Request::get("http://h/").body(Full::new(Bytes::new())).expect("a request");

        let refused = transport.send(request.clone(), BACKLOG_RETRY_INTERVAL).await;
        assert!(matches!(refused, Err(Failure::NotConnected(why)) if why.contains("backlog is full")));

        let mut call = Box::pin(transport.exchange(request, Duration::from_secs(60)));
        assert!(tokio::time::timeout(BACKLOG_RETRY_INTERVAL * 3, &mut call).await.is_err());
        tokio::spawn(async move {
            let _first = listener.accept().await.expect("the queued connection");
            let (mut stream, _) = listener.accept().await.expect("the call's connection");
            assert!(stream.read(&mut [0u8; 1024]).await.expect("the request") > 0);
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").await.expect("it is sent");
        });
        assert_eq!(call.await.expect("a reply").0, StatusCode::OK);
    }
}
