//! The plugins on the machine of the leader, for tools that come over the network: calls of other managers are passed on to it.

use std::convert::Infallible;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{self, Method, Uri};
use tonic::server::NamedService;
use tonic::{Code, Status};

use super::forward::{Forward, passed_on, was_forwarded};
use super::terraform;
use crate::auth::authenticate::Caller;

/// Before the path of a request, in the API. It is not in the proto, so it requires the role admin.
const PREFIX: &str = "/infrakit.Mux/at";

/// How long Terraform waits for somebody who leads: longer than an election takes.
const WITHIN: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(100);
/// The largest state that is read: it is small when it is compressed.
const LARGEST_BODY: usize = 16 << 20;

/// The mux of the leader.
#[derive(Clone)]
pub(crate) struct Mux {
    own: spi::mux::Mux,
    service: super::Service,
    forward: Forward,
    /// Requests run here: they may be large.
    work: Handle,
}

impl super::Service {
    /// The mux, in front of these plugins while this manager leads.
    pub(crate) fn mux(&self, plugins: spi::Directory) -> Mux {
        let (service, forward) = (self.clone(), self.forward.clone());
        Mux { own: spi::mux::Mux::new(plugins), service, forward, work: Handle::current() }
    }
}

/// A request to the mux, as one to the API.
pub(crate) fn in_the_api(path: &Uri) -> Uri {
    let path = path.path_and_query().map_or("/", |it| it.as_str());
    // What was a path is one with others before it.
    format!("{PREFIX}{path}").parse().unwrap_or_else(|_| Uri::from_static(PREFIX))
}

fn in_the_mux(path: &Uri) -> Uri {
    let path = path.path_and_query().and_then(|it| it.as_str().strip_prefix(PREFIX)).unwrap_or("/");
    path.parse().unwrap_or_default()
}

impl Mux {
    async fn answer(self, request: http::Request<Body>) -> http::Response<Body> {
        let asked = in_the_mux(request.uri());
        if let Some(state) = terraform::state_in(asked.path()) {
            return self.answer_terraform(state, request).await;
        }
        let (head, body) = request.into_parts();
        // Whoever looks for the leader goes on elsewhere, if nobody leads.
        let looks = head.method == Method::OPTIONS;
        let (leads, head, body) = match self.forward.leader(&head.headers) {
            Ok(None) if self.forward.surely_leads() => (true, head, body),
            Ok(Some(leader)) => {
                let again = looks.then(|| head.clone());
                let answer = passed_on(leader, http::Request::from_parts(head, body)).await;
                match again {
                    Some(head) if is_away(&answer) => (false, head, Body::empty()),
                    _ => return answer,
                }
            }
            Ok(None) | Err(_) if looks => (false, head, body),
            // Plugins do what they are told, and somebody else may lead by now.
            Ok(None) => {
                return Status::unavailable("this manager cannot reach a majority of the managers")
                    .into_http();
            }
            Err(status) => return status.into_http(),
        };
        let mut request = http::Request::from_parts(head, body);
        *request.uri_mut() = in_the_mux(request.uri());
        self.own.answer(request, leads).await.map(Body::new)
    }

    /// Answers Terraform's `http` backend on any manager, as soon as there is a leader. Terraform follows no redirection with
    /// what it has to say, waits for a lock, and for nothing else.
    async fn answer_terraform(self, state: &str, request: http::Request<Body>) -> http::Response<Body> {
        let until = Instant::now() + WITHIN;
        let (head, body) = request.into_parts();
        // No page may read or write it by the browser of whoever looks at it, whatever name it gives this address.
        let is_local = matches!(head.extensions.get(), Some(Caller::Local { .. }));
        let host = head.headers.get(http::header::HOST).and_then(|it| it.to_str().ok()).unwrap_or_default();
        if head.headers.contains_key(http::header::ORIGIN) || is_local && !is_address(host) {
            return terraform::said(
                http::StatusCode::FORBIDDEN,
                "requests from web browsers are not allowed",
            );
        }
        let body = match Limited::new(body, LARGEST_BODY).collect().await {
            Ok(body) => body.to_bytes(),
            Err(_) => return terraform::said(http::StatusCode::PAYLOAD_TOO_LARGE, terraform::TOO_LARGE),
        };
        loop {
            let why = match self.forward.leader(&head.headers) {
                Ok(None) => match self.service.answer_terraform(&head, state, &body).await {
                    Ok(answer) => return answer,
                    Err(error) => error.what,
                },
                Ok(Some(leader)) => {
                    let again = http::Request::from_parts(head.clone(), Body::new(Full::new(body.clone())));
                    let answer = passed_on(leader, again).await;
                    match tonic::Status::from_header_map(answer.headers()) {
                        None => return answer,
                        Some(status) => status.message().to_owned(),
                    }
                }
                // Whoever has passed it on tries again.
                Err(status) if was_forwarded(&head.headers) => return status.into_http(),
                Err(status) => status.message().to_owned(),
            };
            if Instant::now() > until {
                return match head.method.as_str() {
                    "LOCK" => terraform::not_locked(&why),
                    _ => terraform::said(http::StatusCode::SERVICE_UNAVAILABLE, why),
                };
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Whether a host is named by its address, or is this one.
fn is_address(host: &str) -> bool {
    let name = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|it| it.is_ascii_digit()));
    let name = name.map_or(host, |(name, _)| name);
    name == "localhost" || name.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok()
}

/// Whether this is no answer of the leader, because it cannot be reached.
fn is_away(answer: &http::Response<Body>) -> bool {
    Status::from_header_map(answer.headers()).is_some_and(|it| it.code() == Code::Unavailable)
}

impl NamedService for Mux {
    const NAME: &'static str = "infrakit.Mux";
}

impl Service<http::Request<Body>> for Mux {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        // A plugin may take for ever: with the caller, the work for him ends.
        let mut answering = JoinSet::new();
        answering.spawn_on(self.clone().answer(request), &self.work);
        Box::pin(async move {
            match answering.join_next().await {
                Some(Ok(answer)) => Ok(answer),
                Some(Err(error)) => Ok(Status::unavailable(error.to_string()).into_http()),
                None => unreachable!("there is one task"),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_cannot_give_this_host_a_name() {
        for host in ["127.0.0.1:24864", "localhost", "[::1]:80", "10.0.0.1"] {
            assert!(is_address(host), "{host}");
        }
        for host in ["evil.example", "evil.example:80", "localhost.evil.example", ""] {
            assert!(!is_address(host), "{host}");
        }
    }

    #[test]
    fn a_path_of_the_mux_is_the_same_behind_the_api() {
        for path in ["/", "/docker/", "/group/events?topic=groups%2Fweb", "//x", "/docker/info/api.json"] {
            let uri: Uri = path.parse().expect("a path");
            let there = in_the_api(&uri);
            assert_eq!(api::required_role(there.path()), Some(model::Role::Admin));
            assert_eq!(in_the_mux(&there).to_string(), path);
        }
    }
}
