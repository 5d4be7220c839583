//! The servers of a manager: the public API, the dashboard and the protocol of its peers, over the network and locally.

use std::time::Duration;

use tokio::net::UnixListener;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::Server;
use tower::Layer;
use tower::layer::layer_fn;

use super::listeners::{NetworkSocket, cannot_listen};
use super::parts::Parts;
use crate::auth::AuthLayer;
use crate::auth::authenticate;
use crate::error::Error;
use crate::pki::https::Certificates;
use crate::replica_thread::ReplicaThread;
use crate::service::{Mux, Service};

/// Larger than the stream windows of all requests that wait in the queue. A follower forwards everything over one connection, and
/// their unread bytes would otherwise block the requests whose turn it is.
const CONNECTION_WINDOW: u32 = 96 << 20;

/// How long open calls may take when the servers are closed; streams have no end of their own.
const CALLS_END: Duration = Duration::from_secs(2);

/// Where the servers accept connections.
pub(super) struct Endpoints {
    pub(super) network: NetworkSocket,
    pub(super) local: UnixListener,
    pub(super) certificates: Certificates,
}

/// The running servers.
pub(super) struct Servers {
    serving: JoinHandle<Result<(), tonic::transport::Error>>,
    closing: watch::Sender<()>,
}

impl Servers {
    /// Listens, and serves on the thread of the replica.
    pub(super) async fn start(
        thread: &ReplicaThread,
        parts: &Parts,
        service: &Service,
        Endpoints { network, local, certificates }: Endpoints,
        mux: Option<Mux>,
    ) -> Result<Self, Error> {
        let NetworkSocket { socket, listen, .. } = network;
        let (closing, mut closed) = watch::channel(());
        let mut closed_too = closed.clone();
        let (routes, auth) = (service.routes(), AuthLayer::new(parts.replica.watch_state()));
        let web = web::Web::new(web::Backend::new(auth.layer(routes.clone())), site(parts));
        let remote = {
            let (tls, work, web) = (parts.tls.clone(), Handle::current(), Some((web.clone(), certificates)));
            let callers = authenticate::ForeignCallers::of(parts.replica.identity().cluster.clone());
            let listening = async move { authenticate::remote(socket, tls, callers, work, web) };
            thread.run(listening).await.map_err(cannot_listen(&listen, "--listen"))?
        };
        // Other managers pass on to it what comes to theirs.
        let routes = match mux {
            Some(mux) => routes.add_service(mux),
            None => routes,
        };
        let work = Handle::current();
        let front = layer_fn(move |services| web.beside(auth.layer(services), work.clone()));
        let tcp = Server::builder()
            .layer(front.clone())
            // This only frees what a dead client holds. Every idle agent answers each ping.
            .http2_keepalive_interval(Some(Duration::from_secs(8)))
            .http2_keepalive_timeout(Some(Duration::from_secs(3)))
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .add_routes(routes.clone().add_service(parts.replica.peer_server(parts.members.clone())))
            .serve_with_incoming_shutdown(remote, async move {
                let _ = closed.changed().await;
            });
        let unix = Server::builder()
            .layer(front)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .add_routes(routes.clone().add_service(parts.replica.peer_server(parts.members.clone())))
            .serve_with_incoming_shutdown(authenticate::local(local), async move {
                let _ = closed_too.changed().await;
            });
        let serving = thread.spawn(async move { tokio::try_join!(tcp, unix).map(drop) });
        Ok(Self { serving, closing })
    }

    /// Accepts nothing more, and gives open calls a moment. Fails if a server failed before.
    pub(super) async fn close(self) -> Result<(), Error> {
        drop(self.closing);
        match tokio::time::timeout(CALLS_END, self.serving).await {
            Ok(Ok(Err(error))) => Err(Error::new("a server of this manager failed", error, "")),
            Ok(Ok(Ok(())) | Err(_)) | Err(_) => Ok(()),
        }
    }
}

fn site(parts: &Parts) -> web::Site {
    let states = parts.replica.watch_state();
    let managers = move || states.borrow().state.managers.values().map(|it| it.address.clone()).collect();
    let states = parts.replica.watch_state();
    let program = move |token: &str, architecture: &str| {
        let state = states.borrow().state.clone();
        crate::boot::programs::for_machine(&state, token, architecture)
    };
    web::Site {
        cluster: parts.replica.identity().cluster.to_string(),
        managers: Box::new(managers),
        program: Box::new(program),
    }
}
