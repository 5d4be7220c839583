//! The queue that expensive requests share.
//!
//! A request with a large body takes a turn before the body is read. Any other takes one when its handler finds that it is expensive.
//! A turn lasts until the reply has been sent, because the reply can be the largest part.
//!
//! A request with a turn runs on a thread of its own. It computes for seconds without yielding, which would stop the controllers.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use api::{Code, Error};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use model::GroupState;
use prost::encoding::decode_varint;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;

/// The largest request: a commit of several of the largest specs.
pub(super) const MAX_REQUEST: usize = 16 << 20;
pub(super) const SMALL_REQUEST: usize = 128 << 10;
pub(super) const SMALL_REPLY: usize = 1 << 20;
/// A request about more members than this is expensive.
const MANY_MEMBERS: usize = 5000;
const MAX_RUNNING: usize = 2;
const MAX_WAITING: usize = 16;
/// Less than the deadline of a client, so that it learns the cause.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// Two bytes of a request can decode to a message of hundreds. The large messages, such as specs, are in the two outer levels.
const MAX_OUTER_FIELDS: usize = 200_000;
const MAX_FIELDS: usize = 2_000_000;
/// The flag and the length before a gRPC message.
const FRAME_HEADER: usize = 5;

#[derive(Clone)]
pub(super) struct Queue {
    running: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
}

/// A request's place in the queue. Calls that a handler makes to this manager carry it as an extension, and so share it.
#[derive(Clone)]
pub(super) struct Turn {
    queue: Queue,
    permit: Arc<OnceCell<OwnedSemaphorePermit>>,
}

tokio::task_local! {
    static TURN: Turn;
}

impl Turn {
    pub(super) fn current() -> Option<Self> {
        TURN.try_with(Self::clone).ok()
    }

    /// Runs a request, and moves it off the runtime's threads when it takes this turn. Returns `None` if the runtime is stopping.
    pub(super) async fn run<T: Send + 'static>(
        self,
        request: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut request = Box::pin(TURN.scope(self.clone(), request));
        let cheap = poll_fn(|cx| match self.permit.initialized() {
            true => Poll::Ready(None),
            false => request.as_mut().poll(cx).map(Some),
        });
        if let Some(reply) = cheap.await {
            return Some(reply);
        }
        let (_awaited, cancelled) = oneshot::channel::<()>();
        let rest = async move {
            tokio::select! {
                biased;
                _ = cancelled => None,
                reply = request => Some(reply),
            }
        };
        let ended = tokio::task::spawn_blocking(|| Handle::current().block_on(rest)).await;
        ended.unwrap_or_else(|it| std::panic::resume_unwind(it.try_into_panic().ok()?))
    }

    /// Keeps the turn until the body and its bytes are dropped, unless the client reads too slowly.
    fn keep_for(self, body: Body) -> Body {
        if !self.permit.initialized() {
            return body;
        }
        let (sent, unsent) = watch::channel(());
        tokio::spawn(async move {
            let _ = timeout(SEND_TIMEOUT, sent.closed()).await;
            drop(self);
        });
        Body::new(body.map_frame(move |it| {
            it.map_data(|bytes| Bytes::from_owner(Unsent { bytes, _guard: unsent.clone() }))
        }))
    }
}

