//! A mux in front of a plugin directory.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use serde_json::Value;
use spi::{Directory, Event, Events, Plugin, interface};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;

use super::lab::{Lab, Place, Shelf, mux, request};

const HELLO: &str = r#"{"jsonrpc":"2.0","method":"Handshake.Hello","params":{},"id":7}"#;

#[tokio::test]
async fn a_path_leads_to_the_plugin_of_that_name_and_to_no_other() {
    let dir = tempfile::tempdir().expect("a directory");
    let shelf = Plugin::default().with_instances("", Arc::new(Shelf::default()));
    let _running = [("shelf", shelf), ("group", Plugin::default().with_cluster(Lab::new()))]
        .map(|(name, plugin)| spi::serve(dir.path(), name, plugin).expect("it is served"));
    drop(std::os::unix::net::UnixListener::bind(dir.path().join("stale")).expect("a socket"));
    let (place, _serving) = mux(dir.path()).await;
    let Place::Port(address) = &place else { unreachable!("a mux has a port") };
    // Somebody lists the mux as one of its own plugins.
    std::fs::write(dir.path().join("self.listen"), format!("http://{address}/self/")).expect("a file");
    for (method, path, headers, status, said) in [
        ("POST", "/shelf/", "", 200, "Instance/0.6.1"),
        ("POST", "/group/", "Content-Type: application/json\r\n", 200, "Stack/0.1.1"),
        ("POST", "/shelf", "", 404, "404 page not found"),
        ("POST", "/", "", 404, "404 page not found"),
        ("GET", "/", "", 404, "404 page not found"),
        ("POST", "//shelf/", "", 404, "404 page not found"),
        ("POST", "/nosuch/", "", 502, ""),
        ("POST", "/stale/", "", 502, ""),
        ("POST", "/../shelf/", "", 502, ""),
        ("POST", "/shelf/../group/", "", 404, "404 page not found"),
        ("POST", "/shelf%2F/", "", 502, ""),
        ("GET", "/shelf/", "", 405, "POST method required"),
        ("GET", "/shelf/info/api.json?x=y", "", 200, "\"Name\":\"Instance\""),
        ("GET", "/shelf/info/functions.json", "", 200, "{}"),
        ("POST", "/self/", "", 508, "`self` points back to this mux"),
        ("POST", "/shelf/", "Origin: http://evil.example\r\n", 403, "web pages"),
    ] {
        let (found, body) = place.ask(&request(method, path, headers, HELLO)).await;
        let is_it = if said.is_empty() { body.is_empty() } else { body.contains(said) };
        assert!(found == status && is_it, "{method} {path} {headers}: {found} {body}");
    }
    let (status, body) = place.ask(&request("OPTIONS", "/", "", "")).await;
    let known: Value = serde_json::from_str(&body).expect("JSON");
    let all = serde_json::json!({"Leader": false, "Plugins": ["group", "self", "shelf", "stale"]});
    assert_eq!((status, known), (200, all));
}

#[tokio::test]
async fn a_client_calls_and_follows_a_plugin_through_a_mux() {
    let dir = tempfile::tempdir().expect("a directory");
    let events = Events::new(["t"]);
    let plugin = Plugin::default().with_cluster(Lab::new()).with_events(events.clone());
    let _running = spi::serve(dir.path(), "group", plugin).expect("it is served");
    let (place, _serving) = mux(dir.path()).await;
    let Place::Port(address) = place else { unreachable!("a mux has a port") };
    let plugins = spi::mux::plugins_at(&address.to_string(), Duration::from_secs(60)).await;
    let (leads, found) = plugins.expect("it says which");
    assert_eq!((leads, found.len(), found[0].name.as_str()), (false, 1, "group"));
    let client = found[0].client();
    let vars = client.values(interface::UPDATABLE, "vars");
    // What one changes of a large tree is the whole tree.
    let large = "x".repeat(1 << 20);
    let changes = (0..10).map(|n| (format!("v{n}"), Value::from(large.as_str()))).collect();
    vars.commit(vars.propose(changes).await.expect("an answer")).await.expect("it is done");
    let one = vec![("v3".to_owned(), Value::from(7))];
    vars.commit(vars.propose(one).await.expect("an answer")).await.expect("it is done");
    assert_eq!(vars.get("v3").await, Ok(Value::from(7)));
    // And one that could not be sent back is not given out.
    let more = (10..16).map(|n| (format!("v{n}"), Value::from(large.as_str()))).collect();
    vars.commit(vars.propose(more).await.expect("an answer")).await.expect("it is done");
    let error = vars.propose(vec![("v3".to_owned(), Value::from(large))]).await.expect_err("it is too large");
    assert!(error.message.contains("16 MiB"), "{error}");

    let mut all = std::pin::pin!(client.events("").await.expect("a stream"));
    let event = Event { topic: "t".into(), kind: "K".into(), id: "i".into(), message: "m".into() };
    events.publish(event.clone());
    assert_eq!(all.next().await, Some(event));
    assert!(Directory::new(dir.path()).list().expect("a listing").len() == 1, "nothing was left behind");
}

#[tokio::test]
async fn who_gives_up_a_call_gives_up_its_connection_to_the_plugin() {
    let dir = tempfile::tempdir().expect("a directory");
    let hung = UnixListener::bind(dir.path().join("hung")).expect("a socket");
    let (place, _serving) = mux(dir.path()).await;
    let mut client = place.connect().await;
    client.write_all(request("POST", "/hung/", "", HELLO).as_bytes()).await.expect("it listens");
    let (mut plugin, _) = hung.accept().await.expect("it is passed on");
    let mut piece = [0; 4096];
    while !String::from_utf8_lossy(&piece).contains("Handshake.Hello") {
        assert!(plugin.read(&mut piece).await.expect("a request") > 0);
    }
    drop(client);
    let ended = tokio::time::timeout(Duration::from_secs(30), plugin.read(&mut piece)).await;
    assert_eq!(ended.expect("it does not stay open").unwrap_or(0), 0);
}
