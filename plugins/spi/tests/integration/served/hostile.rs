//! What no client should send, to every kind of socket that is served: it gets the answer that the protocol has for it, changes
//! nothing, fills no memory, and the next valid request is served within a second.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use spi::{Event, Events, Groups, Plugin};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use types::Opaque;

use super::lab::{Lab, Place, Shelf, Stream, answer, mux, request};

/// How long a valid request may take after any other. It is less than the 15 s after which the server drops an unfinished request.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// As much as whoever does not stop sends. Whoever keeps it has that much more memory; the tests beside this one, which are in the
/// same process, do not have half of it.
const SENT: usize = 1 << 30;

/// What is sent.
enum Sent {
    /// A call, with all that belongs to one.
    Call(&'static str, Value),
    Text(String),
    /// A body of 64 MiB, as its head says.
    Large,
    /// A body that has no length, and no end.
    Endless,
    /// A valid call, which would change something, up to this part of it. Its connection ends there, or stays.
    Cut(f64),
    Held(f64),
    /// A subscription to events that is not read.
    Deaf,
}
use Sent::{Call, Cut, Deaf, Endless, Held, Large, Text};

/// What is sent to which plugin, or to each; and the status and the text of the answer, if there is one.
type Row = (Option<&'static str>, Sent, Option<(u16, &'static str)>);

const INSTANCES: Option<&str> = Some("instances");
const GROUP: Option<&str> = Some("group");

fn rows() -> Vec<Row> {
    let said = |text| Some((200, text));
    let spec = |id: &str| json!({"Name": "group/groups", "Spec": {"ID": id, "Properties": {"Allocation": {"Size": 9}}}});
    let of_kind = |kind: &str| json!({"Name": "group/groups", "Spec": {"kind": kind, "metadata": {"name": "web"}, "properties": {}}});
    let size = |name: &str, id: &str| json!({"Name": name, "ID": id, "Size": 9});
    let version = json!({"jsonrpc": "3.0", "method": "Instance.Provision", "params": {}, "id": 7});
    vec![
        (None, Call("Volume.Create", json!({})), said("rpc: can't find service \\\"Volume.Create\\\"")),
        (
            None,
            Call("Provision", json!({})),
            said("rpc: service/method request ill-formed: \\\"Provision\\\""),
        ),
        (None, Call("Handshake.Shake", json!({})), said("rpc: can't find method \\\"Handshake.Shake\\\"")),
        (None, Text(version.to_string()), said("jsonrpc must be 2.0")),
        (None, Text("{\"jsonrpc\":\"2.0\",\"method\":\"Inst".to_owned()), said("")),
        (None, Text("[".repeat(100_000)), said("")),
        (
            INSTANCES,
            Call("Instance.Explode", json!({})),
            said("rpc: can't find method \\\"Instance.Explode\\\""),
        ),
        (INSTANCES, Call("Instance.Start", json!({})), said("rpc: can't find method \\\"Instance.Start\\\"")),
        (INSTANCES, Call("Instance.Provision", json!({"Type": "gpu"})), said("no-plugin:gpu")),
        (INSTANCES, Call("Instance.Provision", json!({"Type": "../group"})), said("no-plugin:../group")),
        (INSTANCES, Call("Instance.Provision", json!([1, 2])), said("json: cannot unmarshal")),
        (GROUP, Call("Controller.Commit", of_kind("pool")), said("no controller for the kind `pool`")),
        (GROUP, Call("Group.CommitGroup", spec("")), said("Group ID must not be blank")),
        (GROUP, Call("Group.CommitGroup", spec("../web")), said("Group ID must not be blank")),
        (GROUP, Call("Group.SetSize", size("group/web", "")), said("\"error\"")),
        (GROUP, Call("Group.SetSize", size("group/web", "../web")), said("\"error\"")),
        (GROUP, Call("Group.SetSize", size("group/wbe", "web")), said("not found: group/wbe (key=wbe)")),
        (
            GROUP,
            Call("Group.SetSize", size("instances/gpu", "web")),
            said("not found: instances/gpu (key=gpu)"),
        ),
        (
            GROUP,
            Call("Updatable.Commit", json!({"Name": "group/../vars", "Proposed": {"a": 1}, "Cas": "0"})),
            said("not found: group/../vars"),
        ),
        (None, Large, Some((413, "rpc: the request is larger than 16777216 bytes"))),
        (None, Endless, Some((413, "rpc: the request is larger than 16777216 bytes"))),
        (None, Cut(0.1), None),
        (None, Cut(0.6), None),
        (None, Cut(0.99), None),
        (None, Held(0.1), None),
        (None, Held(0.99), None),
        (None, Deaf, None),
    ]
}

struct Target {
    place: Place,
    /// Of its calls.
    path: &'static str,
    plugin: &'static str,
}

impl Target {
    fn call(&self, method: &str, params: &Value) -> String {
        let body = json!({"jsonrpc": "2.0", "method": method, "params": params, "id": 7}).to_string();
        request("POST", self.path, "", &body)
    }

    /// A call that would change something.
    fn change(&self) -> String {
        match self.plugin {
            "group" => self.call("Group.SetSize", &json!({"Name": "group/web", "ID": "web", "Size": 9})),
            _ => self.call("Instance.Provision", &json!({"Type": "", "Spec": {"Properties": {}}})),
        }
    }

