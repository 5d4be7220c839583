//! The thread of the replica and the servers, and the way to other threads for work that takes longer.

use std::convert::Infallible;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;

use crate::error::Error;

/// A thread for the replica and the servers: heartbeats, votes and replies never wait behind the reconcilers,
/// however large a listing they read, and do not move between threads.
///
/// Its tasks run in the order in which they were woken, so all requests that have arrived are read before the log is written,
/// and share one write, one message and one sync. tokio's scheduler for several threads runs the task that was woken last first,
/// even with one worker, and took each request to the disk by itself.
pub(crate) struct ReplicaThread {
    handle: Handle,
    /// The thread ends when this is dropped.
    _alive: oneshot::Sender<()>,
}

impl ReplicaThread {
    pub(crate) async fn start() -> Result<Self, Error> {
        let ((alive, dropped), (started, handle)) = (oneshot::channel(), oneshot::channel());
        // A runtime may not be dropped within another, so it is made on its own thread.
        let run = move || match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(started.send(Ok(runtime.handle().clone())));
                let _ = runtime.block_on(dropped);
                runtime.shutdown_background();
            }
            Err(error) => drop(started.send(Err(error))),
        };
        let failed = |error: std::io::Error| Error::new("cannot start the Raft replica's thread", error, "");
        std::thread::Builder::new().name("replica".into()).spawn(run).map_err(failed)?;
        Ok(Self {
            handle: handle.await.expect("the thread reports success or failure").map_err(failed)?,
            _alive: alive,
        })
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.handle.spawn(work)
    }

    pub(crate) async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        self.spawn(work).await.expect("the task is not cancelled and does not panic")
    }
}

/// The calls that are as cheap as the switch to another thread.
const SMALL: &str = "/infrakit.v1.Variables/";

/// Runs a service on another thread, except for calls that are as cheap as the switch: a call that visits
/// every slot of a large group must not delay a heartbeat.
#[derive(Clone)]
pub(crate) struct Away<S> {
    service: S,
    work: Handle,
}

impl<S> Away<S> {
    /// Runs on the current runtime.
    pub(crate) fn from_here(service: S) -> Self {
        Self { service, work: Handle::current() }
    }
}

impl<S: NamedService> NamedService for Away<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Away<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let small = request.uri().path().strip_prefix(SMALL).is_some_and(|it| it != "List" && it != "Change");
        let answer = self.service.call(request);
        if small {
            return Box::pin(answer);
        }
        let answer = self.work.spawn(answer);
        Box::pin(async move {
            match answer.await {
                Ok(answer) => answer,
                // It is cancelled only when the manager stops.
                Err(error) => Ok(tonic::Status::unavailable(error.to_string()).into_http()),
            }
        })
    }
}
