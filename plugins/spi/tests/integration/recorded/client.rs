//! Recorded replies to our client: it makes the recorded call, and understands the reply as it was meant.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use spi::{
    Call, Client, Directory, Error, Flavors, Generation, HealthCheck, Index, Instances, LoadBalancer,
    description_to_json, descriptions_from_json, instance_spec_from_json, instance_spec_to_json,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use types::{Allocation, Health, InstanceId, Opaque};

use super::transcript::Which::{Lines, Methods};
use super::transcript::{Exception, exchanges, has, same, tested};

pub(crate) const FILES: &[&str] =
    &["client-tolerance", "event-sse", "flavor", "handshake", "instance", "l4", "resource"];

pub(crate) const EXCEPTIONS: &[Exception] = &[
    Exception {
        file: "instance",
        which: Lines(&[15, 16, 17, 50, 51]),
        why: "a request that no client makes, whose reply says so",
    },
    Exception {
        file: "flavor",
        which: Lines(&[43, 45]),
        why: "a request that no client makes, whose reply says so",
    },
    Exception {
        file: "l4",
        which: Lines(&[30]),
        why: "a request that no client makes, and that says nothing",
    },
    Exception {
        file: "handshake",
        which: Methods(&["Handshake.Implements", "Handshake.Types"]),
        why: "asked only of plugins that do not know Hello, which `generations` tests",
    },
    Exception {
        file: "client-tolerance",
        which: Lines(&[12, 13, 14, 15, 16, 17]),
        why: "what a command line showed of a handshake; `a_hello_counts_as_its_versions_say` has what follows for calls",
    },
    Exception {
        file: "client-tolerance",
        which: Lines(&[18]),
        why: "a reply after 60 s: `a_lost_answer_is_never_taken_for_not_done` of the server's own tests has it in less",
    },
];

/// Reads one request from a stream: its head, and its body of the length that the head says. None at the end.
pub(crate) async fn read_request(stream: &mut UnixStream) -> Option<(String, String)> {
    let mut read = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&read).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head
                .lines()
                .find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
            if body.len() >= length.unwrap_or(0) {
                return Some((head.to_owned(), body.to_owned()));
            }
        }
        if stream.read_buf(&mut read).await.ok()? == 0 {
            return None;
        }
    }
}

/// A plugin that gives every request the reply that `reply` makes of its path and body: a status and a body.
pub(crate) fn answering(
    directory: &Path,
    name: &str,
    reply: impl Fn(&str, &str) -> (u16, String) + Send + Sync + 'static,
) -> Client {
    let listener = UnixListener::bind(directory.join(name)).expect("a socket");
    let reply = Arc::new(reply);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let reply = reply.clone();
            tokio::spawn(async move {
                while let Some((head, body)) = read_request(&mut stream).await {
                    let (status, body) = reply(head.split(' ').nth(1).unwrap_or_default(), &body);
                    let head = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n", body.len());
                    let _ = stream.write_all(format!("{head}{body}").as_bytes()).await;
                }
            });
        }
    });
    Directory::new(directory).find(&name.into()).expect("found").client()
}

