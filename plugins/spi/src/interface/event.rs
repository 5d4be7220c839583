//! `Event/0.1.1`: events of a plugin, and subscriptions to their topics. The contract, its
//! messages, and both ends of the wire.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::{Stream, StreamExt, stream};
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::header::ACCEPT;
use serde::{Deserialize, Serialize};
use tokio::sync::broadcast;
use types::Opaque;

use crate::call::Call;
use crate::client::{Client, Remote};
use crate::error::{Class, Error};
use crate::json::{self, Any, any, opaque};
use crate::object::{Interface, Method, Object};
use crate::transport::Failure;
use crate::{bounds, rpc};

/// Its name and version.
pub const ID: &str = "Event/0.1.1";

pub(crate) static INTERFACE: Interface = Interface { id: ID, older: &[], methods: &[Method::plain("List")] };

/// How many events a slow subscriber may lag before it loses some. An event only triggers a new listing, so a
/// lost one costs nothing while others follow.
const BEHIND: usize = 1024;

/// One event of a plugin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Components joined by `/`, such as `compute/found`.
    pub topic: String,
    /// `Found`, `Lost` or `Changed` for instances.
    pub kind: String,
    /// The id of the instance.
    pub id: String,
    /// A message; may be empty.
    pub message: String,
}

/// The publisher of the events of a plugin. Clones share their subscribers.
#[derive(Clone)]
pub struct Events {
    sender: broadcast::Sender<(Event, Opaque)>,
    topics: Arc<dyn Fn() -> Vec<String> + Send + Sync>,
    object: Arc<str>,
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").field("topics", &(self.topics)()).finish_non_exhaustive()
    }
}

impl Events {
    /// A publisher for these topics.
    pub fn new(topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let topics: Vec<String> = topics.into_iter().map(Into::into).collect();
        Self::of_topics(move || topics.clone())
    }

    /// A publisher for topics that come and go. Whoever lists them waits for this.
    pub fn of_topics(topics: impl Fn() -> Vec<String> + Send + Sync + 'static) -> Self {
        Self { sender: broadcast::Sender::new(BEHIND), topics: Arc::new(topics), object: ".".into() }
    }

    /// The same under another name than that of the plugin: `streams` is `time/streams`. All topics begin with it.
    #[must_use]
    pub fn named(self, object: &str) -> Self {
        Self { object: object.into(), ..self }
    }

    /// Publishes an event to the current subscribers. Its data are its message, or else its id.
    pub fn publish(&self, event: Event) {
        // Docker's InfraKit shows the data alone, and leaves out events without any.
        let text = if event.message.is_empty() { &event.id } else { &event.message };
        let data = Opaque::from_json(serde_json::Value::from(text.as_str()).to_string());
        self.publish_with_data(event, data);
    }

    /// The same with other data.
    pub fn publish_with_data(&self, event: Event, data: Opaque) {
        // Nobody may be listening.
        let _ = self.sender.send((event, data));
    }

    /// Waits until all subscribers have what was published, for a second at most. Whoever publishes more than a few hundred
    /// events at once calls it in between, or subscribers lose some.
    pub async fn caught_up(&self) {
        let caught_up = async {
            while !self.sender.is_empty() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        // Nobody waits for one that does not read.
        let _ = tokio::time::timeout(Duration::from_secs(1), caught_up).await;
    }

    pub(crate) fn subscribe(&self) -> broadcast::Receiver<(Event, Opaque)> {
        self.sender.subscribe()
    }

    /// The children of a topic; none if it is unknown.
    fn children(&self, topic: &str) -> Option<Vec<String>> {
        let topic = topic.trim_matches('/');
        let stem = if topic.is_empty() || topic == "." { String::new() } else { format!("{topic}/") };
        let mut known = stem.is_empty();
        let mut children = Vec::new();
        for other in &(self.topics)() {
            known |= *other == topic;
            if let Some(rest) = other.strip_prefix(&stem) {
                known = true;
                children.push(rest.split('/').next().unwrap_or(rest).to_owned());
            }
        }
        children.sort();
        children.dedup();
        known.then_some(children)
    }
}

#[async_trait]
impl Object for Events {
    fn names(&self) -> Vec<String> {
        vec![self.object.to_string()]
    }

