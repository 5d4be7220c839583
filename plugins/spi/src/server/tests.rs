//! A plugin and its client: lost replies, events, and claims that do not hold. `tests/integration/recorded` has the recorded exchanges.

use std::sync::Mutex;
use std::time::Duration;

use async_trait::async_trait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use types::tags::Tags;
use types::{Description, InstanceId, Opaque};

use super::*;
use crate::call::Call;
use crate::directory::Directory;
use crate::error::{Class, Error};
use crate::interface::event::Events;
use crate::interface::instance::{InstanceSpec, Instances};

/// Keeps whatever it is given, as the recorded `file` plugin does.
#[derive(Default)]
struct Shelf(Mutex<Vec<(InstanceId, InstanceSpec)>>);

#[async_trait]
impl Instances for Shelf {
    async fn validate(&self, _: &Opaque) -> Result<(), Error> {
        Ok(())
    }

    async fn provision(&self, spec: &InstanceSpec, _: &Call) -> Result<InstanceId, Error> {
        let mut shelf = self.0.lock().expect("a lock");
        let id = InstanceId::new(format!("instance-{}", shelf.len()));
        shelf.push((id.clone(), spec.clone()));
        Ok(id)
    }

    async fn label(&self, instance: &InstanceId, labels: &Tags, _: &Call) -> Result<(), Error> {
        let mut shelf = self.0.lock().expect("a lock");
        // The recorded ids are not ours, and the shape of the answer is what is asked.
        if let Some((_, spec)) = shelf.iter_mut().find(|(id, _)| id == instance) {
            spec.tags.extend(labels.clone());
        }
        Ok(())
    }

    async fn destroy(&self, instance: &InstanceId, _: &str, _: &Call) -> Result<(), Error> {
        self.0.lock().expect("a lock").retain(|(id, _)| id != instance);
        Ok(())
    }

    async fn describe(&self, tags: &Tags, properties: bool) -> Result<Vec<Description>, Error> {
        let shelf = self.0.lock().expect("a lock");
        let matches = |spec: &InstanceSpec| tags.iter().all(|(key, value)| spec.tags.get(key) == Some(value));
        let describe = |(id, spec): &(InstanceId, InstanceSpec)| Description {
            id: id.clone(),
            logical_id: spec.logical_id.clone(),
            tags: spec.tags.clone(),
            properties: properties.then(|| spec.properties.clone()),
            state: None,
        };
        Ok(shelf.iter().filter(|(_, spec)| matches(spec)).map(describe).collect())
    }
}

struct Served {
    dir: tempfile::TempDir,
    _running: Running,
}

fn served(plugin: Plugin) -> Served {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let running = serve(dir.path(), "p", plugin).expect("it is served");
    Served { dir, _running: running }
}

/// Answers every request with what it is told.
async fn canned(dir: &Path, name: &str, answers: impl Fn(&str) -> (u16, String) + Send + Sync + 'static) {
    let listener = UnixListener::bind(dir.join(name)).expect("a socket");
    let answers = Arc::new(answers);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let answers = answers.clone();
            tokio::spawn(async move {
                let mut request = vec![0; 64 * 1024];
                let n = stream.read(&mut request).await.unwrap_or(0);
                let text = String::from_utf8_lossy(&request[..n]).into_owned();
                let (status, body) = answers(text.split_once("\r\n\r\n").map_or("", |(_, body)| body));
                let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n", body.len());
                let _ = stream.write_all(format!("{head}{body}").as_bytes()).await;
            });
        }
    });
}

#[tokio::test]
async fn a_lost_answer_is_never_taken_for_not_done() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let directory = Directory::new(dir.path()).with_deadline(Duration::from_millis(100));
    let spec = InstanceSpec {
        properties: Opaque::null(),
        tags: Tags::new(),
        init: String::new(),
        logical_id: None,
        attachments: vec![],
    };
    for (name, answer) in [
        ("half", "{\"result\":{\"ID\":"),
        ("null", "{\"result\":{\"ID\":null}}"),
        ("empty", ""),
        ("rubbish", "\u{1}\u{2}"),
        ("error", "{\"error\":{\"code\":-32000,\"message\":\"it broke half way\",\"data\":null}}"),
    ] {
        canned(dir.path(), name, move |_| (200, answer.to_owned())).await;
        let client = directory.find(&name.into()).expect("found").client();
        let error = client.instances("").provision(&spec, &Call::default()).await.expect_err(name);
        assert_eq!(error.class, Class::Unsure, "{name}: {error}");
    }
    let _hung = std::os::unix::net::UnixListener::bind(dir.path().join("hung")).expect("a socket");
    drop(std::os::unix::net::UnixListener::bind(dir.path().join("dead")).expect("a socket"));
    for (name, class) in [("hung", Class::Unsure), ("dead", Class::Unavailable)] {
        let client = directory.find(&name.into()).expect("found").client();
        let error = client.instances("").provision(&spec, &Call::default()).await.expect_err(name);
        assert_eq!(error.class, class, "{name}: {error}");
    }
}

