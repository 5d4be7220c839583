//! The generations of before `Handshake.Hello`: our client with plugins of each, and our server with their controllers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use model::plugin::PluginClass;
use model::tags::Tags;
use serde_json::{Value, json};
use spi::{Class, Client, Directory, Generation, Instances, interface};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};

use super::client::{answering, call, read_request};
use super::plugin::plugin;
use super::server::Served;
use super::transcript::Which::{All, Lines, Methods};
use super::transcript::{Exception, Exchange, exchanges, has, same, tested};

pub(crate) const FILES: &[&str] = &[
    "legacy-c-sdk",
    "legacy-nov2016-jsonrpc1-http",
    "legacy-oct2016-rest",
    "legacy-oct28-2016-netrpc-socket",
    "legacy-pre-hello-nov2017",
    "legacy-v0.1.0",
    "legacy-v0.3.1",
    "legacy-v0.5",
];

const NO_GROUPS: &str = "managers do not ask that; the command line does, which `remaining` tests";
const HANDSHAKES: &str = "the handshake is made for every plugin, before its calls";
const OF_OURS: [&str; 4] = ["Group.", "Updatable.", "Handshake.", "Plugin."];

/// Recorded calls that our client does not make.
pub(crate) const NOT_CALLED: &[Exception] = &[
    Exception { file: "legacy-v0.1.0", which: Methods(&OF_OURS), why: NO_GROUPS },
    Exception { file: "legacy-v0.3.1", which: Methods(&OF_OURS), why: NO_GROUPS },
    Exception { file: "legacy-v0.5", which: Methods(&OF_OURS), why: NO_GROUPS },
    Exception { file: "legacy-v0.5", which: Methods(&["info"]), why: "only people ask for it" },
    Exception { file: "legacy-pre-hello-nov2017", which: Methods(&OF_OURS), why: NO_GROUPS },
    Exception { file: "legacy-nov2016-jsonrpc1-http", which: Methods(&["Group."]), why: NO_GROUPS },
    Exception { file: "legacy-oct28-2016-netrpc-socket", which: Methods(&["Group."]), why: NO_GROUPS },
    Exception { file: "legacy-c-sdk", which: Methods(&["Handshake.", "Plugin."]), why: HANDSHAKES },
];

/// Recorded calls that our server does not answer as they were.
pub(crate) const NOT_SERVED: &[Exception] = &[
    Exception {
        file: "legacy-pre-hello-nov2017",
        which: Lines(&[1, 2, 3, 4]),
        why: "metadata and load balancers are not served to controllers of that time",
    },
    Exception {
        file: "legacy-v0.5",
        which: Lines(&[3, 4]),
        why: "metadata are not served to controllers of that time",
    },
    Exception {
        file: "legacy-v0.5",
        which: Methods(&["Handshake.Hello", "info"]),
        why: "answered, as today",
    },
    Exception { file: "legacy-v0.1.0", which: Methods(&["Handshake.Hello"]), why: "answered, as today" },
    Exception { file: "legacy-v0.3.1", which: Methods(&["Plugin."]), why: "answered, as in v0.1" },
    Exception {
        file: "legacy-oct2016-rest",
        which: All,
        why: "controllers of that month are not served: they have a protocol of their own",
    },
    Exception {
        file: "legacy-oct28-2016-netrpc-socket",
        which: All,
        why: "controllers of those two weeks are not served: they speak no HTTP",
    },
    Exception { file: "legacy-c-sdk", which: All, why: "there were plugins of it, and no controllers" },
];

/// How plugins of a generation say that they have no such method.
fn unknown(calls: &[Exchange], method: &str) -> String {
    let service = method.split('.').next().unwrap_or_default();
    let is_served = calls.iter().any(|it| it.method().split('.').next() == Some(service));
    format!("rpc: can't find {} {method:?}", if is_served { "method" } else { "service" })
}

/// A plugin as it was recorded: to each call it gives the next recorded reply to one with the same parameters.
struct Old {
    calls: Vec<Exchange>,
    /// How often each was made.
    made: Mutex<BTreeMap<usize, usize>>,
}

