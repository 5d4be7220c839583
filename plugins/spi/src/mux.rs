//! The mux of Docker's InfraKit: one HTTP service in front of all plugins of a directory. What comes to
//! `/NAME/…` goes to the plugin `NAME`.

use std::error::Error as StdError;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::Stream;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN, TE, TRAILER,
    TRANSFER_ENCODING, UPGRADE, VIA,
};
use hyper::{Method, Request, Response, StatusCode, Version};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::arrival::{self, Refused};
use crate::connections::{self, End};
use crate::directory::{Directory, Found};
use crate::error::{Class, Error};
use crate::http::{self, Trust};
use crate::{bounds, json};

/// Where the tools look for a mux on a machine, if nobody says otherwise.
pub const ADDRESS: &str = "127.0.0.1:24864";

/// How many connections there are at once; more wait. Each may need one to a plugin, too, and the process has other work
/// to do with its files.
const CONNECTIONS: usize = 256;

/// The largest list of plugins that is read: thousands.
const LARGEST_LIST: usize = 1 << 20;

/// How a mux signs what it passes on, and how often a request may be passed on: an entry of the plugin directory may lead
/// back to the mux.
const SELF: &str = "1.1 infrakit-mux";
const MOST_PASSES: usize = 4;

/// Why a body ends early.
type Cause = Box<dyn StdError + Send + Sync>;

/// An answer, which may be a stream of events.
pub type Answer = Response<UnsyncBoxBody<Bytes, Cause>>;

/// The plugins of a directory, by their paths.
#[derive(Debug, Clone)]
pub struct Mux {
    plugins: Directory,
}

/// What `OPTIONS /` says.
#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Known {
    leader: bool,
    plugins: Option<Vec<String>>,
}

impl Mux {
    /// In front of the plugins of this directory, as they come and go.
    pub fn new(plugins: Directory) -> Self {
        Self { plugins }
    }

    /// Serves it at a port until it is dropped: whoever reaches that may call every plugin. Nobody leads here.
    pub async fn serve(self, listener: TcpListener) {
        serve(accepted(listener), |_| {
            let mux = self.clone();
            move |request| {
                let mux = mux.clone();
                async move { mux.answer(request, false).await }
            }
        })
        .await;
    }

    /// Answers a request. `leads` is for whoever looks for the leader among several.
    pub async fn answer<B>(&self, request: Request<B>, leads: bool) -> Answer
    where
        B: Body<Data = Bytes, Error: Into<Cause>>,
    {
        if request.headers().contains_key(ORIGIN) {
            let why = "requests with an Origin header are refused, so that web pages cannot call plugins \
                 through a visitor's browser";
            return refused(StatusCode::FORBIDDEN, Error::invalid(why));
        }
        match request.uri().path() {
            "/" if request.method() == Method::OPTIONS => self.list(leads),
            path => match path.strip_prefix('/').and_then(|path| path.split_once('/')) {
                Some((name, rest)) if !name.is_empty() => {
                    let (name, rest) = (name.to_owned(), rest.to_owned());
                    self.pass_on(&name, &rest, request).await
                }
                _ => plain(StatusCode::NOT_FOUND, "404 page not found\n"),
            },
        }
    }

    fn list(&self, leader: bool) -> Answer {
        let found = match self.plugins.list() {
            Ok(found) => found,
            Err(error) => {
                let why = format!("{} cannot be read: {error}", self.plugins.path().display());
                return refused(StatusCode::INTERNAL_SERVER_ERROR, Error::internal(why));
            }
        };
        let plugins = Some(found.into_iter().map(|it| it.name).collect());
        let text = serde_json::to_string_pretty(&Known { leader, plugins }).expect("texts always serialize");
        let mut answer = plain(StatusCode::OK, text);
        answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        answer
    }

