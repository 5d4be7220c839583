//! The inventory against a scripted API server.

use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use kube::client::Body;
use tokio::time::sleep;

use super::*;
use crate::api::ApiServer;

type Inventory = crate::watch::Mirror<crate::inventory::Inventory>;

/// A status, a body, and how many seconds pass before they are sent.
type Reply = (u16, String, u64);

fn pod(name: &str, version: &str) -> Value {
    json!({"metadata": {"namespace": "ns", "name": name, "resourceVersion": version}, "spec": {"containers": []}})
}

fn page(items: &[Value], next: &str) -> Reply {
    (200, json!({"metadata": {"resourceVersion": "1", "continue": next}, "items": items}).to_string(), 0)
}

fn events(all: &[(&str, Value)]) -> Reply {
    let lines: Vec<_> =
        all.iter().map(|(kind, object)| json!({"type": kind, "object": object}).to_string()).collect();
    (200, lines.join("\n"), 2)
}

/// Answers the requests for pods with these replies, and then reports no changes. Also returns the queries of those requests.
fn serve(replies: Vec<Reply>) -> (Arc<Inventory>, Arc<Mutex<Vec<String>>>) {
    let (mut replies, queries) = (replies.into_iter(), Arc::new(Mutex::new(Vec::new())));
    let log = queries.clone();
    let service = tower::service_fn(move |request: http::Request<Body>| {
        let (query, mut scripted) = (request.uri().query().unwrap_or_default(), None);
        if request.uri().path().ends_with("/pods") {
            log.lock().unwrap().push(query.to_owned());
            scripted = replies.next();
        }
        let (status, body, seconds) = scripted
            .unwrap_or_else(|| if query.contains("watch=true") { events(&[]) } else { page(&[], "") });
        async move {
            sleep(Duration::from_secs(seconds)).await;
            Ok::<_, Infallible>(
                http::Response::builder().status(status).body(Body::from(body.into_bytes())).unwrap(),
            )
        }
    });
    (Inventory::start(ApiServer::with_client(kube::Client::new(service, "default"))), queries)
}

async fn pods(inventory: &Inventory) -> Result<String, String> {
    Ok(Vec::from_iter(inventory.read().await?.pods.into_keys()).join(" "))
}

#[tokio::test(start_paused = true)]
async fn all_pages_are_listed_once_and_then_kept_current() {
    let changes = events(&[("DELETED", pod("a", "2")), ("ADDED", pod("c", "3"))]);
    let (inventory, queries) =
        serve(vec![page(&[pod("a", "1")], "more"), page(&[pod("b", "1")], ""), changes]);
    assert_eq!(pods(&inventory).await.unwrap(), "ns/a ns/b");
    sleep(Duration::from_secs(3)).await;
    assert_eq!(pods(&inventory).await.unwrap(), "ns/b ns/c");
    let queries = queries.lock().unwrap();
    assert!(queries.len() == 4 && queries[1].contains("continue=more"), "{queries:?}");
    assert!(
        queries[2].contains("resourceVersion=1") && queries[3].contains("resourceVersion=3"),
        "{queries:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_listing_that_fails_halfway_is_an_error() {
    let (inventory, _) = serve(vec![page(&[pod("a", "1")], "more"), (500, "broken".into(), 1)]);
    assert!(pods(&inventory).await.unwrap_err().contains("cannot list pods"));
}

#[tokio::test(start_paused = true)]
async fn objects_that_are_no_longer_watched_are_an_error() {
    let expired = json!({"status": "Failure", "code": 410, "reason": "Expired", "message": "too old"});
    for (watch, why) in [
        (events(&[("ERROR", expired)]), "too old"),
        ((200, String::new(), 0), "closed the connection"),
        ((200, String::new(), 3600), "no response"),
    ] {
        let (inventory, _) = serve(vec![page(&[pod("a", "1")], ""), watch]);
        sleep(Duration::from_secs(5)).await;
        let error = pods(&inventory).await.unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_watches_end_when_nothing_reads_the_inventory() {
    let (_inventory, queries) = serve(Vec::new());
    sleep(Duration::from_secs(90)).await;
    queries.lock().unwrap().clear();
    sleep(Duration::from_secs(90)).await;
    assert!(queries.lock().unwrap().is_empty());
}
