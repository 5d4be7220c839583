//! Replies of foreign plugins, as Go's client reads them and within bounds.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use spi::{
    Call, Class, Client, Directory, Flavors, Follower, Index, InstanceSpec, Instances, LONGEST_ID,
    LONGEST_TEXT,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use types::tags::Tags;
use types::{Allocation, Description, Health, InstanceState, Opaque, RunStatus};

/// Answers every request with these bytes.
fn canned(dir: &Path, body: impl Into<Vec<u8>>) -> Client {
    let body = Arc::new(body.into());
    let listener = UnixListener::bind(dir.join("fk")).expect("a socket");
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let body = body.clone();
            tokio::spawn(async move {
                let mut request = vec![0; 64 * 1024];
                let _ = stream.read(&mut request).await;
                let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
                let _ = stream.write_all(head.as_bytes()).await;
                let _ = stream.write_all(&body).await;
            });
        }
    });
    // The deadline includes parsing, which takes a busy machine longer than the default for the largest replies.
    let directory = Directory::new(dir).with_deadline(Duration::from_secs(240));
    directory.find(&"fk".into()).expect("found").client()
}

/// A client of a plugin with this reply.
async fn with<T>(body: impl Into<Vec<u8>>, ask: impl AsyncFnOnce(Client) -> T) -> T {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let client = canned(dir.path(), body);
    ask(client).await
}

/// What is read of a listing: the same at once, and while it arrives.
async fn listed(body: impl Into<Vec<u8>>) -> Result<Vec<Description>, spi::Error> {
    let body = body.into();
    let whole =
        with(body.clone(), async |client| client.instances("").describe(&Tags::new(), true).await).await;
    let streamed = with(body, async |client| Follower::default().list(&client, "").await).await;
    assert_eq!(
        streamed.map_err(|it| it.class),
        whole.as_ref().map(Description::listed).map_err(|it| it.class)
    );
    whole
}

fn spec() -> InstanceSpec {
    InstanceSpec {
        properties: Opaque::null(),
        tags: Tags::new(),
        init: String::new(),
        logical_id: None,
        attachments: vec![],
    }
}

async fn provisioned(body: impl Into<Vec<u8>>) -> Result<String, spi::Error> {
    let made =
        with(body, async |client| client.instances("").provision(&spec(), &Call::default()).await).await;
    made.map(|id| id.to_string())
}