impl Old {
    /// The recorded exchange of a call. What we say must have all that the client of that time said.
    fn find(&self, is_it: impl Fn(&Exchange) -> bool) -> Option<&Exchange> {
        let mut made = self.made.lock().expect("a lock");
        let found = self.calls.iter().filter(|it| is_it(it));
        let found = found.min_by_key(|it| made.get(&it.line).copied().unwrap_or_default())?;
        *made.entry(found.line).or_default() += 1;
        Some(found)
    }

    fn in_json_rpc(&self, body: &str) -> Result<Value, String> {
        let request: Value = serde_json::from_str(body).map_err(|error| error.to_string())?;
        let method = request["method"].as_str().unwrap_or_default();
        let params = request["params"].get(0).unwrap_or(&request["params"]);
        let found = self.find(|it| it.method() == method && has(params, &it.params()));
        let found = found.ok_or_else(|| unknown(&self.calls, method))?;
        Ok(found.record["response"].clone())
    }
}

/// The recorded plugin of that name, behind its old server.
pub(crate) fn old(directory: &Path, file: &'static str, name: &str) -> Client {
    let mut calls = exchanges(file);
    calls.retain(|it| it.plugin() == name && it.error().is_none_or(|it| !it.contains("can't find")));
    let old = Old { calls, made: Mutex::default() };
    match file {
        "legacy-oct2016-rest" => answering(directory, name, move |path, body| {
            let is_path =
                |it: &Exchange| it.record["http"]["request_line"] == format!("POST {path} HTTP/1.1");
            let service = old.calls[0].method().split('.').next().unwrap_or_default();
            if !path.starts_with(&format!("/{service}.")) {
                return (404, "404 page not found\n".to_owned());
            }
            let body = if body.is_empty() { "\"\"" } else { body };
            let Ok(body) = serde_json::from_str::<Value>(body) else {
                return (
                    400,
                    r#"{"error": "invalid character '?' looking for beginning of value"}"#.to_owned(),
                );
            };
            let found =
                old.find(|it| is_path(it) && has(&body, &it.record["request"])).expect("it was recorded");
            let status = if found.error().is_some() { 400 } else { 200 };
            (status, found.record["raw_response"].as_str().unwrap_or_default().to_owned())
        }),
        "legacy-oct28-2016-netrpc-socket" => {
            let listener = UnixListener::bind(directory.join(name)).expect("a socket");
            tokio::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    let mut stream = BufReader::new(stream);
                    let mut line = String::new();
                    // What is not JSON ends the connection without a reply.
                    while stream.read_line(&mut line).await.is_ok_and(|read| read > 0)
                        && line.starts_with('{')
                    {
                        let reply = old.in_json_rpc(&line);
                        let reply =
                            reply.unwrap_or_else(|why| json!({ "id": 0, "result": null, "error": why }));
                        stream.write_all(format!("{reply}\n").as_bytes()).await.expect("it is sent");
                        line.clear();
                    }
                }
            });
            Directory::new(directory).find(&name.into()).expect("found").client()
        }
        "legacy-nov2016-jsonrpc1-http" => answering(directory, name, move |_, body| {
            let request: Value = serde_json::from_str(body).expect("JSON");
            let is_known = old.calls.iter().any(|it| it.method() == request["method"]);
            let reply = if is_known && !request["params"].is_array() {
                Err("json: cannot unmarshal object into Go value of type [1]interface {}".to_owned())
            } else {
                old.in_json_rpc(body)
            };
            let reply =
                reply.unwrap_or_else(|why| json!({ "result": null, "error": why, "id": request["id"] }));
            (if reply["error"].is_null() { 200 } else { 400 }, reply.to_string())
        }),
        _ => answering(directory, name, move |_, body| {
            let fault =
                |why| json!({ "jsonrpc": "2.0", "error": { "code": -32000, "message": why, "data": null } });
            (200, old.in_json_rpc(body).unwrap_or_else(fault).to_string())
        }),
    }
}

/// The names of the plugins in a file.
fn names(file: &'static str) -> Vec<String> {
    let mut names: Vec<_> = exchanges(file).iter().map(|it| it.plugin().to_owned()).collect();
    names.sort();
    names.dedup();
    names
}