/// Makes a recorded call through our client, and gives back what it understood. None if it has no such call.
pub(crate) async fn call(client: &Client, method: &str, params: &Value) -> Option<Result<Value, Error>> {
    let text = |key: &str| params[key].as_str().unwrap_or_default();
    let opaque = |value: &Value| Opaque::from_json(value.to_string());
    let (properties, instances) = (opaque(&params["Properties"]), client.instances(text("Type")));
    let flavors = client.flavors(text("Type"));
    let strings = |value: &Value| serde_json::from_value(value.clone()).unwrap_or_default();
    let spec = || instance_spec_from_json(&params["Spec"].to_string()).expect("a spec");
    let allocation = match params["Allocation"]["LogicalIDs"].as_array() {
        Some(ids) if !ids.is_empty() => {
            Allocation::LogicalIds(ids.iter().map(|id| id.as_str().unwrap_or_default().into()).collect())
        }
        _ => Allocation::Size(params["Allocation"]["Size"].as_u64().unwrap_or_default() as u32),
    };
    let instance = || {
        let all = descriptions_from_json(&[params["Instance"].to_string()]).expect("a description");
        all.into_iter().next().expect("one")
    };
    let quiet = Call::default();
    Some(match method {
        "Instance.Validate" => instances.validate(&properties).await.map(|()| json!({ "OK": true })),
        "Instance.Provision" => {
            instances.provision(&spec(), &quiet).await.map(|id| json!({ "ID": id.as_str() }))
        }
        "Instance.Label" => {
            let labels = strings(&params["Labels"]);
            instances.label(&text("Instance").into(), &labels, &quiet).await.map(|()| json!({ "OK": true }))
        }
        "Instance.Destroy" => {
            let reason = params["Context"]["Reason"].as_str().unwrap_or_default();
            instances.destroy(&text("Instance").into(), reason, &quiet).await.map(|()| json!({ "OK": true }))
        }
        "Instance.DescribeInstances" => {
            let with_properties = params["Properties"] == true;
            let found = instances.describe(&strings(&params["Tags"]), with_properties).await;
            found.map(|all| {
                let all = all.iter().map(|it| serde_json::from_str(&description_to_json(it)).expect("JSON"));
                json!({ "Descriptions": all.collect::<Vec<Value>>() })
            })
        }
        "Flavor.Validate" => flavors.validate(&properties, &allocation).await.map(|()| json!({ "OK": true })),
        "Flavor.Prepare" => {
            let index = &params["Index"];
            let index = Index {
                group: index["Group"].as_str().unwrap_or_default().into(),
                sequence: index["Sequence"].as_u64().unwrap_or_default() as u32,
            };
            let prepared = flavors.prepare(&properties, spec(), &allocation, &index).await;
            prepared.map(|it| {
                let spec: Value = serde_json::from_str(&instance_spec_to_json(&it)).expect("JSON");
                json!({ "Spec": spec })
            })
        }
        "Flavor.Healthy" => flavors.healthy(&properties, &instance()).await.map(|it| {
            let health = match it.health {
                Health::Unknown => 0,
                Health::Healthy => 1,
                Health::Unhealthy => 2,
            };
            json!({ "Health": health })
        }),
        "Flavor.Drain" => flavors.drain(&properties, &instance()).await.map(|()| json!({ "OK": true })),
        _ if method.starts_with("L4.") => call_load_balancer(client, method, params).await,
        _ if method.starts_with("Resource.") => {
            let (resources, spec) = (client.resources(), &params["Spec"]);
            let (id, properties) = (spec["ID"].as_str().unwrap_or_default(), opaque(&spec["Properties"]));
            let pretend = params["Pretend"] == true;
            let told = match method {
                "Resource.Commit" => resources.commit(id, &properties, pretend).await,
                "Resource.Destroy" => resources.destroy(id, &properties, pretend).await,
                _ => resources.describe(id, &properties).await,
            };
            told.map(|it| json!({ "Details": it }))
        }
        _ => return None,
    })
}