    /// Sends it. What is given back is to stay open.
    async fn strike(&self, sent: &Sent, events: &Events) -> (Option<(u16, String)>, Option<Box<dyn Stream>>) {
        let head = |length: &str| format!("POST {} HTTP/1.1\r\nHost: h\r\n{length}\r\n\r\n", self.path);
        match sent {
            Call(method, params) => (Some(self.place.ask(&self.call(method, params)).await), None),
            Text(body) => (Some(self.place.ask(&request("POST", self.path, "", body)).await), None),
            Large | Endless => {
                let (length, most) = match sent {
                    Large => (format!("Content-Length: {}", 64 << 20), 64 << 20),
                    _ => ("Transfer-Encoding: chunked".to_owned(), SENT),
                };
                let mut stream = self.place.connect().await;
                stream.write_all(head(&length).as_bytes()).await.expect("it listens");
                let piece = format!("10000\r\n{}\r\n", " ".repeat(0x10000));
                // Whoever has heard enough closes before the end.
                for _ in 0..most / piece.len() {
                    if stream.write_all(piece.as_bytes()).await.is_err() {
                        break;
                    }
                }
                (Some(answer(&mut *stream).await), None)
            }
            Cut(part) | Held(part) => {
                let whole = self.change();
                let mut stream = self.place.connect().await;
                let end = (whole.len() as f64 * part) as usize;
                stream.write_all(&whole.as_bytes()[..end]).await.expect("it listens");
                (None, matches!(sent, Held(_)).then_some(stream))
            }
            Deaf => {
                let mut stream = self.place.connect().await;
                let head = format!("GET {}events?topic= HTTP/1.1\r\nHost: h\r\n\r\n", self.path);
                stream.write_all(head.as_bytes()).await.expect("it listens");
                // With the head of the answer, the subscription is there.
                stream.read_u8().await.expect("it is answered");
                let message = "x".repeat(16 << 10);
                // Encoded once, because encoding a gigabyte is slow in an unoptimised build.
                let data = Opaque::from_json(json!(message).to_string());
                for _ in 0..SENT / message.len() {
                    let message = message.clone();
                    events.publish_with_data(
                        Event { topic: "t".into(), kind: String::new(), id: String::new(), message },
                        data.clone(),
                    );
                }
                (None, Some(stream))
            }
        }
    }

    async fn still_serves(&self, after: &str) {
        let (valid, said) = match self.plugin {
            "group" => (self.call("Group.Size", &json!({"Name": "group/web", "ID": "web"})), "\"Size\":2"),
            _ => (self.call("Instance.Validate", &json!({"Properties": {}})), "\"OK\":true"),
        };
        let (status, body) = timeout(REPLY_TIMEOUT, self.place.ask(&valid))
            .await
            .unwrap_or_else(|_| panic!("{after}: no answer within {REPLY_TIMEOUT:?}"));
        assert!(status == 200 && body.contains(said), "{after}: {status} {body}");
    }
}

/// The most memory that this process ever had.
fn peak() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux says it");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("its peak");
    line.trim().trim_end_matches(" kB").parse::<usize>().expect("a number") << 10
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_changes_what_it_should_not_or_keeps_others_waiting() {
    let dir = tempfile::tempdir().expect("a directory");
    let (lab, shelf, events) = (Lab::new(), Arc::new(Shelf::default()), Events::new(["t"]));
    lab.commit(&"web".into(), &Opaque::from_json("{}"), false).await.expect("it is done");
    let instances = Plugin::default().with_instances("", shelf.clone()).with_events(events.clone());
    let cluster = Plugin::default().with_cluster(lab.clone()).with_events(events.clone());
    let _running = [("instances", instances), ("group", cluster)]
        .map(|(name, plugin)| spi::serve(dir.path(), name, plugin).expect("it is served"));
    let (port, _serving) = mux(dir.path()).await;
    let socket = |name| Place::Socket(dir.path().join(name));
    let targets = [
        Target { place: socket("instances"), path: "/", plugin: "instances" },
        Target { place: socket("group"), path: "/", plugin: "group" },
        Target { place: port.clone(), path: "/instances/", plugin: "instances" },
        Target { place: port, path: "/group/", plugin: "group" },
    ];
    let state = || format!("{} {:?}", lab.state(), shelf.0.lock().expect("a lock"));
    let (before, memory) = (state(), peak());
    let mut open = Vec::new();
    for target in &targets {
        for (plugin, sent, said) in rows() {
            if plugin.is_some_and(|it| it != target.plugin) {
                continue;
            }
            let what = match &sent {
                Call(method, params) => format!("{method} {params}"),
                Text(text) => text.chars().take(80).collect(),
                Large => "a large body".to_owned(),
                Endless => "an endless body".to_owned(),
                Cut(part) => format!("{part} of a request"),
                Held(part) => format!("{part} of a request, and no more"),
                Deaf => "a subscription that is not read".to_owned(),
            };
            let what = format!("{what} to {} at {:?}", target.path, target.place);
            let (answer, held) = target.strike(&sent, &events).await;
            open.extend(held);
            if let Some((status, text)) = said {
                let (found, body) = answer.unwrap_or_else(|| panic!("{what}: no answer"));
                let is_it = if text.is_empty() { body.is_empty() } else { body.contains(text) };
                assert!(found == status && is_it, "{what}: {found} {body}");
            }
            target.still_serves(&what).await;
            assert_eq!(state(), before, "{what}");
        }
    }
    let more = peak().saturating_sub(memory);
    assert!(more < SENT / 2, "it took {} MiB", more >> 20);
}
