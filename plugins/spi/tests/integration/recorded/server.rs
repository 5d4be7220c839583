//! Recorded requests to our server, which serves a plugin that does what was recorded: both its reply and what the plugin is
//! asked are as they were.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use spi::{Event, Events, Plugin, Running, serve};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::plugin::plugin;
use super::transcript::Which::{All, Lines, Methods, Plugins};
use super::transcript::{Exception, Exchange, exchanges, has, same, tested};

pub(crate) const FILES: &[&str] = &[
    "controller",
    "event",
    "event-sse",
    "flavor",
    "group",
    "handshake",
    "http-errors",
    "info",
    "instance",
    "l4",
    "manager",
    "metadata",
    "resource",
    "updatable",
];

pub(crate) const EXCEPTIONS: &[Exception] = &[
    Exception {
        file: "controller",
        which: Plugins(&["resource", "inventory", "pool", "enrollment", "ingress", "gc"]),
        why: "managers control groups only",
    },
    Exception {
        file: "controller",
        which: Lines(&[5]),
        why: "a defect: who asked for one group was shown all of them",
    },
    Exception {
        file: "controller",
        which: Lines(&[41]),
        why: "a defect: the plan to destroy a group that is not there was one to create it",
    },
    Exception { file: "flavor", which: Lines(&[45]), why: "an id that is a number is taken, as its digits" },
    Exception {
        file: "group",
        which: Lines(&[46, 47]),
        why: "a defect: a group could not have 0 members, and destroyed them before it said so (W-32)",
    },
    Exception {
        file: "group",
        which: Lines(&[48, 49, 50, 51, 52, 53, 54]),
        why: "a defect: the plugin's own name meant all groups only as long as there was none",
    },
    Exception {
        file: "manager",
        which: Lines(&[6, 7, 8]),
        why: "a defect: what was never finished works here",
    },
    Exception { file: "manager", which: Lines(&[11, 12, 13, 14]), why: "managers have specs of groups only" },
    Exception {
        file: "manager",
        which: Lines(&[17]),
        why: "the address of a leader is a host and a port, and no URL with a user and a query",
    },
    Exception {
        file: "metadata",
        which: Lines(&[5]),
        why: "a defect: a value that has no JSON. Ours are JSON from the beginning",
    },
    Exception {
        file: "handshake",
        which: Methods(&["Handshake.Implements", "Handshake.Types"]),
        why: "answered for the controllers of v0.5, which `generations` tests",
    },
    Exception {
        file: "l4",
        which: Lines(&[9]),
        why: "a protocol is a text here: a load balancer refuses what it does not know in words of its own",
    },
    Exception {
        file: "l4",
        which: Lines(&[31, 32]),
        why: "an unknown load balancer is refused in the words for unknown types of instances",
    },
    Exception {
        file: "updatable",
        which: Lines(&[19, 30, 31]),
        why: "a path that is a list is refused, a name that is a number is its digits, and no path means the whole tree",
    },
    Exception { file: "resource", which: All, why: "an interface that no program of InfraKit served" },
];

/// A plugin behind a socket of its own.
pub(crate) struct Served {
    dir: tempfile::TempDir,
    _running: Running,
}

impl Served {
    pub(crate) fn new(plugin: Plugin) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let running = serve(dir.path(), "p", plugin).expect("it is served");
        Self { dir, _running: running }
    }

    pub(crate) fn directory(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) async fn connect(&self) -> UnixStream {
        UnixStream::connect(self.dir.path().join("p")).await.expect("a connection")
    }

    /// The status line and the body of the reply to a request with the recorded head.
    pub(crate) async fn send(&self, exchange: &Exchange) -> (String, String) {
        let http = &exchange.record["http"];
        let line = http["request_line"].as_str().expect("a request line");
        let mut request = format!("{line}\r\n");
        for (name, value) in http["request_headers"].as_object().expect("headers") {
            request.push_str(&format!("{name}: {}\r\n", value.as_str().unwrap_or_default()));
        }
        request.push_str("Connection: close\r\n\r\n");
        if exchange.record.get("raw_request").is_some() {
            request.push_str(&exchange.request());
        }
        let mut stream = self.connect().await;
        stream.write_all(request.as_bytes()).await.expect("it is sent");
        let mut reply = String::new();
        stream.read_to_string(&mut reply).await.expect("a reply");
        let (head, body) = reply.split_once("\r\n\r\n").expect("a head and a body");
        (head.lines().next().unwrap_or_default().to_owned(), body.to_owned())
    }
}

#[tokio::test]
async fn recorded_requests_get_the_recorded_replies() {
    let mut others = Vec::new();
    for file in
        ["instance", "flavor", "group", "controller", "manager", "metadata", "updatable", "event", "l4"]
    {
        for exchange in tested(file, EXCEPTIONS) {
            let (plugin, recorded) = plugin(&exchange);
            let (status, reply) = Served::new(plugin).send(&exchange).await;
            assert_eq!(status, "HTTP/1.1 200 OK", "{exchange}");
            assert!(reply.ends_with('\n'), "{exchange}: the body ends in a newline");
            let reply: Value = serde_json::from_str(&reply).expect("JSON");
            if !is_recorded(&exchange, &reply) {
                others.push(format!("{exchange}: {reply}\n    it was {}", exchange.record["response"]));
            }
            let asked = recorded.asked.lock().expect("a lock").take();
            if let Some(asked) = asked.filter(|_| matches!(file, "instance" | "flavor" | "group" | "l4"))
                && !has(&exchange.params(), &asked)
            {
                others.push(format!("{exchange}: the plugin was asked {asked}"));
            }
        }
    }
    assert!(others.is_empty(), "{}", others.join("\n"));
}

