//! Streaming methods as server-sent events.

use std::convert::Infallible;
use std::time::Duration;

use api::{Code, Error, proto as pb};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use http::HeaderMap;
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::body::Body;
use tonic::{Status, Streaming};

use crate::backend::Upstream;
use crate::json;
use crate::limits::Permit;
use crate::reply::{self, Response};
use crate::routes::Route;

/// A client that has received nothing for several of these should reconnect.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);
/// A client that takes nothing for this long is disconnected.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
const RECONNECT_INTERVAL: Duration = Duration::from_millis(250);

const MAX_REUSED_BYTES: usize = 256 << 10;

/// An event's place in the log, which is its SSE ID. A log entry can have several events.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    index: u64,
    /// Starts at 1.
    number: u64,
}

/// What is sent to the client.
enum Item {
    Message(Bytes, Option<Position>),
    /// The stream continues when the cluster has a leader again.
    Unavailable(Error),
    Failure(Error),
    End,
}

/// One gRPC stream after another, for as long as the cluster may recover.
struct Source {
    route: &'static Route,
    upstream: Upstream,
    request: Bytes,
    open: Option<Streaming<Bytes>>,
    is_interrupted: bool,
    /// The last event that the client has, and the last one of the open gRPC stream.
    sent: Position,
    read: Position,
}

pub(crate) async fn respond(
    route: &'static Route,
    upstream: Upstream,
    request: Bytes,
    headers: &HeaderMap,
    permit: Permit<String>,
) -> Result<Response, Error> {
    let last_id = headers.get("last-event-id").filter(|_| route.is_event_stream());
    let sent =
        last_id.map(|it| Position::parse(it.to_str().unwrap_or_default())).transpose()?.unwrap_or_default();
    let mut source = Source {
        route,
        upstream,
        request,
        open: None,
        is_interrupted: false,
        sent,
        read: Position::default(),
    };
    // An error before the first message gets its own status code. Events may not come for a long time.
    let first = if route.is_event_stream() { None } else { Some(source.next().await) };
    if let Some(Item::Failure(error)) = first {
        return Err(error);
    }
    let (frames, mut receiver) = mpsc::channel(1);
    tokio::spawn(pump(source, first, frames).map(move |()| drop(permit)));
    let body =
        stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(|it| Ok::<_, Infallible>(Frame::data(it)));
    Ok(reply::with_body("text/event-stream", Body::new(StreamBody::new(body))))
}

/// A watch is read even while its client is slow, and only the latest message is kept. Forwarded calls share one connection to the
/// leader, which a stream that is not read would block.
async fn pump(source: Source, mut pending: Option<Item>, frames: mpsc::Sender<Bytes>) {
    let route = source.route;
    let items = stream::unfold(source, async |mut source| Some((source.next().await, source)));
    let (mut items, mut last_sent) = (std::pin::pin!(items), Instant::now());
    let _ = frames.try_send(Bytes::from_static(b"retry: 1000\n\n"));
    loop {
        let is_last = matches!(pending, Some(Item::Failure(_) | Item::End));
        let wants_more = pending.is_none() || route.is_watch() && !is_last;
        let is_due = pending.is_some() || last_sent.elapsed() >= HEARTBEAT_INTERVAL;
        tokio::select! {
            biased;
            place = frames.reserve(), if is_due => {
                let Ok(place) = place else { return };
                place.send(pending.take().map_or(Bytes::from_static(b":\n\n"), |it| it.into_frame(route)));
                if is_last {
                    return;
                }
                last_sent = Instant::now();
            }
            () = frames.closed() => return,
            () = sleep_until(last_sent + STALL_TIMEOUT) => return,
            item = items.next(), if wants_more => pending = item,
            () = sleep_until(last_sent + HEARTBEAT_INTERVAL), if !is_due => {}
        }
    }
}

