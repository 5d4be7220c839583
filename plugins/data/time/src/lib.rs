//! The time: what it is as values, and events at regular intervals, under the names that Docker's InfraKit had for them.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use serde_json::{Value, json};
use spi::{Error, Event, Events, Kind, Metadata, Plugin, Schema};
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use types::Opaque;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "time",
    summary: "provides the current time as metadata (now/sec, now/nano) and timer events at intervals \
              from 100ms to 1h",
    options: &[],
    schema: Schema::of::<()>("1.0.0"),
    make: |_| Box::pin(async { Ok(plugin()) }),
};

/// The object of the events.
const STREAMS: &str = "streams";

/// The topics below it, each with its interval and how Go writes that.
const TOPICS: [(&str, Duration, &str); 9] = [
    ("msec/100", Duration::from_millis(100), "100ms"),
    ("msec/500", Duration::from_millis(500), "500ms"),
    ("sec/1", Duration::from_secs(1), "1s"),
    ("sec/5", Duration::from_secs(5), "5s"),
    ("sec/30", Duration::from_secs(30), "30s"),
    ("min/1", Duration::from_secs(60), "1m0s"),
    ("min/5", Duration::from_secs(5 * 60), "5m0s"),
    ("min/30", Duration::from_secs(30 * 60), "30m0s"),
    ("hr/1", Duration::from_secs(60 * 60), "1h0m0s"),
];

/// The plugin; it has to be made within a runtime.
pub fn plugin() -> Plugin {
    let events = Events::new(TOPICS.map(|(topic, ..)| format!("{STREAMS}/{topic}"))).named(STREAMS);
    for (topic, every, written) in TOPICS {
        tokio::spawn(tick(events.clone(), topic, every, written));
    }
    Plugin::default().with_events(events).with_metadata(Arc::new(Now))
}

async fn tick(events: Events, topic: &str, every: Duration, written: &str) {
    let mut ticks = interval_at(Instant::now() + every, every);
    // After a suspension nobody wants all that were missed.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let event = Event {
            topic: format!("{STREAMS}/{topic}"),
            kind: "time".to_owned(),
            id: written.to_owned(),
            message: String::new(),
        };
        events.publish_with_data(event, Opaque::from_json(every.as_nanos().to_string()));
    }
}

struct Now;

#[async_trait]
impl Metadata for Now {
    fn names(&self) -> Vec<String> {
        vec![".".to_owned()]
    }

    async fn tree(&self, _: &str) -> Result<Value, Error> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Ok(json!({"now": {"sec": now.as_secs(), "nano": now.as_nanos() as u64}}))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;
    use spi::{Directory, interface};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn it_tells_the_time_as_the_one_of_infrakit_did() {
        let dir = tempfile::tempdir().expect("a directory");
        let running = spi::serve(dir.path(), "time", plugin()).expect("it is served");
        let client = Directory::new(dir.path()).find(&"time".into()).expect("found").client();
        assert!(client.hello().await.expect("a hello").serves(interface::EVENT, STREAMS));
        let now = client.values(interface::METADATA, "");
        assert_eq!(now.keys("now").await, Ok(Some(vec!["nano".to_owned(), "sec".to_owned()])));
        let (before, after) = (now.get("now/nano").await, now.get("now/nano").await);
        assert!(before.expect("a number").as_u64() < after.expect("a number").as_u64());

        let names = |names: &[&str]| Some(names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>());
        assert_eq!(client.topics("streams").await, Ok(names(&["hr", "min", "msec", "sec"])));
        assert_eq!(client.topics("streams/hr/1").await, Ok(names(&[])));
        let events = client.events_with_data("streams/msec/100").await.expect("a stream");
        for (event, data) in events.take(2).collect::<Vec<_>>().await {
            assert_eq!((event.id.as_str(), data.as_json()), ("100ms", "100000000"));
        }
        running.stop(async {}).await;
    }
}
