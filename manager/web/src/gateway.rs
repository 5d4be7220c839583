//! Answers one HTTP request.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use api::{Code, Error, proto as pb};
use bytes::Bytes;
use http::request::Parts;
use http::{Method, StatusCode, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body as _;
use prost::Message;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;
use tonic::body::Body;

use crate::backend::{Backend, Upstream};
use crate::browser::{self, Cookie};
use crate::json::{self, Fields};
use crate::limits::{self, LoginAttempts, Quota};
use crate::reply::{self, Refusal, Response};
use crate::routes::{self, Found, Route};
use crate::{dashboard, openapi, program, stream};

/// How long a call waits for a leader. It outlasts an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

const LOG_IN: &str = "send a token from `infrakit token create` in the header `Authorization: Bearer TOKEN`";

/// What the server needs to know about its cluster.
pub struct Site {
    pub cluster: String,
    /// Returns the managers' current addresses.
    pub managers: Box<dyn Fn() -> Vec<String> + Send + Sync>,
    pub program: program::Finder,
}

/// The JSON API and the dashboard of one manager.
#[derive(Clone)]
pub struct Web(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) backend: Backend,
    site: Site,
    cookie: Cookie,
    streams: Quota<String>,
    large_bodies: Quota<String>,
    conversions: Arc<Semaphore>,
    logins: LoginAttempts,
}

impl Web {
    pub fn new(backend: Backend, site: Site) -> Self {
        Self(Arc::new(Shared {
            backend,
            cookie: Cookie::of(&site.cluster),
            site,
            streams: Quota::new(limits::MAX_STREAMS, limits::MAX_STREAMS_PER_USER),
            large_bodies: Quota::new(limits::MAX_LARGE_BODIES, limits::MAX_LARGE_BODIES_PER_USER),
            conversions: Arc::new(Semaphore::new(limits::MAX_CONVERSIONS)),
            logins: LoginAttempts::default(),
        }))
    }

    /// The request's extensions identify the connection, and include the client's `IpAddr` if it is known.
    pub(crate) async fn answer(self, request: http::Request<Body>) -> Response {
        let (request, body) = request.into_parts();
        let path = request.uri.path();
        if request.method == Method::GET || request.method == Method::HEAD {
            if path == "/v1/openapi.json" {
                static DOCUMENT: LazyLock<String> = LazyLock::new(|| format!("{}\n", openapi::openapi()));
                return reply::with_bytes(reply::JSON, DOCUMENT.as_str());
            }
            if let Some(name) = path.strip_prefix(program::PATH) {
                return program::serve(&self.0.site.program, name, &request)
                    .await
                    .unwrap_or_else(Refusal::into_response);
            }
            if let Some(response) = dashboard::file(path, &self.0.site.managers) {
                return response;
            }
        }
        let what = format!("there is no route {} {}", request.method, model::problem::excerpt(path));
        let no_route = Error::new(Code::NotFound, what).remedy("/v1/openapi.json lists the routes");
        match routes::find(&request.method, path) {
            Found::Route(route, fixed) => {
                self.0.call(route, &fixed, &request, body).await.unwrap_or_else(Refusal::into_response)
            }
            Found::Nothing => Refusal::from(no_route).into_response(),
            Found::OtherVerbs(verbs) => {
                let mut response = Refusal::new(StatusCode::METHOD_NOT_ALLOWED, no_route).into_response();
                response.headers_mut().extend(verbs.join(", ").try_into().ok().map(|it| (header::ALLOW, it)));
                response
            }
        }
    }
}

impl Shared {
    async fn call(
        &self,
        route: &'static Route,
        fixed: &[(&'static str, String)],
        request: &Parts,
        body: Body,
    ) -> Result<Response, Refusal> {
        let explicit = request.headers.get(header::AUTHORIZATION).cloned();
        let cookie = self.cookie.authorization(&request.headers).filter(|_| explicit.is_none());
        browser::check_origin(request, cookie.is_some())?;
        let upstream = Upstream {
            backend: self.backend.clone(),
            extensions: request.extensions.clone(),
            authorization: explicit.or(cookie),
        };
        if route.is_public() {
            let message = message(route, fixed, request, "", &read(body, limits::SMALL_BODY).await?)?;
            return self.log_in(route, &upstream, message).await;
        }
        // Before the body is read, so that only those who may make the call can send a large one.
        let pb::Identity { name: user, role, .. } = identify(&upstream).await?;
        if role.parse().ok() < api::required_role(&route.grpc_path) {
            // The services refuse the call, in their own words, before they read a message.
            upstream.open(&route.grpc_path, Bytes::new()).await.map_err(Error::from)?;
        }
        let is_large = body.size_hint().upper().is_none_or(|it| it > limits::SMALL_BODY as u64);
        let permit = is_large.then(|| self.large_bodies.take(&user).ok_or_else(|| busy("large requests")));
        let _permit = permit.transpose()?;
        let body = read(body, limits::MAX_BODY).await?;
        let (fixed, parts, name) = (fixed.to_vec(), request.clone(), user.clone());
        let message = self.convert(body, move |it| message(route, &fixed, &parts, &name, &it)).await?;
        if route.method.is_server_streaming() {
            let permit = self.streams.take(&user).ok_or_else(|| busy("open streams"))?;
            return Ok(stream::respond(route, upstream, message, &request.headers, permit).await?);
        }
        let began = Instant::now();
        let may_repeat = route.verb == Method::GET || route.has_request_id() || route.method.name() == "Plan";
        let reply = loop {
            match upstream.call(&route.grpc_path, message.clone()).await {
                Err(it) if it.code == Code::Unavailable && may_repeat && began.elapsed() < LEADER_TIMEOUT => {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                reply => break reply?,
            }
        };
        if let Some(content_type) = route.text_type() {
            return Ok(reply::with_bytes(
                content_type,
                pb::OpenMetrics::decode(reply).unwrap_or_default().text,
            ));
        }
        let mut response = reply::with_json(self.convert(reply, move |it| json::of_reply(route, it)).await?);
        if route.name() == "Sessions.Close" {
            response.headers_mut().extend(self.cookie.set("", 0).map(|it| (header::SET_COOKIE, it)));
        }
        Ok(response)
    }

    /// Converts between JSON and protobuf. A large message takes seconds, and on the runtime's threads that would break the connection
    /// to the leader, whose pings they answer.
    async fn convert<T: Send + 'static>(
        &self,
        message: Bytes,
        convert: impl FnOnce(Bytes) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        if message.len() <= limits::SMALL_BODY {
            return convert(message);
        }
        let permit = self.conversions.clone().acquire_owned().await;
        let converted = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            convert(message)
        });
        converted.await.map_err(|it| Error::new(Code::Internal, it.to_string()))?
    }