#[tokio::test]
async fn a_plugin_of_each_generation_does_what_it_did() {
    for (file, generation) in [
        ("legacy-oct2016-rest", Generation::Rest),
        ("legacy-oct28-2016-netrpc-socket", Generation::Socket),
        ("legacy-nov2016-jsonrpc1-http", Generation::JsonRpc1),
        ("legacy-v0.1.0", Generation::V0_1),
        ("legacy-v0.3.1", Generation::V0_3),
        ("legacy-v0.5", Generation::V0_5),
        ("legacy-pre-hello-nov2017", Generation::V0_5),
    ] {
        let calls = tested(file, NOT_CALLED);
        let mut made = 0;
        for name in names(file) {
            let calls: Vec<_> = calls.iter().filter(|it| it.plugin() == name).collect();
            if calls.is_empty() {
                continue;
            }
            // A client that has asked nothing before finds out by itself; one that has said hello knows.
            for greets in [true, false] {
                let dir = tempfile::tempdir().expect("a temporary directory");
                let client = old(dir.path(), file, &name);
                if greets && has_handshake(file, &name) {
                    let hello = client.hello().await.unwrap_or_else(|error| panic!("{file} {name}: {error}"));
                    assert_eq!(hello.generation, generation, "{file} {name}");
                    let service = calls[0].method().split('.').next().unwrap_or_default();
                    let id = if service == "Flavor" { interface::FLAVOR } else { interface::INSTANCE };
                    let subtype = calls[0].params()["Type"].as_str().unwrap_or_default().to_owned();
                    assert!(hello.serves(id, &subtype), "{file} {name}: {hello:?}");
                    assert_eq!(hello.class(), PluginClass::C);
                }
                for exchange in &calls {
                    made += 1;
                    let (params, wanted) = if generation == Generation::Rest {
                        in_todays_words(exchange)
                    } else {
                        (exchange.params(), exchange.result().clone())
                    };
                    let understood =
                        call(&client, exchange.method(), &params).await.expect("our client has it");
                    match (understood, exchange.error()) {
                        (Ok(understood), None) => {
                            let mut wanted = wanted;
                            wanted.as_object_mut().expect("an object").remove("Type");
                            assert!(same(&understood, &wanted), "{exchange}:\n{understood}\n{wanted}");
                        }
                        (Err(error), Some(wanted)) => assert_eq!(error.message, wanted, "{exchange}"),
                        (understood, wanted) => panic!("{exchange}: {understood:?}, and it was {wanted:?}"),
                    }
                }
            }
        }
        assert!(made >= 5, "{file}: only {made} calls were made");
    }
}

/// Whether the handshake of this plugin was recorded; there was none before v0.1.
fn has_handshake(file: &'static str, name: &str) -> bool {
    let is_one = |it: &Exchange| it.method().ends_with(".Implements") && it.error().is_none();
    let all = exchanges(file);
    !all.iter().any(is_one) || all.iter().any(|it| is_one(it) && it.plugin() == name)
}

/// A recorded call of October 2016 with the parameters and the result that it has today.
fn in_todays_words(exchange: &Exchange) -> (Value, Value) {
    let (asked, said) = (&exchange.record["request"], &exchange.record["response"]);
    match exchange.method() {
        "Instance.Provision" => (json!({ "Spec": asked }), said.clone()),
        "Instance.DescribeInstances" => (json!({ "Tags": asked }), json!({ "Descriptions": said })),
        "Instance.Destroy" => (json!({ "Instance": "nosuch" }), json!({})),
        "Flavor.Validate" => {
            let properties = json!({ "Init": asked["Init"] });
            (
                json!({ "Properties": properties, "Allocation": { "Size": asked["Size"] } }),
                json!({ "OK": true }),
            )
        }
        _ => (json!({ "Properties": asked }), json!({ "OK": true })),
    }
}

