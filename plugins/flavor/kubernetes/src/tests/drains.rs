//! Drains against an API server whose pods never end.

use std::time::Duration;

use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use tokio::time::Instant;

use super::api_server::FakeApi;
use super::*;
use crate::cordon::{leave_maintenance, undo_drain};
use crate::drain::{Unfinished, evict_all};
use crate::load_balancers::exclude;
use crate::machine::NO_LOAD_BALANCERS_LABEL;

fn node(name: &str, ready: &str, labels: Value) -> Value {
    let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
    json!({"kind": "Node", "metadata": {"name": name, "labels": labels}, "status": status})
}

fn ready(name: &str) -> Value {
    node(name, "True", json!({}))
}

fn service(kind: &str, addresses: Value) -> Value {
    let status = json!({"loadBalancer": {"ingress": addresses}});
    json!({"kind": "Service", "metadata": {"name": "web"}, "spec": {"type": kind}, "status": status})
}

fn load_balancer() -> Value {
    service("LoadBalancer", json!([{"ip": "192.0.2.1"}]))
}

/// A pod on the Node `a`. Its grace period ends after so many seconds, if it has been evicted.
fn pod(name: &str, ends_in: Option<i64>) -> Value {
    let end = ends_in.map(|seconds| Timestamp::now() + SignedDuration::from_secs(seconds));
    let metadata = json!({"namespace": "ns", "name": name, "creationTimestamp": "2020-01-01T00:00:00Z",
        "deletionTimestamp": end.map(|it| it.to_string())});
    json!({"kind": "Pod", "metadata": metadata, "spec": {"nodeName": "a", "containers": []}})
}

async fn node_a(api: &FakeApi) -> Node {
    api.server().node("a").await.unwrap().unwrap()
}

fn is_excluded(node: &Node) -> bool {
    node.metadata.labels.as_ref().is_some_and(|labels| labels.contains_key(NO_LOAD_BALANCERS_LABEL))
}

async fn drain(api: &FakeApi) -> Result<(), Unfinished> {
    evict_all(&api.server(), "a", &Properties::read(&properties(json!({}))).unwrap()).await
}

fn has_evicted(api: &FakeApi) -> bool {
    api.requests.lock().unwrap().iter().any(|request| request.contains("/eviction"))
}

#[tokio::test(start_paused = true)]
async fn no_pod_is_evicted_until_the_load_balancers_have_had_their_time() {
    let api = FakeApi::with(&[ready("a"), ready("b"), load_balancer(), pod("web", None)]);
    for _ in 0..2 {
        assert!(drain(&api).await.unwrap_err().why.contains("load balancers"));
    }
    assert!(is_excluded(&node_a(&api).await) && !has_evicted(&api));

    let past = json!({"metadata": {"annotations": {"infrakit.io/excluded-until": "2020-01-01T00:00:00Z"}}});
    api.server().patch_node("a", past).await.unwrap();
    assert!(drain(&api).await.unwrap_err().why.contains("ns/web"));
    assert!(has_evicted(&api));
}

#[tokio::test(start_paused = true)]
async fn a_drain_does_not_wait_unless_traffic_has_to_move() {
    let excluded = |name: &str| node(name, "True", json!({NO_LOAD_BALANCERS_LABEL: ""}));
    for (objects, ends_excluded) in [
        ([ready("a"), ready("b"), service("ClusterIP", json!([{"ip": "192.0.2.1"}]))], true),
        ([ready("a"), ready("b"), service("LoadBalancer", json!([]))], true),
        ([node("a", "Unknown", json!({})), ready("b"), load_balancer()], true),
        ([excluded("a"), ready("b"), load_balancer()], true),
        ([ready("a"), excluded("b"), load_balancer()], false),
        ([ready("a"), node("b", "False", json!({})), load_balancer()], false),
    ] {
        let api = FakeApi::with(&objects);
        let began = Instant::now();
        assert_eq!(drain(&api).await, Ok(()), "{objects:?}");
        assert_eq!(began.elapsed(), Duration::ZERO, "{objects:?}");
        assert_eq!(is_excluded(&node_a(&api).await), ends_excluded, "{objects:?}");
    }
}

#[tokio::test]
async fn only_the_exclusion_of_the_drain_that_ends_is_undone() {
    let users_label = json!({"labels": {NO_LOAD_BALANCERS_LABEL: "true"}});
    let in_maintenance = json!({"annotations": {"infrakit.io/was-cordoned": "false"}});
    for (metadata, undo, stays_excluded) in [
        (json!({}), undo_drain as fn(&Node) -> Value, false),
        (users_label.clone(), undo_drain, true),
        (in_maintenance.clone(), undo_drain, true),
        (in_maintenance, leave_maintenance, false),
        (users_label, leave_maintenance, true),
    ] {
        let mut node = ready("a");
        json_patch::merge(&mut node, &json!({"metadata": metadata}));
        let api = FakeApi::with(&[node]);
        exclude(&api.server(), &node_a(&api).await, Timestamp::now()).await.unwrap();
        api.server().patch_node("a", undo(&node_a(&api).await)).await.unwrap();
        assert_eq!(is_excluded(&node_a(&api).await), stays_excluded, "{metadata}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_managers_are_told_to_wait_for_exactly_the_grace_periods() {
    let mut newcomer = pod("db", Some(3600));
    newcomer["metadata"]["creationTimestamp"] = "2200-01-01T00:00:00Z".into();
    for (pods, must_wait) in [
        (vec![pod("db", Some(3600))], true),
        (vec![pod("blocked", None), pod("db", Some(3600))], true),
        (vec![pod("blocked", None)], false),
        (vec![pod("db", Some(-120))], false),
        (vec![newcomer], false),
    ] {
        let api = FakeApi {
            broken: Some("blocked/eviction"),
            ..FakeApi::with(&[&[ready("a")], &pods[..]].concat())
        };
        let Unfinished { why, is_in_grace_period } = drain(&api).await.unwrap_err();
        assert_eq!(is_in_grace_period, must_wait, "{why}");
        assert_eq!(why.contains(spi::STILL_RUNNING), must_wait, "{why}");
    }
}