async fn call_load_balancer(client: &Client, method: &str, params: &Value) -> Result<Value, Error> {
    let balancer = client.load_balancer(params["Type"].as_str().unwrap_or_default());
    let number = |key: &str| params[key].as_u64().unwrap_or_default();
    let ids = params["IDs"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let ids: Vec<InstanceId> = ids.map(Into::into).collect();
    let told = match method {
        "L4.Name" => return balancer.name().await.map(|it| json!({ "Name": it })),
        "L4.Routes" => return balancer.routes().await.map(|it| json!({ "Routes": it })),
        "L4.Backends" => {
            let found = balancer.backends().await?;
            return Ok(json!({ "IDs": found.iter().map(InstanceId::as_str).collect::<Vec<_>>() }));
        }
        "L4.Publish" => {
            let route = serde_json::from_value(params["Route"].clone()).expect("a route");
            balancer.publish(&route).await
        }
        "L4.Unpublish" => balancer.unpublish(number("ExtPort") as u32).await,
        "L4.RegisterBackends" => balancer.register(&ids).await,
        "L4.DeregisterBackends" => balancer.deregister(&ids).await,
        _ => {
            let check = HealthCheck {
                port: number("BackendPort") as u32,
                healthy: number("Healthy") as u32,
                unhealthy: number("Unhealthy") as u32,
                interval: Duration::from_nanos(number("Interval")),
                timeout: Duration::from_nanos(number("Timeout")),
            };
            balancer.configure_health_check(&check).await
        }
    };
    told.map(|it| json!({ "Result": it }))
}

#[tokio::test]
async fn recorded_replies_are_understood() {
    for file in ["instance", "flavor", "l4", "resource"] {
        for exchange in tested(file, EXCEPTIONS) {
            let dir = tempfile::tempdir().expect("a temporary directory");
            let reply = exchange.record["raw_response"].as_str().expect("a reply").to_owned();
            let asked = Arc::<Mutex<Option<String>>>::default();
            let asks = asked.clone();
            let client = answering(dir.path(), "fk", move |_, body| {
                asks.lock().expect("a lock").get_or_insert_with(|| body.to_owned());
                (200, reply.clone())
            });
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
            let asked = asked.lock().expect("a lock").take().expect("it was called");
            let asked: Value = serde_json::from_str(&asked).expect("JSON");
            assert_eq!(asked["method"], exchange.method());
            assert!(has(&asked["params"], &exchange.params()), "{exchange}: it was asked {asked}");
        }
    }
}

#[tokio::test]
async fn unusual_replies_are_taken_or_refused_as_infrakits_client_does() {
    for exchange in tested("client-tolerance", EXCEPTIONS) {
        let body = match &exchange.record["response"] {
            Value::String(text) => text.clone(),
            json => json.to_string(),
        };
        let status = exchange.record["http_status"].as_u64().unwrap_or(200) as u16;
        let dir = tempfile::tempdir().expect("a temporary directory");
        let client = answering(dir.path(), "fk", move |_, _| (status, body.clone()));
        let params = json!({ "Spec": { "Properties": {} } });
        let result = call(&client, exchange.method(), &params).await.expect("our client has it");
        let verdict = exchange.record["go_client"].as_str().unwrap_or_default();
        assert_eq!(result.is_ok(), verdict.starts_with("success"), "{exchange}: {result:?}, and {verdict}");
        if let (Err(error), Some(said)) = (&result, verdict.strip_prefix("error: ")) {
            let said = said.split(" (").next().unwrap_or(said);
            let alike = error.message.contains(said) || said.starts_with("invalid character");
            assert!(alike, "{exchange}: {error}, and {verdict}");
        }
    }
}

#[tokio::test]
async fn recorded_handshakes_are_understood() {
    for exchange in tested("handshake", EXCEPTIONS) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let reply = exchange.record["raw_response"].as_str().expect("a reply").to_owned();
        let client = answering(dir.path(), "fk", move |_, _| (200, reply.clone()));
        let hello = client.hello().await.expect("a hello");
        let wanted = exchange.result()["Objects"].as_object().expect("objects");
        assert_eq!(hello.interfaces.len(), wanted.len(), "{exchange}");
        for (interface, objects) in wanted {
            let names = objects.as_array().into_iter().flatten().filter_map(|it| it["Name"].as_str());
            assert!(hello.interfaces[interface].iter().map(String::as_str).eq(names), "{exchange}");
        }
        assert_eq!(hello.generation, Generation::Hello);
        assert_eq!(hello.class(), types::plugin::PluginClass::C, "one that says nothing knows no tokens");
    }
}

#[tokio::test]
async fn a_hello_counts_as_its_versions_say() {
    for exchange in exchanges("client-tolerance").into_iter().filter(|it| it.method() == "Handshake.Hello") {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let reply = json!({ "result": { "Objects": exchange.record["hello"] } }).to_string();
        let client = answering(dir.path(), "fk", move |_, _| (200, reply.clone()));
        let hello = client.hello().await.expect("a hello");
        let serves = exchange.record["hello"].get("Instance/0.6.1").is_some();
        assert_eq!(hello.serves(spi::interface::INSTANCE, ""), serves, "{exchange}");
        if let Some(said) = exchange.record["go_client"].as_str().filter(|it| it.starts_with("Plugin ")) {
            assert_eq!(hello.lacks(spi::interface::INSTANCE, ""), said);
        }
    }
}

/// The stream as it was recorded, in the pieces in which it came.
#[tokio::test]
async fn recorded_events_arrive() {
    use futures_util::StreamExt;

    let recorded = exchanges("event-sse");
    let heads: Vec<usize> =
        (0..recorded.len()).filter(|at| recorded[*at].record.get("http").is_some()).collect();
    for (n, head) in heads.iter().enumerate() {
        let chunks = &recorded[head + 1..heads.get(n + 1).copied().unwrap_or(recorded.len())];
        let chunks: Vec<String> =
            chunks.iter().filter_map(|it| it.record["chunk"].as_str().map(str::to_owned)).collect();
        let wanted = chunks.concat().matches("data: ").count();
        let dir = tempfile::tempdir().expect("a temporary directory");
        let listener = UnixListener::bind(dir.path().join("fk")).expect("a socket");
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a subscriber");
            read_request(&mut stream).await.expect("a request");
            let head =
                "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n";
            stream.write_all(head.as_bytes()).await.expect("it is sent");
            for chunk in chunks {
                stream.write_all(chunk.as_bytes()).await.expect("it is sent");
            }
        });
        let client = Directory::new(dir.path()).find(&"fk".into()).expect("found").client();
        let events: Vec<spi::Event> = client.events("/").await.expect("a stream").collect().await;
        assert_eq!(events.len(), wanted, "{}", recorded[*head]);
        assert!(events.iter().all(|event| !event.topic.is_empty()));
    }
}