    async fn answer(&self, _: &'static str, request: &rpc::Request, _: &Call) -> rpc::Result {
        let asked: ListTopics = request.params()?;
        rpc::done(&Nodes { nodes: self.children(&asked.topic) })
    }
}

impl Client {
    /// Subscribes to events. The stream ends with the connection. A server of Docker's InfraKit answers a
    /// subscription only with the first event.
    pub async fn events(&self, topic: &str) -> Result<impl Stream<Item = Event> + Send + use<>, Error> {
        Ok(self.events_with_data(topic).await?.map(|(event, _)| event))
    }

    /// The topics below one, `.` for all; none if it is unknown.
    pub async fn topics(&self, topic: &str) -> Result<Option<Vec<String>>, Error> {
        let remote = Remote { client: self.clone(), subtype: String::new() };
        let reply: Nodes = remote.ask("Event.List", &ListTopics { topic: topic.to_owned() }).await?;
        Ok(reply.nodes)
    }

    /// As [`events`](Self::events), each with the data that it brings; null if it has none.
    pub async fn events_with_data(
        &self,
        topic: &str,
    ) -> Result<impl Stream<Item = (Event, Opaque)> + Send + use<>, Error> {
        let query = form_urlencoded::Serializer::new(String::new()).append_pair("topic", topic).finish();
        let request = Request::get(self.beside(&format!("events?{query}"))?)
            .header(ACCEPT, "text/event-stream")
            .body(Full::default())
            .map_err(Error::internal)?;
        let response = self.transport.open(request).await.map_err(|failure| match failure {
            Failure::NotConnected(why) => Error::new(Class::Unavailable, why),
            Failure::Unanswered(why) | Failure::Broken(why) => Error::unsure(why),
        })?;
        if !response.status().is_success() {
            return Err(Error::internal(format!("the plugin does not serve events: {}", response.status())));
        }
        let state = (response.into_body(), Frames::default());
        let batches = stream::unfold(state, |(mut body, mut frames)| async move {
            let piece = body.frame().await?.ok()?;
            let events = piece.data_ref().map(|data| frames.push(data)).unwrap_or_default();
            Some((stream::iter(events), (body, frames)))
        });
        Ok(batches.flatten())
    }
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct ListTopics {
    topic: String,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default, rename_all = "PascalCase")]
struct Nodes {
    nodes: Option<Vec<String>>,
}

/// An event in a stream.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
struct StreamEvent {
    #[serde(rename = "Topic")]
    topic: String,
    #[serde(rename = "Type", skip_serializing_if = "String::is_empty")]
    kind: String,
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "Message")]
    message: String,
    #[serde(rename = "Timestamp")]
    timestamp: String,
    #[serde(rename = "Received")]
    received: String,
    #[serde(rename = "Data", skip_serializing_if = "Option::is_none")]
    data: Any,
}

/// Whether a subscription covers a topic: by string prefix when it ends in `/`, else exactly.
pub(crate) fn covers(subscription: &str, topic: &str) -> bool {
    let rooted = |text: &str| match text {
        "" | "." => "/".to_owned(),
        text if text.starts_with('/') => text.to_owned(),
        text => format!("/{text}"),
    };
    let (subscription, topic) = (rooted(subscription), rooted(topic));
    if subscription.ends_with('/') { topic.starts_with(&subscription) } else { topic == subscription }
}