#[tokio::test]
async fn events_reach_whoever_subscribed_to_their_topic() {
    use futures_util::StreamExt;

    let events = Events::new(["compute/found", "compute/lost"]);
    let served =
        served(Plugin::default().with_instances("", Arc::new(Shelf::default())).with_events(events.clone()));
    let client = Directory::new(served.dir.path()).find(&"p".into()).expect("found").client();
    assert!(client.hello().await.expect("a hello").has_events());
    let mut all = std::pin::pin!(client.events("").await.expect("a stream"));
    let mut lost = std::pin::pin!(client.events("compute/lost").await.expect("a stream"));
    let event = |what: &str, id: &str| crate::Event {
        topic: format!("compute/{what}"),
        kind: what.into(),
        id: id.into(),
        message: String::new(),
    };
    events.publish(event("found", "i1"));
    events.publish(event("lost", "i2"));
    assert_eq!(all.next().await, Some(event("found", "i1")));
    assert_eq!(all.next().await, Some(event("lost", "i2")));
    assert_eq!(lost.next().await, Some(event("lost", "i2")));
}

#[tokio::test]
async fn a_plugin_that_claims_to_know_tokens_and_does_not_is_found_out() {
    for claims in [true, false] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let plugin = Plugin::default().with_instances("", Arc::new(Shelf::default()));
        let plugin = if claims { plugin.knowing_tokens() } else { plugin };
        let _running = serve(dir.path(), "shelf", plugin).expect("it is served");
        let client = Directory::new(dir.path()).find(&"shelf".into()).expect("found").client();
        let report = crate::conformance::instances(&client, "", &Opaque::from_json("{}")).await;
        assert_eq!(report.class, Some(types::plugin::PluginClass::C), "it is measured, not believed");
        let outcome = |law: &str| {
            report.checks.iter().find(|(known, _)| *known == law).map(|(_, outcome)| outcome.clone())
        };
        let tokens = outcome("a repeated token creates no second instance").expect("it is checked");
        assert_eq!(matches!(tokens, crate::conformance::Outcome::Failed(_)), claims, "{tokens:?}");
        // The gate stands before every plugin that is served with this library.
        let deposed =
            outcome("a call from a former leader is rejected and creates nothing").expect("it is checked");
        assert_eq!(deposed == crate::conformance::Outcome::Passed, claims, "{deposed:?}");
        assert_eq!(
            outcome("no test instances remain after Destroy"),
            Some(crate::conformance::Outcome::Passed)
        );
    }
}

/// Promises what it is told to, and remembers for whom.
struct Fickle(Mutex<(crate::Promised, Option<crate::Epoch>)>);

#[async_trait]
impl crate::Promises for Fickle {
    async fn promised(&self, call: &Call) -> crate::Promised {
        let mut told = self.0.lock().expect("a lock");
        told.1 = call.epoch.clone();
        told.0
    }
}

#[tokio::test]
async fn a_plugin_that_depends_on_others_promises_at_each_handshake_what_they_allow() {
    use crate::interface::{RESTART, START};
    use types::Millis;
    use types::plugin::PluginClass;

    let whole =
        crate::Promised { class: PluginClass::A, lists_within: Millis(0), starts: true, restarts: true };
    let fickle = Arc::new(Fickle(Mutex::new((whole, None))));
    // It cannot restart, whatever the others can.
    let plugin = Plugin::default().with_instances("x", Arc::new(Shelf::default())).starting();
    let served = served(plugin.promising(fickle.clone()));
    let client = Directory::new(served.dir.path()).find(&"p".into()).expect("found").client();
    for (class, lag, starts) in [
        (PluginClass::A, Millis(0), true),
        (PluginClass::A, Millis::seconds(5), false),
        (PluginClass::C, Millis(0), true),
        (PluginClass::D, Millis(0), true),
    ] {
        fickle.0.lock().expect("a lock").0 = crate::Promised { class, lists_within: lag, starts, ..whole };
        let epoch = crate::Epoch { cluster: "c".into(), lineage: 1, term: 7 };
        let leader = Call { epoch: Some(epoch.clone()), ..Call::default() };
        let hello = client.hello_as(&leader).await.expect("a hello");
        assert_eq!(hello.class(), class);
        assert_eq!(hello.lists_within(), (class == PluginClass::A).then_some(lag));
        assert_eq!((hello.serves(START, "x"), hello.serves(RESTART, "x")), (starts, false));
        assert_eq!(fickle.0.lock().expect("a lock").1, Some(epoch), "the others hear who leads");
    }
}
