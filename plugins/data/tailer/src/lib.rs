//! Events from the lines that programs append to files, whatever is done with the files meanwhile.

mod tail;

use std::path::{Path, PathBuf};
use std::time::Duration;

use spi::{Event, Events, Kind, KindOption, NotMade, Plugin, Schema, Setup};
use tail::Tail;
use types::Opaque;

/// The kind of this plugin.
pub const KIND: Kind = Kind {
    name: "tailer",
    summary: "follows files and publishes an event for each new line",
    options: &[KindOption {
        key: "path",
        summary: "files to follow, as FILE;FILE; each file is a topic and does not have to exist yet; \
                  required",
        variable: Some("INFRAKIT_TAILER_PATH"),
    }],
    schema: Schema::of::<()>("1.0.0"),
    make: |setup| Box::pin(async move { make(&setup) }),
};

/// How often a file is read. It is asked, because file systems from elsewhere do not report changes.
const EVERY: Duration = Duration::from_millis(250);

/// Each batch waits up to a second for the subscribers. With small batches, a stalled subscriber's queue takes longer to overflow.
const BATCH_SIZE: usize = 64;

fn make(setup: &Setup) -> Result<Plugin, NotMade> {
    let given = setup.options.get("path").map(String::as_str).unwrap_or_default();
    let paths: Vec<PathBuf> =
        given.split(';').map(str::trim).filter(|it| !it.is_empty()).map(PathBuf::from).collect();
    if paths.is_empty() {
        let why = "the tailer requires files; give --set path='FILE;FILE' or set INFRAKIT_TAILER_PATH";
        return Err(NotMade::Options(why.to_owned()));
    }
    let failed = |path: &Path, error: std::io::Error| NotMade::Failed(format!("{}: {error}", path.display()));
    let tails = paths.iter().map(|path| Tail::new(path).map_err(|error| failed(path, error)));
    let tails = tails.collect::<Result<Vec<_>, _>>()?;
    let topics: Vec<String> = paths.iter().map(|path| topic(path)).collect();
    let events = Events::new(topics.clone());
    for (tail, topic) in tails.into_iter().zip(topics) {
        tokio::spawn(follow(tail, topic, events.clone()));
    }
    Ok(Plugin::default().with_events(events))
}

/// `/var/log/app.log` is the topic `var/log/app.log`: no topic begins with a slash.
fn topic(path: &Path) -> String {
    let text = path.display().to_string();
    text.trim_start_matches("./").trim_start_matches('/').to_owned()
}

async fn follow(mut tail: Tail, topic: String, events: Events) {
    loop {
        let lines = tail.read();
        for some in lines.chunks(BATCH_SIZE) {
            for line in some {
                let (kind, id) = ("line".to_owned(), topic.clone());
                let event = Event { topic: topic.clone(), kind, id, message: String::new() };
                let data = serde_json::Value::from(line.as_str()).to_string();
                events.publish_with_data(event, Opaque::from_json(data));
            }
            events.caught_up().await;
        }
        if lines.is_empty() {
            tokio::time::sleep(EVERY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use futures_util::StreamExt;
    use spi::Directory;

    use super::*;

    async fn plugin(path: &str) -> Result<Plugin, NotMade> {
        let options = BTreeMap::from([("path".to_owned(), path.to_owned())]);
        KIND.plugin("tailer", Path::new("/"), options, |_| None).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn every_line_is_an_event_also_when_many_come_at_once() {
        const MANY: usize = 5_000;
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("app.log");
        let served = plugin(&format!("{};/nonexistent/other.log", file.display())).await.expect("a plugin");
        let running = spi::serve(dir.path(), "tailer", served).expect("it is served");
        let client = Directory::new(dir.path()).find(&"tailer".into()).expect("found").client();
        assert_eq!(client.topics("nonexistent").await, Ok(Some(vec!["other.log".to_owned()])));
        let mut events = std::pin::pin!(client.events_with_data(&topic(&file)).await.expect("a stream"));
        let text: String = (0..MANY).map(|n| format!("line \"{n}\"\n\n")).collect();
        std::fs::write(&file, text).expect("it is written");
        for n in 0..MANY {
            let (event, data) = events.next().await.expect("an event");
            assert_eq!(data.as_json(), format!(r#""line \"{n}\"""#));
            assert_eq!(event.topic, topic(&file));
            assert_eq!(events.next().await.expect("an event").1.as_json(), r#""""#, "an empty line is one");
        }
        running.stop(async {}).await;
    }

    #[tokio::test]
    async fn what_is_no_file_is_refused_at_the_start() {
        for (path, said) in
            [("", "requires files"), (";", "requires files"), ("/tmp", "/tmp: is a directory")]
        {
            let error = plugin(path).await.err().expect(path).to_string();
            assert!(error.contains(said), "{path}: {error}");
        }
    }
}