    async fn log_in(
        &self,
        route: &'static Route,
        upstream: &Upstream,
        message: Bytes,
    ) -> Result<Response, Refusal> {
        let address = upstream.extensions.get::<IpAddr>().copied();
        let attempt = self.logins.start(address, Instant::now()).await?;
        let reply = upstream.call(&route.grpc_path, message).await;
        if reply.as_ref().err().is_none_or(|it| it.code == Code::Unavailable) {
            attempt.refund();
        }
        let reply = reply.map_err(Refusal::of_login)?;
        if route.name() != "Sessions.Open" {
            return Ok(reply::with_json(json::of_reply(route, reply)?));
        }
        // Only the cookie gets the credential, so that no script can read it.
        let mut session = pb::OpenedSession::decode(reply).unwrap_or_default();
        let cookie = self.cookie.set(&std::mem::take(&mut session.credential), session.lifetime_ms);
        let mut response = reply::with_json(json::of_reply(route, session.encode_to_vec().into())?);
        response.headers_mut().extend(cookie.map(|it| (header::SET_COOKIE, it)));
        Ok(response)
    }
}

fn busy(what: &str) -> Error {
    Error::new(Code::Busy, format!("this user or this manager has too many {what}"))
        .remedy("try again later, or use another manager; nothing was changed")
}

async fn identify(upstream: &Upstream) -> Result<pb::Identity, Refusal> {
    match upstream.call("/infrakit.v1.Sessions/Get", Bytes::new()).await {
        Ok(identity) => Ok(pb::Identity::decode(identity).unwrap_or_default()),
        Err(error) if error.reason == Some(api::Reason::NoCredentials) => {
            let error = Error::new(Code::Forbidden, "unauthenticated: the request has no credentials");
            Err(Refusal::of_login(error.remedy(LOG_IN)))
        }
        Err(error) => Err(Refusal::of_login(error)),
    }
}

async fn read(body: Body, limit: usize) -> Result<Bytes, Refusal> {
    let too_large = || {
        let error = Error::new(Code::Invalid, format!("the body is larger than the limit of {limit} bytes"));
        Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, error.remedy("split the request; nothing was changed"))
    };
    if body.size_hint().lower() > limit as u64 {
        return Err(too_large());
    }
    let incomplete = Error::new(Code::Invalid, "the body did not arrive completely");
    match tokio::time::timeout(limits::BODY_TIMEOUT, Limited::new(body, limit).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large()),
        Ok(Err(error)) => Err(incomplete.cause(error.to_string()).into()),
        Err(_) => Err(Refusal::new(StatusCode::REQUEST_TIMEOUT, incomplete)),
    }
}

/// The gRPC request. The path takes precedence over the query, and the query over the body.
fn message(
    route: &Route,
    fixed: &[(&str, String)],
    request: &Parts,
    user: &str,
    body: &[u8],
) -> Result<Bytes, Error> {
    let content_type = request.headers.get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let is_yaml = route.takes_yaml() && content_type.is_some_and(|it| it.contains("yaml"));
    let mut fields = Fields::from_body(route.method.input(), if is_yaml { b"" } else { body }).map_err(
        |error| match route.takes_yaml() {
            true => error.remedy("to send a spec file as the body, set `Content-Type: application/yaml`"),
            false => error,
        },
    )?;
    if is_yaml {
        let text = model::draft::decode_text(body).map_err(|it| Error::new(Code::Invalid, it.to_string()))?;
        fields.replace("text", &text)?;
    }
    for (name, text) in form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes()) {
        fields.add(&name, &text)?;
    }
    for (name, text) in fixed {
        fields.replace(name, text)?;
    }
    if let Some(field) = route.required_field().filter(|it| !fields.has(it)) {
        let error = Error::new(Code::Invalid, format!("the field `{field}` is required"));
        return Err(error.remedy("add it to the body; nothing was changed"));
    }
    if route.has_request_id() && !fields.has("requestId") {
        fields.replace("request_id", &data_encoding::BASE64.encode(&request_id(request, user, body)))?;
    }
    fields.encode()
}

/// The same for two requests only if they have the same user and `Idempotency-Key`, and do the same.
fn request_id(request: &Parts, user: &str, body: &[u8]) -> Vec<u8> {
    let Some(key) = request.headers.get("idempotency-key") else { return rand::random::<[u8; 16]>().into() };
    let target = request.uri.path_and_query().map_or("", |it| it.as_str());
    let head = Sha256::new_with_prefix(format!("{user} {} {target}\n", request.method));
    head.chain_update(key).chain_update("\n").chain_update(body).finalize()[..16].into()
}
