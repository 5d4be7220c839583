//! The client of a plugin in another process. It accepts what the client of Docker's InfraKit accepts,
//! classifies unknown outcomes, and speaks the generation of the protocol that the plugin does.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http_body_util::Full;
use hyper::{Request, Uri};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tokio::time::{Instant, timeout_at};

use crate::call::Call;
use crate::context::Context;
use crate::error::{Class, Error};
use crate::generation::Generation;
use crate::reply::Fault;
use crate::transport::{Endpoint, Failure, Socket, Transport};
use crate::wire::{Answer, Form};
use crate::{bounds, reply};

/// A client of one plugin process.
#[derive(Clone)]
pub struct Client {
    /// The lookup name of the plugin.
    name: Arc<str>,
    pub(crate) transport: Transport,
    pub(crate) deadline: Duration,
    older: Arc<Mutex<Option<Older>>>,
    /// How many listed instances had no usable id the last time, by subtype: a warning is not repeated while
    /// that is the same.
    without_id: Arc<Mutex<BTreeMap<String, usize>>>,
    /// Sent with the calls of flavors.
    pub(crate) context: Option<Arc<Context>>,
}

/// An older generation that a plugin was found to speak, which holds for its socket and no later one.
#[derive(Clone, Copy)]
struct Older {
    generation: Generation,
    form: Form,
    socket: Option<Socket>,
}

impl Client {
    pub(crate) fn new(name: &str, endpoint: Endpoint, deadline: Duration) -> Self {
        let (name, transport) = (name.into(), Transport::new(endpoint));
        let (older, without_id) = Default::default();
        Self { name, transport, deadline, older, without_id, context: None }
    }

    /// The older generation that the plugin speaks, as far as is known.
    pub(crate) fn older(&self) -> Option<(Generation, Form)> {
        let mut older = self.older.lock().expect("nobody panics while reading it");
        // Under the same name there may be another program by now.
        older.take_if(|it| it.socket != self.transport.socket());
        older.map(|it| (it.generation, it.form))
    }

    /// Remembers the older generation that the plugin speaks, or that it speaks the current one.
    pub(crate) fn remember(&self, older: Option<(Generation, Form)>) {
        let socket = older.and_then(|_| self.transport.socket());
        let older = older.map(|(generation, form)| Older { generation, form, socket });
        *self.older.lock().expect("nobody panics while reading it") = older;
    }

    fn form(&self) -> Form {
        self.older().map_or(Form::Current, |(_, form)| form)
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

    /// Calls a method in a form that the plugin may not understand.
    pub(crate) async fn ask<P: Serialize>(
        &self,
        form: Form,
        method: &str,
        params: &P,
        call: &Call,
    ) -> Result<Answer, Failure> {
        let answer = form.ask(&self.transport, method, params, call, self.deadline).await;
        if let Err(Failure::NotConnected(_)) = answer {
            self.remember(None);
        }
        answer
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
        let answer = self.transport.exchange(request, self.deadline).await.map_err(Fault::from);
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
        let params = serde_json::value::to_raw_value(params).map_err(crate::wire::not_written)?;
        reply::read(&self.exchange(method, &params, call).await?.body)
    }

    /// Separate from `call`, so that it is compiled once and not for each method.
    async fn exchange(&self, method: &str, params: &RawValue, call: &Call) -> Result<Answer, Failure> {
        let until = Instant::now() + self.deadline;
        let (form, socket) = (self.form(), self.transport.socket());
        let mut answer = self.ask(form, method, &params, call).await;
        let is_foreign = match &answer {
            Ok(answer) => answer.is_foreign,
            Err(Failure::Unanswered(_)) => true,
            Err(Failure::NotConnected(_) | Failure::Broken(_)) => false,
        };
        // If that program turns out to speak another language, it has not understood the call, and has done nothing.
        if is_foreign
            && let Ok(Ok(_)) = timeout_at(until, self.hello()).await
            && !self.form().is_like(form)
            && self.transport.socket() == socket
        {
            let again = timeout_at(until, self.ask(self.form(), method, &params, call)).await;
            let late = || Failure::Broken(format!("no reply within {:?}", self.deadline));
            answer = again.unwrap_or_else(|_| Err(late()));
        }
        answer
    }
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