    async fn pass_on<B>(&self, name: &str, rest: &str, request: Request<B>) -> Answer
    where
        B: Body<Data = Bytes, Error: Into<Cause>>,
    {
        // Whoever asks for a plugin that is not there gets an empty answer, as ever.
        let nobody = |why: &dyn fmt::Debug| {
            tracing::debug!(plugin = name, ?why, "cannot forward a request to the plugin");
            plain(StatusCode::BAD_GATEWAY, "")
        };
        let client = match self.plugins.find(&name.into()) {
            Ok(found) => found.client(),
            Err(why) => return nobody(&why),
        };
        let query = request.uri().query().map_or_else(String::new, |query| format!("?{query}"));
        let target = match rest {
            "" => Ok(client.transport.target().clone()),
            _ => client.beside(&format!("{rest}{query}")),
        };
        let target = match target {
            Ok(target) => target,
            Err(why) => return refused(StatusCode::BAD_REQUEST, why),
        };
        let (mut head, body) = request.into_parts();
        if head.headers.get_all(VIA).iter().filter(|it| *it == SELF).count() >= MOST_PASSES {
            let why = format!(
                "forwarding loop: `{name}` points back to this mux; remove that entry from {}",
                self.plugins.path().display()
            );
            return refused(StatusCode::LOOP_DETECTED, Error::invalid(why));
        }
        drop_own(&mut head.headers);
        head.headers.append(VIA, HeaderValue::from_static(SELF));
        let body = match arrival::whole(body).await {
            Ok(body) => Full::new(body),
            Err(refused) => return refused.response().map(boxed),
        };
        let mut passed = Request::new(body);
        (*passed.method_mut(), *passed.uri_mut(), *passed.headers_mut()) =
            (head.method, target, head.headers);
        match client.transport.open(passed).await {
            Ok(answer) => {
                let (mut head, body) = answer.into_parts();
                drop_own(&mut head.headers);
                head.version = Version::HTTP_11;
                Response::from_parts(head, body.map_err(Cause::from).boxed_unsync())
            }
            Err(why) => nobody(&why),
        }
    }
}

/// Removes the headers that are about one connection only (RFC 9110 §7.6.1), and what follows from the body and the target.
fn drop_own(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = headers
        .get_all(CONNECTION)
        .iter()
        .filter_map(|it| it.to_str().ok())
        .flat_map(|it| it.split(','))
        .filter_map(|it| it.trim().parse().ok())
        .collect();
    let own = [CONNECTION, TE, TRAILER, TRANSFER_ENCODING, UPGRADE, HOST, CONTENT_LENGTH];
    for name in named.into_iter().chain(own).chain([HeaderName::from_static("keep-alive")]) {
        headers.remove(name);
    }
}

fn boxed(body: Full<Bytes>) -> UnsyncBoxBody<Bytes, Cause> {
    body.map_err(|never| match never {}).boxed_unsync()
}

fn plain(status: StatusCode, text: impl Into<Bytes>) -> Answer {
    let mut answer = Response::new(boxed(Full::new(text.into())));
    *answer.status_mut() = status;
    answer
}

/// An answer that says why there is no other, to clients of plugins too.
pub fn refused(status: StatusCode, why: Error) -> Answer {
    Refused::new(status, why).response().map(boxed)
}

/// The plugins behind the mux at `HOST:PORT`, and whether it says that the leader is there.
pub async fn plugins_at(address: &str, deadline: Duration) -> Result<(bool, Vec<Found>), Error> {
    let unavailable =
        |why: String| Error::new(Class::Unavailable, format!("plugin proxy (mux) at {address}: {why}"));
    let url = format!("http://{address}/");
    let answer = http::send("OPTIONS", &url, &[], Vec::new(), Trust::Anybody, LARGEST_LIST, deadline);
    let answer = answer.await.map_err(unavailable)?;
    let text = String::from_utf8_lossy(&answer.body);
    if answer.status != 200 {
        return Err(unavailable(bounds::shorten(format!("status {}: {}", answer.status, text.trim()))));
    }
    let known: Known =
        json::read(&text).map_err(|error| unavailable(format!("invalid plugin list: {error}")))?;
    let found = known.plugins.into_iter().flatten();
    let found = found.filter_map(|name| Found::at(&name, format!("{url}{name}/"), deadline));
    Ok((known.leader, found.collect()))
}

/// Serves these connections until it is dropped. `service` gives what answers the requests of a connection.
pub async fn serve<C, A, F>(accepted: impl Stream<Item = io::Result<C>> + Unpin, service: impl Fn(&C) -> A)
where
    C: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    A: Fn(Request<Incoming>) -> F + Send + Sync + 'static,
    F: Future<Output = Answer> + Send + 'static,
{
    let ((_open, stopped), (_whole, cut)) = (watch::channel(()), watch::channel(()));
    connections::serve(accepted, CONNECTIONS, service, End { stopped, cut }).await;
}

/// The connections of a listener.
pub fn accepted(
    listener: TcpListener,
) -> impl Stream<Item = io::Result<tokio::net::TcpStream>> + Unpin + Send {
    futures_util::stream::poll_fn(move |cx| {
        listener.poll_accept(cx).map(|next| {
            Some(next.map(|(stream, _)| {
                // Without it, what follows a head waits for its acknowledgement: that is slow, and no reason to refuse.
                let _ = stream.set_nodelay(true);
                stream
            }))
        })
    })
}
