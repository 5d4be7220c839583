//! Events of other plugins, sent to a URL as they happen: whoever watches there need not reach the sockets of this machine.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::StreamExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use spi::{Directory, Error, Event, Kind, KindOption, Metadata, NotMade, Plugin, Schema, Setup, http};
use tokio::sync::mpsc::{self, error::TrySendError};
use types::{Opaque, PluginName};

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "forward",
    summary: "forwards events from other plugins to a URL, each as JSON in an HTTP POST request",
    options: &[
        KindOption {
            key: "from",
            summary: "events to forward, as PLUGIN/TOPIC;PLUGIN/TOPIC; omit the topic for all of a \
                      plugin's events; required",
            variable: None,
        },
        KindOption {
            key: "to",
            summary: "http:// or https:// URL to send the events to; required",
            variable: None,
        },
    ],
    schema: Schema::of::<()>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup).map_err(NotMade::Options) }),
};

/// How many events wait while the URL does not answer. Of more, the latest are lost, and counted.
const WAITING: usize = 10_000;
/// How long one request may take.
const LONGEST: Duration = Duration::from_secs(10);
/// The first pause after a failure; it doubles with every further one, up to the last.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LAST_PAUSE: Duration = Duration::from_secs(30);

fn make(setup: &Setup) -> Result<Plugin, String> {
    let option = |key: &str| setup.options.get(key).map(|it| it.trim()).unwrap_or_default();
    let to = option("to").to_owned();
    if !http::is_url(&to) {
        return Err(format!(
            "the option `to` must be an http:// or https:// URL, not `{to}`; use --set to=URL"
        ));
    }
    let sources: Vec<&str> = option("from").split(';').map(str::trim).filter(|it| !it.is_empty()).collect();
    if sources.is_empty() {
        return Err("the option `from` is required; use --set from=PLUGIN/TOPIC".to_owned());
    }
    let (found, events) = mpsc::channel(WAITING);
    let progress = Arc::new(Mutex::new(Progress::default()));
    for source in sources {
        let (plugin, topic) = source.split_once('/').unwrap_or((source, "."));
        if plugin == setup.name {
            return Err(format!(
                "`{plugin}` is this plugin, which publishes no events; name another plugin in the option \
                 `from`"
            ));
        }
        let source = Source { plugin: plugin.into(), topic: topic.to_owned() };
        tokio::spawn(source.follow(setup.directory.clone(), found.clone(), progress.clone()));
    }
    tokio::spawn(deliver(to, events, progress.clone()));
    Ok(Plugin::default().with_metadata(Arc::new(ProgressMetadata(progress))))
}

/// The outcome of all events so far.
#[derive(Default)]
struct Progress {
    sent: u64,
    /// Those for which there was no room, and those that the URL refused.
    lost: u64,
    /// Why the last attempt failed; none since one succeeded.
    trouble: Option<String>,
}

type Shared = Arc<Mutex<Progress>>;

struct Source {
    plugin: PluginName,
    topic: String,
}

impl Source {
    /// Follows the events as long as this plugin runs, also of a plugin that comes later, or comes back.
    async fn follow(self, directory: PathBuf, found: mpsc::Sender<Value>, progress: Shared) {
        let directory = Directory::new(directory);
        loop {
            if let Ok(plugin) = directory.find(&self.plugin)
                && let Ok(events) = plugin.client().events_with_data(&self.topic).await
            {
                let mut events = std::pin::pin!(events);
                while let Some((event, data)) = events.next().await {
                    match found.try_send(self.written(event, &data)) {
                        Ok(()) => {}
                        Err(TrySendError::Full(_)) => progress.lock().lost += 1,
                        Err(TrySendError::Closed(_)) => return,
                    }
                }
            }
            tokio::time::sleep(FIRST_PAUSE).await;
        }
    }

    fn written(&self, event: Event, data: &Opaque) -> Value {
        json!({
            "Plugin": self.plugin.as_str(),
            "Topic": event.topic,
            "Type": event.kind,
            "ID": event.id,
            "Message": event.message,
            "Data": serde_json::from_str::<Value>(data.as_json()).unwrap_or_default(),
        })
    }
}

