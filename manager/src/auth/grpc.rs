//! The layer before the services of gRPC: who calls, and whether they may.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use api::{Code, Error, Subject};
use futures_util::future::BoxFuture;
use http_body_util::Limited;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use model::access::TokenId;
use model::{LogIndex, State};
use parking_lot::Mutex;
use raft::Published;
use rustls::pki_types::CertificateDer;
use spi::listener::{Busy, Handle, Standing};
use tokio::sync::{Semaphore, watch};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use web::{Permit, Quota};

use super::authenticate::{Caller, Peer, PeerCertificate};
use super::authorize::{Admitted, ForwardedIdentity, admit, can_judge, is_known};
use super::credential::{self, Credential};

/// The largest request of an unauthenticated caller.
const UNAUTHENTICATED_BODY: usize = 64 << 10;

/// How often the credentials of the caller of a stream are checked again.
const LOOKED_AGAIN: Duration = Duration::from_secs(4);

/// The same for a bearer token or a session. Waking every dashboard's streams at every write would slow down the writes.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How long the call of somebody who has just logged in at the leader waits for this manager to hear of that.
const LOGIN_ARRIVES_IN: Duration = Duration::from_secs(2);

/// How many calls with an unknown bearer token or session wait for that. Anyone can make such calls, and each write wakes them.
const MAX_WAITING: usize = 16;

/// A connection can have any number of calls open, and each stream costs memory for as long as it lasts.
const MAX_OPEN_CALLS: usize = 8192;
const MAX_OPEN_CALLS_PER_TOKEN: usize = 2048;

/// The layer that authenticates and authorizes calls.
#[derive(Clone)]
pub(crate) struct AuthLayer {
    states: watch::Receiver<Published>,
    names: Arc<Mutex<Names>>,
    waiting: Arc<Semaphore>,
    open_calls: Arc<Quota<TokenId>>,
}

/// The names of the authorities that are trusted, and the log index that made it so.
type Names = (LogIndex, Arc<Vec<Vec<u8>>>);

impl AuthLayer {
    pub(crate) fn new(states: watch::Receiver<Published>) -> Self {
        let open_calls = Arc::new(Quota::new(MAX_OPEN_CALLS, MAX_OPEN_CALLS_PER_TOKEN));
        Self { states, names: Arc::default(), waiting: Arc::new(Semaphore::new(MAX_WAITING)), open_calls }
    }

    /// Counts a user's call at the manager that the user is connected to.
    fn open_call(&self, caller: &Caller) -> Result<Option<Permit<TokenId>>, Error> {
        let (Caller::Certified(PeerCertificate { subject: Subject::Person { token, .. }, .. })
        | Caller::Holder(Credential::Bearer(token) | Credential::Session { id: token, .. })) = caller
        else {
            return Ok(None);
        };
        self.open_calls.take(token).map(Some).ok_or_else(|| {
            let limit = format!(
                "{MAX_OPEN_CALLS_PER_TOKEN} open calls for one token, or {MAX_OPEN_CALLS} for this manager"
            );
            Error::new(Code::Busy, format!("too many open calls; the limit is {limit}"))
                .remedy("close some streams, or use another manager; nothing was changed")
        })
    }