/// One frame of the stream: a line that begins with `data: `, and an empty line.
pub(crate) fn frame(event: &Event, data: &Opaque) -> String {
    let written = StreamEvent {
        topic: event.topic.clone(),
        kind: event.kind.clone(),
        id: event.id.clone(),
        message: event.message.clone(),
        data: any(data),
        timestamp: jiff::Timestamp::now().to_string(),
        received: "0001-01-01T00:00:00Z".to_owned(),
    };
    let json = serde_json::to_string(&written).expect("an event holds strings only");
    format!("data: {json}\n\n")
}

/// Parses frames from the chunks of a stream.
#[derive(Default)]
pub(crate) struct Frames {
    rest: Vec<u8>,
}

impl Frames {
    /// The longest incomplete line that is kept, so that a broken stream cannot fill the memory.
    const LONGEST: usize = 1 << 20;

    pub(crate) fn push(&mut self, piece: &[u8]) -> Vec<(Event, Opaque)> {
        self.rest.extend_from_slice(piece);
        let mut events = Vec::new();
        while let Some(end) = self.rest.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.rest.drain(..=end).collect();
            let line = String::from_utf8_lossy(&line);
            if let Some(data) = line.trim_end().strip_prefix("data:")
                && let Ok(read) = json::read::<StreamEvent>(data.trim_start())
            {
                let [topic, kind, id, message] =
                    [read.topic, read.kind, read.id, read.message].map(bounds::shorten);
                events.push((Event { topic, kind, id, message }, opaque(read.data)));
            }
        }
        if self.rest.len() > Self::LONGEST {
            self.rest.clear();
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_ends_in_a_slash_or_names_one_topic() {
        for (subscription, topic, yes) in [
            ("", "a/b", true),
            (".", "a/b", true),
            ("/", "a", true),
            ("a/", "a/b", true),
            ("a/b", "a/b", true),
            ("a", "a/b", false),
            ("a/b/", "a/b", false),
            ("streams/msec/5", "streams/msec/500", false),
        ] {
            assert_eq!(covers(subscription, topic), yes, "{subscription} {topic}");
        }
    }

    #[test]
    fn topics_are_listed_level_by_level() {
        let events = Events::new(["compute/found", "compute/lost", "disk/found"]);
        let list = |topic| events.children(topic);
        assert_eq!(list("."), Some(vec!["compute".to_owned(), "disk".to_owned()]));
        assert_eq!(list("compute"), Some(vec!["found".to_owned(), "lost".to_owned()]));
        assert_eq!(list("disk/found"), Some(vec![]));
        assert_eq!(list("nosuch"), None);
    }

    /// Chunks as InfraKit sent them, cut at every byte.
    #[test]
    fn recorded_frames_are_read_however_they_are_cut() {
        let recorded = include_str!("../../tests/transcripts/event-sse.jsonl");
        let mut stream = String::new();
        for line in recorded.lines() {
            let line: serde_json::Value = serde_json::from_str(line).expect("a line of JSON");
            if let Some(chunk) = line["chunk"].as_str() {
                // The chunk is recorded with its framing: a size line, the data, an empty line.
                let (_, data) = chunk.split_once("\r\n").expect("a chunk has a size");
                stream.push_str(data.strip_suffix("\r\n").expect("a chunk ends so"));
            }
        }
        let whole = Frames::default().push(stream.as_bytes());
        assert!(whole.len() > 20, "{}", whole.len());
        for size in [1, 7, 100] {
            let mut frames = Frames::default();
            let cut: Vec<_> = stream.as_bytes().chunks(size).flat_map(|piece| frames.push(piece)).collect();
            assert_eq!(cut, whole);
        }
        let (first, data) = &whole[0];
        assert_eq!(data.as_json(), "500000000");
        let ours = Frames::default().push(frame(first, data).as_bytes());
        assert_eq!(ours, whole[..1]);
        let events = Events::new(["a"]);
        let mut heard = events.subscribe();
        events.publish(first.clone());
        let by_itself = Opaque::from_json(r#""500ms""#);
        assert_eq!(heard.try_recv(), Ok((first.clone(), by_itself)), "without a message, its id");
    }
}