struct Unsent {
    bytes: Bytes,
    _guard: watch::Receiver<()>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Queue {
    pub(super) fn new() -> Self {
        Self {
            running: Arc::new(Semaphore::new(MAX_RUNNING)),
            waiting: Arc::new(Semaphore::new(MAX_WAITING)),
        }
    }

    pub(super) fn before<S>(&self, service: S) -> Queued<S> {
        Queued { service, queue: self.clone() }
    }

    pub(super) fn turn(&self) -> Turn {
        Turn { queue: self.clone(), permit: Arc::default() }
    }

    async fn enter(&self) -> Result<OwnedSemaphorePermit, Error> {
        let busy = || {
            Error::new(
                Code::Busy,
                format!("the limit of {MAX_RUNNING} expensive requests at a time is reached"),
            )
            .remedy("try again in a moment; nothing was changed")
        };
        let _place = self.waiting.try_acquire().map_err(|_| busy())?;
        timeout(WAIT_TIMEOUT, self.running.clone().acquire_owned())
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or_else(busy)
    }
}

/// Waits until the current request has its turn, if it is expensive. The leader's own work needs none.
pub(super) async fn take_turn_if(is_expensive: bool) -> Result<(), Error> {
    if let Some(turn) = Turn::current().filter(|it| is_expensive && !it.permit.initialized()) {
        turn.permit.get_or_try_init(|| turn.queue.enter()).await?;
        // `Turn::run` continues on another thread.
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// [`take_turn_if`] for a request about this many members or other items.
pub(super) async fn take_turn_for(members: usize) -> Result<(), Error> {
    take_turn_if(members > MANY_MEMBERS).await
}

/// Whether it is expensive to parse or hash the stored revisions of these groups.
pub(super) fn have_large_specs<'a>(groups: impl IntoIterator<Item = &'a Arc<GroupState>>) -> bool {
    let revisions = groups.into_iter().flat_map(|it| it.revisions.values());
    revisions.map(|it| crate::budget::size(&it.spec)).sum::<usize>() > SMALL_REQUEST
}

fn too_large(limit: String) -> Status {
    Error::new(Code::Invalid, format!("the request exceeds the limit of {limit}"))
        .remedy("split it; nothing was changed")
        .into()
}

async fn read(mut body: Body) -> Result<Body, Status> {
    let (mut bytes, deadline) = (Vec::new(), Instant::now() + BODY_TIMEOUT);
    let late = |_| Status::deadline_exceeded(format!("the request did not arrive within {BODY_TIMEOUT:?}"));
    while let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(late)? {
        let data = frame?.into_data().unwrap_or_default();
        take_turn_if(bytes.len() + data.len() > SMALL_REQUEST).await?;
        bytes.extend_from_slice(&data);
        if bytes.len() > FRAME_HEADER + MAX_REQUEST {
            // The decoder refuses it by its header.
            break;
        }
    }
    // The decoder would also decode further messages, only to drop them.
    let length = bytes
        .get(1..FRAME_HEADER)
        .map_or(0, |it| it.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)));
    bytes.truncate(FRAME_HEADER + length);
    let mut counts = [0; 6];
    if bytes.len() > SMALL_REQUEST {
        count_fields(&bytes[FRAME_HEADER..], &mut counts);
    }
    match counts {
        [first, second, ..] if first + second > MAX_OUTER_FIELDS => {
            Err(too_large(format!("{MAX_OUTER_FIELDS} list items")))
        }
        all if all.iter().sum::<usize>() > MAX_FIELDS => Err(too_large(format!("{MAX_FIELDS} fields"))),
        _ => Ok(Body::new(Full::from(bytes))),
    }
}

/// Counts the strings and messages at each depth of a protobuf message. A string is read as a message too, which soon fails.
fn count_fields(mut message: &[u8], counts: &mut [usize]) -> Option<()> {
    let (count, deeper) = counts.split_first_mut()?;
    while !message.is_empty() {
        let skipped = match decode_varint(&mut message).ok()? & 7 {
            0 => decode_varint(&mut message).ok().map(|_| 0)?,
            1 => 8,
            2 => {
                let length = decode_varint(&mut message).ok()?.try_into().ok()?;
                *count += 1;
                count_fields(message.get(..length)?, deeper);
                length
            }
            3 | 4 => 0,
            5 => 4,
            _ => return None,
        };
        message = message.get(skipped..)?;
    }
    Some(())
}

/// A service whose requests can take turns.
#[derive(Clone)]
pub(super) struct Queued<S> {
    service: S,
    queue: Queue,
}

impl<S: NamedService> NamedService for Queued<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Queued<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let ((parts, body), mut service) = (request.into_parts(), self.service.clone());
        let turn = parts.extensions.get().cloned().unwrap_or_else(|| self.queue.turn());
        let reply = turn.clone().run(async move {
            match read(body).await {
                Ok(body) => Ok(service
                    .call(http::Request::from_parts(parts, body))
                    .await?
                    .map(|it| turn.keep_for(it))),
                Err(status) => Ok(status.into_http()),
            }
        });
        let stopping = || Ok(Status::unavailable("the manager is stopping").into_http());
        Box::pin(async move { reply.await.unwrap_or_else(stopping) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_takes_one_turn_and_is_refused_when_none_comes() {
        let queue = Queue::new();
        let request = || {
            TURN.scope(queue.turn(), async {
                take_turn_if(true).await?;
                take_turn_if(true).await?;
                tokio::time::sleep(WAIT_TIMEOUT * 2 / 3).await;
                Ok::<_, Error>(())
            })
        };
        let results = futures_util::future::join_all((0..30).map(|_| request())).await;
        assert_eq!(results.iter().flatten().count(), 2 * MAX_RUNNING);
        assert!(results.into_iter().filter_map(Result::err).all(|it| it.code == Code::Busy));
    }

    #[tokio::test]
    async fn only_an_expensive_request_leaves_the_thread_of_the_controllers() {
        for is_expensive in [false, true] {
            let request = async move {
                take_turn_if(is_expensive).await.expect("the queue is empty");
                std::thread::current().id()
            };
            let thread = Queue::new().turn().run(request).await.expect("a reply");
            assert_eq!(thread != std::thread::current().id(), is_expensive);
        }
    }

    #[tokio::test]
    async fn a_request_of_countless_empty_items_is_not_decoded() {
        for (items, is_read) in [(MAX_OUTER_FIELDS, true), (MAX_OUTER_FIELDS + 1, false)] {
            let frame = [&[0][..], &(2 * items as u32).to_be_bytes(), &[0x12, 0].repeat(items)].concat();
            assert_eq!(read(Body::new(Full::from(frame))).await.is_ok(), is_read);
        }
    }
}
