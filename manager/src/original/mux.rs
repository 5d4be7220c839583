//! Serves the mux port. A loopback address accepts every local user. Any other address requires an admin's
//! certificate.
//!
//! Requests pass the authentication layer, and then go to the leader's mux in `service/mux.rs`.

use std::convert::Infallible;

use api::tls::Tls;
use api::{Code, Error as Refusal};
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use raft::Replica;
use spi::mux::{Answer, accepted, refused};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::server::Connected;
use tower::Layer;

use crate::auth::authenticate::{self, Bound, Caller, ForeignCallers, Peer};
use crate::auth::{AuthLayer, AuthService};
use crate::original::tools::told;
use crate::service::{Mux, in_the_api};

/// What requests go through.
#[derive(Clone)]
struct Front(AuthService<Mux>);

/// Serves the mux until it is dropped. Over an address of this machine alone, callers are not asked who they are; over any
/// other, they need the certificate of an admin.
pub(crate) async fn serve(listener: TcpListener, replica: Replica, tls: Tls, mux: Mux) {
    let front = Front(AuthLayer::new(replica.watch_state()).layer(mux));
    if listener.local_addr().is_ok_and(|it| it.ip().is_loopback()) {
        let here = Peer { caller: Caller::Local { user: authenticate::own_user() }, handle: None };
        return spi::mux::serve(accepted(listener), |_| front.for_caller(here.clone())).await;
    }
    let foreign = ForeignCallers::of(replica.identity().cluster.clone());
    match authenticate::remote(Bound::Listening(listener), tls.over_http1(), foreign, Handle::current(), None)
    {
        Ok(accepted) => {
            spi::mux::serve(accepted, |connection| front.for_caller(connection.connect_info())).await;
        }
        Err(error) => tracing::error!(%error, "cannot start the --mux listener"),
    }
}

impl Front {
    /// Answers the requests of a connection.
    fn for_caller(
        &self,
        caller: Peer,
    ) -> impl Fn(http::Request<Incoming>) -> BoxFuture<'static, Answer> + use<> {
        let front = self.clone();
        move |request| Box::pin(front.clone().answer(caller.clone(), request))
    }

    async fn answer(mut self, caller: Peer, request: http::Request<Incoming>) -> Answer {
        let mut request = request.map(Body::new);
        *request.uri_mut() = in_the_api(request.uri());
        request.extensions_mut().insert(caller);
        let answer: Result<_, Infallible> = self.0.call(request).await;
        let answer = answer.unwrap_or_else(|never| match never {});
        match Status::from_header_map(answer.headers()) {
            None => answer.map(|body| body.map_err(Into::into).boxed_unsync()),
            Some(status) => explained(status),
        }
    }
}

/// A refusal of the API in the words of plugins.
fn explained(status: Status) -> Answer {
    let (code, why) = match status.code() {
        tonic::Code::Unimplemented => {
            let why = Refusal::new(Code::Unavailable, "the leader was started without --mux")
                .remedy("start every manager with --mux; nothing was done");
            (http::StatusCode::BAD_GATEWAY, why)
        }
        tonic::Code::PermissionDenied => (http::StatusCode::FORBIDDEN, status.into()),
        _ => (http::StatusCode::SERVICE_UNAVAILABLE, status.into()),
    };
    refused(code, told(why))
}
