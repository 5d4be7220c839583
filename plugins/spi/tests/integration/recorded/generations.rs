//! The protocols from before `Handshake.Hello`: our client with plugins of v0.5, our server with controllers of v0.5, and the error
//! for plugins that are older.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use spi::{Class, Client, Directory, Follower, Generation, interface};
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use types::plugin::PluginClass;

use super::client::{answering, call, read_request};
use super::plugin::plugin;
use super::server::Served;
use super::transcript::Which::{Lines, Methods};
use super::transcript::{Exception, Exchange, exchanges, has, same, tested};

pub(crate) const FILES: &[&str] = &["legacy-pre-hello-nov2017", "legacy-v0.5"];

const NO_GROUPS: &str = "managers do not ask that; the command line does, which `remaining` tests";
const OF_OURS: [&str; 3] = ["Group.", "Updatable.", "Handshake."];

/// Recorded calls that our client does not make.
pub(crate) const NOT_CALLED: &[Exception] = &[
    Exception { file: "legacy-v0.5", which: Methods(&OF_OURS), why: NO_GROUPS },
    Exception { file: "legacy-v0.5", which: Methods(&["info"]), why: "only people ask for it" },
    Exception { file: "legacy-pre-hello-nov2017", which: Methods(&OF_OURS), why: NO_GROUPS },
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
];

/// The error for a method that a plugin lacks.
fn unknown(method: &str) -> Value {
    let message = format!("rpc: can't find method {method:?}");
    json!({ "jsonrpc": "2.0", "error": { "code": -32000, "message": message, "data": null } })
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

    fn reply(&self, body: &str) -> Value {
        let request: Value = serde_json::from_str(body).expect("JSON");
        let method = request["method"].as_str().unwrap_or_default();
        let found = self.find(|it| it.method() == method && has(&request["params"], &it.params()));
        found.map_or_else(|| unknown(method), |exchange| exchange.record["response"].clone())
    }
}

/// The recorded plugin of that name, behind its old server.
pub(crate) fn old(directory: &Path, file: &'static str, name: &str) -> Client {
    let mut calls = exchanges(file);
    calls.retain(|it| it.plugin() == name && it.error().is_none_or(|it| !it.contains("can't find")));
    let old = Old { calls, made: Mutex::default() };
    answering(directory, name, move |_, body| (200, old.reply(body).to_string()))
}

/// The names of the plugins in a file.
fn names(file: &'static str) -> Vec<String> {
    let mut names: Vec<_> = exchanges(file).iter().map(|it| it.plugin().to_owned()).collect();
    names.sort();
    names.dedup();
    names
}

#[tokio::test]
async fn a_plugin_of_v0_5_does_what_it_did() {
    for file in FILES {
        let calls = tested(file, NOT_CALLED);
        let mut made = 0;
        for name in names(file) {
            let calls: Vec<_> = calls.iter().filter(|it| it.plugin() == name).collect();
            if calls.is_empty() {
                continue;
            }
            let dir = tempfile::tempdir().expect("a temporary directory");
            let client = old(dir.path(), file, &name);
            if has_handshake(file, &name) {
                let hello = client.hello().await.unwrap_or_else(|error| panic!("{file} {name}: {error}"));
                assert_eq!(hello.generation, Generation::V0_5, "{file} {name}");
                let is_flavor = calls[0].method().starts_with("Flavor.");
                let id = if is_flavor { interface::FLAVOR } else { interface::INSTANCE };
                let subtype = calls[0].params()["Type"].as_str().unwrap_or_default().to_owned();
                assert!(hello.serves(id, &subtype), "{file} {name}: {hello:?}");
                assert!(!hello.serves(id, "another"), "{file} {name}: {hello:?}");
                assert_eq!(hello.class(), PluginClass::C);
            }
            for exchange in &calls {
                made += 1;
                let understood =
                    call(&client, exchange.method(), &exchange.params()).await.expect("our client has it");
                match (understood, exchange.error()) {
                    (Ok(understood), None) => {
                        let mut wanted = exchange.result().clone();
                        wanted.as_object_mut().expect("an object").remove("Type");
                        assert!(same(&understood, &wanted), "{exchange}:\n{understood}\n{wanted}");
                    }
                    (Err(error), Some(wanted)) => assert_eq!(error.message, wanted, "{exchange}"),
                    (understood, wanted) => panic!("{exchange}: {understood:?}, and it was {wanted:?}"),
                }
            }
        }
        assert!(made >= 5, "{file}: only {made} calls were made");
    }
}

/// Whether the handshake of this plugin was recorded.
fn has_handshake(file: &'static str, name: &str) -> bool {
    exchanges(file).iter().any(|it| it.method() == "Handshake.Types" && it.plugin() == name)
}

/// A plugin that sends these bytes after each request, and closes the connection. Also returns its count of requests.
fn closing(directory: &Path, reply: String) -> (Client, Arc<AtomicUsize>) {
    let listener = UnixListener::bind(directory.join("p")).expect("a socket");
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = requests.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            read_request(&mut stream).await.expect("a request");
            counted.fetch_add(1, Ordering::SeqCst);
            stream.write_all(reply.as_bytes()).await.expect("it is sent");
        }
    });
    (Directory::new(directory).find(&"p".into()).expect("found").client(), requests)
}

