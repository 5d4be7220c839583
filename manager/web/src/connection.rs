//! Serves connections. The JSON API shares its port with gRPC, so each kind of server also accepts the other's requests.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either};
use http::{HeaderValue, Request, Version, header};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;
use tower::{Service, ServiceExt};

use crate::gateway::Web;
use crate::reply::Response;

const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than the slowest call.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
const MAX_CONCURRENT_REQUESTS: u32 = 100;

/// When a connection is closed unless it is used. None for a gRPC connection, whose streams may be silent for any time.
type Deadline = watch::Sender<Option<Instant>>;

fn extend(deadline: &Deadline) {
    // The watcher reads the new deadline when the old one has passed, so it is not woken.
    deadline.send_if_modified(|it| {
        *it = it.map(|_| Instant::now() + IDLE_TIMEOUT);
        false
    });
}

impl Web {
    /// Serves HTTP/1.1 or HTTP/2 until the connection ends. Each request gets `caller` as an extension.
    pub async fn serve<C: Clone + Send + Sync + 'static>(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        address: IpAddr,
        caller: C,
    ) {
        let deadline = Arc::new(Deadline::new(Some(Instant::now() + FIRST_REQUEST_TIMEOUT)));
        let watched = deadline.subscribe();
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let mut request = request.map(Body::new);
            request.extensions_mut().insert(address);
            request.extensions_mut().insert(caller.clone());
            self.clone().dispatch(request, deadline.clone()).boxed()
        });
        let mut server = auto::Builder::new(TokioExecutor::new());
        server.http2().max_concurrent_streams(MAX_CONCURRENT_REQUESTS);
        let idle = async move {
            while let Some(deadline) = { *watched.borrow() } {
                if deadline <= Instant::now() {
                    return;
                }
                tokio::time::sleep_until(deadline).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            _ = server.serve_connection(TokioIo::new(stream), service) => {}
            () = idle => {}
        }
    }

    async fn dispatch(self, request: Request<Body>, deadline: Arc<Deadline>) -> Result<Response, Infallible> {
        extend(&deadline);
        let content_type = request.headers().get(header::CONTENT_TYPE);
        if content_type.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc")) && !is_web(&request)
        {
            let Ok(response) = self.0.backend.clone().oneshot(request).boxed().await;
            // A refusal has its status in the headers.
            if Status::from_header_map(response.headers()).is_none() {
                deadline.send_replace(None);
            }
            return Ok(response);
        }
        let version = request.version();
        let has_http1_body = version < Version::HTTP_2 && !request.body().is_end_stream();
        let may_ignore_body = request.method().is_safe();
        let mut response = self.answer(request).await;
        // A refusal can precede the body, and hyper then closes the connection. Without this header, the client would reuse it.
        if has_http1_body && (may_ignore_body || !response.status().is_success()) {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            // Otherwise hyper adds `keep-alive` to the header for an HTTP/1.0 client that asked for it.
            *response.version_mut() = version;
        }
        if response
            .headers()
            .get(header::CONTENT_TYPE)
            .is_none_or(|it| it != "text/event-stream" && it != "application/octet-stream")
        {
            return Ok(response);
        }
        Ok(response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                extend(&deadline);
                frame
            }))
        }))
    }

    /// Puts the JSON API in front of a gRPC server's services, for clients that speak only HTTP/2. It runs on `runtime`.
    pub fn beside<S>(&self, grpc: S, runtime: Handle) -> Beside<S> {
        Beside { web: self.clone(), grpc, runtime }
    }
}

fn is_web<B>(request: &Request<B>) -> bool {
    matches!(request.uri().path().split('/').nth(1), Some("" | "v1" | "ui"))
}

/// The JSON API beside gRPC services.
#[derive(Clone)]
pub struct Beside<S> {
    web: Web,
    grpc: S,
    runtime: Handle,
}

impl<S: Service<Request<Body>, Response = Response, Error = Infallible>> Service<Request<Body>>
    for Beside<S>
{
    type Response = Response;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response, Infallible>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.grpc.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if !is_web(&request) {
            return Either::Left(self.grpc.call(request));
        }
        let answer = self.runtime.spawn(self.web.clone().answer(request));
        // The task is cancelled only when the manager stops.
        let stopped = |error: tokio::task::JoinError| Status::unavailable(error.to_string()).into_http();
        Either::Right(answer.map(move |it| Ok(it.unwrap_or_else(stopped))).boxed())
    }
}
