//! The client of a plugin in another process. It accepts what the client of Docker's InfraKit accepts, and
//! classifies unknown outcomes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, StatusCode, Uri};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::call::Call;
use crate::context::Context;
use crate::error::{Class, Error};
use crate::reply::Fault;
use crate::transport::{Endpoint, Failure, Transport};
use crate::{bounds, fence, reply};

/// A client of one plugin process.
#[derive(Clone)]
pub struct Client {
    /// The lookup name of the plugin.
    name: Arc<str>,
    pub(crate) transport: Transport,
    pub(crate) deadline: Duration,
    /// How many listed instances had no usable id the last time, by subtype: a warning is not repeated while
    /// that is the same.
    without_id: Arc<Mutex<BTreeMap<String, usize>>>,
    /// Sent with the calls of flavors.
    pub(crate) context: Option<Arc<Context>>,
}

#[derive(Serialize)]
struct Outgoing<'a, P: Serialize> {
    jsonrpc: &'static str,
    method: &'a str,
    params: &'a P,
    id: u64,
}

impl Client {
    pub(crate) fn new(name: &str, endpoint: Endpoint, deadline: Duration) -> Self {
        let transport = Transport::new(endpoint);
        Self { name: name.into(), transport, deadline, without_id: Arc::default(), context: None }
    }

    /// Logs that instances of a listing are skipped, with the name of the plugin.
    pub(crate) fn warn_without_id(&self, subtype: &str, whys: &[String]) {
        let mut before = self.without_id.lock().expect("nobody panics while counting");
        let before = before.entry(subtype.to_owned()).or_default();
        if let Some(first) = whys.first().filter(|_| *before != whys.len()) {
            let first = bounds::shorten(first.clone());
            let plugin = self.reference(subtype);
            tracing::warn!(%plugin, skipped = whys.len(), why = ?first, "skipping listed instances that have no valid ID");
        }
        *before = whys.len();
    }

    /// The whole name of an object, as people write it.
    fn reference(&self, subtype: &str) -> String {
        if subtype.is_empty() { self.name.to_string() } else { format!("{}/{subtype}", self.name) }
    }

    /// What the plugin says of itself, as JSON: of its methods (`api`), or of the functions that its templates have
    /// (`functions`).
    pub async fn info(&self, what: &str) -> Result<String, Error> {
        let request = Request::get(self.beside(&format!("info/{what}.json"))?).body(Full::default());
        let request = request.map_err(Error::internal)?;
        let answer = self.exchange(request).await.map_err(Fault::from);
        let (_, answer) = answer.map_err(|fault| fault.into_error(Class::Internal))?;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }

    /// What is served beside the calls, by its path and query.
    pub(crate) fn beside(&self, path: &str) -> Result<Uri, Error> {
        let target = self.transport.target();
        let directory = target.path().rfind('/').map_or("/", |at| &target.path()[..=at]);
        Uri::builder()
            .scheme("http")
            .authority(target.authority().map_or("e", |authority| authority.as_str()))
            .path_and_query(format!("{directory}{path}"))
            .build()
            .map_err(|error| Error::internal(format!("`{path}` is not a valid URL path: {error}")))
    }

    pub(crate) async fn call<P: Serialize, R: DeserializeOwned>(
        &self,
        method: &str,
        params: &P,
        call: &Call,
    ) -> Result<R, Fault> {
        let (_, body) = self.exchange(self.request(method, params, call)?).await?;
        reply::read(&body)
    }

    /// Sends a request, and returns the status and body of the reply.
    pub(crate) async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<(StatusCode, Bytes), Failure> {
        self.transport.exchange(request, self.deadline).await
    }

    /// The HTTP request that calls a method.
    pub(crate) fn request<P: Serialize>(
        &self,
        method: &str,
        params: &P,
        call: &Call,
    ) -> Result<Request<Full<Bytes>>, Failure> {
        // The protocol promises a random ID of up to 63 bits.
        let id = rand::random::<u64>() >> 1;
        let body =
            serde_json::to_vec(&Outgoing { jsonrpc: "2.0", method, params, id }).map_err(not_serialized)?;
        let mut request = Request::post(self.transport.target().clone())
            .header(CONTENT_TYPE, "application/json")
            .body(Full::from(body))
            .map_err(not_serialized)?;
        fence::write(call, request.headers_mut());
        Ok(request)
    }
}

fn not_serialized(error: impl std::fmt::Display) -> Failure {
    Failure::Broken(format!("cannot serialize the request: {error}"))
}

/// An object inside a plugin process.
pub(crate) struct Remote {
    pub(crate) client: Client,
    pub(crate) subtype: String,
}

impl Remote {
    /// Its whole name: most interfaces want that, and not the subtype alone.
    pub(crate) fn reference(&self) -> String {
        self.client.reference(&self.subtype)
    }

    /// A call for somebody who reads the error, and repeats nothing by its class.
    pub(crate) async fn ask<P: Serialize, R: DeserializeOwned>(
        &self,
        method: &str,
        params: &P,
    ) -> Result<R, Error> {
        let reply = self.client.call(method, params, &Call::default()).await;
        reply.map_err(|fault| fault.into_error(Class::Internal))
    }
}