#[tokio::test]
async fn keys_count_in_any_case_in_every_reply() {
    let hello = with(r#"{"Result":{"objects":{"Instance/0.6.1":[{"name":"."},{"NAME":"a"}]}}}"#, async |c| {
        c.hello().await.expect("a hello")
    });
    let hello = hello.await;
    assert!(hello.serves(spi::interface::INSTANCE, "") && hello.serves(spi::interface::INSTANCE, "a"));
    assert_eq!(provisioned(r#"{"result":{"id":"i-1"}}"#).await.expect("an id"), "i-1");
    assert_eq!(provisioned(r#"{"result":{"ID":"i-0","id":"i-1"}}"#).await.expect("an id"), "i-1");
    let found = listed(r#"{"RESULT":{"descriptions":[{"id":"a","TAGS":{"K":"v"},"logicalid":"l"}]}}"#).await;
    let found = found.expect("a listing");
    assert_eq!(found[0].tags, Tags::from([("K".into(), "v".into())]));
    assert_eq!(found[0].logical_id, Some("l".into()));
    let verdict = with(r#"{"result":{"health":2,"because":"ill"}}"#, async |client| {
        let flavor = client.flavors("");
        flavor.healthy(&Opaque::null(), &found[0]).await.expect("a verdict")
    });
    assert_eq!(verdict.await.health, Health::Unhealthy);
    let reply = r#"{"result":{"spec":{"properties":{"ID":1, "id":2},"TAGS":{"a":null},"init":"x","attachments":[{"id":"v","type":"t"}]}}}"#;
    let prepared = with(reply, async |client| {
        let index = Index { group: "g".into(), sequence: 1 };
        let flavor = client.flavors("");
        flavor.prepare(&Opaque::null(), spec(), &Allocation::Size(1), &index).await.expect("a spec")
    });
    let prepared = prepared.await;
    assert_eq!(prepared.properties.as_json(), r#"{"ID":1, "id":2}"#, "properties are byte for byte");
    assert_eq!((prepared.init.as_str(), prepared.attachments[0].id.as_str()), ("x", "v"));
    assert_eq!(prepared.tags, Tags::from([("a".into(), String::new())]));
    let error = provisioned(r#"{"ERROR":{"MESSAGE":"full","DATA":{"CLASS":"Exhausted"}}}"#).await;
    assert_eq!(error.expect_err("an error"), spi::Error::new(Class::Exhausted, "full"));
}

#[tokio::test]
async fn null_is_the_zero_value_in_every_reply() {
    for result in ["{\"Type\":null,\"OK\":null}", "{\"type\":null}", "{}"] {
        let body = format!("{{\"result\":{result},\"error\":null}}");
        let valid = with(body.clone(), async |client| client.instances("").validate(&Opaque::null()).await);
        assert!(valid.await.is_ok(), "{result}");
        let destroyed = with(body, async |client| {
            client.instances("").destroy(&"i".into(), "terminate", &Call::default()).await
        });
        assert!(destroyed.await.is_ok(), "{result}");
    }
    let hello =
        with(r#"{"result":{"Objects":{"Instance/0.6.1":[{"Name":".","ProxyFor":null}]}}}"#, async |c| {
            c.hello().await
        });
    assert!(hello.await.is_ok());
    let reply = r#"{"result":{"Type":null,"Descriptions":[{"ID":"a","LogicalID":null,"Tags":null,"Properties":null}]}}"#;
    assert_eq!(listed(reply).await.expect("a listing").len(), 1);
    assert_eq!(provisioned(r#"{"result":{"Type":null,"ID":"a"}}"#).await.expect("an id"), "a");
}

#[tokio::test]
async fn a_reply_that_is_no_listing_is_an_error_and_never_an_empty_one() {
    for empty in [r#"{"result":{"Descriptions":null}}"#, r#"{"result":{"descriptions":[]}}"#] {
        assert_eq!(listed(empty).await.expect(empty), []);
    }
    for broken in [
        r#"{"result":{}}"#,
        r#"{"result":{"Type":"","OK":true}}"#,
        r#"{"result":{"ID":"a"}}"#,
        r#"{"result":null}"#,
        r#"{"result":[]}"#,
        r#"{"result":{"Descriptions":{}}}"#,
        r#"{"result":{"Descriptions":"none"}}"#,
    ] {
        assert_eq!(listed(broken).await.expect_err(broken).class, Class::Unsure, "{broken}");
    }
}

#[tokio::test]
async fn one_odd_instance_hides_no_other() {
    let body = br#"{"result":{"Descriptions":[
        {"ID":"a","Tags":{"x":"\ud800","n":3}},
        {"Tags":{}}, {"ID":null}, null, "text",
        {"ID":"b","Tags":"none","Properties":{"State":"running"}},
        {"ID":"c","Tags":{"x":"#;
    let mut body = body.to_vec();
    body.extend_from_slice(b"\"\xff\"}}, {\"ID\":\"a\",\"Tags\":{\"again\":\"yes\"}},{\"ID\":\"d\",\"Properties\":{\"Status\":\"exited\",\"s\":\"\\ud800\"}}]}}");
    let found = listed(body).await.expect("a listing");
    let ids: Vec<_> = found.iter().map(|it| it.id.as_str()).collect();
    assert_eq!(ids, ["a", "b", "c", "d"]);
    assert_eq!(found[0].tags, Tags::from([("again".into(), "yes".into())]), "the last of an id holds");
    assert_eq!(found[1].state.as_ref().map(|it| it.status), Some(RunStatus::Unknown));
    assert_eq!(found[2].tags["x"], "\u{fffd}");
    assert_eq!(found[3].state.as_ref().map(|it| it.status), Some(RunStatus::Stopped));
    assert_eq!(
        found[3].properties.as_ref().map(Opaque::as_json),
        Some(r#"{"Status":"exited","s":"\ud800"}"#)
    );
}

#[tokio::test]
async fn what_a_plugin_says_is_bounded() {
    let (id, text) = ("x".repeat(LONGEST_ID), "ü".repeat(LONGEST_TEXT));
    let fits = provisioned(format!(r#"{{"result":{{"ID":"{id}"}}}}"#)).await;
    assert_eq!(fits.expect("an id"), id);
    for wrong in [format!(r#""{id}x""#), "\"\"".into(), "null".into(), "true".into(), "{}".into()] {
        let error = provisioned(format!(r#"{{"result":{{"ID":{wrong}}}}}"#)).await.expect_err("no id");
        assert_eq!(error.class, Class::Unsure, "{error}");
    }
    let short = |text: &str| text.len() <= LONGEST_TEXT && text.ends_with("ü…");
    let error = format!(r#"{{"error":{{"message":"{text}"}}}}"#);
    let error = provisioned(error).await.expect_err("an error");
    assert!(error.class == Class::Unsure && short(&error.message), "{error}");
    let garbled = provisioned(format!(r#"{{"result":"{text}"}}"#)).await.expect_err("an error");
    assert!(garbled.message.len() <= LONGEST_TEXT);
    let found = listed(format!(
        r#"{{"result":{{"Descriptions":[{{"ID":"{id}x"}},{{"ID":"a","State":{{"Status":"Failed","Message":"{text}"}}}}]}}}}"#
    ));
    let found = found.await.expect("a listing");
    assert_eq!(found.len(), 1);
    assert!(short(&found[0].state.as_ref().expect("a state").message));
    let verdict = with(format!(r#"{{"result":{{"Health":2,"Because":"{text}"}}}}"#), async |client| {
        client.flavors("").healthy(&Opaque::null(), &found[0]).await.expect("a verdict")
    });
    assert!(short(&verdict.await.message));
}

/// Everything that is logged in this thread.
#[derive(Clone, Default)]
struct Logged(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Logged {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().expect("a lock").extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn instances_without_an_id_are_logged_with_their_plugin_and_not_at_every_listing() {
    let logged = Logged::default();
    let writer = logged.clone();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish();
    let _guard = tracing::subscriber::set_default(subscriber);
    let body = r#"{"result":{"Descriptions":[{"Tags":{}},{"ID":"a"},{"ID":""}]}}"#;
    with(body, async |client| {
        for subtype in ["disk", "disk", ""] {
            let found = client.instances(subtype).describe(&Tags::new(), true).await.expect("a listing");
            assert_eq!(found.len(), 1);
        }
    })
    .await;
    let text = String::from_utf8(logged.0.lock().expect("a lock").clone()).expect("a text");
    let lines: Vec<&str> = text.lines().filter(|line| line.contains("WARN")).collect();
    assert_eq!(lines.len(), 2, "{text}");
    assert!(lines[0].contains("plugin=fk/disk") && lines[0].contains("skipped=2"), "{text}");
    assert!(lines[1].contains("plugin=fk "), "{text}");
}

#[tokio::test]
async fn a_state_in_another_form_fails_the_conformance_tests() {
    use spi::conformance::{Outcome, instances};

    for (state, passes) in [
        (r#","State":{"Status":"Running"}"#, Some(true)),
        (r#","State":"up""#, Some(false)),
        (r#","State":{"Status":"up"}"#, Some(false)),
        ("", None),
    ] {
        // The same reply to every call.
        let body = format!(
            r#"{{"result":{{"Objects":{{"Instance/0.6.1":[{{"Name":"."}}]}},"ID":"i","Descriptions":[{{"ID":"i"{state}}}]}}}}"#
        );
        let report = with(body, async |client| instances(&client, "", &Opaque::null()).await).await;
        let check = report.checks.into_iter().find(|(check, _)| *check == "State has the required format");
        let found = match check.expect("it is checked").1 {
            Outcome::Passed => Some(true),
            Outcome::Failed(_) => Some(false),
            Outcome::Skipped(_) => None,
        };
        assert_eq!(found, passes, "{state}");
    }
}

/// Keeps the last description that it was given.
struct Mirror(Mutex<Option<Description>>);

#[async_trait::async_trait]
impl Instances for Mirror {
    async fn validate(&self, _: &Opaque) -> Result<(), spi::Error> {
        Ok(())
    }

    async fn provision(&self, _: &InstanceSpec, _: &Call) -> Result<types::InstanceId, spi::Error> {
        Ok("i".into())
    }

    async fn label(&self, _: &types::InstanceId, _: &Tags, _: &Call) -> Result<(), spi::Error> {
        Ok(())
    }

    async fn destroy(&self, _: &types::InstanceId, _: &str, _: &Call) -> Result<(), spi::Error> {
        Ok(())
    }

    async fn describe(&self, _: &Tags, _: bool) -> Result<Vec<Description>, spi::Error> {
        Ok(self.0.lock().expect("a lock").iter().cloned().collect())
    }
}

#[tokio::test]
async fn a_state_arrives_as_it_was_reported() {
    for state in [
        None,
        Some(InstanceState {
            status: RunStatus::Failed,
            ended: true,
            exit_code: Some(137),
            since: Some(types::Timestamp(1_714_557_601_250)),
            message: "out of memory".into(),
        }),
    ] {
        let description = Description {
            id: "i".into(),
            logical_id: None,
            tags: Tags::new(),
            properties: Some(Opaque::from_json(r#"{"State":{}}"#)),
            state,
        };
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mirror = Mirror(Mutex::new(Some(description.clone())));
        let plugin = spi::Plugin::default().with_instances("", Arc::new(mirror));
        let _running = spi::serve(dir.path(), "mirror", plugin).expect("it is served");
        let client = Directory::new(dir.path()).find(&"mirror".into()).expect("found").client();
        let found = client.instances("").describe(&Tags::new(), true).await.expect("a listing");
        assert_eq!(found, [description]);
    }
}

#[tokio::test]
async fn a_listing_that_is_cut_off_or_garbled_is_never_a_shorter_one() {
    let whole = r#"{"result":{"Descriptions":[{"ID":"a"},{"ID":"b"}]}}"#;
    for cut in 0..whole.len() {
        assert!(listed(&whole[..cut]).await.is_err(), "{cut}");
    }
    for (right, wrong) in [("},{", "}{"), ("}]", "},]"), ("\"b\"", "b"), ("]}}", r#"]},"error":"no"}"#)] {
        assert!(listed(whole.replace(right, wrong)).await.is_err(), "{wrong}");
    }
    let twice = whole.replace("]}}", r#"],"Descriptions":[{"ID":"c"}]}}"#);
    assert_eq!(listed(twice).await.expect("the last holds").len(), 1);
}

#[tokio::test]
async fn who_is_listed_in_the_same_words_is_not_read_again_and_who_changes_is() {
    let mut follower = Follower::default();
    let mut listed = async |items: &[&str]| {
        let body = format!(r#"{{"result":{{"Descriptions":[{}]}}}}"#, items.join(","));
        with(body, async |client| follower.list(&client, "").await).await.expect("a listing")
    };
    let (a, b) = (r#"{"ID":"a","Tags":{"n":"1"}}"#, r#"{"ID":"b"}"#);
    let first = listed(&[a, b, a]).await;
    assert!(first.ptr_eq(&listed(&[b, a]).await));
    let changed = listed(&[r#"{"ID":"a","Tags":{"n":"2"}}"#]).await;
    assert!(changed.values().map(|it| it.tags.get("n")).eq([Some("2")]));
    assert_eq!(listed(&[a, b]).await, first);
}

#[tokio::test]
async fn a_million_instances_are_refused_with_what_to_do() {
    let items: Vec<_> = (0..1_000_000).map(|n| format!(r#"{{"ID":"{n}"}}"#)).collect();
    let items = items.join(",");
    let refused = async |result: String, by_changes: bool, why: &str| {
        let listed = with(format!(r#"{{"result":{{{result}}}}}"#), async |client| match by_changes {
            true => Follower::default().catch_up(&client, "").await,
            false => Follower::default().list(&client, "").await,
        });
        let error = listed.await.map(|it| it.len()).expect_err("too many");
        assert!(error.message.contains(why), "{error}");
    };
    refused(format!(r#""Descriptions":[{items}]"#), false, "more than 300000 instances").await;
    // Before any is read: the first would be refused for another reason.
    refused(format!(r#""Total":1,"Descriptions":[7,{items}]"#), true, "more than 300000 instances").await;
    // Under this spelling it is not read while it arrives.
    refused(format!(r#""descriptions":[{}1]"#, "1,".repeat(2_000_000)), false, "more than 1048576 items")
        .await;
}

#[tokio::test]
async fn changes_that_do_not_add_up_are_no_listing_and_it_begins_again() {
    let mut follower = Follower::default();
    for (reply, expected) in [
        (r#"{"Descriptions":[{"ID":"a"},{"ID":"b"}],"Cursor":"1","Total":2}"#, "a b"),
        (r#"{"Descriptions":[{"ID":"c"}],"Gone":["a","x"],"Cursor":"2","Total":2}"#, "b c"),
        (r#"{"Reset":true,"Descriptions":[{"ID":"d"}],"Cursor":"3","Total":1}"#, "d"),
        (
            r#"{"Cursor":"4","Total":2}"#,
            "the plugin's DescribeChanges replies add up to 1 instances, but the plugin reports a total of 2",
        ),
        (r#"{"Descriptions":[{"ID":"e"}],"Cursor":"5","Total":1}"#, "e"),
        ("{}", "invalid DescribeChanges reply: the Total field is missing"),
    ] {
        let told =
            with(format!(r#"{{"result":{reply}}}"#), async |it| follower.catch_up(&it, "").await).await;
        let told = told.map(|items| items.keys().map(|it| it.as_str()).collect::<Vec<_>>().join(" "));
        assert_eq!(told.unwrap_or_else(|error| error.message), expected);
    }
}
