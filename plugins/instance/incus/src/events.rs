//! The lifecycle events of Incus, as events of this plugin: the managers list at once, and not after ten seconds.

use std::sync::Weak;
use std::time::Duration;

use futures_util::StreamExt;
use serde_json::Value;
use spi::{Event, Events};
use tokio::net::UnixStream;
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::api::Incus;

pub(crate) const TOPICS: [&str; 3] = ["found", "lost", "changed"];

/// How long after the end of a stream another is tried.
const AGAIN: Duration = Duration::from_secs(2);

/// Publishes what happens to instances, until a stream ends after the plugin has.
pub(crate) async fn publish(incus: Weak<Incus>, events: Events) {
    while let Some(incus) = incus.upgrade() {
        if let Err(error) = follow(&incus, &events).await {
            tracing::debug!(%error, "cannot read the Incus event stream");
        }
        tokio::time::sleep(AGAIN).await;
    }
}

async fn follow(incus: &Incus, events: &Events) -> Result<(), Error> {
    let url = format!("ws://incus{}", incus.at("events?type=lifecycle"));
    let (mut stream, _) =
        tokio_tungstenite::client_async(url, UnixStream::connect(incus.socket()).await?).await?;
    // Anything may have happened while nobody listened.
    events.publish(event("changed", ""));
    while let Some(message) = stream.next().await {
        if let Message::Text(text) = message?
            && let Some(event) = read(&text)
        {
            events.publish(event);
        }
    }
    Ok(())
}

/// None for what changes no listing, such as a snapshot, or a command that is run in an instance.
fn read(text: &str) -> Option<Event> {
    let said = &serde_json::from_str::<Value>(text).ok()?["metadata"];
    let topic = match said["action"].as_str()?.strip_prefix("instance-")? {
        "created" => "found",
        "deleted" => "lost",
        "started" | "stopped" | "shutdown" | "restarted" | "paused" | "resumed" | "updated" | "renamed"
        | "restored" => "changed",
        _ => return None,
    };
    let name = said["source"].as_str()?.strip_prefix("/1.0/instances/")?.split('?').next()?;
    Some(event(topic, name))
}

fn event(topic: &str, instance: &str) -> Event {
    Event { topic: topic.to_owned(), kind: topic.to_owned(), id: instance.to_owned(), message: String::new() }
}