/// Sends one after another, in the order in which they came.
async fn deliver(to: String, mut events: mpsc::Receiver<Value>, progress: Shared) {
    let headers = [("content-type".to_owned(), "application/json".to_owned())];
    while let Some(event) = events.recv().await {
        let body = event.to_string().into_bytes();
        let mut backoff = spi::Backoff::new(FIRST_PAUSE, LAST_PAUSE);
        loop {
            let answer =
                http::send("POST", &to, &headers, body.clone(), http::Trust::System, 0, LONGEST).await;
            let trouble = match answer.map(|it| it.status) {
                Ok(200..=299) => {
                    let mut progress = progress.lock();
                    (progress.sent, progress.trouble) = (progress.sent + 1, None);
                    break;
                }
                // The same would be refused again, unless it was too many or too slow.
                Ok(status @ 400..=499) if ![408, 425, 429].contains(&status) => {
                    let mut progress = progress.lock();
                    tracing::warn!(to, status, "the receiver rejected an event; dropping it");
                    (progress.lost, progress.trouble) =
                        (progress.lost + 1, Some(format!("rejected with HTTP {status}")));
                    break;
                }
                Ok(status) => format!("the receiver returned HTTP {status}"),
                Err(why) => why,
            };
            tracing::debug!(to, trouble, "sending an event failed; retrying");
            progress.lock().trouble = Some(trouble);
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }
}

struct ProgressMetadata(Shared);

#[async_trait]
impl Metadata for ProgressMetadata {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned()]
    }

    async fn tree(&self, _: &str) -> Result<Value, Error> {
        let Progress { sent, lost, trouble } = &*self.0.lock();
        Ok(json!({"sent": sent, "lost": lost, "trouble": trouble}))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use spi::{Events, interface};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// Answers one request by the id of its event, and says what was in it.
    async fn answer(listener: &TcpListener, status_of: impl Fn(&str) -> u16) -> Value {
        let (mut stream, _) = listener.accept().await.expect("a request");
        let mut read = Vec::new();
        loop {
            stream.read_buf(&mut read).await.expect("it is sent");
            let text = String::from_utf8_lossy(&read);
            let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
            if let Ok(event) = serde_json::from_str::<Value>(body) {
                let status = status_of(event["ID"].as_str().expect("a text"));
                assert!(head.starts_with("POST /hook HTTP/1.1"), "{head}");
                let answer = format!("HTTP/1.1 {status} x\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
                stream.write_all(answer.as_bytes()).await.expect("it is read");
                return event;
            }
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn events_are_sent_in_their_order_again_and_again_until_they_are_taken_or_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let to = format!("http://{}/hook", listener.local_addr().expect("an address"));
        let options = BTreeMap::from([("from".to_owned(), "other/a/b".to_owned()), ("to".to_owned(), to)]);
        let plugin = KIND.plugin("forward", dir.path(), options, |_| None).await.expect("a plugin");
        let forward = spi::serve(dir.path(), "forward", plugin).expect("it is served");
        // It may start before those whose events it sends.
        let events = Events::new(["a/b", "c"]);
        let other = spi::serve(dir.path(), "other", Plugin::default().with_events(events.clone()));
        let publish = |topic: &str, id: &str| {
            let (topic, kind, id) = (topic.to_owned(), "line".to_owned(), id.to_owned());
            events.publish(Event { topic, kind, id, message: String::new() });
        };
        let first = async {
            loop {
                publish("a/b", "first");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let seen = tokio::select! {
            seen = answer(&listener, |_| 503) => seen,
            () = first => unreachable!("it goes on"),
        };
        let expected = json!({"Plugin": "other", "Topic": "a/b", "Type": "line", "ID": "first", "Message": "", "Data": "first"});
        assert_eq!(seen, expected);
        publish("c", "of another topic");
        publish("a/b", "refused");
        publish("a/b", "last");
        let mut ids = vec!["first".to_owned()];
        while ids.last().is_none_or(|it| it != "last") {
            let seen = answer(&listener, |id| if id == "refused" { 400 } else { 204 }).await;
            ids.push(seen["ID"].as_str().expect("a text").to_owned());
        }
        ids.dedup();
        assert_eq!(ids, ["first", "refused", "last"]);
        let client = Directory::new(dir.path()).find(&"forward".into()).expect("found").client();
        let told = client.values(interface::METADATA, "").get(".").await.expect("numbers");
        assert_eq!(told["lost"], 1, "{told}");
        forward.stop(async {}).await;
        other.expect("it is served").stop(async {}).await;
    }

    #[tokio::test]
    async fn what_cannot_be_sent_is_refused_at_the_start() {
        for (from, to, said) in [
            ("group/groups", "ftp://x", "must be an http:// or https:// URL, not `ftp://x`"),
            (";", "http://x", "use --set from=PLUGIN/TOPIC"),
            ("forward/x", "http://x", "`forward` is this plugin"),
        ] {
            let options = [("from", from), ("to", to)].map(|(key, value)| (key.to_owned(), value.to_owned()));
            let made = KIND.plugin("forward", Path::new("/"), options.into(), |_| None).await;
            let error = made.err().expect(said).to_string();
            assert!(error.contains(said), "{error}");
        }
    }
}
