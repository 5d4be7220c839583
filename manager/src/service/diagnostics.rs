//! Serves `why`, `doctor` and inventories. The crate `diagnosis` computes them from this manager's own API, as the caller.

use std::io;
use std::sync::Arc;

use api::proto::diagnostics_server::Diagnostics;
use api::proto::discovery_server::Discovery;
use api::{Client, Code, Error, proto as pb};
use diagnosis::doctor::{self, CALL_TIMEOUT};
use diagnosis::inventory::{Format, inventory};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tonic::transport::Endpoint;
use tonic::{Request, Response};
use tower::{ServiceExt, service_fn};

use super::{Answered, Service};
use crate::auth::Principal;
use crate::monitor::Probe;

#[tonic::async_trait]
impl Diagnostics for Service {
    async fn explain(&self, request: Request<pb::ExplainRequest>) -> Answered<pb::Explanation> {
        let named = self.find(&self.replica.published().state, "", &request.get_ref().about);
        self.compute(&self.diagnosing, request, async |client, request| {
            match (diagnosis::why::explain(client, &request.about).await, named) {
                // The name is that of a host or of a node.
                (Err(error), Ok((_, member))) if error.code == Code::NotFound => {
                    diagnosis::why::explain(client, member.id.as_str()).await
                }
                (Err(error), Err(ambiguous))
                    if error.code == Code::NotFound && ambiguous.code == Code::Conflict =>
                {
                    Err(ambiguous)
                }
                (explanation, _) => explanation,
            }
        })
        .await
    }

    async fn metrics(&self, _: Request<pb::MetricsRequest>) -> Answered<pb::OpenMetrics> {
        let probe = Probe::new(
            self.replica.clone(),
            self.assessments.clone(),
            self.clock.clone(),
            self.about.metrics.clone(),
        );
        let _permit = self.discovering.acquire().await;
        let text = tokio::task::spawn_blocking(move || probe.metrics()).await;
        Ok(Response::new(pb::OpenMetrics {
            text: text.map_err(|it| Error::new(Code::Unavailable, it.to_string()))?,
        }))
    }

    async fn diagnose(&self, request: Request<pb::DiagnoseRequest>) -> Answered<pb::Diagnosis> {
        self.compute(&self.diagnosing, request, async |client, request| {
            let status = client.status().await?;
            if request.require_leader && status.outage.is_some() {
                return Err(Error::new(Code::Conflict, "this manager has no leader"));
            }
            Ok(pb::Diagnosis { findings: doctor::diagnose(client, &status, !request.skip_plugins).await })
        })
        .await
    }
}

#[tonic::async_trait]
impl Discovery for Service {
    async fn prometheus(&self, request: Request<pb::DiscoveryRequest>) -> Answered<pb::JsonDocument> {
        self.inventory(request, Format::Prometheus).await
    }

    async fn ansible(&self, request: Request<pb::DiscoveryRequest>) -> Answered<pb::JsonDocument> {
        self.inventory(request, Format::AnsibleScript).await
    }
}

impl Service {
    async fn inventory(
        &self,
        request: Request<pb::DiscoveryRequest>,
        format: Format,
    ) -> Answered<pb::JsonDocument> {
        self.compute(&self.discovering, request, async move |client, request| {
            Ok(pb::JsonDocument { json: inventory(client, &request, format).await?.text })
        })
        .await
    }

    /// Runs `work` on a thread of its own, because it may read every member, and because a client's futures are not `Send`.
    async fn compute<R: Send + 'static, T: Send + 'static>(
        &self,
        permits: &Arc<Semaphore>,
        request: Request<R>,
        work: impl AsyncFnOnce(&Client, R) -> Result<T, Error> + Send + 'static,
    ) -> Answered<T> {
        let permit = permits.clone().acquire_owned().await;
        let client = self.own_client(request.extensions().get().cloned());
        let result = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            Handle::current().block_on(work(&client, request.into_inner()))
        });
        Ok(Response::new(result.await.map_err(|it| Error::new(Code::Unavailable, it.to_string()))??))
    }

    /// A client of this manager's services, within the process. It skips authorization, so it is only for calls that need no more
    /// than the role viewer.
    fn own_client(&self, caller: Option<Principal>) -> Client {
        let turn = super::queue::Turn::current();
        let services = self.routes().map_request(move |mut request: http::Request<Incoming>| {
            if let Some(turn) = turn.clone() {
                request.extensions_mut().insert(turn);
            }
            if let Some(caller) = caller.clone() {
                request.extensions_mut().insert(caller);
            }
            request
        });
        let connect = service_fn(move |_| {
            let ((client, server), services) =
                (tokio::io::duplex(256 << 10), TowerToHyperService::new(services.clone()));
            tokio::spawn(
                http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(server), services),
            );
            std::future::ready(Ok::<_, io::Error>(TokioIo::new(client)))
        });
        let channel = Endpoint::from_static("http://local").connect_with_connector_lazy(connect);
        // A call may wait for its turn first.
        Client::over("this manager", channel).with_deadline(super::queue::WAIT_TIMEOUT + CALL_TIMEOUT)
    }
}