/// The C SDK as it was recorded: it reads once, answers `unknown` to a method that it lacks, and closes.
async fn in_c(mut stream: UnixStream, unknown: &str) -> Option<()> {
    let mut read = vec![0; 1 << 20];
    let length = stream.read(&mut read).await.ok()?;
    let text = String::from_utf8_lossy(&read[..length]).into_owned();
    let (_, body) = text.split_once("\r\n\r\n")?;
    let request: Option<Value> = serde_json::from_str(body).ok();
    let method = request.as_ref().and_then(|it| it["method"].as_str()).unwrap_or_default().to_owned();
    let all = exchanges("legacy-c-sdk");
    let found = all.iter().find(|it| it.method() == method && !it.record["response"].is_null());
    let reply = found.map_or(unknown.to_owned(), |it| {
        let body = it.record["response"].to_string();
        let head = it.record["raw_head"].as_str().unwrap_or_default();
        let (before, after) = head.split_once("Content-Length: ").expect("it has a length");
        let after = after.split_once('\r').expect("a line ends").1;
        format!("{before}Content-Length: {}\r{after}{body}", body.len())
    });
    stream.write_all(reply.as_bytes()).await.ok()
}

#[tokio::test]
async fn plugins_in_c_are_called_as_they_need_it() {
    // Those of another author say nothing at all of what they do not know.
    for unknown in ["HTTP/1.1 500 Error\r\n\r\n", ""] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let listener = UnixListener::bind(dir.path().join("c")).expect("a socket");
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                in_c(stream, unknown).await;
            }
        });
        let client = Directory::new(dir.path()).find(&"c".into()).expect("found").client();
        assert_eq!(client.hello().await.expect("a hello").generation, Generation::V0_1);
        for exchange in [0, 1, 2].iter().flat_map(|_| tested("legacy-c-sdk", NOT_CALLED)) {
            let understood = call(&client, exchange.method(), &exchange.params()).await;
            let understood = understood.expect("our client has it").expect("it was done");
            // It answers as to another method, which nobody reads.
            let is_same = exchange.method() == "Instance.Validate" || same(&understood, exchange.result());
            assert!(is_same, "{exchange}: {understood}");
        }
        let labels = Tags::from([("a".into(), "b".into())]);
        let labelled = client.instances("").label(&"i".into(), &labels, &spi::Call::default()).await;
        assert_eq!(labelled.expect_err("it has no labels").class, Class::InvalidSpec, "nothing was done");
    }
}

#[tokio::test]
async fn a_call_that_was_understood_and_not_answered_is_not_repeated() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let listener = UnixListener::bind(dir.path().join("c")).expect("a socket");
    let provisioned = Arc::new(Mutex::new(0));
    let counted = provisioned.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let Some((_, body)) = read_request(&mut stream).await else { continue };
            *counted.lock().expect("a lock") += usize::from(body.contains("Instance.Provision"));
            if body.contains("Plugin.Implements") {
                let body = r#"{"result":{"APIs":[{"Name":"Instance","Version":"0.1.0"}]}}"#;
                let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
                stream.write_all(format!("{head}{body}").as_bytes()).await.expect("it is sent");
            }
        }
    });
    let client = Directory::new(dir.path()).find(&"c".into()).expect("found").client();
    for _ in 0..2 {
        let made =
            call(&client, "Instance.Provision", &json!({ "Spec": {} })).await.expect("our client has it");
        assert_eq!(made.expect_err("it says nothing").class, Class::Unsure);
    }
    assert_eq!(client.hello().await.expect("a hello").generation, Generation::V0_1);
    assert_eq!(*provisioned.lock().expect("a lock"), 2, "once for each call");
}

/// As between November and December 2016: whoever knows no handshake is known by its services.
#[tokio::test]
async fn a_plugin_without_a_handshake_says_what_it_lacks() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let client = old(dir.path(), "legacy-v0.1.0", "flavor-vanilla");
    let hello = client.hello().await.expect("a hello");
    assert_eq!(hello.generation, Generation::JsonRpc2);
    assert!(hello.serves(interface::FLAVOR, "") && !hello.serves(interface::FLAVOR, "manager"));
    assert!(!hello.serves(interface::INSTANCE, ""));
}