/// Whether a reply is the recorded one, but for what is ours.
fn is_recorded(exchange: &Exchange, reply: &Value) -> bool {
    let (mut reply, mut wanted) = (reply.clone(), exchange.record["response"].clone());
    if wanted["error"]["data"].is_null() {
        // Where theirs say nothing, ours have the class of the error.
        reply["error"]["data"].take();
    }
    if let Some(location) = wanted["result"].get_mut("Location") {
        location["Scheme"] = json!("https");
    }
    // The id comes back exactly, and null and an empty list are two answers to a question for names.
    let exact = |of: &Value| (of["id"].clone(), of["result"]["Nodes"].clone());
    same(&reply, &wanted) && exact(&reply) == exact(&wanted)
}

#[tokio::test]
async fn a_recorded_request_for_what_is_not_served_is_refused_in_the_recorded_words() {
    for exchange in exchanges("resource") {
        let (_, reply) = Served::new(plugin(&exchange).0).send(&exchange).await;
        let reply: Value = serde_json::from_str(&reply).expect("JSON");
        let wanted = format!("rpc: can't find service \"{}\"", exchange.method());
        assert_eq!(reply["error"]["message"], wanted, "{exchange}");
    }
}

#[tokio::test]
async fn recorded_faults_of_the_protocol_are_answered_alike() {
    for exchange in tested("http-errors", EXCEPTIONS) {
        let (status, reply) = Served::new(plugin(&exchange).0).send(&exchange).await;
        assert_eq!(status, exchange.record["http"]["status_line"].as_str().unwrap_or_default(), "{exchange}");
        let wanted = exchange.record["raw_response"].as_str().unwrap_or_default();
        let is_info =
            exchange.record["http"]["request_line"].as_str().is_some_and(|it| it.contains("/info/"));
        match (serde_json::from_str::<Value>(&reply), serde_json::from_str::<Value>(wanted)) {
            (Ok(reply), Ok(_)) if is_info => assert!(reply["Implements"].is_array(), "{exchange}"),
            (Ok(reply), Ok(wanted)) => assert_eq!(reply, wanted, "{exchange}"),
            _ => assert_eq!(reply, wanted, "{exchange}"),
        }
    }
}

#[tokio::test]
async fn recorded_handshakes_are_answered_with_what_is_served() {
    for exchange in tested("handshake", EXCEPTIONS) {
        let (plugin, _) = plugin(&exchange);
        let (status, reply) = Served::new(plugin).send(&exchange).await;
        let reply: Value = serde_json::from_str(&reply).expect("JSON");
        assert_eq!(status, "HTTP/1.1 200 OK", "{exchange}");
        let wanted = json!({
            "jsonrpc": "2.0",
            "result": { "Objects": { "Instance/0.6.1": [{ "Name": ".", "ProxyFor": "" }] } },
            "id": exchange.record["request"]["id"],
        });
        assert_eq!(reply, wanted, "{exchange}");
    }
}

#[tokio::test]
async fn the_recorded_questions_of_people_are_answered() {
    for exchange in tested("info", EXCEPTIONS) {
        let (status, reply) = Served::new(plugin(&exchange).0).send(&exchange).await;
        assert_eq!(status, "HTTP/1.1 200 OK", "{exchange}");
        let reply: Value = serde_json::from_str(&reply).expect("JSON");
        assert!(reply.is_object(), "{exchange}");
        if exchange.record["response"].get("Implements").is_some() {
            let wanted = json!([{ "Name": "Instance", "Version": "0.6.1", "Sub": "" }]);
            assert_eq!(reply["Implements"], wanted, "{exchange}");
        }
    }
}

#[tokio::test]
async fn recorded_subscriptions_get_the_events_of_their_topic() {
    for exchange in exchanges("event-sse") {
        let Some(line) = exchange.record["http"]["request_line"].as_str() else { continue };
        let topic =
            line.split(' ').nth(1).and_then(|it| it.split_once("topic=")).map_or("", |(_, topic)| topic);
        let topic = topic.replace("%2F", "/");
        let covered = if topic.is_empty() || topic.ends_with('/') { format!("{topic}x") } else { topic };
        let events = Events::new([&covered]);
        let served = Served::new(Plugin::default().with_events(events.clone()));
        let mut stream = served.connect().await;
        stream.write_all(format!("{line}\r\nHost: e\r\n\r\n").as_bytes()).await.expect("it is sent");
        let mut reply = Vec::new();
        while !reply.ends_with(b"\n\n\r\n") {
            // Whoever has subscribed by now gets it.
            let id = "i".to_owned();
            events.publish(Event {
                topic: covered.clone(),
                kind: "Found".into(),
                id,
                message: String::new(),
            });
            let read = timeout(Duration::from_millis(20), stream.read_buf(&mut reply)).await;
            assert!(!matches!(read, Ok(Ok(0) | Err(_))), "{exchange}: the stream ended");
        }
        let reply = String::from_utf8(reply).expect("a text");
        assert!(reply.starts_with("HTTP/1.1 200 OK") && reply.contains("text/event-stream"), "{reply}");
        assert!(reply.contains(&format!("data: {{\"Topic\":\"{covered}\"")), "{reply}");
    }
}