    /// Waits until the credentials of this user are revoked or expire, and returns the reason.
    async fn until_revoked(mut self, shown: PeerCertificate) -> Status {
        loop {
            let state = self.states.borrow_and_update().state.clone();
            if let Err(error) = is_known(&state, &self.trusted(&state), &shown) {
                return error.into();
            }
            // A certificate expires without a change of anything.
            let changed = tokio::time::timeout(LOOKED_AGAIN, self.states.changed());
            if let Ok(Err(_)) = changed.await {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits until a bearer token or a session is revoked or expires, and returns the reason.
    async fn until_invalid(self, credential: Credential) -> Status {
        loop {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            if let Err(error) = credential.verify(&self.states.borrow().state, credential::now()) {
                return error.into();
            }
        }
    }

    /// The names of the authorities that are trusted, read out of their certificates at every change.
    fn trusted(&self, state: &State) -> Arc<Vec<Vec<u8>>> {
        let Some(known) = &state.authorities else { return Arc::default() };
        let mut names = self.names.lock();
        if names.0 != known.changed {
            let name = |it: &Arc<[u8]>| api::named(&CertificateDer::from(&it[..])).ok();
            *names = (known.changed, Arc::new(known.trusted().filter_map(name).collect()));
        }
        names.1.clone()
    }
}

impl<S> tower::Layer<S> for AuthLayer {
    type Service = AuthService<S>;

    fn layer(&self, service: S) -> AuthService<S> {
        AuthService { service, auth: self.clone() }
    }
}

/// A service behind the layer.
#[derive(Clone)]
pub(crate) struct AuthService<S> {
    service: S,
    auth: AuthLayer,
}

type Answering = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;

impl<S> Service<http::Request<Body>> for AuthService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Answering;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Answering {
        let caller = caller_of(&request);
        let knows_enough = |it: &Published, caller: &Caller| match caller {
            Caller::Holder(credential) => !credential.is_unknown(&it.state),
            _ => can_judge(&it.state, it.index, caller).is_ok(),
        };
        if knows_enough(&self.auth.states.borrow(), &caller) {
            return self.judge(caller, request);
        }
        let permit = self.auth.waiting.clone().try_acquire_owned();
        if permit.is_err() && matches!(caller, Caller::Holder(_)) {
            return self.judge(caller, request);
        }
        // This one is ready, and its clone may not be.
        let mut ready = std::mem::replace(self, self.clone());
        Box::pin(async move {
            let heard = ready.auth.states.wait_for(|it| knows_enough(it, &caller));
            drop(tokio::time::timeout(LOGIN_ARRIVES_IN, heard).await);
            drop(permit);
            ready.judge(caller, request).await
        })
    }
}

/// The `Authorization` header counts only for a call that needs a user. It takes precedence over a user's certificate, unless it is
/// not one of ours, such as a proxy's. A manager's forwarded call may still have its client's header.
fn caller_of(request: &http::Request<Body>) -> Caller {
    let (path, connection) = (
        request.uri().path(),
        request.extensions().get::<Peer>().map_or(Caller::Unknown, |it| it.caller.clone()),
    );
    let needs_user = |_: &Credential| api::required_role(path).is_some() && !path.contains(raft::SERVICE);
    match (Credential::in_headers(request.headers()).filter(needs_user), connection) {
        (Some(credential), Caller::Unknown) => Caller::Holder(credential),
        (Some(credential), Caller::Certified(PeerCertificate { subject: Subject::Person { .. }, .. }))
            if credential != Credential::Malformed =>
        {
            Caller::Holder(credential)
        }
        (_, connection) => connection,
    }
}

impl<S> AuthService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    /// Passes a request on, or refuses it.
    fn judge(&mut self, caller: Caller, mut request: http::Request<Body>) -> Answering {
        let Published { state, index } = self.auth.states.borrow().clone();
        let forwarded = ForwardedIdentity::by(request.headers());
        let trusted = self.auth.trusted(&state);
        let admitted = can_judge(&state, index, &caller)
            .and_then(|()| admit(&state, &trusted, &caller, request.uri().path(), forwarded))
            .and_then(|it| Ok((it, self.auth.open_call(&caller)?)));
        if caller == Caller::Unknown {
            request = request.map(|body| Body::new(Limited::new(body, UNAUTHENTICATED_BODY)));
        }
        let (admitted, permit) = match admitted {
            Ok(it) => it,
            Err(error) => {
                let is_external = api::external_grpc::serves(request.uri().path());
                let status = if is_external { api::external_grpc::status(error) } else { error.into() };
                let refusal = status.into_http();
                return Box::pin(async move { Ok(refusal) });
            }
        };
        match admitted {
            Admitted::Peer(peer) => drop(request.extensions_mut().insert(peer)),
            Admitted::Principal(principal) => drop(request.extensions_mut().insert(principal)),
        }
        let handle = request.extensions().get::<Peer>().and_then(|it| it.handle.as_ref());
        // An anonymous request postpones the idle timeout, but cannot suspend it.
        let busy = handle.map(Handle::busy);
        handle.filter(|_| caller != Caller::Unknown).inspect(|it| it.promote(Standing::User));
        let answering = self.service.call(request);
        let over: BoxFuture<'static, Status> = match caller {
            Caller::Certified(shown @ PeerCertificate { subject: Subject::Person { .. }, .. }) => {
                Box::pin(self.auth.clone().until_revoked(shown))
            }
            Caller::Holder(credential) => Box::pin(self.auth.clone().until_invalid(credential)),
            _ => return Box::pin(answering),
        };
        // A stream may last long, but not longer than the credentials of its caller.
        Box::pin(async move {
            Ok(answering
                .await?
                .map(|body| Body::new(WhileTrusted { body, over: Some(over), _busy: busy, _permit: permit })))
        })
    }
}

/// A response body that ends when the credentials of the caller are revoked or expire.
struct WhileTrusted {
    body: Body,
    /// Why it ends; none when it has.
    over: Option<BoxFuture<'static, Status>>,
    _busy: Option<Busy>,
    _permit: Option<Permit<TokenId>>,
}

impl HttpBody for WhileTrusted {
    type Data = <Body as HttpBody>::Data;
    type Error = <Body as HttpBody>::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Self::Data>, Self::Error>>> {
        let Some(over) = &mut self.over else { return Poll::Ready(None) };
        if let Poll::Ready(why) = over.as_mut().poll(cx) {
            self.over = None;
            let mut trailers = http::HeaderMap::new();
            // Without the status, the stream ends anyway.
            let _ = why.add_header(&mut trailers);
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.over.is_none() || self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
