//! Takes the plugin's calls in turn, and combines those that arrive together. Any number of backends then costs one write of the
//! file, and any number of routes one reload.

use std::time::Duration;

use spi::{BalancerState, Error};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::proxy::Proxy;
use crate::request::{BackendChange, Reply, Request, RouteChange};

/// Changes of routes wait this long for further ones, and the first of them at most the second time.
const QUIET_TIME: Duration = Duration::from_millis(200);
const MAX_DELAY: Duration = Duration::from_secs(3);
const MAX_QUEUED: usize = 4096;

pub(crate) enum Call {
    /// The routes of one host name.
    Describe(String, Reply<BalancerState>),
    Route(Request<RouteChange>),
    Backends(Request<BackendChange>),
}

pub(crate) struct Queue(mpsc::Sender<Call>);

impl Queue {
    /// The work is done in a task of its own, so a caller that gives up cannot interrupt a reload.
    pub(crate) fn start(proxy: Proxy) -> Self {
        let (sender, calls) = mpsc::channel(MAX_QUEUED);
        tokio::spawn(serve(proxy, calls));
        Self(sender)
    }

    pub(crate) async fn call<T>(&self, call: impl FnOnce(Reply<T>) -> Call) -> Result<T, Error> {
        let (reply, result) = oneshot::channel();
        let _ = self.0.send(call(reply)).await;
        result.await.unwrap_or_else(|_| Err(Error::internal("the plugin is stopping")))
    }
}

async fn serve(proxy: Proxy, mut queue: mpsc::Receiver<Call>) {
    let (mut routes, mut first, mut last) = (Vec::new(), Instant::now(), Instant::now());
    loop {
        let (mut calls, due) = (Vec::new(), (last + QUIET_TIME).min(first + MAX_DELAY));
        let received = queue.recv_many(&mut calls, MAX_QUEUED);
        let count = if routes.is_empty() { Ok(received.await) } else { timeout_at(due, received).await };
        if count == Ok(0) {
            return;
        }
        let (mut backends, mut describes) = (Vec::new(), Vec::new());
        for call in calls {
            match call {
                Call::Describe(host, reply) => describes.push((host, reply)),
                Call::Backends(request) => backends.push(request),
                Call::Route(request) => {
                    last = Instant::now();
                    first = if routes.is_empty() { last } else { first };
                    routes.push(request);
                }
            }
        }
        if !backends.is_empty() {
            proxy.change_backends(backends).await;
        }
        if !describes.is_empty() {
            let states = proxy.describe().await;
            for (host, reply) in describes {
                let state = states
                    .as_ref()
                    .map(|it| it.get(&host).cloned().unwrap_or_default())
                    .map_err(Clone::clone);
                let _ = reply.send(state.map(|it| BalancerState { reports_draining: true, ..it }));
            }
        }
        if !routes.is_empty() && Instant::now() >= (last + QUIET_TIME).min(first + MAX_DELAY) {
            proxy.change_routes(std::mem::take(&mut routes)).await;
        }
    }
}
