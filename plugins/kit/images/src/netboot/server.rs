//! The HTTP side of the network boot server.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::header::{CACHE_CONTROL, CONTENT_LENGTH, HeaderValue};
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use spi::Error;
use spi::listener::{Listener, Stream};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::routes::{Reply, Routes};

/// Each connection needs up to two of the usual 1024 file descriptors. Further clients wait in the listen queue.
const MAX_CONNECTIONS: usize = 256;
/// Ends a connection whose client reads very slowly. It suffices for 1 GiB at 5 Mbit/s.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(1800);
const CHUNK_SIZE: usize = 256 << 10;

type Body = UnsyncBoxBody<Bytes, io::Error>;

/// Serves until the future is dropped, which also closes the connections.
pub(super) async fn serve(listener: TcpListener, routes: Routes) {
    let (routes, mut connections) = (Arc::new(routes), JoinSet::new());
    let mut listener = Listener::public(listener, MAX_CONNECTIONS);
    loop {
        let (stream, peer) = listener.accept().await;
        while connections.try_join_next().is_some() {}
        connections.spawn(connection(stream, peer.ip().to_canonical(), routes.clone()));
    }
}

async fn connection(stream: Stream, client: IpAddr, routes: Arc<Routes>) {
    let service = service_fn(move |request| respond(request, client, routes.clone()));
    let mut server = hyper::server::conn::http1::Builder::new();
    // With a timer, hyper closes a connection that sends no request for 30 s.
    let served = server.timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service);
    // A client that disconnects is not the server's problem.
    let _ = tokio::time::timeout(CONNECTION_TIMEOUT, served).await;
}

async fn respond(
    request: Request<Incoming>,
    client: IpAddr,
    routes: Arc<Routes>,
) -> Result<Response<Body>, Infallible> {
    let (method, path) = (request.method(), request.uri().path().to_owned());
    // A provider may probe a script's URL with HEAD. That must not use up the boot data.
    if method != Method::GET && !(method == Method::HEAD && path.ends_with(".ipxe")) {
        return Ok(text(StatusCode::METHOD_NOT_ALLOWED, "use GET"));
    }
    let reply = tokio::task::spawn_blocking(move || routes.reply(&path, client)).await;
    // The path is not logged, because it contains the token.
    Ok(match reply.map_err(Error::internal).flatten() {
        Ok(Reply::Bytes(bytes)) => in_memory(StatusCode::OK, bytes),
        Ok(Reply::File { file, size, padding }) => {
            response(StatusCode::OK, size + padding, streamed(file, padding))
        }
        Ok(Reply::NotFound) => text(StatusCode::NOT_FOUND, "no such machine or file"),
        Ok(Reply::Forbidden(why)) => {
            tracing::warn!(%client, why, "refused a network boot request");
            text(StatusCode::FORBIDDEN, why)
        }
        Err(error) => {
            tracing::error!(%client, %error, "cannot answer a network boot request");
            text(StatusCode::INTERNAL_SERVER_ERROR, "see the server's log")
        }
    })
}

fn text(status: StatusCode, line: &str) -> Response<Body> {
    in_memory(status, format!("{line}\n").into())
}

fn in_memory(status: StatusCode, bytes: Vec<u8>) -> Response<Body> {
    response(status, bytes.len() as u64, Full::from(bytes).map_err(|never| match never {}).boxed_unsync())
}

fn response(status: StatusCode, size: u64, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_LENGTH, size.into());
    // A proxy must not repeat the boot data.
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn streamed(file: std::fs::File, padding: u64) -> Body {
    let content = tokio::fs::File::from_std(file).chain(tokio::io::repeat(0).take(padding));
    let chunks = stream::try_unfold(content, |mut rest| async move {
        let mut chunk = Vec::with_capacity(CHUNK_SIZE);
        let read = rest.read_buf(&mut chunk).await?;
        Ok((read > 0).then(|| (Frame::data(Bytes::from(chunk)), rest)))
    });
    StreamBody::new(chunks).boxed_unsync()
}
