//! Which machine is renewed when. A trial in `cluster-tests/machines` runs the pod.

use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::api_server::FakeApi;
use super::*;
use crate::certificates::{Server, renew};

const NOW: &str = "2030-01-01T00:00:00Z";

fn after(duration: SignedDuration) -> Timestamp {
    NOW.parse::<Timestamp>().unwrap() + duration
}

fn server(node: &str, days_left: i64) -> Server {
    let expiry = after(SignedDuration::from_hours(24 * days_left));
    let issued = expiry - SignedDuration::from_hours(24 * 365);
    Server { node: node.into(), address: ADDRESSES[0].parse().unwrap(), issued, expiry, is_ready: true }
}

fn settings() -> Properties {
    Properties::read(&properties(json!({}))).unwrap()
}

/// The control-plane Nodes `a` and `b`, and the pod of an attempt on `a` that began at [`NOW`].
fn cluster(attempt: Option<Value>) -> FakeApi {
    let mut objects = Vec::new();
    for node in ["a", "b"] {
        objects.push(json!({"kind": "Node", "metadata": {"name": node}}));
        for component in ["kube-apiserver", "kube-controller-manager", "kube-scheduler"] {
            let metadata = json!({"name": format!("{component}-{node}"), "annotations": {"kubernetes.io/config.mirror": "1"}});
            let spec = json!({"nodeName": node, "containers": [{"name": component, "image": format!("{component}:1")}]});
            objects.push(json!({"kind": "Pod", "metadata": metadata, "spec": spec}));
        }
    }
    let metadata = json!({"name": "infrakit-renew-certificates", "creationTimestamp": NOW});
    let spec = json!({"nodeName": "a", "containers": []});
    objects.extend(
        attempt.map(|status| json!({"kind": "Pod", "metadata": metadata, "spec": spec, "status": status})),
    );
    FakeApi::with(&objects)
}

fn attempts(api: &FakeApi) -> Vec<Value> {
    let objects = api.objects.lock().unwrap();
    objects.iter().filter(|it| it["metadata"]["name"] == "infrakit-renew-certificates").cloned().collect()
}

async fn review(api: &FakeApi, servers: &[Server], minutes: i64) -> Result<(), String> {
    renew(&api.server(), servers, &settings(), after(SignedDuration::from_mins(minutes)), false).await
}

#[test]
fn certificates_are_due_in_their_last_quarter() {
    let now = after(SignedDuration::ZERO);
    assert_eq!([365, 92, 91, -1].map(|days| server("a", days).is_due(now)), [false, false, true, true]);
}

#[tokio::test]
async fn one_due_machine_at_a_time_gets_a_pod_that_pulls_no_image() {
    let api = cluster(None);
    review(&api, &[server("a", 300), server("b", 300)], 0).await.unwrap();
    renew(&api.server(), &[server("a", 5)], &settings(), after(SignedDuration::ZERO), true).await.unwrap();
    assert!(attempts(&api).is_empty());

    review(&api, &[server("a", 300), server("b", 5)], 0).await.unwrap();
    review(&api, &[server("a", 5), server("b", 300)], 0).await.unwrap();
    let [pod] = &attempts(&api)[..] else { panic!("{:?}", attempts(&api)) };
    assert_eq!(pod["spec"]["nodeName"], "b");
    assert_eq!(pod["spec"]["containers"][0]["image"], "kube-apiserver:1");
    assert_eq!(pod["spec"]["containers"][0]["imagePullPolicy"], "Never");
}

#[tokio::test]
async fn an_attempt_ends_when_its_server_is_back_or_its_time_is_up() {
    let restarting = || Server { is_ready: false, ..server("a", 365) };
    for (phase, first, minutes, has_ended) in [
        ("Succeeded", server("a", 365), 1, true),
        ("Succeeded", restarting(), 1, false),
        ("Succeeded", server("a", 5), 1, false),
        ("Running", server("a", 365), 1, false),
        ("Pending", server("a", 5), 6, true),
    ] {
        let api = cluster(Some(json!({"phase": phase})));
        review(&api, &[first, server("b", 5)], minutes).await.unwrap();
        assert_eq!(attempts(&api).is_empty(), has_ended, "{phase} after {minutes} minutes");
    }
}

#[tokio::test]
async fn a_failure_is_reported_and_does_not_hold_up_the_other_machines() {
    let output =
        "error: no space left on device\nTo see the stack trace of this error execute with --v=5 or higher\n";
    let container = json!({"name": "renew", "state": {"terminated": {"exitCode": 1, "message": output}}});
    let api = cluster(Some(json!({"phase": "Failed", "containerStatuses": [container]})));
    let servers = [server("a", 5), server("b", 5)];
    assert!(review(&api, &servers, 1).await.unwrap_err().ends_with("no space left on device"));
    assert_eq!(attempts(&api).len(), 1);

    let mut chosen = Vec::new();
    for minutes in [0, 5] {
        let api = cluster(None);
        review(&api, &servers, minutes).await.unwrap();
        chosen.push(attempts(&api)[0]["spec"]["nodeName"].clone());
    }
    assert_ne!(chosen[0], chosen[1]);
}