fn response(status: u16, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

#[tokio::test]
async fn a_plugin_from_before_v0_5_gets_an_error_that_names_the_cause() {
    let no_method = unknown("Handshake.Hello").to_string();
    let no_service = no_method.replace("find method", "find service");
    let json_rpc_1 = r#"{"result":null,"error":"rpc: can't find service \"Handshake.Hello\"","id":1}"#;
    for (plugin, reply, class, calls) in [
        ("v0.3", response(200, &no_method), Class::Unavailable, 2),
        ("v0.1", response(200, &no_service), Class::Unavailable, 2),
        ("JSON-RPC 2.0 without a handshake", response(400, &no_service), Class::Unavailable, 2),
        ("JSON-RPC 1.0", response(400, json_rpc_1), Class::Unsure, 1),
        ("one path per method", response(404, "404 page not found\n"), Class::Unsure, 1),
        ("the C SDK", "HTTP/1.1 500 Error\r\n\r\n".to_owned(), Class::Unsure, 1),
        ("no HTTP", String::new(), Class::Unsure, 1),
    ] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (client, requests) = closing(dir.path(), reply);
        let error = client.hello().await.expect_err(plugin);
        assert!(error.message.contains("before v0.5 are not supported"), "{plugin}: {error}");
        assert_eq!((error.class, requests.load(Ordering::SeqCst)), (class, calls), "{plugin}");
    }
}

#[tokio::test]
async fn other_failed_handshakes_keep_their_own_cause() {
    for (reply, cause) in [
        (response(500, r#"{"error":{"message":"not ready"}}"#), "not ready"),
        (response(503, "no leader"), "not valid JSON-RPC"),
        (response(200, ""), "the reply is empty"),
    ] {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (client, _) = closing(dir.path(), reply);
        let error = client.hello().await.expect_err(cause);
        assert!(error.message.contains(cause) && !error.message.contains("v0.5"), "{error}");
    }
}

#[tokio::test]
async fn a_call_without_a_reply_is_not_repeated() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (client, requests) = closing(dir.path(), String::new());
    let made = call(&client, "Instance.Provision", &json!({ "Spec": {} })).await.expect("our client has it");
    assert_eq!(made.expect_err("it says nothing").class, Class::Unsure);
    assert_eq!(requests.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn controllers_of_v0_5_drive_our_plugins() {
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
        assert!(answered > 10, "{file}: {answered}");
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

/// An instance plugin without `Handshake.Hello` that has one instance. `Handshake.Types` lists this interface.
fn without_hello(directory: &Path, interface: &'static str) -> Client {
    answering(directory, "p", move |_, body| {
        let request: Value = serde_json::from_str(body).expect("JSON");
        let reply = match request["method"].as_str().unwrap_or_default() {
            "Handshake.Types" => json!({ "result": { "Types": { interface: ["."] } } }),
            "Instance.DescribeInstances" => json!({ "result": { "Descriptions": [{ "ID": "a" }] } }),
            other => unknown(other),
        };
        (200, reply.to_string())
    })
}

#[tokio::test]
async fn the_instances_of_a_plugin_of_v0_5_are_followed() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let client = without_hello(dir.path(), "Instance/0.5.0");
    assert!(client.hello().await.expect("a hello").serves(interface::INSTANCE, ""));
    assert_eq!(Follower::default().list(&client, "").await.expect("a listing").len(), 1);
}

#[tokio::test]
async fn a_current_plugin_that_takes_over_during_the_handshake_is_not_taken_for_v0_5() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let client = without_hello(dir.path(), interface::INSTANCE);
    assert_eq!(client.hello().await.expect_err("its extensions are unknown").class, Class::Unavailable);
}

#[tokio::test]
async fn a_plugin_that_is_replaced_is_asked_again() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let listener = UnixListener::bind(dir.path().join("p")).expect("a socket");
    let old_plugin = tokio::spawn(async move {
        for reply in [unknown("Handshake.Hello"), json!({ "result": { "Types": {} } })] {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            read_request(&mut stream).await.expect("a request");
            stream.write_all(response(200, &reply.to_string()).as_bytes()).await.expect("it is sent");
        }
    });
    let client = Directory::new(dir.path()).find(&"p".into()).expect("found").client();
    assert_eq!(client.hello().await.expect("a hello").generation, Generation::V0_5);
    old_plugin.await.expect("it ends");
    std::fs::remove_file(dir.path().join("p")).expect("it is there");

    let (current, _) = plugin(&exchanges("instance")[0]);
    let _running = spi::serve(dir.path(), "p", current.knowing_tokens()).expect("it is served");
    let hello = client.hello().await.expect("a hello");
    assert_eq!((hello.generation, hello.class()), (Generation::Hello, PluginClass::A));
}