#[tokio::test]
async fn controllers_of_before_hello_drive_our_plugins() {
    for file in FILES {
        let mut answered = 0;
        for exchange in tested(file, NOT_SERVED) {
            let (plugin, _) = plugin(&exchange);
            let (status, reply) = Served::new(plugin).send(&exchange).await;
            let reply: Value = serde_json::from_str(&reply).expect("JSON");
            let wanted = &exchange.record["response"];
            assert_eq!(
                status,
                exchange.record["http"]["status_line"].as_str().unwrap_or_default(),
                "{exchange}"
            );
            assert_eq!(reply["id"], wanted["id"], "{exchange}");
            answered += 1;
            if let Some(apis) = wanted["result"]["APIs"].as_array() {
                let ours = reply["result"]["APIs"].as_array().expect("a list");
                assert!(apis.iter().all(|api| ours.iter().any(|it| has(it, api))), "{exchange}: {reply}");
                continue;
            }
            let mut wanted = wanted.clone();
            if let Some(result) = wanted["result"].as_object_mut() {
                // No client reads it, and groups do not say it today.
                result.remove("OK");
            }
            assert!(has(&reply, &wanted), "{exchange}:\n{reply}\n{wanted}");
        }
        let is_served = !NOT_SERVED.iter().any(|it| it.file == *file && matches!(it.which, All));
        assert_eq!(answered > 10, is_served, "{file}: {answered}");
    }
}

/// A handshake that succeeds today and was lost once, or a plugin that is slow, is not one of long ago.
#[tokio::test]
async fn a_plugin_that_fails_once_is_not_taken_for_an_older_one() {
    let exchange = &exchanges("instance")[0];
    let served = Served::new(plugin(exchange).0.knowing_tokens());
    let dir = tempfile::tempdir().expect("a temporary directory");
    let listener = UnixListener::bind(dir.path().join("fk")).expect("a socket");
    let behind = served.directory().join("p");
    // It closes its first connection, and hands the others to a plugin of today.
    tokio::spawn(async move {
        let (mut first, _) = listener.accept().await.expect("a connection");
        read_request(&mut first).await.expect("a request");
        drop(first);
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut plugin = UnixStream::connect(&behind).await.expect("a connection");
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut stream, &mut plugin).await });
        }
    });
    let client = Directory::new(dir.path()).find(&"fk".into()).expect("found").client();
    assert_eq!(client.hello().await.expect_err("it was lost").class, Class::Unsure);
    let hello = client.hello().await.expect("a hello");
    assert_eq!((hello.generation, hello.class()), (Generation::Hello, PluginClass::A));
}

#[tokio::test]
async fn a_plugin_that_does_not_reply_is_asked_once_and_within_the_time_of_one_call() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let listener = UnixListener::bind(dir.path().join("fk")).expect("a socket");
    let asked = Arc::new(Mutex::new(Vec::new()));
    let all = asked.clone();
    tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let request = read_request(&mut stream).await.expect("a request");
            all.lock().expect("a lock").push(request);
            open.push(stream);
        }
    });
    let directory = Directory::new(dir.path()).with_deadline(std::time::Duration::from_millis(200));
    let client = directory.find(&"fk".into()).expect("found").client();
    assert_eq!(client.hello().await.expect_err("it does not reply").class, Class::Unsure);
    assert_eq!(asked.lock().expect("a lock").len(), 1);
}

/// What was found out of a socket does not hold for the next one of that name.
#[tokio::test]
async fn a_plugin_that_is_replaced_is_asked_again() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let client = old(dir.path(), "legacy-oct28-2016-netrpc-socket", "instance-file");
    assert_eq!(client.hello().await.expect("a hello").generation, Generation::Socket);
    std::fs::remove_file(dir.path().join("instance-file")).expect("it is there");
    let exchange = &exchanges("instance")[0];
    let _running = spi::serve(dir.path(), "instance-file", plugin(exchange).0.knowing_tokens());
    call(&client, exchange.method(), &exchange.params())
        .await
        .expect("our client has it")
        .expect("it is valid");
    let hello = client.hello().await.expect("a hello");
    assert_eq!((hello.generation, hello.class()), (Generation::Hello, PluginClass::A));
}