impl Source {
    async fn next(&mut self) -> Item {
        loop {
            match self.receive().await {
                Ok(Some(message)) => {
                    self.is_interrupted = false;
                    if let Some(item) = self.unless_sent(message) {
                        return item;
                    }
                }
                Ok(None) => return Item::End,
                Err(status) => {
                    self.open = None;
                    let can_resume = self.route.is_watch() || self.route.is_event_stream();
                    if !can_resume || !api::goes_on_elsewhere(&status) {
                        return Item::Failure(status.into());
                    }
                    if !std::mem::replace(&mut self.is_interrupted, true) {
                        let error = Error::new(Code::Unavailable, "the stream is interrupted; reconnecting");
                        return Item::Unavailable(error.cause(status.message()));
                    }
                    sleep(RECONNECT_INTERVAL).await;
                }
            }
        }
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, Status> {
        let open = match &mut self.open {
            Some(open) => open,
            None => {
                let mut request = self.request.clone();
                if self.sent.index > 0 {
                    // The client may have only some events of its last entry.
                    let events = pb::EventsRequest::decode(request).unwrap_or_default();
                    request =
                        pb::EventsRequest { after: self.sent.index - 1, ..events }.encode_to_vec().into();
                }
                self.read = Position::default();
                self.open.insert(self.upstream.open(&self.route.grpc_path, request).await?)
            }
        };
        open.message().await
    }

    fn unless_sent(&mut self, message: Bytes) -> Option<Item> {
        let event = self.route.is_event_stream().then(|| pb::Event::decode(message.clone()).ok()).flatten();
        // EventsLost has the index 0.
        let Some(index) = event.map(|it| it.index).filter(|it| *it > 0) else {
            return Some(Item::Message(message, None));
        };
        self.read =
            Position { index, number: if index == self.read.index { self.read.number + 1 } else { 1 } };
        (self.read > self.sent).then(|| {
            self.sent = self.read;
            Item::Message(message, Some(self.sent))
        })
    }
}

impl Position {
    fn parse(text: &str) -> Result<Self, Error> {
        let parsed =
            text.split_once('.').and_then(|(index, number)| index.parse().ok().zip(number.parse().ok()));
        parsed.map(|(index, number)| Self { index, number }).ok_or_else(|| {
            Error::new(Code::Invalid, "the header Last-Event-ID is not valid")
                .remedy("pass the `id` of an earlier event, such as 42.1")
        })
    }
}

/// Most clients of a watch get the same messages, so the last conversion of each route is reused.
fn as_json(route: &Route, message: Bytes) -> Result<Bytes, Error> {
    let last = || route.last_conversion.lock();
    if let Some((_, json)) = last().as_ref().filter(|(known, _)| *known == message) {
        return Ok(json.clone());
    }
    let json = Bytes::from(json::of_reply(route, message.clone())?);
    if route.is_watch() && json.len() <= MAX_REUSED_BYTES {
        *last() = Some((Bytes::copy_from_slice(&message), json.clone()));
    }
    Ok(json)
}

impl Item {
    fn into_frame(self, route: &Route) -> Bytes {
        let named =
            |name: &str, error: &Error| format!("event: {name}\ndata: {}\n\n", reply::error_json(error));
        match self {
            Item::Message(message, position) => match as_json(route, message) {
                Ok(json) => {
                    let id =
                        position.map(|it| format!("id: {}.{}\n", it.index, it.number)).unwrap_or_default();
                    [id.as_bytes(), b"data: ", &json, b"\n\n"].concat().into()
                }
                Err(error) => named("failure", &error).into(),
            },
            Item::Unavailable(error) => named("unavailable", &error).into(),
            Item::Failure(error) => named("failure", &error).into(),
            Item::End => Bytes::from_static(b"event: end\ndata: {}\n\n"),
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use tower::service_fn;

    use super::*;
    use crate::backend::Backend;
    use crate::limits::Quota;

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_reading_does_not_block_its_watch_and_is_disconnected() {
        let (messages, receiver) = mpsc::channel::<Bytes>(1);
        let receiver = std::sync::Arc::new(parking_lot::Mutex::new(Some(receiver)));
        let backend = Backend::new(service_fn(move |_| {
            let mut receiver = receiver.lock().take().expect("one call");
            let frames =
                stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(|it| Ok::<_, Status>(Frame::data(it)));
            std::future::ready(Ok(Response::new(Body::new(StreamBody::new(frames)))))
        }));
        let send = async |desired| {
            let message = pb::Group { desired, ..Default::default() }.encode_to_vec();
            let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
            messages.send(frame.into()).await.expect("the watch is still read");
        };
        let route = crate::routes::all().iter().find(|it| it.name() == "Groups.Watch").expect("the route");
        let upstream = Upstream { backend, extensions: Default::default(), authorization: None };
        let (quota, user) = (Quota::new(1, 1), "ann".to_owned());
        send(1).await;
        let permit = quota.take(&user).expect("it is free");
        let mut response =
            respond(route, upstream, Bytes::new(), &HeaderMap::new(), permit).await.expect("a stream");
        for desired in 2..=1000 {
            send(desired).await;
        }
        sleep(Duration::from_secs(1)).await;
        response.frame().await.expect("the retry interval").expect("a frame");
        let latest = response.frame().await.expect("a message").expect("a frame").into_data().expect("data");
        assert!(String::from_utf8_lossy(&latest).contains(r#""desired":1000"#), "{latest:?}");
        sleep(2 * STALL_TIMEOUT).await;
        assert!(messages.is_closed() && quota.take(&user).is_some());
    }
}
